//! Collects all that the judgement of a cluster needs, in the same way for every view.

use std::error::Error;

use quorate_proto::team::Reading;
use quorate_proto::{Right, in_one_line};

use crate::doctor::{Finding, verdict};
use crate::plan::Observed;
use crate::run::driver::{RunLock, Survey, confirmed, now_ms};
use crate::status::{Circumstances, Judgement, Runs, Summary};
use crate::workflow::Session;
use crate::workflow::team::Activity;

/// For how long a view that polls uses the record while no run has started or ended.
const RECORD_MS: u64 = 30_000;

/// The circumstances of a cluster, and the activity from which they were read.
#[derive(Clone, Default)]
pub(crate) struct Context {
    pub(crate) circumstances: Circumstances,
    /// `None` if no API server answers.
    pub(crate) activity: Option<Activity>,
    /// When the record was read, in milliseconds since 1970.
    read_ms: u64,
}

/// A judgement, with the cause of the cluster's trouble if the session's role may examine it.
pub(crate) struct Explained {
    pub(crate) judgement: Judgement,
    pub(crate) cause: Option<Finding>,
    pub(crate) summary: Summary,
}

impl Session {
    /// Judges a survey, and asks doctor for the cause if the facts show trouble.
    pub(crate) async fn explain(&self, survey: Survey) -> Explained {
        let (fleet, spec) = (&self.fleet, &self.loaded.spec);
        let survey = Box::pin(confirmed(survey, fleet, spec)).await;
        let judgement = self.judge(&survey).await;
        let examines = self.role() >= Right::Examine.least() && !judgement.is_on_purpose();
        let cause = if examines {
            Box::pin(verdict::with_health(fleet, spec, &survey, &judgement.health, false)).await
        } else {
            None
        };
        let summary = judgement.summary(self.role(), cause.as_ref().map(Finding::explain).as_ref());
        Explained { judgement, cause, summary }
    }

    pub(crate) async fn judge(&self, survey: &Survey) -> Judgement {
        let context = Box::pin(self.context(&survey.observed, None)).await;
        Judgement::of(&self.loaded.spec, survey, &context.circumstances, now_ms())
    }

    /// Reads the circumstances. The record can be large, so a view that polls passes its `last`
    /// result.
    pub(crate) async fn context(&self, observed: &Observed, last: Option<&Context>) -> Context {
        let mut context = None;
        if let Some(last) = last.filter(|last| now_ms().abs_diff(last.read_ms) < RECORD_MS) {
            let activity = self.of_serving_planes(observed, Reading::Activity).await.activity;
            let runs = |activity: &Option<Activity>| activity.clone().map(|known| known.runs);
            let is_same = runs(&activity) == runs(&last.activity);
            context = is_same.then(|| Context { activity, ..last.clone() });
        }
        let mut context = match context {
            Some(context) => context,
            None => self.read_record(observed).await,
        };
        let runs = self.own_runs();
        let holder = context.activity.as_ref().and_then(|activity| activity.holder.as_ref());
        context.circumstances = Circumstances {
            is_shut_down: self.is_shut_down(observed),
            holder: holder.and_then(|holder| self.other_holder(holder)),
            runs,
            copies: self.copies(),
            ..context.circumstances
        };
        context
    }

    async fn read_record(&self, observed: &Observed) -> Context {
        let shared = self.of_serving_planes(observed, Reading::All).await;
        let unsettled = shared.unsettled().filter(|_| shared.activity.is_some());
        let is_applied = unsettled.is_none() && shared.is_current() == Some(true);
        let circumstances = Circumstances { unsettled, is_applied, ..Circumstances::default() };
        Context { circumstances, activity: shared.activity, read_ms: now_ms() }
    }

    /// The facts are shown even if these cannot be read.
    fn own_runs(&self) -> Runs {
        let store = or_warn("past runs are unknown", self.store());
        let runs = store.map(|store| Runs {
            holder: or_warn("the active run is unknown", RunLock::holder(self.state())),
            recorded: or_warn("past runs are unknown", store.runs()),
        });
        runs.unwrap_or_default()
    }
}

fn or_warn<T: Default>(warning: &str, read: Result<T, impl Error + 'static>) -> T {
    read.unwrap_or_else(|error| {
        tracing::warn!("{warning}: {}", in_one_line(&error));
        T::default()
    })
}

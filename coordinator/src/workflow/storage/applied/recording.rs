//! Keeps the local copy and the cluster's record in step with a run. No run fails because of them.

use quorate_proto::{Diagnostic, NodeName, in_one_line};

use super::{Change, Effect, Joined, Source, affects};
use crate::plan::Observed;
use crate::procedure::{Procedure, Record};
use crate::run::driver::Assessment;
use crate::spec::Loaded;
use crate::workflow::{Applied, Notice, Observer, Session, WorkflowError};

/// The change that is recorded when its run is complete.
pub(in crate::workflow) struct Recording(Change);

impl Recording {
    /// Prepares for a run that is about to start, and records that it outdates the specification.
    pub(in crate::workflow) async fn begin(
        session: &Session,
        procedure: &Procedure,
        Assessment { observed, plan }: &Assessment,
        observer: &dyn Observer,
    ) -> Option<Self> {
        let (state, cluster) = (&session.paths.state, &session.loaded.spec.name);
        let (has_steps, mut shared) = (!plan.steps.is_empty(), None);
        if has_steps && affects(procedure) {
            let found = shared.insert(session.shared(Some(observed)).await);
            session.follow(found).map_err(|error| warn(&error, observer)).ok();
        }
        let outdated = || {
            let applied = Applied::read(state, cluster).ok().flatten();
            applied.filter(|applied| applied.is_outdated).map(|applied| applied.history.begun)
        };
        let before = outdated();
        // The session of a move has the applied specification, and only a part of the file.
        let is_move = procedure.traits().record == Record::Moved;
        let loaded = if is_move { session.file() } else { &session.loaded };
        let begun = Change::begin(state, loaded, procedure, has_steps);
        // A run that starts the API cannot record anything yet.
        let shared = shared.filter(|it| it.activity.is_some() && outdated() != before);
        if let Some(shared) = shared {
            session.publish(&shared, false, observed, observer).await;
        }
        begun.map_err(|error| warn(&error, observer)).ok()?.map(Self)
    }

    /// Returns the change by which a node has joined again, as an edited file describes it.
    pub(in crate::workflow) fn of_move(
        file: &Loaded,
        node: &NodeName,
    ) -> Result<Option<Self>, WorkflowError> {
        let joined = |source| Joined { workers: [node.clone()].into(), source };
        Ok(Source::of(file)?.map(|source| Self(Change(Effect::Joined(joined(source))))))
    }

    pub(in crate::workflow) async fn complete(
        self,
        session: &Session,
        observed: &Observed,
        observer: &dyn Observer,
    ) {
        let is_complete = matches!(self.0, Change(Effect::Whole(..)));
        let mut shared = session.shared(Some(observed)).await;
        if is_complete {
            shared.expect_own_apply();
        }
        // `publish` passes over an outdated record, in which others then find the previous repository.
        if matches!(self.0, Change(Effect::Moved(_))) && shared.is_current() == Some(false) {
            let message = "the cluster has no record of the new backup repository, so the commands of \
                           other operators can write the previous one back";
            let warning = Diagnostic::new("not-recorded", message);
            observer.notify(Notice::Warning(
                &warning.hint("run `quorate apply` as soon as the API answers"),
            ));
        }
        let stored = session.follow(&shared).and_then(|_| {
            Ok(self.0.complete(
                &session.paths.state,
                &session.loaded.spec.name,
                &session.author(),
            )?)
        });
        match stored {
            Ok(()) => session.publish(&shared, is_complete, observed, observer).await,
            Err(error) => warn(&error, observer),
        }
    }
}

fn warn(error: &WorkflowError, observer: &dyn Observer) {
    observer.notify(Notice::Note(&format!(
        "warning: the specification is not stored for `quorate serve --maintain`: {}",
        in_one_line(error)
    )));
}

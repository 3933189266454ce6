//! Renders the judgement of the cluster: one word, its reason, and the next step.

use quorate_proto::Right;

use super::cards::Card;
use crate::health::{Fault, State};
use crate::spec::{Role, first_few, plural};
use crate::status::{Action, Next, Summary};
use crate::web::examination::Examination;
use crate::web::links::Visitor;
use crate::web::look::{Look, serves_api};
use crate::web::parts::{Text, Tone};

pub(super) struct Verdict {
    pub(super) tone: Tone,
    pub(super) title: &'static str,
    pub(super) why: Text,
    pub(super) next: Text,
}

impl Verdict {
    /// `examination` is `None` unless it is current. `has_run` is newer than the survey.
    pub(super) fn of(
        look: &Look,
        examination: Option<&Examination>,
        has_run: bool,
        cards: &[Card],
        visitor: &Visitor,
        now_ms: u64,
    ) -> Self {
        if look.is_stale(now_ms) {
            let why = "The last survey is outdated.";
            return Self::new(Tone::Unknown, "Unknown", why, "wait for the next one");
        }
        let Summary { state, faults, next, .. } = look.summary(visitor, examination);
        let (tone, title, why) = match state {
            State::Unknown => (
                Tone::Unknown,
                "Unknown",
                "No control plane of the cluster answers quorate. The cluster may still be running."
                    .to_owned(),
            ),
            State::Absent => {
                (Tone::Unknown, "No cluster yet", "No node has data of a cluster.".to_owned())
            }
            State::ShutDown => (
                Tone::Unknown,
                "Shut down",
                "The cluster was shut down on purpose by `quorate cluster shutdown`.".to_owned(),
            ),
            State::Changing => {
                let title = if look.has_other_version() { "Upgrading" } else { "Changing" };
                (Tone::Busy, title, parts(look, &faults))
            }
            State::Down | State::Degraded if look.judgement.health.wrong_data.is_some() => {
                (Tone::Bad, "Wrong data in etcd", first_few(&faults, 1) + ".")
            }
            State::Down => (Tone::Bad, "Down", outage(look, examination, visitor)),
            State::Degraded if faults.is_empty() => {
                (Tone::Warn, "Degraded", found(examination, visitor))
            }
            State::Degraded => (Tone::Warn, "Degraded", parts(look, &faults)),
            State::Healthy if has_run => {
                return Self::new(Tone::Busy, "Changing", &serving(look), "wait for the run");
            }
            State::Healthy => return Self::healthy(look, examination, cards, visitor, &next),
        };
        Self::new(tone, title, &why, &next.text)
    }

    /// Returns the verdict of a healthy cluster. It is green only if no card or finding has a concern.
    fn healthy(
        look: &Look,
        examination: Option<&Examination>,
        cards: &[Card],
        visitor: &Visitor,
        next: &Next,
    ) -> Self {
        let report = examination.and_then(|found| found.report.as_ref());
        let attention = |why: &str, next: &str| {
            let next = Action::ByHand.with(next).for_role(visitor.role);
            Self::new(Tone::Warn, "Needs attention", why, &next.text)
        };
        if next.action != Action::None {
            let faults =
                Vec::from_iter(look.judgement.health.lost_protection().map(Fault::to_string));
            Self::new(Tone::Warn, "Needs attention", &parts(look, &faults), &next.text)
        } else if let Some(finding) = report.and_then(|report| report.findings.first()) {
            let sees_remedy = visitor.role >= Right::Examine.least();
            let remedy = if sees_remedy { &finding.remedy } else { "run `quorate doctor`" };
            attention(&found(examination, visitor), remedy)
        } else if let Some((why, next)) = cards.iter().find_map(|card| card.concern.as_ref()) {
            attention(why, next)
        } else if examination.is_some() && report.is_none_or(|report| report.is_complete) {
            Self::new(Tone::Good, "Healthy", &serving(look), &next.text)
        } else {
            let why = format!("{} Doctor has not examined all nodes yet.", serving(look));
            Self::new(Tone::Unknown, "Running", &why, &next.text)
        }
    }

    fn new(tone: Tone, title: &'static str, why: &str, next: &str) -> Self {
        Self { tone, title, why: Text::of(why), next: Text::of(next) }
    }
}

/// Returns doctor's worst finding, as far as the visitor may see it.
fn found(examination: Option<&Examination>, visitor: &Visitor) -> String {
    let report = examination.and_then(|found| found.report.as_ref());
    let worst = report.and_then(|report| report.worst().or_else(|| report.findings.first()));
    match worst.filter(|_| visitor.role >= Right::Examine.least()) {
        Some(finding) => format!("Doctor: {}.", finding.text),
        None => "Doctor has found a problem.".to_owned(),
    }
}

/// Returns why the cluster is down.
fn outage(look: &Look, examination: Option<&Examination>, visitor: &Visitor) -> String {
    match look.judgement.health.failures().find(|fault| fault.state() == State::Down) {
        Some(fault) => format!("The cluster does not work: {fault}."),
        None if examination.is_some_and(|found| found.endpoint_serves == Some(false)) => {
            "No node reaches an API server at the endpoint.".to_owned()
        }
        None => found(examination, visitor),
    }
}

/// Returns which parts do not work, and which do.
fn parts(look: &Look, faults: &[String]) -> String {
    if faults.is_empty() {
        serving(look)
    } else {
        format!("{}. {}", first_few(faults, 3), serving(look))
    }
}

fn serving(look: &Look) -> String {
    let status = &look.judgement.status;
    let planes = status.nodes.iter().filter(|node| node.is(Role::ControlPlane));
    let (serving, all) = (planes.clone().filter(|it| serves_api(it)).count(), planes.count());
    let etcd = match status.etcd.as_ref().map(|etcd| etcd.tolerance) {
        Some(0) => "etcd tolerates no failure".to_owned(),
        Some(failures) => format!("etcd tolerates {}", plural(failures, "failure")),
        None => "the state of etcd is unknown".to_owned(),
    };
    format!("{serving} of {all} API servers answer, and {etcd}.")
}

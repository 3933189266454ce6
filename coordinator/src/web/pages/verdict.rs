//! The state of the whole cluster in one word, its reason, and the next command.

use super::cards::Card;
use crate::doctor::{Finding, Report};
use crate::health::{Fault, State};
use crate::spec::{Role, first_few, plural};
use crate::status::{NodeStatus, Stage};
use crate::web::examination::Examination;
use crate::web::look::{Look, serves_api};
use crate::web::parts::{Text, Tone};
use crate::web::timeline::Summary;

pub(super) struct Verdict {
    pub(super) tone: Tone,
    pub(super) title: &'static str,
    pub(super) why: Text,
    pub(super) next: Text,
}

impl Verdict {
    /// Returns "Healthy" only if all is known. `examination` is `None` unless it is current.
    pub(super) fn of(
        look: &Look,
        examination: Option<&Examination>,
        active: Option<&Summary>,
        cards: &[Card],
        sees_findings: bool,
        now_ms: u64,
    ) -> Self {
        let status = &look.status;
        let verdict = |tone, title, why: &str, next: &str| Self {
            tone,
            title,
            why: Text::of(why),
            next: Text::of(next),
        };
        let report = examination.and_then(|it| it.report.as_ref());
        let findings = report.map_or(&[][..], |it| &it.findings);
        let degrading = report.and_then(Report::worst);
        let worst = degrading.or_else(|| findings.first());
        let (found, remedy) = worst.map(|it| words(it, sees_findings)).unwrap_or_default();
        let lacking = lacking(look);
        // A node that a person works on, or a mere warning, leaves the next command to the status.
        let is_running =
            |it: &NodeStatus| it.unreachable.is_none() && it.stage != Stage::MemberRemoved;
        let is_failure = degrading.is_some()
            && sees_findings
            && !status.nodes.iter().any(|it| it.in_maintenance);
        let needs_doctor = is_failure || (worst.is_some() && status.nodes.iter().all(is_running));
        let next = if needs_doctor { &remedy } else { &status.next };
        let state = look.health.state_with(degrading.map(|finding| finding.severity));

        if look.is_stale(now_ms) {
            verdict(
                Tone::Unknown,
                "Unknown",
                "The last survey is outdated.",
                "wait for the next one",
            )
        } else if state == State::Unknown {
            let why = "No control plane of the cluster answers quorate. The cluster may still be running.";
            verdict(Tone::Unknown, "Unknown", why, &status.next)
        } else if let Some(wrong) = &look.health.wrong_data {
            verdict(
                Tone::Bad,
                "Wrong data in etcd",
                &(wrong.lines().join(". ") + "."),
                &status.next,
            )
        } else if active.is_none() && state == State::Absent {
            verdict(Tone::Unknown, "No cluster yet", "No node has data of a cluster.", &status.next)
        } else if let Some(why) = outage(look, examination) {
            let (tone, title) = match active {
                Some(_) => (Tone::Warn, "Changing, and not serving"),
                None => (Tone::Bad, "Down"),
            };
            verdict(tone, title, &why, next)
        } else if state == State::Down {
            verdict(Tone::Bad, "Down", &found, next)
        } else if let Some(run) = active {
            let title = if look.has_other_version() { "Upgrading" } else { "Changing" };
            let tone = if lacking.is_some() { Tone::Warn } else { Tone::Busy };
            let why = lacking.unwrap_or_else(|| serving(look));
            verdict(tone, title, &why, &format!("wait for the end of run {}", run.short))
        } else if state == State::Degraded {
            verdict(Tone::Warn, "Degraded", &lacking.unwrap_or(found), next)
        } else if look.rows.iter().any(|row| row.state.tone == Tone::Busy) {
            verdict(Tone::Busy, "Changing", &status.summary, &status.next)
        } else if examination.is_some_and(|it| it.upgrade.is_some()) {
            let why =
                format!("cluster.yaml asks for Kubernetes {}.", look.session.loaded.spec.version);
            verdict(Tone::Warn, "Needs attention", &why, "run `quorate upgrade`")
        } else if !status.blocked.is_empty() {
            verdict(Tone::Warn, "Needs attention", "Changes are blocked.", &status.next)
        } else if let Some((fault, command)) =
            look.health.faults.iter().find_map(|fault| Some((fault, fault.rotation()?)))
        {
            let why = format!("The previous keys still work: {fault}.");
            verdict(Tone::Warn, "Needs attention", &why, &format!("run `quorate {command}`"))
        } else if worst.is_some() {
            verdict(Tone::Warn, "Needs attention", &found, next)
        } else if let Some((why, next)) = cards.iter().find_map(|card| card.concern.as_ref()) {
            verdict(Tone::Warn, "Needs attention", why, next)
        } else if report.is_some_and(|report| report.is_complete) {
            verdict(Tone::Good, "Healthy", &serving(look), "nothing to do")
        } else {
            let why = format!("{} Doctor has not examined all nodes yet.", serving(look));
            verdict(
                Tone::Unknown,
                "Running",
                &why,
                "run `quorate doctor`, or wait for its findings",
            )
        }
    }
}

/// Returns the text and the remedy of a finding, as far as the visitor may see them.
fn words(finding: &Finding, sees_findings: bool) -> (String, String) {
    if sees_findings {
        (format!("Doctor: {}.", finding.text), finding.remedy.clone())
    } else {
        (
            "Doctor has found a problem.".to_owned(),
            "ask an operator to run `quorate doctor`".to_owned(),
        )
    }
}

/// Returns why clients cannot use the API.
fn outage(look: &Look, examination: Option<&Examination>) -> Option<String> {
    if let Some(fault) = look.health.failures().find(|fault| fault.state() == State::Down) {
        return Some(format!("The API does not work: {fault}."));
    }
    let is_cut_off = examination.is_some_and(|found| found.endpoint_serves == Some(false));
    is_cut_off.then(|| "No node reaches an API server at the endpoint.".to_owned())
}

/// Returns which parts do not work; `None` if all do.
fn lacking(look: &Look) -> Option<String> {
    let all = Vec::from_iter(look.health.failures().map(Fault::to_string));
    (!all.is_empty()).then(|| format!("{}. {}", first_few(&all, 3), serving(look)))
}

fn serving(look: &Look) -> String {
    let status = &look.status;
    let planes = status.nodes.iter().filter(|node| node.is(Role::ControlPlane));
    let (serving, all) = (planes.clone().filter(|it| serves_api(it)).count(), planes.count());
    let etcd = match status.etcd.as_ref().map(|etcd| etcd.tolerance) {
        Some(0) => "etcd tolerates no failure".to_owned(),
        Some(failures) => format!("etcd tolerates {}", plural(failures, "failure")),
        None => "the state of etcd is unknown".to_owned(),
    };
    format!("{serving} of {all} API servers answer, and {etcd}.")
}

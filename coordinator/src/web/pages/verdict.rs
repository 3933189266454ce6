//! The state of the whole cluster in one word, its reason, and the next command.

use quorate_proto::diagnosis::Severity;

use super::cards::Card;
use crate::doctor::{Finding, Report};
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
        let is_core = |it: &&NodeStatus| it.is(Role::ControlPlane) || it.is(Role::Etcd);
        let mut core = status.nodes.iter().filter(is_core);

        if look.is_stale(now_ms) {
            verdict(
                Tone::Unknown,
                "Unknown",
                "The last survey is outdated.",
                "wait for the next one",
            )
        } else if core.clone().all(|node| node.unreachable.is_some()) {
            let why = "No control plane answers quorate. The cluster may still be running.";
            verdict(Tone::Unknown, "Unknown", why, &status.next)
        } else if let Some(why) = &look.wrong_data {
            verdict(Tone::Bad, "Wrong data in etcd", why, &status.next)
        } else if active.is_none() && core.all(|it| it.unreachable.is_none() && is_new(it.stage)) {
            verdict(Tone::Unknown, "No cluster yet", "No node has data of a cluster.", &status.next)
        } else if let Some(why) = outage(look, examination) {
            let (tone, title) = match active {
                Some(_) => (Tone::Warn, "Changing, and not serving"),
                None => (Tone::Bad, "Down"),
            };
            verdict(tone, title, why, next)
        } else if degrading.is_some_and(|it| it.severity == Severity::Critical) {
            verdict(Tone::Bad, "Down", &found, next)
        } else if let Some(run) = active {
            let title = if look.has_other_version() { "Upgrading" } else { "Changing" };
            let tone = if lacking.is_some() { Tone::Warn } else { Tone::Busy };
            let why = lacking.unwrap_or_else(|| serving(look));
            verdict(tone, title, &why, &format!("wait for the end of run {}", run.short))
        } else if let Some(why) = lacking {
            verdict(Tone::Warn, "Degraded", &why, next)
        } else if degrading.is_some() {
            verdict(Tone::Warn, "Degraded", &found, next)
        } else if look.rows.iter().any(|row| row.state.tone == Tone::Busy) {
            verdict(Tone::Busy, "Changing", &status.summary, &status.next)
        } else if examination.is_some_and(|it| it.upgrade.is_some()) {
            let why =
                format!("cluster.yaml asks for Kubernetes {}.", look.session.loaded.spec.version);
            verdict(Tone::Warn, "Needs attention", &why, "run `quorate upgrade`")
        } else if !status.blocked.is_empty() {
            verdict(Tone::Warn, "Needs attention", "Changes are blocked.", &status.next)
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

fn is_new(stage: Stage) -> bool {
    matches!(stage, Stage::Bare | Stage::NoMember | Stage::Installed)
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
fn outage(look: &Look, examination: Option<&Examination>) -> Option<&'static str> {
    let status = &look.status;
    let all_answer = |role| status.nodes.iter().all(|it| !it.is(role) || it.unreachable.is_none());
    let lacks_address = status.virtual_ip.as_ref().is_some_and(|it| it.nodes.is_empty());
    if status.etcd.as_ref().is_some_and(|etcd| etcd.leader.is_none()) {
        Some("etcd has no leader, so the API rejects writes.")
    } else if !status.nodes.iter().any(serves_api) {
        Some("No API server of a reachable node answers.")
    } else if lacks_address && all_answer(Role::LoadBalancer) {
        Some("No load balancer has the virtual IP address.")
    } else if examination.is_some_and(|it| it.endpoint_serves == Some(false)) {
        Some("No node reaches an API server at the endpoint.")
    } else {
        None
    }
}

/// Returns which parts do not work; `None` if all do.
fn lacking(look: &Look) -> Option<String> {
    let mut rows = Vec::from_iter(look.rows.iter().filter(|row| row.state.tone > Tone::Busy));
    rows.sort_by_key(|row| std::cmp::Reverse(row.state.tone));
    let nodes = rows.iter().map(|row| format!("{}: {}", row.name, row.state.word));
    let members = look.status.etcd.iter().flat_map(|etcd| &etcd.members);
    let is_named = |name: &str| rows.iter().any(|row| row.name == name);
    let members = members.filter(|it| !it.healthy && !is_named(it.label()));
    let members = members.map(|it| format!("etcd member {}: Unhealthy", it.label()));
    let split = look.status.virtual_ip.iter().filter(|it| it.nodes.len() > 1);
    let split = split.map(|_| "Several load balancers have the virtual IP address".to_owned());
    let all = Vec::from_iter(nodes.chain(members).chain(split));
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

//! JSON output: one object per line. For a run, each event as it is stored; for other commands, one
//! object with the result.

use std::collections::BTreeMap;

use quorate_proto::team::SharedRun;
use quorate_proto::{Diagnostic, NodeName};
use serde::Serialize;
use serde_json::{Value, json};

use super::hints::Hints;
use crate::fleet::{FleetError, Pushed};
use crate::health::State;
use crate::plan::{DesiredSteps, Findings, Observed, Plan};
use crate::run::{PastRun, RunState, Stamped, View};
use crate::site::{Phase, RenewError, Renewed, TrustReport};
use crate::spec::ClusterSpec;
use crate::spec::secrets::Secrets;
use crate::status::{Judgement, Status, Summary, VirtualIpStatus};
use crate::store::{StoredEvent, TokenRecord, TokenState};

/// Prints each event in a structured format.
pub(super) struct Json(pub(super) super::Output);

impl View for Json {
    fn show(&mut self, _state: &RunState, stamped: &Stamped) {
        self.0.print_value(stamped);
    }
}

/// Returns a stored event as it was printed.
pub fn stored(event: &StoredEvent) -> String {
    let StoredEvent { seq, at_ms, json } = event;
    format!("{{\"seq\":{seq},\"at_ms\":{at_ms},\"event\":{json}}}\n")
}

/// The result of `runs`, with the runs of other state directories if they are known.
pub fn runs(runs: &[PastRun], others: Option<&[SharedRun]>, now_ms: u64) -> String {
    let run = |run: &PastRun| {
        let PastRun { stored, state, fate } = run;
        json!({
            "run": stored.id,
            "term": stored.term,
            "cluster": state.cluster,
            "purpose": state.title.purpose,
            "spec_sha256": stored.spec_sha256,
            "started_ms": stored.started_ms,
            "took_ms": run.took_ms(now_ms),
            "done": state.done,
            "failed": state.failed.iter().map(|failed| &failed.step).collect::<Vec<_>>(),
            "fate": fate,
            "outcome": stored.outcome,
        })
    };
    line(&json!({ "runs": runs.iter().map(run).collect::<Vec<_>>(), "others": others }))
}

/// The result of `plan`, without the secrets of the specification.
pub fn plan(spec: &ClusterSpec, plan: &Plan, defaults: &[(String, String)]) -> Value {
    let mut report = json!({ "plan": plan, "defaults": defaults });
    let secrets = Secrets::of(spec);
    let steps = report.pointer_mut("/plan/steps").and_then(Value::as_array_mut);
    let goals = steps.into_iter().flatten().filter_map(|it| it.pointer_mut("/step/goal"));
    goals.for_each(|goal| secrets.hide_in_goals(goal));
    report
}

/// Adds to a report the cause of the cluster's trouble, and its other problems as data.
pub(crate) fn diagnosed(
    mut report: Value,
    verdict: Option<&Diagnostic>,
    others: &[Diagnostic],
    hints: &Hints,
) -> Value {
    if let Some(fields) = report.as_object_mut() {
        let others = Vec::from_iter(others.iter().map(|it| hints.diagnostic(it)));
        fields.insert("verdict".to_owned(), json!(verdict.map(|it| hints.diagnostic(it))));
        fields.insert("diagnostics".to_owned(), json!(others));
    }
    report
}

/// The result of `verify`.
pub fn verdict(
    satisfied: bool,
    desired: &DesiredSteps,
    findings: &Findings,
    observed: &Observed,
    virtual_ip: Option<&VirtualIpStatus>,
) -> String {
    let unreachable = observed.unreachable().map(|(node, why)| json!({ "node": node, "why": why }));
    let differences = desired.differing(findings);
    let differences =
        differences.map(|(step, finding)| json!({ "step": step.id, "finding": finding }));
    let verdict = json!({
        "satisfied": satisfied,
        "unreachable": unreachable.collect::<Vec<_>>(),
        "differences": differences.collect::<Vec<_>>(),
        "unspecified": observed.unspecified().map(|node| &node.name).collect::<Vec<_>>(),
        "virtual_ip": virtual_ip,
    });
    line(&verdict)
}

/// The result of `status`, and of the dashboard's route for it.
pub(crate) fn status(
    judgement: &Judgement,
    summary: &Summary,
    verdict: Option<&Diagnostic>,
    hints: &Hints,
) -> Value {
    let status = &judgement.status;
    let blocked = status.blocked.iter().map(|reason| hints.text(reason)).collect();
    let status = Status { next: hints.text(&summary.next.text), blocked, ..status.clone() };
    let mut report = with_health(json!(status), summary, hints);
    if let Some(fields) = report.as_object_mut() {
        fields.insert("shut_down".to_owned(), (summary.state == State::ShutDown).into());
    }
    diagnosed(report, verdict, &judgement.blocked, hints)
}

/// Adds the judgement of the cluster to a report.
pub(crate) fn with_health(mut report: Value, summary: &Summary, hints: &Hints) -> Value {
    if let Some(fields) = report.as_object_mut() {
        let next = summary.next.action.with(hints.text(&summary.next.text));
        fields.insert("health".to_owned(), json!(Summary { next, ..summary.clone() }));
    }
    report
}

/// The result of `trust status`.
pub fn trust(report: &TrustReport) -> String {
    line(report)
}

/// The result of `trust push`, for each node.
pub(crate) fn pushed(pushed: &[(NodeName, Result<Pushed, FleetError>)]) -> Value {
    let node = |(node, answer): &(NodeName, Result<Pushed, FleetError>)| {
        let (result, generation) = match answer {
            Ok(Pushed::Updated(generation)) => ("updated", Some(generation)),
            Ok(Pushed::Current(generation)) => ("current", Some(generation)),
            Ok(Pushed::Newer(generation)) => ("newer", Some(generation)),
            Err(_) => ("failed", None),
        };
        let why = answer.as_ref().err().map(FleetError::why);
        json!({ "node": node, "result": result, "generation": generation, "why": why })
    };
    pushed.iter().map(node).collect()
}

/// The result of `trust renew`, for each node.
pub fn renewed(renewed: &[(NodeName, Result<Renewed, RenewError>)]) -> Value {
    let node = |(node, answer): &(NodeName, Result<Renewed, RenewError>)| {
        let (result, expires_s) = match answer {
            Ok(Renewed::Until(ends)) => ("renewed", Some(ends)),
            Ok(Renewed::NotDue(ends)) => ("not-due", Some(ends)),
            Err(_) => ("failed", None),
        };
        let why = answer.as_ref().err().map(RenewError::why);
        json!({ "node": node, "result": result, "expires_s": expires_s, "why": why })
    };
    renewed.iter().map(node).collect()
}

/// The result of `node list`.
pub fn enrolments(tokens: &[TokenRecord], now_s: i64) -> Value {
    let node = |token: &TokenRecord| {
        let state = match token.state {
            TokenState::Issued if now_s > token.not_after => "token-expired",
            TokenState::Issued => "token-created",
            TokenState::Awaiting(_) if token.waited_out(now_s) => "approval-timed-out",
            TokenState::Awaiting(_) => "waiting-for-approval",
            TokenState::Claimed(_) => "approved",
            TokenState::Signed(_) => "enrolled",
            TokenState::Burned => "token-revoked",
            TokenState::Rejected => "rejected",
            TokenState::Void => "replaced",
        };
        let claimant = token.claimant.as_ref();
        json!({
            "node": token.node,
            "role": token.role.as_str(),
            "enrolment": state,
            "since_s": claimant.map_or(token.issued_at, |claimant| claimant.at),
            "from": claimant.map(|claimant| &claimant.from),
        })
    };
    json!({ "nodes": Value::from_iter(tokens.iter().map(node)) })
}

/// The result of `trust rotate --dry-run`.
pub fn rotation(phase: Phase, waits_for: &BTreeMap<NodeName, String>) -> String {
    line(&json!({ "phase": phase, "waits_for": waits_for }))
}

/// Returns a value as a line of JSON.
pub fn line(value: &impl Serialize) -> String {
    // Serialising plain data with text keys cannot fail.
    serde_json::to_string(value).map(|json| json + "\n").unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use quorate_proto::{Activity, ActivityKind, Event, StepId};

    use super::*;
    use crate::run::RunEvent;

    #[test]
    fn json_event_reads_back() {
        let step = StepId { node: "cp-2".try_into().unwrap(), goal: "etcd-member".into() };
        let activity = Activity::new(ActivityKind::Kubeadm, "kubeadm".to_owned());
        let event = RunEvent::Progress { step, event: Event::Activity(activity) };
        let stamped = Stamped { seq: 7, at_ms: 1200, event };
        let line = line(&stamped);
        assert_eq!(
            line,
            "{\"seq\":7,\"at_ms\":1200,\"event\":{\"kind\":\"progress\",\"step\":{\"node\":\"cp-2\",\
             \"goal\":\"etcd-member\"},\"event\":{\"activity\":{\"kind\":\"kubeadm\",\
             \"text\":\"kubeadm\"}}}}\n"
        );
        assert_eq!(serde_json::from_str::<Stamped>(&line).unwrap(), stamped);
    }

    #[test]
    fn documented_events_are_current() {
        let text = include_str!("../../../docs/reference/json-output.md");
        let lines: Vec<&str> = text.lines().filter(|line| line.starts_with('{')).collect();
        let mut state = RunState::default();
        for json in &lines {
            let stamped: Stamped = serde_json::from_str(json).unwrap();
            assert_eq!(line(&stamped).trim_end(), *json);
            state.fold(&stamped);
            if let RunEvent::Finished { account, .. } = stamped.event {
                assert_eq!(account, state.account);
            }
        }
        assert_eq!((lines.len(), state.done, state.pending.len()), (8, 1, 0));
    }
}

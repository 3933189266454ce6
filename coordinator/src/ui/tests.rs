//! The output of a small run.

use insta::assert_snapshot;
use quorate_proto::{
    Activity, ActivityKind, Drift, Event, Failure, Finding, NodeName, OperationId, RunId, StepId,
    Term,
};

use super::{duration, json, live, plain, plural, runs_text, status_text, utc};
use crate::plan::ConcurrencyGroup;
use crate::plan::{Absence, AbsenceCause};
use crate::procedure::{Procedure, Removal, Title};
use crate::run::{
    Account, Outcome, PlannedStep, RunEvent, RunStarted, RunState, Stamped, UnreachableNode,
};
use crate::status::VirtualIpStatus;
use crate::store::StoredEvent;
use crate::ui::hints::Hints;

fn node(name: &str) -> NodeName {
    name.try_into().unwrap()
}

fn step(name: &str, goal: &str) -> StepId {
    StepId { node: node(name), goal: goal.into() }
}

fn planned(
    step: StepId,
    doing: &str,
    after: Option<&StepId>,
    group: ConcurrencyGroup,
) -> PlannedStep {
    let after = after.into_iter().cloned().collect();
    PlannedStep { step, doing: doing.to_owned(), after, group }
}

fn dispatched(step: StepId, doing: &str, done: &str) -> RunEvent {
    let operation = OperationId("o".to_owned());
    RunEvent::Dispatched { step, operation, doing: doing.to_owned(), done: done.to_owned() }
}

fn doing(step: StepId, kind: ActivityKind, text: &str) -> RunEvent {
    let activity = Activity::new(kind, text.to_owned());
    RunEvent::Progress { step, event: Event::Activity(activity) }
}

fn ended(step: StepId, finding: Finding, failure: Option<Failure>) -> RunEvent {
    RunEvent::Progress { step, event: Event::Ended { finding, failure } }
}

/// Returns a run on two control planes: one turns swap off and joins etcd, the other fails to
/// install its packages.
fn a_run() -> Vec<Stamped> {
    let (swap, etcd) = (step("cp-1", "swap-off"), step("cp-1", "etcd-member"));
    let (packages, joins) = (step("cp-10", "packages"), step("cp-10", "etcd-member"));
    let run = RunId("run-1".to_owned());
    let nodes = vec![node("cp-1"), node("cp-10")];
    let failure = Failure {
        causes: vec!["`apt-get install` ended with status 100".to_owned(), "no space".to_owned()],
        output: vec!["E: You don't have enough free space".to_owned()],
        journal: vec!["dpkg: error: disk full".to_owned()],
        advice: Some("free space in /var and run `quorate apply` again".to_owned()),
        ..Failure::default()
    };
    let drift = Finding::Drifted(vec![Drift::new("kubeadm", "not installed", "1.35.4-1.1")]);
    let events = vec![
        (
            0,
            RunEvent::Started(RunStarted {
                run,
                term: 3,
                cluster: "lab".to_owned(),
                nodes,
                title: Procedure::BringUp.title("lab"),
                started_ms: 1,
            }),
        ),
        (
            100,
            RunEvent::Planned {
                pending: vec![
                    planned(swap.clone(), "turning swap off", None, ConcurrencyGroup::Unlimited),
                    planned(
                        etcd.clone(),
                        "joining etcd",
                        Some(&swap),
                        ConcurrencyGroup::Membership,
                    ),
                    planned(
                        packages.clone(),
                        "installing packages",
                        None,
                        ConcurrencyGroup::Unlimited,
                    ),
                    planned(joins, "joining etcd", Some(&etcd), ConcurrencyGroup::Membership),
                ],
                blocked: vec![],
                unreachable: vec![],
            },
        ),
        (100, dispatched(swap.clone(), "turning swap off", "swap is off")),
        (100, dispatched(packages.clone(), "installing packages", "packages are installed")),
        (200, doing(packages.clone(), ActivityKind::Packages, "apt-get install")),
        (300, doing(swap.clone(), ActivityKind::Own, "swapoff")),
        (400, ended(swap, Finding::Satisfied, None)),
        (400, dispatched(etcd.clone(), "joining etcd", "etcd has its member here")),
        (500, doing(etcd.clone(), ActivityKind::Kubeadm, "kubeadm join phase etcd-join")),
        (3_500, ended(packages, drift, Some(failure))),
        (12_400, ended(etcd, Finding::Satisfied, None)),
    ];
    let stamped = |(at, (at_ms, event))| Stamped { seq: at + 1, at_ms, event };
    (0_u64..).zip(events).map(stamped).collect()
}

fn entitle(events: &mut [Stamped], new: Title) {
    let RunEvent::Started(RunStarted { title, .. }) = &mut events[0].event else {
        panic!("no beginning")
    };
    *title = new;
}

fn fold(events: &[Stamped]) -> (RunState, String) {
    let (mut state, mut text) = (RunState::default(), String::new());
    for stamped in events {
        state.fold(stamped);
        text += &plain::lines(&state, stamped, &Hints::default());
    }
    (state, text)
}

/// Returns the last text of a run that ends with this outcome.
fn summary(events: &[Stamped], outcome: Outcome) -> String {
    let (mut state, _) = fold(events);
    let event = RunEvent::Finished { outcome, account: state.account_until(13_000) };
    let stamped = Stamped { seq: 12, at_ms: 13_000, event };
    state.fold(&stamped);
    plain::lines(&state, &stamped, &Hints::default())
}

#[test]
fn plain_view_prints_progress() {
    assert_snapshot!(fold(&a_run()).1);
}

#[test]
fn stored_run_prints_the_same() {
    let shown = fold(&a_run());
    let stored: Vec<StoredEvent> = a_run().iter().map(stored).collect();
    assert_eq!(runs_text::replay(&stored, false, &Hints::default()), shown.1);
}

#[test]
fn unknown_event_is_printed_as_such() {
    let mut events: Vec<StoredEvent> = a_run().iter().take(1).map(stored).collect();
    let json = "{\"kind\":\"drained\"}".to_owned();
    events.push(StoredEvent { seq: 2, at_ms: 1_200, json });
    assert_snapshot!(runs_text::replay(&events, false, &Hints::default()));
    assert_eq!(
        json::stored(&events[1]),
        "{\"seq\":2,\"at_ms\":1200,\"event\":{\"kind\":\"drained\"}}\n"
    );
}

fn stored(event: &Stamped) -> StoredEvent {
    let json = serde_json::to_string(&event.event).unwrap();
    StoredEvent { seq: event.seq, at_ms: event.at_ms, json }
}

#[test]
fn overhead_excludes_work_on_nodes() {
    let account = fold(&a_run()).0.account_until(13_000);
    assert_eq!(account.packages_ms, 3_300);
    assert_eq!(account.kubeadm_ms, 11_900);
    // Before apt-get began, and after etcd-join ended.
    assert_eq!(account.overhead_ms, 200 + 600);
    assert_eq!(account.total_ms, 13_000);
}

#[test]
fn live_view_shows_each_node() {
    let rows = |upto: usize, at_ms| {
        let (state, _) = fold(&a_run()[..upto]);
        let rows = state.nodes.iter().map(|(name, node)| live::row(&state, name, node, at_ms));
        rows.collect::<Vec<_>>()
    };
    let rows = [rows(1, 50), rows(2, 100), rows(9, 2_500), rows(11, 13_000)];
    assert_snapshot!(rows.map(|rows| rows.join("\n")).join("\n\n"));
}

#[test]
fn live_view_escapes_control_characters() {
    let mut events = a_run();
    events.truncate(1);
    let event = RunEvent::Note { node: Some(node("cp-1")), text: "a\u{1b}[2J".to_owned() };
    events.push(Stamped { seq: 2, at_ms: 200, event });
    let rows = live::rows(&fold(&events).0, 300);
    assert!(rows[0].ends_with("a\\u001b[2J"), "{rows:?}");
}

#[test]
fn lost_node_is_shown_as_unreachable() {
    let mut events = a_run();
    events.truncate(9);
    let etcd = step("cp-1", "etcd-member");
    let next = |events: &mut Vec<Stamped>, event| {
        let seq = events.last().map_or(1, |last| last.seq + 1);
        events.push(Stamped { seq, at_ms: 5_000, event });
    };
    next(
        &mut events,
        RunEvent::Disconnected { step: etcd.clone(), why: "reset by peer".to_owned() },
    );
    let (state, _) = fold(&events);
    assert_eq!(state.nodes[0].1.unreachable.as_ref().map(Absence::why), Some("reset by peer"));
    assert!(state.nodes[0].1.doing.is_some(), "it may still be joining");
    let unreachable = vec![UnreachableNode {
        node: node("cp-1"),
        why: AbsenceCause::Silent.with("no route to host"),
    }];
    next(&mut events, RunEvent::Lost { step: etcd, why: "no route to host".to_owned() });
    next(&mut events, RunEvent::Planned { pending: vec![], blocked: vec![], unreachable });
    let (state, _) = fold(&events);
    let (name, unreachable) = &state.nodes[0];
    assert_snapshot!(live::row(&state, name, unreachable, 0));
    next(&mut events, RunEvent::Planned { pending: vec![], blocked: vec![], unreachable: vec![] });
    assert_eq!(fold(&events).0.nodes[0].1.unreachable, None);
}

#[test]
fn summary_ends_with_next_command() {
    let pending = vec![step("cp-10", "packages"), step("cp-10", "etcd-member")];
    let by = Term { number: 4, run: RunId("run-2".to_owned()) };
    let outcomes = [
        Outcome::Failed { pending },
        Outcome::Superseded { node: node("cp-1"), by },
        Outcome::Interrupted { pending: 3, running: vec![step("cp-10", "etcd-member")] },
        Outcome::Blocked { reasons: vec!["start cp-2".to_owned()] },
        Outcome::Satisfied,
    ];
    let summaries = outcomes.map(|outcome| summary(&a_run(), outcome));
    assert_snapshot!(summaries.join("\n"));
}

#[test]
fn summary_names_unreachable_nodes() {
    let mut events = a_run();
    events.truncate(2);
    let unreachable = vec![UnreachableNode {
        node: node("cp-10"),
        why: AbsenceCause::Silent.with("no route to host"),
    }];
    let pending = vec![step("cp-10", "packages")];
    let outcome = Outcome::Failed { pending };
    let events = events.into_iter().map(|stamped| stamped.event).chain([
        RunEvent::Planned { pending: vec![], blocked: vec![], unreachable },
        RunEvent::Finished { outcome, account: Account::default() },
    ]);
    let stamped = |(seq, event)| Stamped { seq, at_ms: 0, event };
    let (_, text) = fold(&(1..).zip(events).map(stamped).collect::<Vec<_>>());
    assert!(!text.contains("quorate node remove"), "{text}");
    assert_snapshot!(text);
}

#[test]
fn blocked_steps_are_named() {
    let mut events = a_run();
    events.truncate(1);
    let blocked = vec![step("cp-10", "packages"), step("worker-1", "packages")];
    let event = RunEvent::Planned { pending: vec![], blocked, unreachable: vec![] };
    events.push(Stamped { seq: 2, at_ms: 0, event });
    let (_, text) = fold(&events);
    assert_snapshot!(text);
}

#[test]
fn durations_are_rounded() {
    let texts = [40, 9_990, 12_700, 61_000, 7_800_000, 273_600_000].map(duration);
    assert_eq!(texts, ["0.0 s", "9.9 s", "12 s", "1 min 1 s", "2 h 10 min", "3 d 4 h"]);
    assert_eq!(utc(1_750_000_000_999), "2025-06-15 15:06:40");
    assert_eq!(plural(1, "step"), "1 step");
    assert_eq!(plural(0, "step"), "0 steps");
}

#[test]
fn removal_summary_has_manual_step() {
    let mut events = a_run();
    let removal = Removal::of_failed(node("cp-3"), Vec::new());
    entitle(&mut events, Procedure::Remove(removal).title("lab"));
    let pending = vec![step("cp-1", "node-removed:cp-3")];
    let outcomes = [Outcome::Satisfied, Outcome::Failed { pending }];
    assert_snapshot!(outcomes.map(|outcome| summary(&events, outcome)).join("\n"));
}

#[test]
fn rotation_prints_its_notes() {
    let mut events = a_run();
    events.truncate(1);
    entitle(&mut events, Title::rotation("lab"));
    let noted = |node, text: &str| RunEvent::Note { node, text: text.to_owned() };
    let account = Account::default();
    let finished = |outcome| RunEvent::Finished { outcome, account: account.clone() };
    let notes = [
        noted(None, "created new roots"),
        noted(Some(node("cp-1")), "has trust bundle generation 2"),
        finished(Outcome::Blocked { reasons: vec!["cp-10: off".to_owned()] }),
    ];
    let stamp = |(seq, event)| Stamped { seq, at_ms: 200, event };
    events.extend((2..).zip(notes).map(stamp));
    let (state, text) = fold(&events);
    assert_snapshot!(text);
    let (name, of_node) = &state.nodes[0];
    assert_snapshot!(live::row(&state, name, of_node, 300));
}

#[test]
fn holders_of_the_virtual_ip_address_are_named() {
    let text = |nodes: &[&str]| {
        let nodes = nodes.iter().map(|node| (*node).try_into().unwrap()).collect();
        status_text::virtual_ip(&VirtualIpStatus { address: [10, 0, 0, 9].into(), nodes })
    };
    assert_snapshot!([text(&[]), text(&["lb-1"]), text(&["lb-1", "lb-2"])].concat());
}

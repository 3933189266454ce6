//! Cases that the simulation does not cover, or covers only by chance.

use std::time::Duration;

use quorate_proto::goal::{ClusterGoal, HostGoal, KubeNode, Offer};
use quorate_proto::{Goal, Term, UnderWay};

use super::*;
use crate::plan::{PendingStep, Step, TakenSlot};

/// Parses a plan of lines such as `cp-1/a membership after cp-2/b`; all groups have width 1.
pub(in crate::run) fn plan(lines: &[&str]) -> Plan {
    let pending = |line: &&str| {
        let (step, after) = line.split_once(" after ").unwrap_or((line, ""));
        let (step, group) = step.split_once(' ').unwrap_or((step, ""));
        let restores = ["backend-up", "node-returned"].contains(&&*id(step).goal.to_string());
        let goal = match id(step).goal.to_string().as_str() {
            "bootstrap-token-deleted" => {
                Goal::Cluster(ClusterGoal::BootstrapTokenDeleted(primary()))
            }
            "addons" => Goal::Cluster(ClusterGoal::Addons(primary())),
            "node-returned" => Goal::Cluster(ClusterGoal::NodeReturned(id(step).node)),
            "bootstrap-token" => Goal::Cluster(ClusterGoal::BootstrapToken(Offer {
                on: primary(),
                certificates: false,
            })),
            _ => Goal::Host(HostGoal::SwapOff),
        };
        let step = Step {
            id: id(step),
            goal,
            after: after.split_whitespace().map(id).collect(),
            group: match group {
                "membership" => ConcurrencyGroup::Membership,
                "joins" => ConcurrencyGroup::WorkerJoins { width: 1 },
                _ => ConcurrencyGroup::Unlimited,
            },
            restarts: None,
            transient: false,
            restores,
            deadline_s: 1,
        };
        PendingStep { step, finding: Finding::Drifted(Vec::new()) }
    };
    Plan { steps: lines.iter().map(pending).collect(), ..Plan::default() }
}

fn primary() -> KubeNode {
    let json = serde_json::json!({
        "node": "cp-1", "address": "10.0.0.1", "entry": "init",
        "cluster": {
            "name": "lab", "version": "v1.35.4", "package_version": "1.35.4-1.1",
            "endpoint": { "host": "10.0.0.9", "port": 6443 },
            "api_port": 6443, "pod_subnet": "10.244.0.0/16", "service_subnet": "10.96.0.0/12",
            "dns_domain": "cluster.local", "ca": null, "control_planes": [], "cert_sans": [],
            "kubelet": {}, "kube_proxy": {}, "ignore_preflight_errors": [],
            "image_repository": null,
            "extra_args": { "api_server": {}, "controller_manager": {}, "scheduler": {},
                            "etcd": {}, "kubelet": {} },
        },
    });
    serde_json::from_value(json).unwrap()
}

fn id(step: &str) -> StepId {
    let (node, goal) = step.split_once('/').unwrap();
    StepId { node: node.try_into().unwrap(), goal: goal.into() }
}

fn ordered(orders: &[Dispatch]) -> Vec<String> {
    let step = |order: &Dispatch| match order {
        Dispatch::Ensure { step } => step.to_string(),
        Dispatch::Attach { step, .. } => format!("attach {step}"),
        Dispatch::Await { node, .. } => format!("await {node}"),
    };
    orders.iter().map(step).collect()
}

fn start(lines: &[&str]) -> (Engine, Vec<String>) {
    let (engine, orders) = Engine::start(&plan(lines));
    (engine, ordered(&orders))
}

fn satisfy(engine: &mut Engine, step: &str) -> Vec<String> {
    ordered(&engine.handle(Input::Ended { step: id(step), finding: Finding::Satisfied }))
}

fn fails(engine: &mut Engine, step: &str) -> Vec<String> {
    let finding = Finding::Unknown { why: "no answer".to_owned() };
    ordered(&engine.handle(Input::Ended { step: id(step), finding }))
}

fn strings(steps: &[StepId]) -> Vec<String> {
    steps.iter().map(ToString::to_string).collect()
}

#[test]
fn node_runs_one_step_at_a_time() {
    let (mut engine, orders) = start(&["a/1", "a/2", "b/1"]);
    assert_eq!(orders, ["a/1", "b/1"]);
    assert_eq!(satisfy(&mut engine, "a/1"), ["a/2"]);
    assert_eq!(engine.outcome(), None);
}

#[test]
fn steps_after_a_failure_do_not_start() {
    let (mut engine, _) = start(&["a/1", "b/1", "a/2 after a/1", "c/1 after a/2", "b/2 after b/1"]);
    assert_eq!(fails(&mut engine, "a/1"), [""; 0]);
    assert_eq!(satisfy(&mut engine, "b/1"), ["b/2"]);
    satisfy(&mut engine, "b/2");
    let outcome = engine.outcome().unwrap();
    assert_eq!(strings(&outcome.unstarted), ["a/2", "c/1"]);
    assert_eq!(outcome.failed.first().unwrap().0, id("a/1"));
    assert!(!outcome.is_complete());
}

#[test]
fn failed_member_change_closes_group() {
    let (mut engine, orders) = start(&["a/m membership", "b/m membership", "c/j joins"]);
    assert_eq!(orders, ["a/m", "c/j"]);
    assert_eq!(fails(&mut engine, "a/m"), [""; 0]);
    satisfy(&mut engine, "c/j");
    assert_eq!(strings(&engine.outcome().unwrap().unstarted), ["b/m"]);
}

#[test]
fn failed_worker_join_frees_its_slot() {
    let (mut engine, _) = start(&["a/j joins", "b/j joins"]);
    assert_eq!(fails(&mut engine, "a/j"), ["b/j"]);
}

#[test]
fn lost_node_keeps_its_slot() {
    let (mut engine, _) = start(&["a/m membership", "b/m membership"]);
    engine.handle(Input::TimedOut { step: id("a/m") });
    assert_eq!(strings(&engine.outcome().unwrap().unconfirmed), ["a/m"]);
    assert_eq!(satisfy(&mut engine, "a/m"), ["b/m"]);
    satisfy(&mut engine, "b/m");
    assert!(engine.outcome().unwrap().is_complete());
}

#[test]
fn tokens_are_deleted_after_failed_joins() {
    let lines = ["a/j", "b/j", "b/k after b/j", "cp-1/bootstrap-token-deleted after a/j b/k"];
    let (mut engine, _) = start(&lines);
    assert_eq!(fails(&mut engine, "b/j"), [""; 0]);
    assert_eq!(satisfy(&mut engine, "a/j"), ["cp-1/bootstrap-token-deleted"]);
}

#[test]
fn postponed_steps_do_not_start() {
    let deleted = "cp-1/bootstrap-token-deleted after a/j b/j b/k";
    let (mut engine, _) =
        start(&["a/j joins", "b/j joins", "b/k after b/j", "b/l after a/j", deleted]);
    assert_eq!(engine.postpone(0..2), []);
    assert_eq!(satisfy(&mut engine, "a/j"), ["b/l", "cp-1/bootstrap-token-deleted"]);
    satisfy(&mut engine, "b/l");
    satisfy(&mut engine, "cp-1/bootstrap-token-deleted");
    let outcome = engine.outcome().unwrap();
    assert_eq!(strings(&outcome.unstarted), ["b/j", "b/k"]);
    assert_eq!(outcome.failed, []);
}

#[test]
fn tokens_stay_while_a_join_may_be_running() {
    let (mut engine, _) = start(&["a/j", "cp-1/bootstrap-token-deleted after a/j"]);
    engine.handle(Input::Lost { node: id("a/j").node });
    assert_eq!(strings(&engine.outcome().unwrap().unstarted), ["cp-1/bootstrap-token-deleted"]);
}

#[test]
fn cancel_starts_no_further_step() {
    let (mut engine, _) = start(&["a/1", "a/2"]);
    engine.handle(Input::Cancel);
    assert_eq!(engine.outcome(), None);
    assert_eq!(satisfy(&mut engine, "a/1"), [""; 0]);
    let outcome = engine.outcome().unwrap();
    assert!(outcome.cancelled && strings(&outcome.unstarted) == ["a/2"]);
}

const ROLL: [&str; 4] = [
    "lb/drained",
    "a/pods after lb/drained",
    "a/etcd after lb/drained a/pods",
    "lb/backend-up after lb/drained a/pods a/etcd",
];

#[test]
fn cancelled_roll_restores_its_backend() {
    let (mut engine, _) = start(&ROLL);
    assert_eq!(satisfy(&mut engine, "lb/drained"), ["a/pods"]);
    assert_eq!(ordered(&engine.handle(Input::Cancel)), [""; 0]);
    assert_eq!(satisfy(&mut engine, "a/pods"), ["lb/backend-up"]);
    assert_eq!(satisfy(&mut engine, "lb/backend-up"), [""; 0]);
    assert_eq!(strings(&engine.outcome().unwrap().unstarted), ["a/etcd"]);

    let (mut engine, _) = start(&ROLL);
    satisfy(&mut engine, "lb/drained");
    engine.handle(Input::Cancel);
    let orders = engine.handle(Input::Lost { node: id("a/pods").node });
    assert_eq!(ordered(&orders), ["lb/backend-up"]);
}

#[test]
fn lost_node_leaves_its_backend_to_health_checks() {
    let (mut engine, _) = start(&ROLL);
    satisfy(&mut engine, "lb/drained");
    let orders = engine.handle(Input::Lost { node: id("a/pods").node });
    assert_eq!(ordered(&orders), ["lb/backend-up"]);
    assert_eq!(ordered(&engine.handle(Input::Lost { node: id("a/pods").node })), [""; 0]);
}

/// The kubelet may still change.
#[test]
fn node_stays_drained_during_an_overdue_change() {
    let lines = ["cp/drained", "a/kubelet after cp/drained", "cp/node-returned after a/kubelet"];
    let (mut engine, _) = start(&lines);
    satisfy(&mut engine, "cp/drained");
    engine.handle(Input::TimedOut { step: id("a/kubelet") });
    assert_eq!(strings(&engine.outcome().unwrap().unstarted), ["cp/node-returned"]);
    assert_eq!(fails(&mut engine, "a/kubelet"), ["cp/node-returned"]);
}

#[test]
fn busy_node_is_awaited_with_its_slot() {
    let (mut engine, _) = start(&["a/1", "a/m membership", "b/1", "b/m membership after b/1"]);
    let operation = OperationId("other".to_owned());
    let busy = Input::Busy { step: id("a/1"), operation, goal: "m".into() };
    assert_eq!(ordered(&engine.handle(busy)), ["await a"]);
    assert_eq!(satisfy(&mut engine, "b/1"), [""; 0]);
    let orders = engine.handle(Input::Freed { node: id("a/1").node });
    assert_eq!(ordered(&orders), ["a/1", "b/m"]);
}

#[test]
fn run_attaches_to_running_operations() {
    let mut plan = plan(&["a/m membership", "b/m membership", "c/1"]);
    for (node, goal) in [("a", "m"), ("c", "other")] {
        let under_way = UnderWay {
            operation: OperationId("1".to_owned()),
            term: Term::default(),
            goal: goal.into(),
            since_ms: 0,
        };
        plan.under_way.insert(node.try_into().unwrap(), under_way);
    }
    let held = |node: &str, by| TakenSlot {
        group: ConcurrencyGroup::Membership,
        node: node.try_into().unwrap(),
        by,
    };
    plan.taken_slots.push(held("a", SlotHolder::Operation));
    let (mut engine, orders) = Engine::start(&plan);
    assert_eq!(ordered(&orders), ["attach a/m", "await c"]);
    assert_eq!(satisfy(&mut engine, "a/m"), ["b/m"]);

    plan.taken_slots.push(held("d", SlotHolder::UnreachableNode));
    let (mut engine, _) = Engine::start(&plan);
    assert_eq!(satisfy(&mut engine, "a/m"), [""; 0]);
}

fn under_way(step: &str) -> (NodeName, UnderWay) {
    let id = id(step);
    let operation = OperationId("1".to_owned());
    (id.node, UnderWay { operation, term: Term::default(), goal: id.goal, since_ms: 0 })
}

#[test]
fn failed_attached_step_is_retried() {
    let mut plan = plan(&["a/m membership", "b/m membership"]);
    plan.under_way.extend([under_way("b/m")]);
    let (mut engine, orders) = Engine::start(&plan);
    assert_eq!(ordered(&orders), ["attach b/m"]);
    assert_eq!(fails(&mut engine, "b/m"), ["b/m"]);
    assert_eq!(fails(&mut engine, "b/m"), [""; 0]);
    let outcome = engine.outcome().unwrap();
    assert_eq!(strings(&outcome.unstarted), ["a/m"]);
    assert_eq!(outcome.failed.first().unwrap().0, id("b/m"));
}

#[test]
fn token_of_another_run_is_not_reused() {
    let mut plan = plan(&["cp-1/bootstrap-token", "b/j after cp-1/bootstrap-token"]);
    plan.under_way.extend([under_way("cp-1/bootstrap-token")]);
    let (mut engine, orders) = Engine::start(&plan);
    assert_eq!(ordered(&orders), ["await cp-1"]);
    let orders = engine.handle(Input::Freed { node: id("cp-1/bootstrap-token").node });
    assert_eq!(ordered(&orders), ["cp-1/bootstrap-token"]);
    assert_eq!(satisfy(&mut engine, "cp-1/bootstrap-token"), ["b/j"]);
}

#[test]
fn rejected_step_after_failure_is_skipped() {
    let mut plan = plan(&["a/1", "b/2 after a/1", "c/3 after b/2"]);
    plan.under_way.extend([under_way("b/2")]);
    let (mut engine, orders) = Engine::start(&plan);
    assert_eq!(ordered(&orders), ["attach b/2", "a/1"]);
    assert_eq!(fails(&mut engine, "a/1"), [""; 0]);
    let operation = OperationId("other".to_owned());
    let busy = Input::Busy { step: id("b/2"), operation, goal: "else".into() };
    assert_eq!(ordered(&engine.handle(busy)), ["await b"]);
    assert_eq!(engine.handle(Input::Freed { node: id("b/2").node }), []);
    assert_eq!(strings(&engine.outcome().unwrap().unstarted), ["b/2", "c/3"]);
}

/// Returns a plan with 15 steps per node, one of them a join in a group of width 1, another one per
/// node on the first node, and a last step after all.
fn fleet(nodes: usize) -> Plan {
    let mut lines = Vec::new();
    for node in 0..nodes {
        lines.push(format!("n{node}/0"));
        for goal in 1..14 {
            let group = if goal == 12 { " joins" } else { "" };
            lines.push(format!("n{node}/{goal}{group} after n{node}/{}", goal - 1));
        }
        lines.push(format!("n0/ready-{node} after n{node}/13"));
    }
    let ready: Vec<String> = (0..nodes).map(|node| format!("n0/ready-{node}")).collect();
    lines.push(format!("n0/last after {}", ready.join(" ")));
    plan(&lines.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Returns the processor time of this thread, which other programs do not change.
fn processor_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    Duration::from_nanos(text.split(' ').next().unwrap().parse().unwrap())
}

/// Returns the shortest of three processor times.
fn time_to_carry_out(plan: &Plan) -> Duration {
    let carry_out = || {
        let began = processor_time();
        let (mut engine, orders) = Engine::start(plan);
        let mut orders = std::collections::VecDeque::from(orders);
        while let Some(order) = orders.pop_front() {
            let Dispatch::Ensure { step } = order else { panic!("nothing was under way") };
            orders.extend(engine.handle(Input::Ended { step, finding: Finding::Satisfied }));
        }
        assert!(engine.outcome().unwrap().is_complete());
        processor_time() - began
    };
    (0..3).map(|_| carry_out()).min().unwrap()
}

/// Quadratic work would take 64 times as long.
#[test]
#[expect(clippy::print_stdout, reason = "the time for 2,000 nodes is what a person asks for")]
fn engine_time_is_not_quadratic_in_steps() {
    let (small, large) = (time_to_carry_out(&fleet(250)), time_to_carry_out(&fleet(2_000)));
    println!("engine: {} steps in {} ms", 2_000 * 15 + 1, large.as_millis());
    assert!(large < small * 32, "{small:?} for 250 nodes, {large:?} for 2,000");
}

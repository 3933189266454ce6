//! Checks by counts that the work for a cluster grows no faster than its nodes.

use quorate::plan::ConcurrencyGroup;
use quorate::procedure::{Procedure, Upgrade};
use quorate_proto::{Drift, Finding, NodeFacts};
use quorate_tests::fleet::Fleet;
use quorate_tests::sim::{name, pending, sample};

use crate::plan::{facts_mut, running_cluster};
use crate::programs::site::program;

/// Returns the steps and edges in the plan of a minor upgrade, and the bytes of all its goals.
fn upgrade_of(workers: u16) -> [usize; 3] {
    let (_, mut observed) = running_cluster(3, 1);
    let mut spec = sample(3, workers);
    spec.version.minor += 1;
    for node in spec.nodes.iter().skip(5).map(|node| &node.name) {
        let mut seen = observed.nodes[&name("worker-1")].clone().unwrap();
        seen.facts.machine.machine_id = node.to_string();
        seen.facts.kubernetes.in_force.kubelet_node = Some(node.to_string());
        observed.nodes.insert(node.clone(), Ok(seen));
        let object = NodeFacts { name: node.to_string(), ready: true, ..NodeFacts::default() };
        facts_mut(&mut observed, "cp-1").nodes.as_mut().unwrap().push(object);
    }
    let desired = Procedure::Upgrade(Upgrade::of(&spec)).desired_steps(&spec, &observed).unwrap();
    let findings = desired.steps.iter().map(|step| {
        let drift = Drift::new("version", "former", "specified");
        let drift = match step.goal.kind().as_str() {
            "kubelet-started" | "static-pods" => Some(drift.in_use()),
            "packages" | "images" => Some(drift),
            _ => None,
        };
        (step.id.clone(), Finding::from_drifts(drift))
    });
    let plan = pending(&desired, &findings.collect(), &observed).unwrap();
    let edges = plan.steps.iter().map(|it| it.step.after.len()).sum();
    let bytes = desired.steps.iter().map(|it| serde_json::to_vec(&it.goal).unwrap().len()).sum();
    [plan.steps.len(), edges, bytes]
}

#[test]
fn plan_of_an_upgrade_grows_with_the_nodes() {
    let (few, many) = (upgrade_of(110), upgrade_of(440));
    for (what, (few, many)) in ["steps", "edges", "bytes"].iter().zip(few.iter().zip(many)) {
        assert!(many * 10 < few * 42, "{few} {what}, and {many} for four times the workers");
    }
}

#[test]
fn joins_limit_only_new_kubelets() {
    let (_, mut observed) = running_cluster(3, 1);
    let spec = sample(3, 2);
    let mut bare = observed.nodes[&name("worker-1")].clone().unwrap();
    bare.facts.machine.machine_id = "worker-2".to_owned();
    bare.facts.kubernetes = quorate_proto::KubernetesFacts::default();
    observed.nodes.insert(name("worker-2"), Ok(bare));
    let desired = Procedure::Upgrade(Upgrade::of(&spec)).desired_steps(&spec, &observed).unwrap();
    let joins = desired.steps.iter().filter(|it| it.goal.kind().as_str() == "kubelet-started");
    let joins = joins.filter(|it| matches!(it.group, ConcurrencyGroup::WorkerJoins { .. }));
    let joins = Vec::from_iter(joins.map(|it| it.id.to_string()));
    assert_eq!(joins, ["worker-2/kubelet-started"]);
}

/// Returns the programs that an apply without pending steps starts on the first control plane and
/// the last worker, and its requests to the API servers without those that depend on its duration.
async fn idle_apply(fleet: &Fleet) -> [usize; 3] {
    let counts = || {
        let started = |at: usize| fleet.machines[at].host.state().programs_started;
        let (first, last) = (started(0), started(fleet.machines.len() - 1));
        let shared = fleet.cluster.shared();
        [first, last, shared.requests - shared.team_requests]
    };
    let before = counts();
    fleet.quorate(0, "apply").await;
    let after = counts();
    std::array::from_fn(|at| after[at] - before[at])
}

#[tokio::test(flavor = "multi_thread")]
async fn new_workers_cost_the_other_nodes_nothing() {
    let mut fleet = Fleet::of(&program("quorate"), 5).await;
    fleet.quorate(0, "apply").await;
    let (few, changes) = (idle_apply(&fleet).await, fleet.writes_of_workers());
    fleet.grow(6).await;
    fleet.quorate(0, "apply").await;
    assert_eq!(fleet.writes_of_workers()[..2], changes, "the first workers have changed");
    let many = idle_apply(&fleet).await;
    assert_eq!(many[..2], few[..2], "programs");
    // The fake machine caches no output between calls, so these are more than on a node.
    assert!(few[0] <= 22 && few[1] <= 12, "{:?} programs", &few[..2]);
    assert!(many[2] <= few[2] + 6, "{} and {} requests", few[2], many[2]);
}

/// Returns lines of cluster.yaml for workers whose agents refuse connections.
fn absent_workers(number: u8) -> String {
    let line = |at| {
        format!(
            "  - {{name: absent-{at}, address: 10.79.0.{at}, roles: [worker], zone: a, \
             agentAddress: 127.58.0.{at}, agentPort: 1}}\n"
        )
    };
    (1..=number).map(line).collect()
}

const FIRST_WORKER: &str = "  - {name: worker-1,";

#[tokio::test(flavor = "multi_thread")]
async fn run_after_an_incomplete_one_claims_all() {
    let mut fleet = Fleet::of(&program("quorate"), 4).await;
    fleet.quorate(0, "apply").await;
    fleet.edit(FIRST_WORKER, &(absent_workers(1) + FIRST_WORKER));
    fleet.quorate(1, "apply").await;
    fleet.edit(&absent_workers(1), "");
    let before = fleet.writes_of_workers()[0];
    fleet.grow(1).await;
    fleet.quorate(0, "apply").await;
    assert!(fleet.writes_of_workers()[0] > before);
}

#[tokio::test(flavor = "multi_thread")]
async fn large_plan_finds_drift_and_edits() {
    let fleet = Fleet::of(&program("quorate"), 6).await;
    fleet.quorate(0, "apply").await;
    let edited = format!("{FIRST_WORKER} sysctls: {{vm.swappiness: '1'}},");
    fleet.edit(FIRST_WORKER, &(absent_workers(250) + &edited));
    fleet.machines[3].host.state().put("/proc/sys/vm/swappiness", "60\n");
    fleet.machines[4].host.state().put("/proc/sys/net/ipv4/ip_forward", "0\n");
    let log = fleet.quorate(0, "plan -vv").await.output;
    let count = |words: [&str; 2]| {
        log.lines().filter(|line| words.iter().all(|word| line.contains(word))).count()
    };
    for (worker, pending) in [("worker-1", 1), ("worker-2", 1), ("worker-3", 0)] {
        assert_eq!(count([&format!("{worker}/sysctls"), "pending"]), pending, "{worker}");
        assert_eq!(count([worker, "method=check"]), 1 + pending, "{worker}");
    }
}

//! Plans with what an administrator brings: workers that join by themselves, hooks, a certificate
//! authority, issuers of tokens.

use insta::assert_snapshot;
use quorate::plan::{Blocked, Observed, Step};
use quorate::procedure::{Join, Procedure};
use quorate_proto::goal::Kind;
use quorate_proto::{Drift, Finding};
use quorate_tests::sim::{Rules, SimCluster, name, observe, sample};
use serde_json::json;

use crate::plan::{facts_mut, planned, running_cluster};

/// Returns a running cluster whose specification also has worker-2 and worker-3.
fn with_new_workers() -> (SimCluster, Observed) {
    let (mut world, _) = running_cluster(3, 1);
    world.specify(sample(3, 3));
    let mut observed = observe(&mut world, Rules::ALL);
    for node in ["worker-1", "worker-2"] {
        let hooks = ["before-join", "after-join"].map(str::to_owned);
        facts_mut(&mut observed, node).kubernetes.hooks = hooks.into();
    }
    (world, observed)
}

#[test]
fn join_changes_only_its_worker_and_firewalls() {
    let (world, mut observed) = with_new_workers();
    facts_mut(&mut observed, "worker-3").machine.clock_ms += 60_000;
    let join = Procedure::Join(Join { workers: [name("worker-2")].into() });
    let desired = join.desired_steps(&world.spec, &observed).unwrap();
    let ids = desired.steps.iter().map(|step| step.id.to_string());
    assert_snapshot!(Vec::from_iter(ids).join("\n"));
}

#[test]
fn hook_before_join_blocks_only_a_new_node() {
    let (world, observed) = with_new_workers();
    let desired = Procedure::BringUp.desired_steps(&world.spec, &observed).unwrap();
    let finding = |step: &Step| {
        let is_new = ["worker-2", "worker-3"].contains(&step.id.node.as_str());
        let is_due = is_new || step.goal.kind() == Kind::HookRun;
        Finding::from_drifts(is_due.then(|| Drift::new("it", "missing", "present")))
    };
    let plan = planned(&desired, &observed, finding);
    let waits = |step: &&Step| step.after.iter().any(|id| id.goal.kind() == Some(Kind::HookRun));
    let waiting = plan.steps.iter().map(|pending| &pending.step).filter(waits);
    let nodes = Vec::from_iter(waiting.map(|step| step.id.node.as_str()));
    assert!(!nodes.is_empty() && nodes.iter().all(|node| *node == "worker-2"), "{nodes:?}");
}

#[test]
fn own_authority_needs_its_key() {
    let mut world = SimCluster::new(sample(3, 1), false);
    world.set_foreign_ca(&name("cp-1"));
    let mut observed = observe(&mut world, Rules::ALL);
    let mut steps = |ca_key| {
        facts_mut(&mut observed, "cp-1").kubernetes.ca_key = ca_key;
        Procedure::BringUp.desired_steps(&world.spec, &observed).map(drop)
    };
    assert!(matches!(steps(false), Err(Blocked::AuthorityWithoutKey { .. })));
    steps(true).unwrap();
}

#[test]
fn former_issuer_of_tokens_has_to_stay() {
    let (mut world, mut observed) = running_cluster(3, 1);
    facts_mut(&mut observed, "cp-1").kubernetes.in_force.token_issuer = Some("former".to_owned());
    let mut is_blocked = |issuers: &[&str]| {
        let argument = |it: &&str| json!({"name": "service-account-issuer", "value": it});
        let arguments = issuers.iter().map(argument).collect();
        world.spec.kubeadm.extra_args.api_server = serde_json::from_value(arguments).unwrap();
        matches!(Procedure::BringUp.desired_steps(&world.spec, &observed), Err(Blocked::Edited(_)))
    };
    assert!(is_blocked(&["next"]));
    assert!(!is_blocked(&["next", "former"]));
}

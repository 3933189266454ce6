//! The runs of `quorate repair` and `quorate node rejoin`.

use quorate::plan::{Blocked, DesiredSteps, Observed};
use quorate::procedure::{Procedure, Repair, RepairWork, Upgrade};
use quorate::spec::ClusterSpec;
use quorate_proto::goal::{Action, Component, Evictions, Kind, Scheduling};
use quorate_proto::{Drift, Finding};
use quorate_tests::sim::{name, sample, with_external_etcd};

use super::wrong_data::{empty, recorded_in};
use super::{change_node, each_view, facts_mut, judged, member_mut, running, running_cluster};

fn steps(work: RepairWork, spec: &ClusterSpec, seen: &Observed) -> Result<DesiredSteps, Blocked> {
    Procedure::Repair(Repair::new("quorate repair", work)).desired_steps(spec, seen)
}

fn leave(node: &str, resets: bool) -> RepairWork {
    RepairWork::Leave {
        node: name(node),
        drain: resets.then_some(Evictions::DEFAULT),
        backup: false,
    }
}

fn has(desired: &DesiredSteps, kind: Kind) -> bool {
    desired.steps.iter().any(|step| step.goal.kind() == kind)
}

#[test]
fn settings_change_only_their_node() {
    let (world, observed) = running_cluster(3, 2);
    let work = RepairWork::Settings { nodes: [name("worker-1")].into(), joins: false };
    let desired = steps(work, &world.spec, &observed).unwrap();
    assert!(has(&desired, Kind::KubeletStarted));
    for step in &desired.steps {
        let is_elsewhere = step.id.node != name("worker-1");
        assert!(!is_elsewhere || step.transient || step.goal.is_awaited(), "{}", step.id);
        assert!(step.after.iter().all(|id| desired.steps.iter().any(|it| it.id == *id)));
    }
}

#[test]
fn node_leaves_with_its_object_kept() {
    let (world, observed) = running_cluster(3, 1);
    for resets in [false, true] {
        let desired = steps(leave("cp-1", resets), &world.spec, &observed).unwrap();
        assert!(has(&desired, Kind::EtcdMemberRemoved) && !has(&desired, Kind::NodeRemoved));
        assert_eq!(has(&desired, Kind::NodeDrained), resets);
        assert!(desired.steps.iter().all(|step| step.id.node != name("cp-1")));
    }
}

#[test]
fn backup_before_a_rebuild_is_by_nodes_that_make_backups() {
    let (world, observed) = running_cluster(3, 1);
    let nodes_with = |desired: DesiredSteps, kind| {
        let steps = desired.steps.into_iter().filter(move |step| step.goal.kind() == kind);
        std::collections::BTreeSet::from_iter(steps.map(|step| step.id.node))
    };
    let mut spec = world.spec;
    spec.backups = Some(crate::restore::daily());
    let mut usual =
        nodes_with(Procedure::BringUp.desired_steps(&spec, &observed).unwrap(), Kind::BackedUp);
    let node = usual.pop_last().unwrap();
    let leave = steps(RepairWork::Leave { node, drain: None, backup: true }, &spec, &observed);
    assert_eq!(nodes_with(leave.unwrap(), Kind::BackupMade), usual);
}

#[test]
fn only_control_plane_is_never_reset() {
    let (world, observed) = running(with_external_etcd(sample(1, 1), 3));
    let why = steps(leave("cp-1", true), &world.spec, &observed).unwrap_err().to_string();
    assert!(why.contains("may have the only authorities"), "{why}");
}

#[test]
fn empty_member_is_replaced_only_beside_a_quorum() {
    let (world, observed) = running_cluster(3, 1);
    let mut observed = recorded_in(observed);
    each_view(&mut observed, |etcd| member_mut(etcd, "cp-1").healthy = false);
    empty(&mut observed, "cp-1");
    steps(leave("cp-1", false), &world.spec, &observed).unwrap();
    empty(&mut observed, "cp-2");
    let why = steps(leave("cp-1", false), &world.spec, &observed).unwrap_err().to_string();
    assert!(why.contains("cp-3 has the best copy"), "{why}");
}

#[test]
fn lost_member_does_not_wait_for_the_upgrade_that_waits_for_it() {
    let (world, observed) = running_cluster(3, 1);
    let (mut spec, mut observed) = (world.spec, recorded_in(observed));
    spec.version = "v1.36.0".parse().unwrap();
    facts_mut(&mut observed, "cp-1").kubernetes.in_force.version = Some(spec.version);
    each_view(&mut observed, |etcd| member_mut(etcd, "cp-3").healthy = false);
    empty(&mut observed, "cp-3");
    let why = Procedure::Upgrade(Upgrade::of(&spec)).desired_steps(&spec, &observed).unwrap_err();
    assert!(why.to_string().contains("`quorate repair`"), "{why}");
    assert!(has(&steps(leave("cp-3", false), &spec, &observed).unwrap(), Kind::EtcdMemberRemoved));
    // Its kubelet would return newer than the API server of cp-2.
    assert!(matches!(steps(leave("cp-3", true), &spec, &observed), Err(Blocked::Edited(_))));

    for node in ["cp-1", "cp-2"] {
        let etcd = facts_mut(&mut observed, node).etcd.as_mut().unwrap();
        etcd.members.retain(|it| it.name != "cp-3");
    }
    let desired = steps(RepairWork::Member(name("cp-3")), &spec, &observed).unwrap();
    let interrupting = desired.steps.iter().filter(|it| it.goal.interrupts().is_some());
    assert_eq!(Vec::from_iter(interrupting.map(|it| it.id.to_string())), ["cp-3/etcd-member"]);
    assert!(has(&desired, Kind::Images) && !has(&desired, Kind::NodeDrained));
}

#[test]
fn unfinished_upgrade_is_not_in_the_way_of_the_last_checks() {
    let (mut world, observed) = running_cluster(3, 1);
    world.spec.version = "v1.36.0".parse().unwrap();
    let desired = steps(RepairWork::Verify, &world.spec, &observed).unwrap();
    assert!(has(&desired, Kind::NodesReady) && !has(&desired, Kind::StaticPods));
}

#[test]
fn reinstalled_control_plane_blocks_apply_before_any_change() {
    let (world, mut observed) = running_cluster(3, 1);
    each_view(&mut observed, |etcd| member_mut(etcd, "cp-3").healthy = false);
    empty(&mut observed, "cp-3");
    facts_mut(&mut observed, "cp-3").kubernetes = quorate_proto::KubernetesFacts::default();
    let why = Procedure::BringUp.desired_steps(&world.spec, &observed).unwrap_err().to_string();
    assert!(why.contains("`quorate repair`"), "{why}");
}

#[test]
fn running_components_restart_in_turn_and_stopped_ones_together() {
    let (world, observed) = running_cluster(3, 1);
    let (nodes, action) = (["cp-1", "cp-2"].map(name).into(), Action::Restart(Component::Kubelet));
    let work = RepairWork::Mend { id: "1".to_owned(), nodes, action };
    let desired = steps(work, &world.spec, &observed).unwrap();
    let drift = Drift::new("kubelet", "not working", "restarted");
    let edges = |drift: Drift| {
        let plan = judged(&desired, &observed, |_| Finding::Drifted(vec![drift.clone()])).unwrap();
        plan.steps.iter().map(|it| it.step.after.len()).sum::<usize>()
    };
    assert_eq!([edges(drift.clone()), edges(drift.in_use())], [0, 1]);
}

#[test]
fn servers_that_do_not_answer_restart_in_turn() {
    let (world, observed) = running_cluster(3, 1);
    let nodes = ["cp-1", "cp-2", "cp-3"].map(name).into();
    let action = Action::Restart(Component::ApiServer);
    let desired = steps(RepairWork::Mend { id: "1".into(), nodes, action }, &world.spec, &observed);
    let slow = vec![
        Drift::new("kube-apiserver", "not working", "restarted").in_use(),
        Drift::new("kube-apiserver", "running, but not ready", "ready"),
    ];
    let plan = judged(&desired.unwrap(), &observed, |_| Finding::Drifted(slow.clone())).unwrap();
    assert_eq!(plan.steps.iter().filter(|pending| pending.step.after.is_empty()).count(), 1);
}

#[test]
fn pods_of_the_system_restart_through_the_arbiter() {
    let (world, observed) = running_cluster(1, 2);
    let nodes = ["worker-1", "worker-2"].map(name).into();
    let work = RepairWork::Mend { id: "1".into(), nodes, action: Action::RestartKubeProxy };
    let desired = steps(work, &world.spec, &observed).unwrap();
    assert!(desired.steps.iter().all(|step| step.goal.interrupts().is_some()));
}

#[test]
fn uncordon_after_maintenance_enables_the_backend() {
    let (world, mut observed) = running_cluster(3, 1);
    let enables = |observed: &Observed| {
        let uncordon = Procedure::Cordon(Scheduling { node: name("cp-2"), unschedulable: false });
        has(&uncordon.desired_steps(&world.spec, observed).unwrap(), Kind::BackendUp)
    };
    assert!(!enables(&observed));
    change_node(&mut observed, "cp-2", |node| {
        (node.handed_over, node.unschedulable) = (true, true);
    });
    assert!(enables(&observed));
    facts_mut(&mut observed, "cp-2").nodes = None;
    assert!(!enables(&observed), "it would wait for an API server that is down");
}

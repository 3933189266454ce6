//! The runs of `quorate repair` and `quorate node rejoin`.

use quorate::plan::{Blocked, DesiredSteps, Observed};
use quorate::procedure::{Procedure, Repair, RepairWork};
use quorate::spec::ClusterSpec;
use quorate_proto::goal::{Action, Component, Evictions, Kind};
use quorate_proto::{Drift, Finding};
use quorate_tests::sim::{name, sample, with_external_etcd};

use super::wrong_data::{empty, recorded_in};
use super::{each_view, facts_mut, judged, member_mut, running, running_cluster};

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

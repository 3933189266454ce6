//! Dependencies through satisfied steps, and the linter of plans.

use quorate::plan::lint::{Defect, check_plan, check_steps};
use quorate::procedure::Procedure;
use quorate_tests::sim::{SimCluster, sample, with_external_etcd};

use super::{
    applied, assert_order, id, in_use, missing, observe_all, only, planned, running,
    running_cluster,
};

#[test]
fn edge_passes_through_satisfied_steps() {
    let (world, observed) = running_cluster(3, 1);
    for order in [
        ["cp-2/images", "cp-2/static-pods"],
        ["worker-1/hosts", "worker-1/kubelet-certificate"],
        ["lb-1/load-balancer", "cp-1/addons"],
    ] {
        let plan = applied(&world.spec, &observed, &order.map(|step| (step, missing())));
        assert_order(&plan.unwrap(), &order);
    }
}

#[test]
fn inherited_edge_yields_only_to_the_arbiter() {
    let (world, observed) = running_cluster(3, 1);
    let differing =
        [("/containerd", in_use()), ("/images", missing()), ("/admin-kubeconfig", missing())];
    let plan = applied(&world.spec, &observed, &differing).unwrap();
    let order = ["worker-1/images", "cp-1/containerd", "cp-2/containerd", "cp-2/admin-kubeconfig"];
    assert_order(&plan, &order);
}

/// The leader would come last, but the other member needs a token that follows its kubeconfigs.
#[test]
fn arbiter_keeps_the_edges_of_the_procedure() {
    let (world, observed) = running_cluster(3, 0);
    let differing =
        [("cp-1/kubeconfigs", in_use()), ("/join-access", missing()), ("/etcd-member", in_use())];
    let plan = applied(&world.spec, &observed, &differing).unwrap();
    assert_order(&plan, &["cp-1/kubeconfigs", "cp-1/etcd-member", "cp-2/etcd-member"]);
}

#[test]
fn returning_member_makes_no_cycle() {
    let (world, mut observed) = running_cluster(3, 0);
    super::each_view(&mut observed, |etcd| super::member_mut(etcd, "cp-2").healthy = false);
    let differing =
        ["/etcd-member", "/api-server-ready", "/cluster-config"].map(|it| (it, missing()));
    let plan = applied(&world.spec, &observed, &differing).unwrap();
    assert_order(&plan, &["cp-1/etcd-member", "cp-2/etcd-member", "cp-3/etcd-member"]);
}

#[test]
fn first_backup_of_external_etcd_has_the_cluster() {
    let mut spec = with_external_etcd(sample(2, 0), 3);
    let bare = observe_all(&mut SimCluster::new(spec.clone(), false));
    let (_, interrupted) = running(spec.clone());
    spec.backups = Some(crate::restore::daily());
    let differing = ["/cluster-config", "/join-access", "/backed-up"].map(|it| (it, missing()));
    for observed in [bare, interrupted] {
        let plan = applied(&spec, &observed, &differing).unwrap();
        for backup in ["etcd-1/backed-up", "etcd-2/backed-up"] {
            assert_order(&plan, &["cp-1/cluster-config", "cp-1/join-access", backup]);
        }
    }
}

#[test]
fn linter_rejects_each_defect() {
    let (world, observed) = running_cluster(3, 2);
    let mut desired = Procedure::BringUp.desired_steps(&world.spec, &observed).unwrap();
    let good = planned(&desired, &observed, only(&[("/containerd", in_use())]));
    let lint = |node: &str, after: &str, max_unavailable| {
        let (mut plan, mut desired) = (good.clone(), desired.clone());
        desired.max_unavailable = max_unavailable;
        let step = plan.steps.iter_mut().find(|it| it.step.id == id(node, "containerd"));
        step.unwrap().step.after = vec![id(after, "containerd")];
        check_plan(&plan, &desired, &observed)
    };
    assert!(matches!(lint("cp-2", "cp-9", 1), Err(Defect::UnknownStep { .. })));
    assert!(matches!(lint("cp-1", "worker-2", 1), Err(Defect::Cycle(_))));
    assert!(matches!(lint("worker-1", "cp-2", 2), Err(Defect::Unordered { .. })));
    assert!(matches!(lint("worker-2", "cp-3", 1), Err(Defect::Unordered { .. })));
    assert_eq!(lint("worker-2", "cp-3", 2), Ok(()));

    desired.steps.push(desired.steps[0].clone());
    assert!(matches!(check_steps(&desired), Err(Defect::Duplicate(_))));
    desired.steps[0].after.push(id("cp-9", "hosts"));
    assert!(matches!(check_steps(&desired), Err(Defect::UnknownStep { .. })));
}

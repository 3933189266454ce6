//! Plans that renew the certificates of Kubernetes.

use insta::assert_snapshot;
use quorate::plan::AbsenceCause;
use quorate::plan::{Blocked, DesiredSteps, Observed, Plan, Step};
use quorate::procedure::{Procedure, Renewal};
use quorate_proto::goal::{ClusterGoal, Kind, Kubelet, PodNetwork};
use quorate_proto::{Drift, Finding, Goal, StepId};
use quorate_tests::sim::{SimCluster, name, sample};

use crate::plan::{self, facts_mut, running_cluster};

fn steps(world: &SimCluster, observed: &Observed) -> Result<DesiredSteps, Blocked> {
    Procedure::Renew(Renewal { before_s: Some(1_800_000_000) }).desired_steps(&world.spec, observed)
}

/// Returns the plan if the certificates of all control planes expire early.
fn planned(world: &SimCluster, observed: &Observed) -> Plan {
    let desired = steps(world, observed).unwrap();
    let finding = |step: &Step| {
        let drift = Drift::new("certificate", "expires soon", "renewed");
        if step.goal.kind() == Kind::Certificates {
            Finding::Drifted(vec![drift])
        } else if step.goal.kind() == Kind::Kubeconfigs {
            Finding::Drifted(vec![drift.in_use()])
        } else {
            Finding::Satisfied
        }
    };
    plan::planned(&desired, observed, finding)
}

/// Returns each step of a plan with the steps that come first.
fn order(plan: &Plan) -> String {
    let line = |step: &Step| {
        let after: Vec<String> = step.after.iter().map(ToString::to_string).collect();
        format!("{} after [{}]", step.id, after.join(", "))
    };
    let lines: Vec<String> = plan.steps.iter().map(|pending| line(&pending.step)).collect();
    lines.join("\n")
}

#[test]
fn controllers_restart_node_by_node() {
    let (world, observed) = running_cluster(3, 2);
    assert_snapshot!(order(&planned(&world, &observed)));
}

/// Lets kubelets request their serving certificates.
fn with_requests(world: &mut SimCluster) {
    let settings = &mut world.spec.kubeadm.kubelet_configuration;
    settings.insert("serverTLSBootstrap".to_owned(), true.into());
}

#[test]
fn each_kubelet_is_certified_after_its_restart() {
    let (mut world, observed) = running_cluster(3, 2);
    with_requests(&mut world);
    let desired = Procedure::BringUp.desired_steps(&world.spec, &observed).unwrap();
    let plan = plan::planned(&desired, &observed, |step| {
        let drift = Drift::new("serverTLSBootstrap", "not set", "true");
        if step.goal.kind() == Kind::KubeletStarted {
            Finding::Drifted(vec![drift.in_use()])
        } else if step.goal.kind() == Kind::KubeletServing {
            Finding::Drifted(vec![drift])
        } else {
            Finding::Satisfied
        }
    });
    assert_snapshot!(order(&plan));
}

#[test]
fn port_flag_of_kubelets_overrides_its_field() {
    let mut spec = sample(1, 0);
    spec.kubeadm.kubelet_configuration.insert("serverTLSBootstrap".to_owned(), true.into());
    spec.kubeadm.kubelet_configuration.insert("port".to_owned(), 10251.into());
    spec.kubeadm.extra_args.kubelet.set("port", "10252");
    let ports = plan::bare(spec).steps.into_iter().filter_map(|step| {
        let Goal::Cluster(
            ClusterGoal::KubeletServing(Kubelet { port, .. })
            | ClusterGoal::PodNetwork(PodNetwork { port, .. }),
        ) = step.goal
        else {
            return None;
        };
        Some(port)
    });
    assert_eq!(Vec::from_iter(ports), [10252, 10252]);
}

/// Without these rights the primary control plane could only wait, and not grant them.
#[test]
fn approvals_wait_for_rights_of_administrators() {
    let mut world = SimCluster::new(sample(3, 2), false);
    with_requests(&mut world);
    let desired = plan::bare(world.spec.clone());
    let config = StepId { node: name("cp-1"), goal: Kind::ClusterConfig.into() };
    let kinds = [Kind::KubeletRequests, Kind::KubeletServing];
    let approvals = desired.steps.iter().filter(|step| kinds.contains(&step.goal.kind()));
    assert_eq!(approvals.clone().count(), 6);
    assert!(approvals.into_iter().all(|step| step.after.contains(&config)));
}

#[test]
fn approval_of_all_waits_for_joining_kubelets() {
    let mut world = SimCluster::new(sample(3, 2), false);
    with_requests(&mut world);
    let desired = plan::bare(world.spec.clone());
    let of_kind = |kind: Kind| desired.steps.iter().filter(move |step| step.goal.kind() == kind);
    let requests = of_kind(Kind::KubeletRequests).next().unwrap();
    let awaited = of_kind(Kind::KubeletServing).filter(|step| requests.after.contains(&step.id));
    assert_eq!(awaited.count(), 5);
}

#[test]
fn joining_kubelets_are_recorded_before_the_first_approval() {
    let mut world = SimCluster::new(sample(3, 2), false);
    with_requests(&mut world);
    let desired = plan::bare(world.spec.clone());
    let of_kind = |kind: Kind| desired.steps.iter().filter(move |step| step.goal.kind() == kind);
    let record = of_kind(Kind::KubeletsRecorded).next().unwrap();
    let Goal::Cluster(ClusterGoal::KubeletsRecorded(kubelets)) = &record.goal else { panic!() };
    let awaiting = of_kind(Kind::KubeletServing).filter(|step| step.after.contains(&record.id));
    assert_eq!([kubelets.len(), awaiting.count()], [5, 5]);
}

#[test]
fn pending_requests_are_approved_with_every_renewal() {
    let (mut world, mut observed) = running_cluster(3, 2);
    // Returns the numbers of kubelets in the steps of a renewal and of `apply`.
    let approved = |world: &SimCluster, observed: &Observed| {
        let applied = Procedure::BringUp.desired_steps(&world.spec, observed).unwrap();
        [steps(world, observed).unwrap(), applied].map(|desired| {
            let kubelets = desired.steps.into_iter().filter_map(|step| {
                let Goal::Cluster(ClusterGoal::KubeletRequests(kubelets)) = step.goal else {
                    return None;
                };
                Some(kubelets.len())
            });
            kubelets.sum::<usize>()
        })
    };
    assert_eq!(approved(&world, &observed), [0, 0]);
    with_requests(&mut world);
    assert_eq!(approved(&world, &observed), [5, 5]);
    // Its kubelet may still run.
    observed.nodes.insert(name("worker-1"), Err(AbsenceCause::Silent.with("no route")));
    assert_eq!(approved(&world, &observed), [5, 5]);
}

#[test]
fn certificates_are_renewed_while_a_control_plane_is_down() {
    let (world, mut observed) = running_cluster(3, 2);
    observed.nodes.insert(name("cp-3"), Err(AbsenceCause::Silent.with("no route")));
    let plan = planned(&world, &observed);
    assert!(plan.steps.iter().all(|pending| pending.step.id.node != name("cp-3")));
    assert_eq!(plan.steps.len(), 4);
}

#[test]
fn certificates_are_renewed_beside_a_failed_api_server() {
    let (world, observed) = running_cluster(3, 2);
    let desired = steps(&world, &observed).unwrap();
    let finding = |step: &Step| match step.id.to_string().as_str() {
        "cp-3/api-server-ready" => {
            Finding::Drifted(vec![Drift::new("API server", "silent", "ready")])
        }
        "cp-1/kubeconfigs" => {
            Finding::Drifted(vec![Drift::new("certificate", "expires soon", "renewed").in_use()])
        }
        _ => Finding::Satisfied,
    };
    let plan = plan::planned(&desired, &observed, finding);
    let renewal = plan.steps.iter().find(|pending| pending.step.id.node == name("cp-1")).unwrap();
    assert_eq!(renewal.step.after, []);
}

#[test]
fn new_control_plane_is_left_to_apply() {
    let (world, mut observed) = running_cluster(3, 2);
    let facts = facts_mut(&mut observed, "cp-3");
    facts.kubernetes = Default::default();
    facts.etcd = None;
    let steps = steps(&world, &observed).unwrap().steps;
    assert!(steps.iter().all(|step| step.id.node != name("cp-3")));
}

#[test]
fn edited_service_subnet_is_rejected() {
    let (mut world, observed) = running_cluster(3, 2);
    world.spec.network.service_subnet = "10.112.0.0/16".parse().unwrap();
    assert!(matches!(steps(&world, &observed), Err(Blocked::Edited(_))));
}

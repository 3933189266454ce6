//! What a cluster has beside cluster.yaml: nodes of an autoscaler, static pods, workloads.

use quorate::plan::{Blocked, Warning};
use quorate::procedure::{Procedure, Replacement};
use quorate_proto::goal::{Evictions, HostGoal};
use quorate_proto::{Goal, NodeFacts};
use quorate_tests::sim::{name, sample};

use super::{applied, facts_mut, find, missing, observe_all, only, planned, running_cluster};

#[test]
fn nodes_of_an_autoscaler_are_accepted_and_named() {
    let (mut world, mut observed) = running_cluster(3, 1);
    world.spec.firewall = true;
    let scaled = (1..=9).map(|at| NodeFacts {
        name: format!("auto-{at}"),
        address: Some([10, 78, 0, at].into()),
        ..NodeFacts::default()
    });
    facts_mut(&mut observed, "cp-1").nodes.as_mut().unwrap().extend(scaled);
    let desired = Procedure::ChangeEndpoint.desired_steps(&world.spec, &observed).unwrap();
    let Goal::Host(HostGoal::Firewall(firewall)) = &find(&desired, "worker-1", "firewall").goal
    else {
        panic!("another goal")
    };
    assert!(firewall.sources.iter().any(|source| source == "10.78.0.9"));
    let plan = planned(&desired, &observed, only(&[("/firewall", missing())]));
    assert!(plan.steps.iter().all(|it| it.step.restarts.is_none()));
    assert!(matches!(
        plan.warnings[..],
        [Warning::ManyUnspecified { .. }, Warning::KeepFormerEndpoint { .. }]
    ));
}

#[test]
fn last_copy_of_a_static_pod_is_kept() {
    let (mut world, _) = running_cluster(3, 0);
    world.specify(sample(4, 0));
    let mut observed = observe_all(&mut world);
    let (pod, old, new) = ("kube-vip".to_owned(), name("cp-1"), name("cp-4"));
    facts_mut(&mut observed, "cp-1").kubernetes.static_pods.push(pod.clone());
    let warning =
        Warning::StaticPodMissing { pod: pod.clone(), on: old.clone(), nodes: vec![new.clone()] };
    assert_eq!(applied(&world.spec, &observed, &[]).unwrap().warnings, [warning]);

    let replacement = Replacement { old, new, evictions: Evictions::DEFAULT, is_last: false };
    assert!(matches!(replacement.joins_first(&world.spec, &observed), Err(Blocked::Refused(_))));
    facts_mut(&mut observed, "cp-2").kubernetes.static_pods.push(pod);
    assert_eq!(replacement.joins_first(&world.spec, &observed), Ok(true));
}

#[test]
fn troubled_workloads_are_one_warning() {
    let (world, mut observed) = running_cluster(3, 0);
    let workloads = vec!["DaemonSet logs: 2 of 3 ready".to_owned()];
    for plane in ["cp-2", "cp-3"] {
        facts_mut(&mut observed, plane).kubernetes.troubled_workloads.clone_from(&workloads);
    }
    let plan = applied(&world.spec, &observed, &[]).unwrap();
    assert!(plan.is_complete());
    assert_eq!(plan.warnings, [Warning::TroubledWorkloads { workloads }]);
}

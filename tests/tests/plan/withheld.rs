//! Plans in which one node has a problem of its own, while the load balancer has stopped.

use quorate_proto::Version;

use super::*;

const BALANCER: &str = "lb-1/load-balancer";

fn set_clock(observed: &mut Observed, node: &str, ahead_ms: i64) {
    let seen = observed.nodes.get_mut(&name(node)).unwrap().as_mut().unwrap();
    seen.clock = ClockOffset { least_ms: ahead_ms, most_ms: ahead_ms };
}

fn runs(plan: &Plan, step: &str) -> bool {
    plan.steps.iter().any(|it| it.step.id.to_string() == step)
}

#[test]
fn worker_that_is_seconds_ahead_is_only_a_warning() {
    let (world, mut observed) = running_cluster(3, 2);
    set_clock(&mut observed, "worker-2", 3_000);
    let plan = applied(&world.spec, &observed, &[(BALANCER, missing()), ("/sysctls", missing())]);
    let plan = plan.unwrap();
    assert!(runs(&plan, BALANCER) && runs(&plan, "worker-2/sysctls") && plan.blocked.is_empty());
    assert_eq!(plan.warnings, [Warning::ClockDiffers { node: name("worker-2"), apart_ms: 3_000 }]);
}

#[test]
fn wrong_clock_withholds_its_node_but_not_ntp() {
    for (node, ahead_ms) in [("worker-2", 40_000), ("cp-2", 1_500)] {
        let (mut world, mut observed) = running_cluster(3, 2);
        world.spec.time_sync = true;
        set_clock(&mut observed, node, ahead_ms);
        let own = format!("{node}/kubelet-started");
        let differing =
            [BALANCER, "worker-1/sysctls", &own, "/time-sync"].map(|end| (end, missing()));
        let plan = applied(&world.spec, &observed, &differing).unwrap();
        assert!(runs(&plan, BALANCER) && runs(&plan, "worker-1/sysctls"), "{node}");
        assert!(runs(&plan, &format!("{node}/time-sync")), "{node}");
        assert!(!runs(&plan, &own), "{node}");
        assert!(
            matches!(withheld(&plan.warnings)[..], [(of, why)] if of == node && why.kind == "clocks-apart")
        );
    }
}

#[test]
fn kubelet_upgraded_by_hand_withholds_only_its_node() {
    let (world, mut observed) = running_cluster(3, 2);
    let ahead = Version { patch: world.spec.version.patch + 1, ..world.spec.version };
    facts_mut(&mut observed, "worker-2").kubernetes.kubelet_version = Some(ahead);
    let differing = [(BALANCER, missing()), ("worker-2/sysctls", missing())];
    let plan = applied(&world.spec, &observed, &differing).unwrap();
    assert!(runs(&plan, BALANCER) && !runs(&plan, "worker-2/sysctls"));
    let [("worker-2", why)] = withheld(&plan.warnings)[..] else { panic!("{:?}", plan.warnings) };
    let advice = why.to_string();
    assert!(advice.contains(&format!("install kubelet {} on worker-2", world.spec.version)));
    assert!(!advice.contains("spec.kubernetes.version"), "{advice}");
    // With nothing else to do, the reason blocks the plan.
    assert!(matches!(applied(&world.spec, &observed, &[]), Err(Blocked::Withheld(_))));
}

#[test]
fn nothing_is_interrupted_while_a_control_plane_is_withheld() {
    let (world, mut observed) = running_cluster(3, 2);
    set_clock(&mut observed, "cp-2", 1_500);
    let differing = [(BALANCER, missing()), ("cp-1/kubelet-started", in_use())];
    let restarts = |observed: &Observed| {
        runs(&applied(&world.spec, observed, &differing).unwrap(), "cp-1/kubelet-started")
    };
    assert!(!restarts(&observed));
    set_clock(&mut observed, "cp-2", 0);
    assert!(restarts(&observed));
}

#[test]
fn foreign_control_plane_stops_everything() {
    for (node, is_confined) in [("cp-2", false), ("worker-2", true)] {
        let (mut world, _) = running_cluster(3, 2);
        world.set_foreign_ca(&name(node));
        let observed = observe_all(&mut world);
        let plan = applied(&world.spec, &observed, &[(BALANCER, missing())]);
        assert_eq!(plan.is_ok(), is_confined, "{node}: {plan:?}");
    }
}

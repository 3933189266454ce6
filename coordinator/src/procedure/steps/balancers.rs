//! The goals of load balancers.

use quorate_proto::goal::{
    Backend, BalancerGoal, BalancerProgram, LoadBalancer, Selinux, VirtualIp,
};
use quorate_proto::{Goal, NodeName, StepId};

use crate::plan::StepsBuilder;
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// Adds the steps that take an API server out of service at a load balancer before it stops, and
/// put it back when it serves. `plan/rolling.rs` removes them unless it stops, and lets that wait
/// for them.
pub(crate) fn drain_backend(
    builder: &mut StepsBuilder,
    balancer: &NodeName,
    plane: &NodeName,
    before: &[StepId],
    serving: &StepId,
) {
    let drained = Goal::Balancer(BalancerGoal::BackendDrained(plane.clone()));
    builder.add(balancer, drained, before);
    let up = Goal::Balancer(BalancerGoal::BackendUp(plane.clone()));
    builder.add(balancer, up, &[before, std::slice::from_ref(serving)].concat());
}

/// Returns the goal for the program of each load balancer. All control planes are backends from the
/// start: health checks exclude those that are not running.
pub(crate) fn load_balancer(spec: &ClusterSpec) -> Option<Goal> {
    let settings = spec.load_balancer.as_ref()?;
    let backend = |node: &NodeSpec| Backend {
        node: node.name.clone(),
        address: node.address,
        port: spec.api_port,
    };
    Some(Goal::Balancer(BalancerGoal::LoadBalancer(LoadBalancer {
        port: spec.endpoint.port,
        local: settings.node_local.is_some(),
        program: settings.program,
        backends: spec.with_role(Role::ControlPlane).map(backend).collect(),
    })))
}

/// Returns the goal for the load balancer with this index. The first one gets the address first.
pub(crate) fn virtual_ip(spec: &ClusterSpec, index: usize, node: &NodeSpec) -> Option<Goal> {
    let settings = spec.virtual_ip()?;
    let others = spec.with_role(Role::LoadBalancer).filter(|other| other.name != node.name);
    Some(Goal::Balancer(BalancerGoal::VirtualIp(VirtualIp {
        address: settings.address,
        interface: settings.interface.clone(),
        router_id: settings.router_id,
        priority: u8::try_from(index).map_or(1, |index| 200_u8.saturating_sub(index).max(1)),
        node: node.address,
        peers: others.map(|other| other.address).collect(),
        port: spec.endpoint.port,
    })))
}

/// Returns the goal with which SELinux permits the programs of a load balancer.
pub(crate) fn selinux(spec: &ClusterSpec) -> Option<Goal> {
    let (booleans, http_port) = match spec.load_balancer.as_ref()?.program {
        BalancerProgram::Haproxy(_) => (&["haproxy_connect_any"][..], None),
        BalancerProgram::Nginx => {
            // The second one is for `worker_rlimit_nofile`.
            (&["httpd_can_network_connect", "httpd_setrlimit"][..], Some(spec.endpoint.port))
        }
    };
    let keepalived = spec.virtual_ip().map(|_| "keepalived_connect_any");
    Some(Goal::Balancer(BalancerGoal::Selinux(Selinux {
        booleans: booleans.iter().copied().chain(keepalived).map(str::to_owned).collect(),
        http_ports: http_port.into_iter().collect(),
    })))
}

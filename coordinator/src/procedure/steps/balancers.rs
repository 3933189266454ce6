//! The steps of load balancers.

use quorate_proto::goal::{
    Backend, BalancerGoal, BalancerProgram, LoadBalancer, Selinux, VirtualIp,
};
use quorate_proto::{Goal, NodeName, StepId};

use super::{ClusterSteps, ControlPlanes};
use crate::plan::{ConcurrencyGroup, StepsBuilder, moves};
use crate::spec::{ClusterSpec, NodeSpec, Role};

impl ClusterSteps<'_> {
    /// One load balancer changes at a time, so that a virtual IP address can move to another one.
    /// New ones come last: until the others announce that they have it (by VRRP), they would take
    /// the address, too.
    pub(crate) fn configure_load_balancers(&mut self) -> Vec<StepId> {
        let Some(program) = load_balancer(self.spec) else { return Vec::new() };
        let is_new = |node: &NodeSpec| {
            let facts = self.observed.facts(&node.name);
            // One that has moved gets no adverts either, and has stopped keepalived for that reason.
            facts.is_some_and(|facts| {
                let held = &facts.kubernetes;
                held.in_force.virtual_ip.is_none()
                    || held.stopped.iter().any(|unit| unit == "keepalived")
                    || !moves::previous(node, facts).is_empty()
            })
        };
        let mut nodes: Vec<_> = self.spec.with_role(Role::LoadBalancer).enumerate().collect();
        nodes.sort_by_key(|(_, node)| is_new(node));
        let (mut steps, mut existing) = (Vec::new(), Vec::new());
        for (index, node) in nodes {
            // Without containerd: on a control plane, its restart waits until the load balancers
            // have drained the API server.
            let needed = &self.installation(&node.name);
            let group = ConcurrencyGroup::LoadBalancers;
            let program = program.clone();
            let program = self.builder.add_in_group(group.clone(), &node.name, program, needed);
            if let Some(address) = virtual_ip(self.spec, index, node) {
                let mut after = vec![program.clone()];
                if is_new(node) {
                    after.extend(existing.iter().cloned());
                }
                let address = self.builder.add_in_group(group, &node.name, address, &after);
                if !is_new(node) {
                    existing.push(address.clone());
                }
                steps.push(address);
            }
            steps.push(program);
        }
        steps
    }

    /// Lets load balancers send no new connections to an API server before a step stops it.
    /// `pending` places these steps before that one, and removes them if none stops it.
    pub(crate) fn drain_backends(&mut self, balancers: &[StepId], planes: &ControlPlanes<'_>) {
        for balancer in self.spec.balancers_that_drain() {
            let configured = of_node(balancers, &balancer.name);
            for plane in &planes.all {
                let (name, serving) = (&plane.node.name, &plane.serving);
                drain_backend(&mut self.builder, &balancer.name, name, &configured, serving);
            }
        }
    }

    /// Adds a check that an API server answers behind each load balancer, for programs that do not
    /// report the state of their backends.
    pub(crate) fn check_balancers(&mut self, balancers: &[StepId], planes: &ControlPlanes<'_>) {
        if self.spec.balancers_that_drain().next().is_some() {
            return;
        }
        for node in self.spec.with_role(Role::LoadBalancer) {
            let answers = BalancerGoal::BalancerAnswers(self.spec.endpoint.port);
            let mut after = of_node(balancers, &node.name);
            after.extend(planes.all.first().map(|plane| plane.serving.clone()));
            self.builder.add(&node.name, Goal::Balancer(answers), &after);
        }
    }
}

fn of_node(steps: &[StepId], node: &NodeName) -> Vec<StepId> {
    steps.iter().filter(|step| step.node == *node).cloned().collect()
}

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
        // A longer delay of the failover means a slower network.
        connect_timeout_ms: spec.custom.failover_ms.map(|ms| (ms / 4).min(1_000)),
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

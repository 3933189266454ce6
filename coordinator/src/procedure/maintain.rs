//! Reboots nodes of a running cluster, one at a time: each is drained before, and accepts pods
//! again when it is Ready. Load balancers come first.

use std::collections::BTreeMap;

use quorate_proto::goal::{
    BalancerGoal, ClusterGoal, Drain, DrainPurpose, Entry, Evictions, HostGoal, KubeNode,
    KubeadmGoal, Reboot, Service,
};
use quorate_proto::{Goal, NodeName, Role as OperatorRole, StepId};

use super::steps::balancers::drain_backend;
use super::{Steps, Title};
use crate::plan::{Blocked, ClusterState, DesiredSteps, Observed, StepsBuilder};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// Nodes to reboot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Maintenance {
    /// The boot ID of each node before its reboot. A node with another one has rebooted, and only
    /// has to serve again.
    pub boots: BTreeMap<NodeName, String>,
    /// The service that runs on each node before its reboot.
    pub first: Option<Service>,
    pub evictions: Evictions,
    /// The command that continues after an interruption.
    pub command: String,
}

impl Steps for Maintenance {
    fn title(&self, cluster: &str) -> Title {
        let mut names = self.boots.keys();
        let subject = names.next().filter(|_| names.next().is_none()).cloned();
        let nodes = match (&subject, self.boots.len()) {
            (Some(node), _) => node.to_string(),
            (None, count) => format!("{count} nodes"),
        };
        Title {
            command: self.command.clone(),
            subject,
            purpose: Some(format!("to reboot {nodes}")),
            done: format!("{nodes} of cluster {cluster} rebooted"),
            idle: format!("{nodes} of cluster {cluster} already rebooted"),
            ..Title::default()
        }
    }

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        self.around(spec, observed, &|on, boot_id| {
            let reboot = Reboot { on, boot_id: boot_id.to_owned(), first: self.first.clone() };
            Goal::Host(HostGoal::Rebooted(Box::new(reboot)))
        })
    }
}

/// Returns the goal of a node, from its data and the ID of its boot.
type Work<'a> = &'a dyn Fn(KubeNode, &str) -> Goal;

impl Maintenance {
    /// Returns the steps around the work on each machine.
    pub(super) fn around(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
        work: Work<'_>,
    ) -> Result<DesiredSteps, Blocked> {
        let state = ClusterState::of_existing(spec, observed)?;
        for node in self.boots.keys() {
            observed.require(node)?;
        }
        let primary = &state.primary(spec)?.name;
        let mut builder = StepsBuilder::new(spec, &state);
        let balancers = self.reboot_balancers(&mut builder, spec, work);
        let nodes = observed.node_list();
        let is_not_ready =
            |node| nodes.as_ref().is_ok_and(|all| all.get(node).is_some_and(|it| !it.ready));
        let mut all_returned = Vec::new();
        for node in &spec.nodes {
            let name = &node.name;
            let entry = match node.main_role() {
                Role::ControlPlane => state.entry(name),
                Role::Worker => Entry::Worker,
                Role::Etcd => state.entry_of_member(),
                Role::LoadBalancer => continue,
            };
            let on = builder.kube(node, entry);
            let mut serving = Vec::new();
            if let Some(boot_id) = self.boots.get(name) {
                let boot = observed.facts(name).map(|facts| &facts.machine.boot_id);
                let mut drained = balancers.clone();
                // The kubelet of a node that is not Ready may never end its pods.
                let runs_pods = node.has_kubelet() && !is_not_ready(name);
                if boot == Some(boot_id) && runs_pods {
                    let drain = Drain {
                        node: name.clone(),
                        purpose: DrainPurpose::Change,
                        evictions: self.evictions,
                        pods: Default::default(),
                    };
                    let drain = Goal::Cluster(ClusterGoal::NodeDrained(drain));
                    drained.push(builder.add(
                        state.drains(node, spec, observed),
                        drain,
                        &balancers,
                    ));
                }
                let rebooted = builder.add(name, work(on.clone(), boot_id), &drained);
                if node.has_kubelet() {
                    let returned = Goal::Cluster(ClusterGoal::NodeReturned(name.clone()));
                    let after = [&drained[..], std::slice::from_ref(&rebooted)].concat();
                    let by = state.ends_drain_of(node, spec, observed);
                    all_returned.push(builder.add(by, returned, &after));
                }
                if node.main_role() == Role::ControlPlane {
                    for balancer in spec.balancers_that_drain() {
                        let balancer = &balancer.name;
                        drain_backend(&mut builder, balancer, name, &drained, &rebooted);
                    }
                }
                serving.push(rebooted);
            }
            if node.main_role() == Role::ControlPlane {
                let ready = Goal::Kubeadm(KubeadmGoal::ApiServerReady, on);
                builder.add(name, ready, &serving);
            }
        }
        // The drains may have moved all its pods to one node.
        builder.add(primary, Goal::Cluster(ClusterGoal::DnsSpread), &all_returned);
        Ok(builder.finish())
    }

    /// Reboots nodes that are only load balancers, one after the other. If they share a virtual IP
    /// address, the others have to lead to an API server before the first one reboots, and the
    /// first one before the others do.
    fn reboot_balancers(
        &self,
        builder: &mut StepsBuilder,
        spec: &ClusterSpec,
        work: Work<'_>,
    ) -> Vec<StepId> {
        let nodes = || spec.nodes.iter().filter(|node| node.main_role() == Role::LoadBalancer);
        let rebooting = nodes().filter_map(|node| Some((node, self.boots.get(&node.name)?)));
        let Some(first) = rebooting.clone().next() else { return Vec::new() };
        let answers = |builder: &mut StepsBuilder, node: &NodeSpec, after: &[StepId]| {
            let answers = Goal::Balancer(BalancerGoal::BalancerAnswers(spec.endpoint.port));
            spec.virtual_ip().map(|_| builder.add(&node.name, answers, after))
        };
        let mut steps = Vec::new();
        for node in nodes().filter(|node| node.name != first.0.name) {
            steps.extend(answers(builder, node, &[]));
        }
        for (node, boot_id) in rebooting {
            let reboot = work(builder.kube(node, Entry::LoadBalancer), boot_id);
            steps.push(builder.add(&node.name, reboot, &steps));
            if node.name == first.0.name {
                steps.extend(answers(builder, node, &steps));
            }
        }
        steps
    }
}

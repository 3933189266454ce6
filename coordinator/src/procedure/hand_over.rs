//! Drains a node for a person who works on its machine, and takes it back afterwards.
//!
//! These are two runs, because a person may work for days: the workflow `hand_over` waits between
//! them.

use std::collections::BTreeSet;

use quorate_proto::goal::{
    BalancerGoal, ClusterGoal, Drain, DrainPurpose, EtcdGoal, Evictions, KubeadmGoal, Scheduling,
};
use quorate_proto::{Goal, NodeName, Role as OperatorRole};

use super::steps::balancers::drain_backend;
use super::{Steps, Title};
use crate::plan::{Blocked, ClusterState, DesiredSteps, Observed, StepsBuilder};
use crate::spec::{ClusterSpec, Role};

/// A node on whose machine a person works.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandOver {
    pub node: NodeName,
    pub evictions: Evictions,
    /// Whether the person has uncordoned the node.
    pub returned: bool,
    /// The command that continues after an interruption.
    pub command: String,
}

impl Steps for HandOver {
    fn title(&self, cluster: &str) -> Title {
        let (verb, done) = if self.returned { ("check", "serving") } else { ("drain", "drained") };
        let title = Title::of_node(cluster, &self.node, verb, done);
        Title { command: self.command.clone(), ..title }
    }

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        let state = ClusterState::of_existing(spec, observed)?;
        observed.require(&self.node)?;
        let builder = StepsBuilder::new(spec, &state);
        if self.returned {
            self.take_back(builder, spec, &state)
        } else {
            self.drain(builder, spec, &state)
        }
    }
}

impl HandOver {
    /// Without a control plane, the others have to serve. Load balancers stop sending it
    /// connections, as its machine may be switched off.
    fn drain(
        &self,
        mut builder: StepsBuilder,
        spec: &ClusterSpec,
        state: &ClusterState,
    ) -> Result<DesiredSteps, Blocked> {
        let (own, others): (Vec<_>, Vec<_>) =
            spec.with_role(Role::ControlPlane).partition(|plane| plane.name == self.node);
        for other in others.into_iter().filter(|_| !own.is_empty()) {
            let kube = builder.kube(other, state.entry(&other.name));
            let ready = Goal::Kubeadm(KubeadmGoal::ApiServerReady, kube);
            builder.add(&other.name, ready, &[]);
        }
        for balancer in spec.balancers_that_drain().filter(|_| !own.is_empty()) {
            let drained = Goal::Balancer(BalancerGoal::BackendDrained(self.node.clone()));
            builder.add(&balancer.name, drained, &[]);
        }
        let drain = Drain {
            node: self.node.clone(),
            purpose: DrainPurpose::Maintenance,
            evictions: self.evictions,
            pods: Default::default(),
        };
        let drain = Goal::Cluster(ClusterGoal::NodeDrained(drain));
        builder.add(&state.primary(spec)?.name, drain, &[]);
        Ok(builder.finish())
    }

    /// The node serves before another one is drained.
    fn take_back(
        &self,
        mut builder: StepsBuilder,
        spec: &ClusterSpec,
        state: &ClusterState,
    ) -> Result<DesiredSteps, Blocked> {
        let mut serving = Vec::new();
        let mut planes = spec.with_role(Role::ControlPlane);
        if let Some(plane) = planes.find(|plane| plane.name == self.node) {
            let kube = builder.kube(plane, state.entry(&plane.name));
            let ready = Goal::Kubeadm(KubeadmGoal::ApiServerReady, kube.clone());
            let ready = builder.add(&plane.name, ready, &[]);
            for balancer in spec.balancers_that_drain() {
                drain_backend(&mut builder, &balancer.name, &plane.name, &[], &ready);
            }
            serving.push(ready);
            if spec.manages_etcd() {
                let healthy = Goal::Etcd(EtcdGoal::EtcdHealthy(kube));
                serving.push(builder.add(&plane.name, healthy, &serving));
            }
        }
        let primary = &state.primary(spec)?.name;
        let ready = Goal::Cluster(ClusterGoal::NodesReady(BTreeSet::from([self.node.clone()])));
        serving.push(builder.add(primary, ready, &serving));
        // `kubectl uncordon` leaves the annotation of the drain.
        let schedulable = Scheduling { node: self.node.clone(), unschedulable: false };
        let schedulable = Goal::Cluster(ClusterGoal::NodeScheduling(schedulable));
        serving.push(builder.add(primary, schedulable, &serving));
        // The drain may have moved all its pods to one node.
        builder.add(primary, Goal::Cluster(ClusterGoal::DnsSpread), &serving);
        Ok(builder.finish())
    }
}

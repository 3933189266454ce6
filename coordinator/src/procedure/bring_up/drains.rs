//! The changes for which a node is drained: another minor version of its kubelet, and another
//! version of containerd. One drain serves both.

use quorate_proto::goal::{
    ClusterGoal, Containerd, ContainerdVersion, Drain, DrainPurpose, Kind, RuntimeGoal,
};
use quorate_proto::{Goal, StepId};

use super::BringUpSteps;
use crate::plan::{Blocked, Observed};
use crate::spec::NodeSpec;

impl BringUpSteps<'_> {
    /// Adds the drain of a node if it needs one, and the upgrade of its containerd. Returns the steps
    /// before its kubelet starts with the specified version, which may not be newer than an API
    /// server.
    pub(super) fn drain_for_upgrade(
        &mut self,
        node: &NodeSpec,
        observed: &Observed,
    ) -> Vec<StepId> {
        let name = &node.name;
        let is_older = self.older_kubelets.contains(name);
        let runtime = self.runtime(node, observed);
        let mut steps = self.upgraded.clone();
        if runtime.is_some() {
            steps.extend(
                self.members
                    .iter()
                    .chain(&self.serving)
                    .filter(|it| !self.upgraded.contains(it))
                    .cloned(),
            );
        }
        // A drain runs only for a pending change, but its check may block any plan that lists it.
        let changes_runtime = runtime.as_ref().is_some_and(|goal| {
            let object = observed.cluster_nodes().iter().find(|it| it.name == name.as_str());
            !object.and_then(|it| it.runtime.as_ref()).is_some_and(|it| goal.is_reported_as(it))
        });
        // The kubelet of a node that is not Ready may never end its pods.
        let is_running = observed.has_joined(name) && !observed.is_not_ready(name);
        if (is_older || changes_runtime) && is_running {
            let drain = Drain {
                node: name.clone(),
                purpose: DrainPurpose::Change,
                evictions: self.evictions,
            };
            let drain = Goal::Cluster(ClusterGoal::NodeDrained(drain));
            let drain = self.builder.add(&self.primary.name, drain, &steps);
            self.node_drains.insert(name.clone(), drain.clone());
            steps.push(drain);
        }
        if let Some(goal) = runtime {
            let after = [self.preparation(name), steps.clone()].concat();
            steps.push(self.builder.add(
                name,
                Goal::Runtime(RuntimeGoal::ContainerdVersion(goal)),
                &after,
            ));
        }
        if is_older { steps } else { self.upgraded.clone() }
    }

    /// Returns the version of containerd for a node that has joined. Others get it with their
    /// packages.
    fn runtime(&self, node: &NodeSpec, observed: &Observed) -> Option<ContainerdVersion> {
        let is_needed =
            self.spec.packages.containerd_version.is_some() && observed.has_joined(&node.name);
        is_needed.then(|| ContainerdVersion {
            node: node.name.clone(),
            package: self.spec.packages.runtime(),
            settings: Containerd {
                proxy: self.spec.proxy_of(node),
                ..self.spec.containerd.clone()
            },
        })
    }

    /// Lets nodes accept pods again that are drained in this run, or were in an interrupted one.
    /// The kubelet of an unreachable node may still change.
    pub(super) fn return_drained(&mut self, observed: &Observed) -> Result<(), Blocked> {
        let nodes = self.spec.kubernetes_nodes();
        for node in nodes.filter(|node| observed.why_unreachable(&node.name).is_none()) {
            let name = &node.name;
            let drain = self.node_drains.get(name).cloned();
            if drain.is_some() || observed.is_drained(name) {
                let kubelet = StepId::new(name, Kind::KubeletStarted);
                let runtime = self
                    .runtime(node, observed)
                    .map(|_| StepId::new(name, Kind::ContainerdVersion));
                let after: Vec<StepId> =
                    drain.into_iter().chain(runtime).chain([kubelet]).collect();
                let returned = Goal::Cluster(ClusterGoal::NodeReturned(name.clone()));
                let by = self.state.ends_drain_of(node, self.spec, observed)?;
                self.builder.add(&by.name, returned, &after);
            }
        }
        Ok(())
    }
}

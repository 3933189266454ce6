//! The steps that only some clusters need. Each is also listed while its node has a record of it,
//! so that it undoes what cluster.yaml no longer has.

use quorate_proto::goal::{
    Addition, ClusterGoal, EtcdFolder, Failover, FurtherPods, Hardening, HostGoal, Kind, Package,
    Packages, TimeServers,
};
use quorate_proto::{Goal, StepId};

use super::{ClusterSteps, ControlPlanes};
use crate::plan::{Observed, StepsBuilder};
use crate::spec::{ClusterSpec, NodeSpec, Role};

fn has(observed: &Observed, node: &NodeSpec, addition: Addition) -> bool {
    has_record(observed, node, addition.as_str())
}

fn has_record(observed: &Observed, node: &NodeSpec, name: &str) -> bool {
    observed.facts(&node.name).is_some_and(|it| it.kubernetes.additions.iter().any(|it| it == name))
}

/// Returns the goal for the packages of a node's pool.
pub(super) fn packages(observed: &Observed, node: &NodeSpec) -> Option<Goal> {
    let packages = Vec::from_iter(node.pool.packages.iter().map(|name| Package::any(name)));
    (!packages.is_empty() || has(observed, node, Addition::Packages))
        .then_some(Goal::Host(HostGoal::FurtherPackages(Packages { packages })))
}

/// Returns the goal for one of the two sets of a node's files.
pub(crate) fn files(
    spec: &ClusterSpec,
    observed: &Observed,
    node: &NodeSpec,
    is_early: bool,
) -> Option<Goal> {
    let files = spec.custom.upkeep.files.as_ref()?.of(&node.name, is_early);
    (!files.files.is_empty() || has_record(observed, node, files.name()))
        .then_some(Goal::Host(HostGoal::Files(files)))
}

pub(super) fn time_servers(
    spec: &ClusterSpec,
    observed: &Observed,
    node: &NodeSpec,
) -> Option<Goal> {
    let servers = TimeServers::new(spec.custom.upkeep.ntp_servers.clone());
    (!servers.servers.is_empty() || has_record(observed, node, TimeServers::RECORD))
        .then_some(Goal::Host(HostGoal::TimeServers(servers)))
}

/// Returns the goal that tells a node where etcd has its data, unless that is the default.
pub(super) fn etcd_folder(
    spec: &ClusterSpec,
    observed: &Observed,
    node: &NodeSpec,
) -> Option<Goal> {
    let is_plane = node.roles.contains(&Role::ControlPlane);
    let specified = spec.custom.kubeadm.etcd_data_dir.as_deref().filter(|_| is_plane);
    let path = (!is_plane || spec.manages_etcd()).then(|| specified.unwrap_or(EtcdFolder::DEFAULT));
    (path != Some(EtcdFolder::DEFAULT) || has(observed, node, Addition::EtcdFolder))
        .then(|| Goal::Host(HostGoal::EtcdFolder(EtcdFolder { path: path.map(str::to_owned) })))
}

/// Adds the step that gives the files of a node their modes, once all of them exist.
pub(crate) fn harden(
    builder: &mut StepsBuilder,
    spec: &ClusterSpec,
    observed: &Observed,
    node: &NodeSpec,
    ready: &StepId,
) {
    let mut values = spec.custom.hardening.clone();
    // Section 4 of the benchmark is about all nodes.
    values
        .retain(|control, _| control.starts_with("4.") || node.roles.contains(&Role::ControlPlane));
    if !values.is_empty() || has(observed, node, Addition::Hardening) {
        let after = [ready.clone(), StepId::new(&node.name, Kind::KubeletStarted)];
        builder.add(&node.name, Goal::Host(HostGoal::Hardened(Hardening { values })), &after);
    }
}

impl ClusterSteps<'_> {
    /// Lets the control planes watch the machines, or ends that. It does not wait for the checks of
    /// the cluster, so that it can be turned off while they fail.
    pub(super) fn configure_failover(&mut self, planes: &ControlPlanes<'_>) {
        let delay_ms = self.spec.custom.failover_ms;
        let concerned = planes.all.iter().filter(|plane| {
            delay_ms.is_some() || has(self.observed, plane.node, Addition::Failover)
        });
        let mut rights = None;
        for plane in concerned {
            // The records go last, because they keep these steps in the plan.
            let rights = rights.get_or_insert_with(|| {
                let goal = Goal::Cluster(ClusterGoal::FailoverRights(delay_ms.is_some()));
                self.builder.add(
                    &self.primary.name,
                    goal,
                    std::slice::from_ref(&planes.bootstrap.access),
                )
            });
            let node = &plane.node.name;
            let settings = delay_ms.map(|delay_ms| Failover { node: node.clone(), delay_ms });
            let after = [rights.clone(), plane.joined.clone()];
            self.builder.add(node, Goal::Host(HostGoal::Failover(settings)), &after);
        }
    }

    /// Adds the further static pods of a control plane. Returns the step if the node lacks one,
    /// which may provide the endpoint.
    pub(crate) fn start_further_pods(
        &mut self,
        node: &NodeSpec,
        serving: &StepId,
    ) -> Option<StepId> {
        let pods = self.spec.custom.static_pods.clone();
        if pods.is_empty() && !has(self.observed, node, Addition::StaticPods) {
            return None;
        }
        let facts = self.observed.facts(&node.name);
        let present =
            facts.map(|facts| facts.kubernetes.static_pods.as_slice()).unwrap_or_default();
        let lacks_one =
            pods.iter().any(|pod| !present.iter().any(|it| pod.name == format!("{it}.yaml")));
        let goal = HostGoal::FurtherPods(Box::new(FurtherPods { on: self.kube(node), pods }));
        let step = self.builder.add(&node.name, Goal::Host(goal), std::slice::from_ref(serving));
        lacks_one.then_some(step)
    }
}

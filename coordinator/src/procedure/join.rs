//! Joins new workers for `quorate serve --join`. Of other nodes it changes only the firewalls, so
//! further edits of cluster.yaml wait for `quorate apply`.

use std::collections::BTreeSet;

use quorate_proto::goal::{ClusterGoal, Entry, HookPoint, HostGoal, KubeadmGoal, Offer};
use quorate_proto::{Goal, NodeName, Role as OperatorRole, StepId};

use super::prepare::{firewall, prepare};
use super::{Steps, Title, kubelets};
use crate::plan::{
    Blocked, ClusterState, ConcurrencyGroup, DesiredSteps, Observed, StepsBuilder, check_immutable,
    check_machines, check_versions, hooks,
};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// The annotation with which kubeadm up to 1.32 finds the container runtime of a node.
const CRI_SOCKET: [&str; 2] =
    ["kubeadm.alpha.kubernetes.io/cri-socket", "unix:///run/containerd/containerd.sock"];

/// Workers to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Join {
    pub workers: BTreeSet<NodeName>,
}

impl Steps for Join {
    fn title(&self, cluster: &str) -> Title {
        let names = Vec::from_iter(self.workers.iter().map(NodeName::as_str)).join(", ");
        let done = format!("{names} joined cluster {cluster}");
        let (command, purpose) = ("quorate apply".to_owned(), Some(format!("to join {names}")));
        Title { command, purpose, idle: done.clone(), done, ..Title::default() }
    }

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        let is_new = |node: &&NodeSpec| self.workers.contains(&node.name);
        // Other new machines may be unsuitable, and must not block these.
        let mut spec = spec.clone();
        spec.nodes.retain(|node| {
            let is_bare = observed.facts(&node.name).is_some() && !observed.has_joined(&node.name);
            is_new(&node) || !(is_bare && node.has_kubelet())
        });
        let spec = &spec;
        check_machines(spec, observed)?;
        let state = ClusterState::of_existing(spec, observed)?;
        check_immutable(spec, observed, &[])?;
        check_versions(spec, observed)?;
        let primary = state.primary(spec)?;
        let mut builder = StepsBuilder::new(spec, &state);
        let workers: Vec<&NodeSpec> = spec.with_role(Role::Worker).filter(is_new).collect();

        let others = spec.nodes.iter().filter(|it| !is_new(it) && observed.has_joined(&it.name));
        let firewalls: Vec<StepId> =
            others.filter_map(|it| firewall(&mut builder, spec, it)).collect();
        let on = builder.kube(primary, state.entry(&primary.name));
        let offer = Offer { on: on.clone(), certificates: false };
        let token =
            builder.add(&primary.name, Goal::Cluster(ClusterGoal::BootstrapToken(offer)), &[]);
        let mut joined = Vec::new();
        for node in &workers {
            let prepared = prepare(&mut builder, spec, observed, node).all;
            let start = [&prepared[..], &firewalls, std::slice::from_ref(&token)].concat();
            joined.push(worker(&mut builder, spec, node, &start, vec![token.clone()]));
            if spec.time_sync {
                builder.add(&node.name, Goal::Host(HostGoal::TimeSync), &prepared);
            }
        }
        let deleted = Goal::Cluster(ClusterGoal::BootstrapTokenDeleted(on));
        builder.add(&primary.name, deleted, &builder.using_material());

        let ready = Goal::Cluster(ClusterGoal::NodesReady(self.workers.clone()));
        let ready = builder.add(&primary.name, ready, &joined);
        let requesting = kubelets::requesting(spec).into_iter();
        for kubelet in requesting.filter(|it| self.workers.contains(&it.node)) {
            let serving = Goal::Cluster(ClusterGoal::KubeletServing(kubelet));
            builder.add(&primary.name, serving, &joined);
        }
        finish(&mut builder, spec, observed, &workers, &ready);
        Ok(builder.finish())
    }
}

/// Adds the steps with which a prepared worker joins, and returns the last one. The request of its
/// certificate also waits for `later`.
pub(super) fn worker(
    builder: &mut StepsBuilder,
    spec: &ClusterSpec,
    node: &NodeSpec,
    start: &[StepId],
    mut later: Vec<StepId>,
) -> StepId {
    let group = ConcurrencyGroup::WorkerJoins { width: spec.worker_joins };
    let kube = builder.kube(node, Entry::Worker);
    let started = Goal::Kubeadm(KubeadmGoal::KubeletStarted, kube.clone());
    later.push(builder.add_in_group(group.clone(), &node.name, started, start));
    let joined = Goal::Kubeadm(KubeadmGoal::KubeletCertificate, kube);
    builder.add_in_group(group, &node.name, joined, &later)
}

/// Adds the labels and the hooks of nodes, after the step that waits until they are Ready.
pub(super) fn finish(
    builder: &mut StepsBuilder,
    spec: &ClusterSpec,
    observed: &Observed,
    nodes: &[&NodeSpec],
    ready: &StepId,
) {
    let labels = |node: &&NodeSpec| {
        let mut labels = node.labels.clone();
        if spec.version.minor < 33 {
            // `kubeadm upgrade` needs it, and an interrupted join may lack it.
            let (name, socket) = CRI_SOCKET.map(str::to_owned).into();
            labels.annotations.insert(name, socket);
        }
        (node.name.clone(), labels)
    };
    let labels = Goal::Cluster(ClusterGoal::NodeLabels(nodes.iter().map(labels).collect()));
    let labelled = builder.add(&ready.node, labels, std::slice::from_ref(ready));
    for node in nodes {
        if let Some(hook) = hooks::of_join(observed, &node.name, HookPoint::AfterJoin) {
            builder.add(&node.name, hook, &[ready.clone(), labelled.clone()]);
        }
    }
}

//! Builds the list of steps of a procedure.

use std::collections::BTreeMap;

use quorate_proto::goal::{
    ApiServerFiles, Arguments, CaRotation, CaStage, Cluster, Entry, ExternalEtcd, ExtraArgs,
    KUBELET_CA_FLAG, KubeNode, Lifetime, Material, Peer, SIGNING_CA, encryption_path,
};
use quorate_proto::{Facts, Goal, NodeName, StepId};
use serde_json::{Map, Value};

use super::cluster_state::ClusterState;
use super::neighbours::Neighbours;
use super::{ConcurrencyGroup, DesiredSteps, Scope, Step, Warning};
use crate::spec::{self, ClusterSpec, NodeSpec, Role};

/// Collects steps, each behind those that it depends on.
#[derive(Debug)]
pub(crate) struct StepsBuilder {
    cluster: Cluster,
    /// The flags and fields that the kubelet of each node has beside those of the cluster.
    kubelets: BTreeMap<NodeName, (Arguments, Map<String, Value>)>,
    /// Only control planes get the settings of static pods.
    planes: Vec<NodeName>,
    steps: Vec<Step>,
    /// Steps with the lowest priority.
    last: Vec<Step>,
    warnings: Vec<Warning>,
    pub(crate) neighbours: Neighbours,
    max_unavailable: usize,
    zones: BTreeMap<NodeName, String>,
}

impl StepsBuilder {
    pub(crate) fn new(spec: &ClusterSpec, state: &ClusterState) -> Self {
        let kubelet = |NodeSpec { name, pool, .. }: &NodeSpec| {
            (name.clone(), (pool.kubelet_extra_args.clone(), pool.kubelet_configuration.clone()))
        };
        let zone = |node: &NodeSpec| Some((node.name.clone(), node.zone()?.to_owned()));
        Self {
            cluster: cluster(spec, state),
            kubelets: spec.nodes.iter().map(kubelet).collect(),
            planes: spec.with_role(Role::ControlPlane).map(|node| node.name.clone()).collect(),
            steps: Vec::new(),
            last: Vec::new(),
            warnings: Vec::new(),
            neighbours: Neighbours::of(spec, &state.unspecified),
            max_unavailable: spec.max_unavailable,
            zones: spec.with_role(Role::Worker).filter_map(zone).collect(),
        }
    }

    /// Lets the goals renew certificates that expire before this time, in seconds since 1970.
    pub(crate) fn renewing(mut self, before_s: Option<i64>) -> Self {
        self.cluster.renew_before_s = before_s;
        self
    }

    /// Returns the time for which [`Self::renewing`] was called.
    pub(crate) fn renew_before_s(&self) -> Option<i64> {
        self.cluster.renew_before_s
    }

    /// Returns the data of a node that the goals of kubeadm need.
    pub(crate) fn kube(&self, node: &NodeSpec, entry: Entry) -> KubeNode {
        KubeNode {
            node: node.name.clone(),
            address: node.address,
            second_address: node.second_address,
            entry,
            // A control plane gets its taints once it has joined, beside that of kubeadm.
            taints: if entry == Entry::Worker { node.labels.taints.clone() } else { Vec::new() },
            cluster: Cluster {
                ca_rotation: self.ca_rotation(entry).cloned(),
                ..self.cluster_of(&node.name)
            },
        }
    }

    /// Returns the settings of the cluster, with those of the kubelet of one node.
    fn cluster_of(&self, node: &NodeName) -> Cluster {
        let mut cluster = self.cluster.clone();
        if !self.planes.contains(node) {
            *cluster.custom = cluster.custom.of_kubelet();
        }
        if let Some((flags, fields)) = self.kubelets.get(node) {
            cluster.extra_args.kubelet.set_all(flags);
            cluster.custom.kubelet.clone_from(fields);
        }
        cluster
    }

    /// Returns what a node needs to know of a replacement of the certificate authority. After it,
    /// only API servers have its certificates.
    fn ca_rotation(&self, entry: Entry) -> Option<&CaRotation> {
        let rotation = self.cluster.ca_rotation.as_ref();
        rotation.filter(|it| entry != Entry::Worker || it.stage != CaStage::Complete)
    }

    /// Adds a step without a limit on concurrency.
    pub(crate) fn add(&mut self, node: &NodeName, goal: Goal, after: &[StepId]) -> StepId {
        self.add_in_group(ConcurrencyGroup::Unlimited, node, goal, after)
    }

    /// Adds a step of a concurrency group.
    pub(crate) fn add_in_group(
        &mut self,
        group: ConcurrencyGroup,
        node: &NodeName,
        goal: Goal,
        after: &[StepId],
    ) -> StepId {
        let step = Step { group, after: after.to_vec(), ..Step::new(node, goal) };
        let id = step.id.clone();
        self.steps.push(step);
        id
    }

    /// Adds a step that no other one needs. Its node executes it when it has no other work.
    pub(crate) fn add_last(&mut self, node: &NodeName, goal: Goal, after: &[StepId]) {
        self.last.push(Step { after: after.to_vec(), ..Step::new(node, goal) });
    }

    /// Adds warnings to the plan.
    pub(crate) fn warn(&mut self, warnings: impl IntoIterator<Item = Warning>) {
        self.warnings.extend(warnings);
    }

    /// Returns whether the kubelet of a joined node has checkpointed other settings than the
    /// specified ones. `skew` blocks the change for an agent that does not report them.
    pub(crate) fn changes_managers(&self, node: &NodeName, facts: &Facts) -> bool {
        let used = facts.kubernetes.in_force.kubelet_managers.as_ref();
        facts.kubernetes.kubelet_conf
            && used.is_some_and(|it| *it != self.cluster_of(node).kubelet_managers())
    }

    /// Returns the number of steps so far.
    pub(crate) fn count(&self) -> usize {
        self.steps.len()
    }

    /// Returns the steps so far that use join material.
    pub(crate) fn using_material(&self) -> Vec<StepId> {
        let is_for_joins = |step: &&Step| {
            !matches!(step.goal.material(), Material::RegistryCredentials | Material::AddonContent)
        };
        let users = self.steps.iter().filter(|step| step.needs_material()).filter(is_for_joins);
        users.map(|step| step.id.clone()).collect()
    }

    pub(crate) fn finish(self) -> DesiredSteps {
        let Self { mut steps, last, warnings, max_unavailable, zones, .. } = self;
        steps.extend(last);
        DesiredSteps { steps, max_unavailable, zones, scope: Scope::default(), warnings }
    }
}

impl DesiredSteps {
    /// Returns the only step of a procedure that needs no state of the cluster.
    pub(crate) fn single(node: &NodeName, goal: Goal) -> Self {
        Self { steps: vec![Step::new(node, goal)], max_unavailable: 1, ..Self::default() }
    }
}

impl Step {
    pub(crate) fn new(node: &NodeName, goal: Goal) -> Self {
        Self {
            id: StepId::new(node, goal.id()),
            after: Vec::new(),
            group: ConcurrencyGroup::Unlimited,
            restarts: goal.interruption_text(),
            restores: goal.traits().lifetime == Lifetime::Restore,
            transient: goal.traits().lifetime != Lifetime::Lasting || goal.is_of_one_run(),
            deadline_s: goal.deadline_s(),
            goal,
        }
    }
}

fn cluster(spec: &ClusterSpec, state: &ClusterState) -> Cluster {
    let peer = |node: &NodeSpec| Peer { node: node.name.clone(), address: node.address };
    let spec::ExtraArgs { mut api_server, mut controller_manager, scheduler, etcd, kubelet } =
        spec.kubeadm.extra_args.clone();
    if !state.encryption.keys.is_empty() {
        api_server.set("encryption-provider-config", &encryption_path(&state.encryption.keys));
    }
    if state.verifies_kubelets {
        api_server.set(KUBELET_CA_FLAG, "/etc/kubernetes/pki/ca.crt");
    }
    if state.ca_rotation.as_ref().is_some_and(|rotation| rotation.stage != CaStage::Complete) {
        // It accepts only a single certificate, and ca.crt has several.
        controller_manager.set("cluster-signing-cert-file", SIGNING_CA);
    }
    Cluster {
        name: spec.name.clone(),
        version: spec.version,
        package_version: spec.packages.kubernetes.clone(),
        endpoint: spec.endpoint.clone(),
        api_port: spec.api_port,
        pod_subnet: spec.network.pod_subnet,
        service_subnet: spec.network.service_subnet,
        dns_domain: spec.network.dns_domain.clone(),
        ca: state.ca.clone(),
        control_planes: spec.with_role(Role::ControlPlane).map(peer).collect(),
        external_etcd: spec.external_etcd.as_ref().map(|release| ExternalEtcd {
            version: release.version,
            members: spec.etcd_members().map(peer).collect(),
        }),
        cert_sans: spec.kubeadm.cert_sans.clone(),
        kubelet: spec.kubeadm.kubelet_configuration.clone(),
        kube_proxy: spec.kubeadm.kube_proxy_configuration.clone(),
        without_kube_proxy: spec.kubeadm.kube_proxy == Some(false),
        extra_args: ExtraArgs { api_server, controller_manager, scheduler, etcd, kubelet },
        api_server_files: spec.api_server_files().map(ApiServerFiles::folder),
        encryption: state.encryption.keys.clone(),
        ignore_preflight_errors: spec.kubeadm.ignore_preflight_errors.clone(),
        image_repository: spec.kubeadm.image_repository.clone(),
        renew_before_s: None,
        ca_rotation: state.ca_rotation.clone(),
        custom: Box::new(spec.custom.kubeadm.clone()),
    }
}

//! Lists the steps of `quorate apply`, for new and existing clusters, and of `quorate upgrade`,
//! which also drains nodes whose kubelet changes to another minor version. `steps` reads from top
//! to bottom.
//!
//! Nothing runs here. Each step lists the steps that it needs, and nodes work in parallel. A node
//! executes one step at a time: if several of its steps can start, the one that is listed first
//! does. `pending` removes satisfied steps, and with them the dependencies that they had, so a step
//! also lists what it needs indirectly.

mod checks;
mod drains;

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::goal::{
    ClusterGoal, Entry, EtcdGoal, Evictions, HostGoal, Kind, KubeNode, KubeadmGoal, Material,
    Offer, Service,
};
use quorate_proto::{Goal, NodeName, StepId};

use super::back_up::schedule as schedule_backups;
use super::balancers::{load_balancer, virtual_ip};
use super::etcd_certificate::certify_for_external_etcd;
use super::etcd_snapshot::save_etcd;
use super::prepare::{Prepared, prepare};
use super::restore::{end as end_restore, restored_member};
use super::{Steps, Title, join};
use crate::plan::{
    Blocked, ClusterState, ConcurrencyGroup, DesiredSteps, ENDPOINT, Observed, StepsBuilder,
    VERSIONS, check_etcd, check_immutable, check_machines, check_versions, older_kubelets,
};
use crate::spec::{ClusterSpec, NodeSpec, Plugin, Role};

/// Creates the cluster, or updates it to match its specification.
pub(super) struct BringUp {
    pub(super) changes: Changes,
    pub(super) evictions: Evictions,
}

/// What may change on a running cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Changes {
    Settings,
    /// Also the versions of Kubernetes and an external etcd, perhaps after a backup.
    Versions {
        backup: bool,
    },
    /// Also the endpoint.
    Endpoint,
}

impl Changes {
    /// Returns the fields that a bring-up does not change otherwise.
    fn fields(self) -> &'static [&'static str] {
        match self {
            Self::Settings => &[],
            Self::Versions { .. } => &VERSIONS,
            Self::Endpoint => &[ENDPOINT],
        }
    }
}

impl BringUp {
    /// Returns the steps of a command without options for evictions.
    pub(super) const fn with(changes: Changes) -> Self {
        Self { changes, evictions: Evictions::DEFAULT }
    }
}

impl Steps for BringUp {
    fn title(&self, cluster: &str) -> Title {
        let done = format!("cluster {cluster} matches its specification");
        let command = "quorate apply".to_owned();
        Title { command, idle: done.clone(), done, ..Title::default() }
    }

    fn least_role(&self) -> quorate_proto::Role {
        quorate_proto::Role::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        check_machines(spec, observed)?;
        check_etcd(spec, observed)?;
        let state = ClusterState::of(spec, observed)?;
        if state.initialised {
            check_immutable(spec, observed, self.changes.fields())?;
            check_versions(spec, observed)?;
        } else if let Some(first) = spec.version.first_for_new_clusters() {
            return Err(Blocked::PatchTooOld { found: spec.version, first });
        }
        let mut up = BringUpSteps::new(spec, state, observed, self.evictions)?;

        up.prepare_machines(observed);
        let balancers = up.configure_load_balancers(observed);
        if let Changes::Versions { backup } = self.changes {
            up.snapshots = save_etcd(&mut up.builder, spec, observed, backup);
        }
        up.start_external_etcd(observed);
        if self.changes == Changes::Endpoint {
            up.open_endpoint(&balancers, observed);
        }

        let mut primary = up.start_control_plane(up.primary, None, observed);
        let BootstrapAccess { access, token } = up.create_bootstrap_access(&primary, &balancers);
        up.finish_control_plane(&mut primary, None);

        let others = spec.with_role(Role::ControlPlane).filter(|node| node.name != up.primary.name);
        let others: Vec<_> = others.collect();
        let mut planes = vec![primary];
        for node in others {
            let mut plane = up.start_control_plane(node, Some(&token), observed);
            up.finish_control_plane(&mut plane, Some(&token));
            planes.push(plane);
        }
        let network = up.install_addons(&access);
        up.upgrade_control_plane_kubelets(&planes, &token, observed);
        let workers = up.join_workers(&token, observed);
        up.return_drained(observed)?;
        up.delete_bootstrap_token(access);

        let steps = ClusterSteps { planes, workers, balancers, network };
        up.encrypt_secrets(&steps);
        up.certify_kubelets(observed)?;
        up.finish_cluster(&steps, observed);
        up.drain_backends(&steps);
        up.check_balancers(&steps);
        let dns = StepId::new(&up.primary.name, Kind::ClusterDns);
        let last: Vec<StepId> = up.members.iter().cloned().chain([dns]).collect();
        end_restore(&mut up.builder, observed, &last);
        schedule_backups(&mut up.builder, spec, observed, &up.members);
        up.synchronise_clocks();
        Ok(up.builder.finish())
    }
}

/// The steps so far, and the control plane that runs cluster-wide steps.
struct BringUpSteps<'a> {
    spec: &'a ClusterSpec,
    state: ClusterState,
    primary: &'a NodeSpec,
    builder: StepsBuilder,
    prepared: BTreeMap<&'a NodeName, Prepared>,
    /// The steps after which the members of etcd can vote.
    members: Vec<StepId>,
    /// Nodes whose kubelet changes to another minor version.
    older_kubelets: BTreeSet<NodeName>,
    /// The steps after which no API server has an older minor version.
    upgraded: Vec<StepId>,
    /// The steps after which all API servers are ready.
    serving: Vec<StepId>,
    /// The steps that save etcd before the first upgraded component starts.
    snapshots: Vec<StepId>,
    /// The steps that drain nodes for the change of their kubelet or of containerd.
    node_drains: BTreeMap<NodeName, StepId>,
    evictions: Evictions,
    /// The steps after which a new endpoint leads to all API servers.
    endpoint: Vec<StepId>,
}

/// A control plane with its most important steps.
struct ControlPlane<'a> {
    node: &'a NodeSpec,
    /// How the node enters the cluster, such as by `kubeadm init`.
    entry: Entry,
    /// The step after which its API server is ready.
    serving: StepId,
    /// The step after which the node counts as joined. Others may follow.
    joined: StepId,
}

/// The steps that joining nodes wait for.
struct BootstrapAccess {
    /// The RBAC rules and the ConfigMap cluster-info with which a bootstrap token lets a node join.
    access: StepId,
    token: StepId,
}

/// The steps that verification depends on.
struct ClusterSteps<'a> {
    planes: Vec<ControlPlane<'a>>,
    workers: Vec<(&'a NodeName, StepId)>,
    balancers: Vec<StepId>,
    network: Vec<StepId>,
}

impl ClusterSteps<'_> {
    /// Returns the steps that configure the load balancer of a node.
    fn of_balancer(&self, node: &NodeName) -> Vec<StepId> {
        self.balancers.iter().filter(|step| step.node == *node).cloned().collect()
    }
}

impl<'a> BringUpSteps<'a> {
    fn new(
        spec: &'a ClusterSpec,
        state: ClusterState,
        observed: &Observed,
        evictions: Evictions,
    ) -> Result<Self, Blocked> {
        Ok(Self {
            spec,
            primary: state.primary(spec)?,
            builder: StepsBuilder::new(spec, &state),
            state,
            prepared: BTreeMap::new(),
            members: Vec::new(),
            older_kubelets: older_kubelets(spec, observed),
            upgraded: Vec::new(),
            serving: Vec::new(),
            snapshots: Vec::new(),
            node_drains: BTreeMap::new(),
            evictions,
            endpoint: Vec::new(),
        })
    }

    /// Prepares all machines in parallel.
    fn prepare_machines(&mut self, observed: &Observed) {
        for node in &self.spec.nodes {
            let steps = prepare(&mut self.builder, self.spec, observed, node);
            self.prepared.insert(&node.name, steps);
        }
    }

    /// Returns the steps that prepare a node.
    fn preparation(&self, node: &NodeName) -> Vec<StepId> {
        self.prepared.get(node).map(|steps| steps.all.clone()).unwrap_or_default()
    }

    /// Returns the steps that open the firewalls of the reachable nodes with etcd. A new member has
    /// to reach all others.
    fn firewalls_of_members(&self, observed: &Observed) -> Vec<StepId> {
        let is_stacked = self.spec.external_etcd.is_none();
        let role = if is_stacked { Role::ControlPlane } else { Role::Etcd };
        let nodes = self.spec.with_role(role).map(|node| &node.name);
        let nodes = nodes.filter(|node| observed.why_unreachable(node).is_none());
        nodes.filter_map(|node| self.prepared.get(node)?.firewall.clone()).collect()
    }

    /// One load balancer changes at a time, so that a virtual IP address can move to another one.
    /// New ones come last: until the others announce that they have it (by VRRP), they would take
    /// the address, too.
    fn configure_load_balancers(&mut self, observed: &Observed) -> Vec<StepId> {
        let Some(program) = load_balancer(self.spec) else { return Vec::new() };
        let is_new = |node: &NodeSpec| {
            let facts = observed.facts(&node.name);
            facts.is_some_and(|facts| facts.kubernetes.in_force.virtual_ip.is_none())
        };
        let mut nodes: Vec<_> = self.spec.with_role(Role::LoadBalancer).enumerate().collect();
        nodes.sort_by_key(|(_, node)| is_new(node));
        let (mut steps, mut existing) = (Vec::new(), Vec::new());
        for (index, node) in nodes {
            // Without containerd: on a control plane, its restart waits until the load balancers
            // have drained the API server.
            let needed =
                self.prepared.get(&node.name).map_or(&[][..], |steps| &steps.installed[..]);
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

    /// Starts the members of an external etcd together until they have a leader. Later ones join
    /// one at a time.
    fn start_external_etcd(&mut self, observed: &Observed) {
        let entry = self.state.entry_of_member();
        let restored = restored_member(observed);
        let has_leader = observed.etcd().is_some_and(|(_, etcd)| etcd.leader.is_some());
        let group = if has_leader || restored.is_some() {
            ConcurrencyGroup::Membership
        } else {
            ConcurrencyGroup::Unlimited
        };
        let mut nodes: Vec<&NodeSpec> = self.spec.with_role(Role::Etcd).collect();
        // All others join it.
        nodes.sort_by_key(|node| Some(&node.name) != restored);
        let nodes: Vec<_> =
            nodes.into_iter().map(|node| (node, self.certify_for_external_etcd(node))).collect();
        for (node, certificate) in &nodes {
            let mut needed = self.preparation(&node.name);
            needed.extend(self.firewalls_of_members(observed));
            needed.extend(self.snapshots.iter().cloned());
            if entry == Entry::FirstMember {
                // The member with the key of etcd's authority signs all certificates, and executes
                // one step at a time: while it waits for the other members, it signs nothing.
                needed.extend(nodes.iter().filter_map(|(_, certificate)| certificate.clone()));
            } else {
                needed.extend(certificate.clone());
            }
            if restored.is_some() {
                needed.extend(self.members.first().cloned());
            }
            let member = Goal::Etcd(EtcdGoal::EtcdMember(self.builder.kube(node, entry)));
            let member = self.builder.add_in_group(group.clone(), &node.name, member, &needed);
            self.members.push(member);
        }
    }

    /// Adds the steps with which a prepared node gets its certificate for an external etcd, and
    /// returns the last one.
    fn certify_for_external_etcd(&mut self, node: &NodeSpec) -> Option<StepId> {
        let prepared = self.preparation(&node.name);
        certify_for_external_etcd(&mut self.builder, &self.state, node, &prepared)
    }

    /// Adds the steps after which a new endpoint leads to all API servers, with certificates for
    /// it. No kubeconfig names it before.
    fn open_endpoint(&mut self, balancers: &[StepId], observed: &Observed) {
        let mut steps = balancers.to_vec();
        let planes = self.spec.with_role(Role::ControlPlane);
        for node in planes.filter(|node| observed.has_joined(&node.name)) {
            let kube = self.builder.kube(node, self.state.entry(&node.name));
            let certificates = Goal::Kubeadm(KubeadmGoal::Certificates, kube);
            let needed =
                self.prepared.get(&node.name).map_or(&[][..], |steps| &steps.installed[..]);
            steps.push(self.builder.add(&node.name, certificates, needed));
        }
        let kube = self.builder.kube(self.primary, self.state.entry(&self.primary.name));
        let endpoint = Goal::Cluster(ClusterGoal::EndpointReady(kube));
        steps.push(self.builder.add(&self.primary.name, endpoint, &steps));
        self.endpoint = steps;
    }

    /// Adds the steps of a control plane up to its own API server. The primary control plane needs
    /// no bootstrap token, as it creates the token.
    fn start_control_plane(
        &mut self,
        node: &'a NodeSpec,
        token: Option<&StepId>,
        observed: &Observed,
    ) -> ControlPlane<'a> {
        let entry = self.state.entry(&node.name);
        let mut first = self.preparation(&node.name);
        first.extend(self.certify_for_external_etcd(node));
        if token.is_some() {
            first.extend(self.firewalls_of_members(observed));
        }
        let is_stacked = self.spec.external_etcd.is_none();
        if !is_stacked && !observed.has_joined(&node.name) {
            // The preflight checks of kubeadm ask each member.
            first.extend(self.members.iter().cloned());
        }
        let is_upgraded_later = self.older_kubelets.contains(&node.name);
        first.extend(self.endpoint.iter().cloned());
        let mut chain = Chain::new(&mut self.builder, node, entry, token, Vec::new());
        if !self.endpoint.is_empty() && observed.has_joined(&node.name) {
            // Not in the chain, since the new endpoint may need the API server of this node.
            let kubeconfigs = Goal::Kubeadm(KubeadmGoal::Kubeconfigs, chain.kube.clone());
            chain.builder.add(&node.name, kubeconfigs, &first);
        } else {
            chain.first = first;
            chain.phase(KubeadmGoal::Certificates);
            chain.phase(KubeadmGoal::Kubeconfigs);
        }
        if self.spec.encryption.is_some() {
            chain.phase(KubeadmGoal::EncryptionConfig);
        }
        chain.first.clone_from(&self.snapshots);
        if is_upgraded_later {
            // Static pods need a kubelet, and no kubelet may be newer than an API server.
            let kubelet = Service { unit: "kubelet".to_owned() };
            let kubelet = Goal::Host(HostGoal::ServiceRunning(kubelet));
            chain.then(ConcurrencyGroup::Unlimited, kubelet);
        } else {
            chain.phase(KubeadmGoal::KubeletStarted);
        }
        chain.first.clone_from(&self.snapshots);
        // All but etcd's. As in kubeadm, the API server is restarted until etcd is available.
        let static_pods = chain.phase(KubeadmGoal::StaticPods);
        let member = is_stacked.then(|| chain.etcd_member());
        let serving = chain.phase(KubeadmGoal::ApiServerReady);
        self.members.extend(member);
        self.serving.push(serving.clone());
        if !self.older_kubelets.is_empty() {
            self.upgraded.extend([static_pods, serving.clone()]);
        }
        ControlPlane { node, entry, joined: serving.clone(), serving }
    }

    /// Adds the steps that let other nodes join. They come first on the primary control plane, as
    /// all other nodes wait for them.
    fn create_bootstrap_access(
        &mut self,
        primary: &ControlPlane<'_>,
        balancers: &[StepId],
    ) -> BootstrapAccess {
        let kube = self.builder.kube(primary.node, primary.entry);
        let node = &primary.node.name;
        // upload-config of kubeadm uses the endpoint, and does not wait for it.
        let mut needed = self.endpoint.clone();
        if needed.is_empty() {
            let reachable = [balancers, std::slice::from_ref(&primary.serving)].concat();
            let endpoint = Goal::Cluster(ClusterGoal::EndpointReady(kube.clone()));
            needed.push(self.builder.add(node, endpoint, &reachable));
        }
        needed.push(primary.serving.clone());
        if self.older_kubelets.contains(node) {
            // The kubeadm of the former minor version may not read the configuration.
            needed.push(StepId::new(node, Kind::Packages));
        }
        // Cluster-wide objects are read at the node's own API server, even if the endpoint leads to
        // another one.
        let config = Goal::Cluster(ClusterGoal::ClusterConfig(kube.clone()));
        let config = self.builder.add(node, config, &needed);
        let access = Goal::Cluster(ClusterGoal::JoinAccess(kube.clone()));
        let mut needed = [&self.endpoint[..], std::slice::from_ref(&config)].concat();
        // kubeadm publishes the server in admin.conf.
        needed.push(StepId::new(node, Kind::Kubeconfigs));
        let access = self.builder.add(node, access, &needed);
        // `pending` sets whether certificates are needed, once it knows which nodes have to join.
        let token =
            Goal::Cluster(ClusterGoal::BootstrapToken(Offer { on: kube, certificates: false }));
        // Joining nodes read the configuration, even if the access rules already exist.
        let needed = [&self.endpoint[..], &[access.clone(), config]].concat();
        let token = self.builder.add(node, token, &needed);
        BootstrapAccess { access, token }
    }

    /// Adds the remaining steps of a control plane.
    fn finish_control_plane(&mut self, plane: &mut ControlPlane<'_>, token: Option<&StepId>) {
        let start = [&self.endpoint[..], std::slice::from_ref(&plane.serving)].concat();
        let mut chain = Chain::new(&mut self.builder, plane.node, plane.entry, token, start);
        chain.phase(KubeadmGoal::KubeletCertificate);
        plane.joined = chain.phase(KubeadmGoal::ControlPlaneMarked);
        chain.phase(KubeadmGoal::AdminKubeconfig);
    }

    /// Adds the network plugin and the addons, and returns the steps that the checks of pods wait
    /// for. kube-proxy may not be newer than an API server.
    fn install_addons(&mut self, access: &StepId) -> Vec<StepId> {
        let node = &self.primary.name;
        let access = std::slice::from_ref(access);
        let mut steps = Vec::new();
        // Also flannel is a manifest.
        if let Plugin::Manifest { manifest, .. } = &self.spec.plugin {
            let network = Goal::Cluster(ClusterGoal::Network(manifest.clone()));
            steps.push(self.builder.add(node, network, access));
        }
        let kube = self.builder.kube(self.primary, self.state.entry(node));
        let after = [access, &self.upgraded[..], &self.endpoint[..]].concat();
        steps.push(self.builder.add(node, Goal::Cluster(ClusterGoal::Addons(kube)), &after));
        steps
    }

    fn upgrade_control_plane_kubelets(
        &mut self,
        planes: &[ControlPlane<'_>],
        token: &StepId,
        observed: &Observed,
    ) {
        for plane in planes {
            let start = self.drain_for_upgrade(plane.node, observed);
            if !self.older_kubelets.contains(&plane.node.name) {
                continue;
            }
            // The init control plane never joins, also if another one creates the token.
            let token = (plane.entry != Entry::Init).then_some(token);
            let mut chain = Chain::new(&mut self.builder, plane.node, plane.entry, token, start);
            chain.phase(KubeadmGoal::KubeletStarted);
        }
    }

    /// Adds the joins of workers, which wait for one API server, not for all.
    fn join_workers(&mut self, token: &StepId, observed: &Observed) -> Vec<(&'a NodeName, StepId)> {
        let workers = self.spec.with_role(Role::Worker);
        workers
            .map(|node| {
                let mut start = self.preparation(&node.name);
                start.push(token.clone());
                start.extend(self.drain_for_upgrade(node, observed));
                let later = [&self.endpoint[..], std::slice::from_ref(token)].concat();
                (&node.name, join::worker(&mut self.builder, self.spec, node, &start, later))
            })
            .collect()
    }

    /// Adds time synchronisation with the lowest priority, so that a control plane can recover
    /// while its NTP servers are unreachable. `check_machines` has compared the clocks of all
    /// nodes.
    fn synchronise_clocks(&mut self) {
        for node in self.spec.nodes.iter().filter(|_| self.spec.time_sync) {
            // The other packages are installed before, since apt locks its database.
            let prepared = self.preparation(&node.name);
            self.builder.add(&node.name, Goal::Host(HostGoal::TimeSync), &prepared);
        }
    }

    /// Deletes the bootstrap token and the uploaded certificates after the last step that uses
    /// them.
    fn delete_bootstrap_token(&mut self, access: StepId) {
        let mut after = self.builder.using_material();
        // The phase of kubeadm that creates the access rules also creates a token.
        after.push(access);
        let kube = self.builder.kube(self.primary, self.state.entry(&self.primary.name));
        self.builder.add(
            &self.primary.name,
            Goal::Cluster(ClusterGoal::BootstrapTokenDeleted(kube)),
            &after,
        );
    }
}

/// Adds steps of one control plane in sequence: each depends on all before it, and those that use
/// join material on the bootstrap token.
struct Chain<'a> {
    builder: &'a mut StepsBuilder,
    kube: KubeNode,
    token: Option<&'a StepId>,
    /// What only the next step depends on.
    first: Vec<StepId>,
    /// The steps so far.
    before: Vec<StepId>,
}

impl<'a> Chain<'a> {
    fn new(
        builder: &'a mut StepsBuilder,
        node: &NodeSpec,
        entry: Entry,
        token: Option<&'a StepId>,
        before: Vec<StepId>,
    ) -> Self {
        Self { kube: builder.kube(node, entry), builder, token, first: Vec::new(), before }
    }

    fn phase(&mut self, phase: KubeadmGoal) -> StepId {
        self.then(ConcurrencyGroup::Unlimited, Goal::Kubeadm(phase, self.kube.clone()))
    }

    fn etcd_member(&mut self) -> StepId {
        let member = Goal::Etcd(EtcdGoal::EtcdMember(self.kube.clone()));
        self.then(ConcurrencyGroup::Membership, member)
    }

    fn then(&mut self, group: ConcurrencyGroup, goal: Goal) -> StepId {
        let mut after = std::mem::take(&mut self.first);
        after.extend(self.before.iter().cloned());
        after.extend(self.token.filter(|_| goal.material() != Material::None).cloned());
        let step = self.builder.add_in_group(group, &self.kube.node, goal, &after);
        self.before.push(step.clone());
        step
    }
}

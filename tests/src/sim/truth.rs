//! The result of the check, and the effect of `apply`, for each goal.

use quorate::spec::Role;
use quorate_proto::goal::{
    BalancerGoal, ClusterGoal, DrainPurpose, Entry, EtcdGoal, HostGoal, Kind, KubeNode,
    KubeadmGoal, Material, RuntimeGoal,
};
use quorate_proto::{Drift, Finding, Goal, NodeName, RunId};

use super::etcd::Obstacle;
use super::node::{Machinery, Operation, SimNode};
use super::settings::{Settings, revision};
use super::world::SimCluster;

/// Returns whether the check of a goal needs an answer of the Kubernetes API.
pub(super) fn needs_api(goal: &Goal) -> bool {
    match goal {
        Goal::Cluster(goal) => !matches!(goal, ClusterGoal::EndpointReady(_)),
        Goal::Kubeadm(phase, _) => {
            matches!(phase, KubeadmGoal::ControlPlaneMarked | KubeadmGoal::NodeRegistered)
        }
        Goal::Host(_) | Goal::Runtime(_) | Goal::Balancer(_) | Goal::Etcd(_) => false,
    }
}

impl SimCluster {
    /// Returns the finding that the node's agent would report.
    pub(super) fn check(&self, node: &NodeName, goal: &Goal) -> Finding {
        if self.foreign_endpoint && matches!(goal, Goal::Cluster(ClusterGoal::EndpointReady(_))) {
            return Finding::Refused { why: "another cluster answers at the endpoint".to_owned() };
        }
        if needs_api(goal) && !self.api_answers_to(node) {
            return Finding::Unknown { why: "the API does not answer".to_owned() };
        }
        if let Goal::Cluster(ClusterGoal::NodeRemoved(removal)) = goal
            && !removal.alive
            && self.is_ready(&removal.node)
            && !self.is_unreachable(&removal.node)
        {
            return Finding::Refused { why: format!("node {} is Ready", removal.node) };
        }
        let special = self.has_authorities(node, goal).or_else(|| self.is_restored(node, goal));
        let is_true = special.unwrap_or_else(|| self.is_true(node, goal));
        if is_true && !self.is_stale(node, goal) {
            return Finding::Satisfied;
        }
        let drift = Drift::new(goal.kind().as_str(), "missing", "present");
        Finding::Drifted(vec![if self.is_in_use(node, goal) { drift.in_use() } else { drift }])
    }

    fn is_true(&self, node: &NodeName, goal: &Goal) -> bool {
        let kind = goal.kind();
        match goal {
            _ if kind == Kind::PackagesAvailable => true,
            Goal::Balancer(BalancerGoal::BackendDrained(_)) => self.has_applied(node, kind),
            Goal::Balancer(BalancerGoal::BackendUp(plane)) => {
                self.endpoint_answers() && self.serves(plane)
            }
            Goal::Etcd(EtcdGoal::EtcdMember(_)) => self.is_member(node) && self.runs_by(node, goal),
            Goal::Etcd(EtcdGoal::EtcdHealthy(_)) => {
                let may_ask =
                    !self.has_external_etcd() || self.has_applied(node, Kind::EtcdCertificate);
                may_ask
                    && self.members().all(|name| self.is_member(name))
                    && self.etcd.members.len() == self.members().count()
            }
            Goal::Etcd(EtcdGoal::EtcdMemberRemoved(removal)) => {
                self.etcd.member(&removal.node).is_none()
            }
            Goal::Etcd(EtcdGoal::EtcdCertificateIssued(signing)) => {
                self.node(&signing.subject.node).etcd_certificate_issued
            }
            Goal::Kubeadm(KubeadmGoal::ApiServerReady, _) => self.serves(node),
            Goal::Kubeadm(KubeadmGoal::ControllersReady, _) => self.runs_api_server(node),
            Goal::Kubeadm(KubeadmGoal::NodeRegistered, _) => self.node(node).registered,
            Goal::Host(HostGoal::FaultSurvived(it)) => self.has_survived(node, &it.id),
            Goal::Host(HostGoal::Reset(_)) => self.facts(node).kubernetes.is_bare(),
            Goal::Host(HostGoal::ClusterRemoved) => {
                let balances = self.has_applied(node, Kind::LoadBalancer);
                !balances && self.facts(node).kubernetes.is_bare()
            }
            // The simulated machines are new, and need neither a proxy nor a mirror.
            Goal::Host(HostGoal::Inspected(_) | HostGoal::Proxy(_))
            | Goal::Runtime(RuntimeGoal::Registries(_)) => true,
            Goal::Host(HostGoal::AuthoritiesReceived(_)) => self.node(node).authority.is_some(),
            Goal::Host(HostGoal::Rebooted(reboot)) => self.has_rebooted(node, reboot),
            Goal::Host(_)
            | Goal::Runtime(_)
            | Goal::Balancer(_)
            | Goal::Kubeadm(..)
            | Goal::Etcd(_) => self.runs_by(node, goal),
            Goal::Cluster(ClusterGoal::ClusterConfig(on)) => {
                self.config == Some(Settings::of(&on.cluster))
            }
            Goal::Cluster(ClusterGoal::BootstrapToken(offer)) => {
                self.tokens.len() == 1 && (self.sealed.is_some() || !offer.certificates)
            }
            Goal::Cluster(ClusterGoal::BootstrapTokenDeleted(_)) => {
                self.tokens.is_empty() && self.sealed.is_none()
            }
            Goal::Cluster(ClusterGoal::NodesReady(nodes)) => {
                nodes.iter().all(|it| self.is_ready(it))
            }
            Goal::Cluster(ClusterGoal::SystemPodsReady | ClusterGoal::ClusterDns(_)) => {
                let nodes = self.names(Role::ControlPlane).chain(self.names(Role::Worker));
                self.once.contains(&Kind::Addons) && nodes.into_iter().all(|it| self.is_ready(it))
            }
            Goal::Cluster(ClusterGoal::EndpointReady(_)) => self.endpoint_answers(),
            Goal::Cluster(ClusterGoal::NodeRemoved(removal)) => {
                !self.has_applied(&removal.node, Kind::KubeletCertificate)
            }
            Goal::Cluster(ClusterGoal::NodeDrained(drain)) => {
                let node = self.node(&drain.node);
                match drain.purpose {
                    DrainPurpose::Change => node.drained,
                    DrainPurpose::Request => node.emptied,
                    DrainPurpose::Maintenance => node.emptied && node.handed_over,
                }
            }
            Goal::Cluster(ClusterGoal::NodeScheduling(it)) => {
                let node = self.node(&it.node);
                node.unschedulable == it.unschedulable && (it.unschedulable || !node.handed_over)
            }
            Goal::Cluster(ClusterGoal::NodeReturned(node)) => !self.node(node).drained,
            Goal::Cluster(
                ClusterGoal::RemovedApisUnused(_)
                | ClusterGoal::PodNetwork(_)
                | ClusterGoal::NodesAdmitted(_),
            ) => true,
            Goal::Cluster(ClusterGoal::KubeletServing(kubelet)) => {
                self.has_applied(&kubelet.node, kind)
            }
            Goal::Cluster(ClusterGoal::KubeletsRecorded(_)) => {
                self.once.contains(&kind) || self.once.contains(&Kind::KubeletRequests)
            }
            Goal::Cluster(ClusterGoal::WaveSize(1)) => true,
            Goal::Cluster(_) => self.once.contains(&kind),
        }
    }

    pub(super) fn is_ready(&self, node: &NodeName) -> bool {
        let runs = self.nodes.get(node).is_some_and(|node| node.machinery == Machinery::Running);
        runs && self.node(node).registered
            && self.has_applied(node, Kind::KubeletCertificate)
            && self.once.contains(&Kind::Network)
    }

    /// Applies the changes that an operation makes when this number of events is left. At zero it
    /// is complete.
    ///
    /// # Errors
    /// If the agent cannot continue now.
    pub(super) fn take_effect(
        &mut self,
        node: &NodeName,
        operation: &Operation,
    ) -> Result<(), Obstacle> {
        let goal = &*operation.goal;
        if let Goal::Host(HostGoal::Rebooted(reboot)) = goal {
            return self.reboot(node, reboot, operation.left);
        }
        if let Goal::Host(HostGoal::FaultSurvived(injection)) = goal {
            return self.inject(node, &injection.id, operation.left);
        }
        self.restore(node, goal);
        if operation.left == 2 {
            self.renew(node, goal)?;
            self.change_authorities(node, goal);
        }
        if self.is_change(node, goal) {
            return self.change(node, goal, operation.left);
        }
        if let Goal::Etcd(EtcdGoal::EtcdMember(kube)) = goal {
            return self.join_etcd(node, kube, operation);
        }
        if operation.left == 0 {
            self.finish_effect(node, goal, operation.material.as_ref());
        }
        Ok(())
    }

    /// Joins etcd. This is the only operation with an intermediate state that other nodes see.
    fn join_etcd(
        &mut self,
        node: &NodeName,
        kube: &KubeNode,
        operation: &Operation,
    ) -> Result<(), Obstacle> {
        let entry = kube.entry;
        if self.etcd.is_voter(node) && self.node(node).etcd_data {
            // kubelet or systemd restarts the member.
            return if self.is_member(node) { Ok(()) } else { Err(Obstacle::NotYet) };
        }
        let is_member = self.etcd.member(node).is_some();
        if !is_member && entry == Entry::FirstMember && !self.etcd.members.is_empty() {
            return self.join_external_etcd(node, operation);
        }
        match (operation.left, entry) {
            (2, Entry::ControlPlane) => {
                self.last_look(node, entry)?;
                if !self.has_received(node) && !self.may_join(operation.material.as_ref()) {
                    return Err(Obstacle::Refused);
                }
                self.add_learner(node);
            }
            (1, Entry::ControlPlane) if self.has_received(node) => {
                self.start_member(node, revision(&operation.goal));
            }
            (1, Entry::ControlPlane) => {
                let stored = self.read_config(node, kube).ok_or(Obstacle::Refused)?;
                self.start_member(node, stored.etcd);
            }
            (_, Entry::Member) => return self.join_external_etcd(node, operation),
            (0, Entry::ControlPlane) => self.promote(node),
            (0, Entry::FirstMember) => {
                self.start_first_member(node, revision(&operation.goal));
                // It needs a majority of the others.
                return if self.is_member(node) { Ok(()) } else { Err(Obstacle::NotYet) };
            }
            (0, Entry::Init) => {
                self.last_look(node, entry)?;
                self.initialise(node, revision(&operation.goal));
            }
            _ => {}
        }
        Ok(())
    }

    /// Joins an external etcd, for which a node needs neither a token nor the API.
    fn join_external_etcd(
        &mut self,
        node: &NodeName,
        operation: &Operation,
    ) -> Result<(), Obstacle> {
        match operation.left {
            2 => {
                self.last_look(node, Entry::Member)?;
                self.add_learner(node);
            }
            1 => self.start_member(node, revision(&operation.goal)),
            0 => self.promote(node),
            _ => {}
        }
        Ok(())
    }

    /// Returns whether a control plane has the authorities by a transfer, and so starts its kubelet
    /// and its member without an API server.
    pub(super) fn has_received(&self, node: &NodeName) -> bool {
        self.has_applied(node, Kind::AuthoritiesReceived)
    }

    /// Returns whether a node can join with this material.
    fn may_join(&self, material: Option<&RunId>) -> bool {
        self.endpoint_answers() && material.is_some_and(|run| self.tokens.contains(run))
    }

    /// Applies the effect of a completed operation. Not for goals that only wait, and joins of
    /// etcd.
    fn finish_effect(&mut self, node: &NodeName, goal: &Goal, material: Option<&RunId>) {
        if needs_api(goal) && !(self.api_answers_to(node) && self.endpoint_answers()) {
            return;
        }
        match goal {
            Goal::Host(HostGoal::Reset(_) | HostGoal::ClusterRemoved) => {
                let node = self.node_mut(node);
                let SimNode { machine, address, prepared, term, .. } = std::mem::take(node);
                *node = SimNode { machine, address, prepared, term, ..SimNode::default() };
                if goal.kind() == Kind::ClusterRemoved {
                    self.forget_lost_cluster();
                }
            }
            Goal::Kubeadm(KubeadmGoal::NodeRegistered, _) => self.node_mut(node).registered = true,
            Goal::Host(HostGoal::AuthoritiesReceived(transfer)) => {
                let is_sent = self.has_applied(node, Kind::AuthoritiesRequested)
                    && self.has_applied(&transfer.peer, Kind::AuthoritiesSealed);
                let sent = self.node(&transfer.peer).authority.filter(|_| is_sent);
                let own = &mut self.node_mut(node).authority;
                *own = own.or(sent);
                if sent.is_some() {
                    self.record_applied(node, goal);
                }
            }
            Goal::Kubeadm(KubeadmGoal::KubeletStarted, _) if self.has_received(node) => {
                self.record_applied(node, goal);
            }
            Goal::Host(_) | Goal::Runtime(_) | Goal::Balancer(_) => self.record_applied(node, goal),
            Goal::Etcd(EtcdGoal::EtcdMemberRemoved(removal)) => {
                self.etcd.members.retain(|member| member.node != removal.node);
            }
            Goal::Etcd(EtcdGoal::EtcdCertificateIssued(signing)) => {
                let authority = self.etcd_authority.get_or_insert_with(|| node.clone());
                if authority != node {
                    self.violations.push(format!("{node} is a second authority for etcd"));
                }
                if let Some(subject) = self.nodes.get_mut(&signing.subject.node) {
                    subject.etcd_certificate_issued = true;
                }
            }
            Goal::Etcd(EtcdGoal::EtcdMember(_) | EtcdGoal::EtcdHealthy(_)) => {}
            Goal::Etcd(_) => self.record_applied(node, goal),
            Goal::Kubeadm(KubeadmGoal::Certificates, kube) => {
                self.certify(node, kube.entry, goal, material);
            }
            Goal::Kubeadm(phase, kube) => {
                let signs = *phase == KubeadmGoal::KubeletCertificate;
                let admitted = match goal.material() {
                    Material::None
                    | Material::CertificateKey
                    | Material::BackupPassword
                    | Material::RegistryCredentials
                    | Material::AddonContent => !signs || self.api_answers(),
                    Material::Token | Material::TokenAndCertificates => self.may_join(material),
                };
                if !admitted {
                    return;
                }
                if *phase == KubeadmGoal::KubeletStarted && kube.entry != Entry::Init {
                    let Some(stored) = self.read_config(node, kube) else { return };
                    self.node_mut(node).applied.insert(goal.kind(), stored.kubelet);
                    self.node_mut(node).authority.get_or_insert(1);
                    return;
                }
                if *phase == KubeadmGoal::Kubeconfigs && kube.entry == Entry::Init {
                    self.node_mut(node).super_admin = true;
                }
                if *phase == KubeadmGoal::StaticPods && self.has_external_etcd() {
                    self.initialised_as.get_or_insert_with(|| self.spec.clone());
                }
                self.record_applied(node, goal);
            }
            Goal::Cluster(ClusterGoal::BootstrapToken(offer)) => {
                self.tokens = material.cloned().into_iter().collect();
                self.sealed = material.filter(|_| offer.certificates).cloned();
            }
            Goal::Cluster(ClusterGoal::BootstrapTokenDeleted(_)) => {
                self.tokens.clear();
                self.sealed = None;
            }
            Goal::Cluster(ClusterGoal::NodeRemoved(removal)) => {
                if let Some(node) = self.nodes.get_mut(&removal.node) {
                    node.applied.remove(&Kind::KubeletCertificate);
                    (node.registered, node.drained) = (false, false);
                }
            }
            Goal::Cluster(ClusterGoal::NodeDrained(drain)) => {
                let node = self.node_mut(&drain.node);
                if drain.purpose == DrainPurpose::Change {
                    node.drained = true;
                } else {
                    (node.emptied, node.unschedulable) = (true, true);
                    node.handed_over |= drain.purpose == DrainPurpose::Maintenance;
                }
            }
            Goal::Cluster(ClusterGoal::NodeScheduling(it)) => {
                let node = self.node_mut(&it.node);
                node.unschedulable = it.unschedulable;
                node.emptied &= it.unschedulable;
                node.handed_over &= it.unschedulable;
            }
            Goal::Cluster(ClusterGoal::NodeReturned(node)) => self.node_mut(node).drained = false,
            Goal::Cluster(ClusterGoal::KubeletServing(kubelet)) => {
                // Only a kubelet that runs in the cluster sends a request.
                if self.has_applied(&kubelet.node, Kind::KubeletCertificate) {
                    self.record_applied(&kubelet.node, goal);
                }
            }
            Goal::Cluster(_) => {
                if let Goal::Cluster(ClusterGoal::ClusterConfig(on)) = goal {
                    self.config = Some(Settings::of(&on.cluster));
                }
                self.once.insert(goal.kind());
                // kubeadm creates a token together with the access rules.
                self.tokens.extend(material.filter(|_| goal.creates_token()).cloned());
            }
        }
    }

    fn certify(&mut self, node: &NodeName, entry: Entry, goal: &Goal, material: Option<&RunId>) {
        if entry == Entry::Init && self.node(node).authority.is_none() {
            self.authorities += 1;
            let number = self.authorities;
            self.node_mut(node).authority = Some(number);
            if number > 1 {
                self.violations.push(format!("{node} created a second certificate authority"));
            }
        }
        let unseals = material.is_some() && self.sealed.as_ref() == material;
        if entry == Entry::ControlPlane && unseals && self.may_join(material) {
            self.node_mut(node).authority = Some(1);
        }
        if self.node(node).authority.is_some() {
            self.record_applied(node, goal);
        }
    }

    fn record_applied(&mut self, node: &NodeName, goal: &Goal) {
        let node = self.node_mut(node);
        node.applied.insert(goal.kind(), revision(goal));
        node.registered |= goal.kind() == Kind::KubeletCertificate;
    }

    /// Returns whether the API server that the node uses answers: its own one on control planes,
    /// otherwise the endpoint.
    fn api_answers_to(&self, node: &NodeName) -> bool {
        let plane = self.names(Role::ControlPlane).any(|plane| plane == node);
        if plane { self.serves(node) } else { self.api_answers() }
    }
}

//! What can be outdated on a node beside its revisions: certificates, the endpoint, the keys for
//! Secrets, and what the kubelet has checkpointed.

use std::collections::BTreeSet;

use quorate::spec::{ClusterSpec, Role};
use quorate_proto::goal::{CaStage, Kind, KubeNode, KubeadmGoal, encryption_path};
use quorate_proto::{CaFacts, Goal, KubernetesFacts, NodeName, Sha256};
use serde_json::{Map, Value};

use super::etcd::Obstacle;
use super::world::SimCluster;

/// The goals whose files an authority signs.
const SIGNED: [Kind; 3] = [Kind::Certificates, Kind::Kubeconfigs, Kind::KubeletCertificate];
/// Stages of the replacement of the authority.
const SIGNING: u8 = 2;
const ALONE: u8 = 3;

/// These parts of one node.
#[derive(Debug, Clone, Default)]
pub(super) struct Credentials {
    /// Goals that have to be applied again.
    pub stale: BTreeSet<Kind>,
    /// The endpoint in its kubeconfigs, once that of the specification has changed.
    endpoint: Option<String>,
    /// The number of stages of the replacement of the authority that it has passed.
    stage: u8,
    has_next_authority: bool,
    keys: Vec<u16>,
    managers: Map<String, Value>,
}

fn stage_of(on: &KubeNode) -> Option<(u8, bool)> {
    Some(match on.cluster.ca_rotation.as_ref()?.stage {
        CaStage::Trusted => (1, false),
        CaStage::Signing => (SIGNING, false),
        CaStage::Alone => (ALONE, false),
        CaStage::Complete => (ALONE, true),
    })
}

impl SimCluster {
    /// Makes goals outdated on all nodes that have applied them, as when certificates expire soon.
    pub fn outdate(&mut self, kinds: &[Kind]) {
        for node in self.nodes.values_mut() {
            node.credentials.stale.extend(kinds.iter().filter(|it| node.applied.contains_key(it)));
        }
    }

    /// Notes what the next specification outdates.
    pub(super) fn outdate_for(&mut self, next: &ClusterSpec) {
        if next.endpoint != self.spec.endpoint {
            self.outdate(&[Kind::Kubeconfigs, Kind::KubeletCertificate]);
        }
        if next.packages.containerd_version != self.spec.packages.containerd_version {
            for node in self.nodes.values_mut().filter(|node| node.registered) {
                node.credentials.stale.insert(Kind::ContainerdVersion);
            }
        }
    }

    pub(super) fn is_stale(&self, name: &NodeName, goal: &Goal) -> bool {
        let (own, kind) = (&self.node(name).credentials, goal.kind());
        let Goal::Kubeadm(_, on) = goal else { return own.stale.contains(&kind) };
        let differs = (kind == Kind::StaticPods && own.keys != on.cluster.encryption)
            || (kind == Kind::KubeletStarted && own.managers != on.cluster.kubelet_managers());
        own.stale.contains(&kind) || (differs && self.has_applied(name, kind))
    }

    /// Replaces what is outdated, or writes it for the first time.
    pub(super) fn renew(&mut self, name: &NodeName, goal: &Goal) -> Result<(), Obstacle> {
        let (kind, is_stale) = (goal.kind(), self.is_stale(name, goal));
        if is_stale && kind == Kind::KubeletCertificate && self.rejects_requests {
            return Err(Obstacle::Refused);
        }
        if is_stale && kind == Kind::StaticPods {
            self.interrupt(name, kind)?;
        }
        let own = &mut self.node_mut(name).credentials;
        own.stale.remove(&kind);
        let mut ends_pods = kind == Kind::ContainerdVersion;
        if let Goal::Kubeadm(KubeadmGoal::KubeletStarted, on) = goal {
            let former = std::mem::replace(&mut own.managers, on.cluster.kubelet_managers());
            ends_pods = former != own.managers;
        } else if let Goal::Kubeadm(KubeadmGoal::Kubeconfigs, on) = goal {
            own.endpoint = Some(on.cluster.endpoint.to_string());
        } else if let Goal::Kubeadm(KubeadmGoal::StaticPods, on) = goal {
            own.keys.clone_from(&on.cluster.encryption);
            self.inspect_keys(name);
        }
        if is_stale && ends_pods && self.is_ready(name) && !self.node(name).drained {
            self.violations.push(format!("{name} changes {kind} beside its pods"));
        }
        Ok(())
    }

    fn inspect_keys(&mut self, writer: &NodeName) {
        let Some(key) = self.node(writer).credentials.keys.first().filter(|it| **it > 0) else {
            return;
        };
        let mut planes = self.nodes.keys().filter(|it| self.has_applied(it, Kind::StaticPods));
        if let Some(reader) = planes.find(|it| !self.node(it).credentials.keys.contains(key)) {
            self.violations.push(format!("{writer} writes Secrets that {reader} cannot read"));
        }
    }

    /// Checks a goal of the replacement of the authority; `None` for other goals.
    pub(super) fn has_authorities(&self, name: &NodeName, goal: &Goal) -> Option<bool> {
        let own = &self.node(name).credentials;
        if let Goal::Kubeadm(KubeadmGoal::TrustedAuthorities, on) = goal {
            let (stage, is_last) = stage_of(on)?;
            return Some(own.stage >= stage && !(is_last && own.has_next_authority));
        }
        if goal.kind() == Kind::KubeletClientUsed {
            return Some(!own.stale.contains(&Kind::Certificates));
        }
        (goal.kind() == Kind::NextAuthority).then_some(own.has_next_authority)
    }

    /// Applies a goal of the replacement of the authority, and checks that no node is locked out.
    pub(super) fn change_authorities(&mut self, name: &NodeName, goal: &Goal) {
        let node = self.node_mut(name);
        let own = &mut node.credentials;
        own.has_next_authority |= goal.kind() == Kind::NextAuthority;
        let Goal::Kubeadm(KubeadmGoal::TrustedAuthorities, on) = goal else { return };
        let Some((stage, is_last)) = stage_of(on) else { return };
        if own.stage < SIGNING && stage >= SIGNING {
            own.stale.extend(SIGNED.iter().filter(|it| node.applied.contains_key(it)));
        }
        own.stage = own.stage.max(stage);
        own.has_next_authority &= !is_last;
        let rejects_former = stage == ALONE && on.is_control_plane();
        let behind = self.spec.kubernetes_nodes().find(|other| {
            let other = &self.node(&other.name).credentials;
            let has_former = SIGNED.iter().any(|kind| other.stale.contains(kind));
            other.stage + 1 < stage || (rejects_former && has_former)
        });
        self.violations.extend(behind.map(|other| format!("{name} locks {} out", other.name)));
    }

    /// Adds these parts to the facts of a node.
    pub(super) fn describe_credentials(&self, name: &NodeName, facts: &mut KubernetesFacts) {
        let (own, used) = (&self.node(name).credentials, &mut facts.in_force);
        used.endpoint = used.endpoint.take().map(|first| own.endpoint.clone().unwrap_or(first));
        used.encryption = (!own.keys.is_empty()).then(|| encryption_path(&own.keys));
        used.kubelet_managers = facts.kubelet_version.map(|_| own.managers.clone());
        // A kubelet stores a signed certificate at its start, before it can register.
        let is_signed = self.has_received(name) && self.has_applied(name, Kind::KubeletStarted);
        let has_certificate = is_signed || self.has_applied(name, Kind::KubeletCertificate);
        used.kubelet_node = has_certificate.then(|| name.to_string());
        let next = || CaFacts::new(String::new(), Sha256::of(b"the next authority"));
        if let Some(ca) = facts.ca.as_mut().filter(|_| own.stage > 0) {
            let other = if own.stage < SIGNING { next() } else { std::mem::replace(ca, next()) };
            ca.others.extend((own.stage < ALONE).then_some(other.spki));
        }
        if own.has_next_authority || (facts.ca_key && own.stage == ALONE) {
            let rotation = &mut facts.ca_rotation;
            rotation.next = own.has_next_authority.then(next);
            (rotation.cross_pem, rotation.sealed_key) = (Some(String::new()), Some(String::new()));
            rotation.created_s = i64::MAX;
        }
    }

    /// Returns whether nothing is outdated, and no replacement of the authority is under way.
    pub(super) fn has_current_credentials(&self) -> bool {
        let of = |name| &self.node(name).credentials;
        let mut all = self.spec.kubernetes_nodes().map(|node| of(&node.name));
        let mut keys = self.names(Role::ControlPlane).map(|name| of(name).keys.first().copied());
        all.all(|it| it.stale.is_empty() && !it.has_next_authority && it.stage % ALONE == 0)
            && keys.all(|key| key == self.spec.encryption)
    }
}

//! The state of the cluster: whether it is initialised, which control plane runs `kubeadm init`,
//! which one runs cluster-wide steps, and which node has the authority of an external etcd.
//!
//! It is derived from the facts of the nodes alone, so every run comes to the same result.

use std::net::IpAddr;

use quorate_proto::goal::{CaRotation, Entry};
use quorate_proto::{Facts, NodeName, RestoreSource, RestoreStage, Sha256};

use super::ca_rotation::ca_rotation;
use super::encryption::Encryption;
use super::kubelet_trust;
use super::machines::{runs_api_server, uses_own_etcd};
use super::{Blocked, Observed, wrong_data};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// A control plane checks the drains of so many nodes within a few seconds.
const MANY_NODES: usize = 100;

/// The state of the cluster, derived from the facts of all nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClusterState {
    /// Whether the cluster exists: a control plane has recorded it, or has etcd data or, with an
    /// external etcd, the manifest of an API server.
    pub initialised: bool,
    /// The control plane that runs `kubeadm init`; `None` if it is unknown because its
    /// super-admin.conf was deleted or the node was lost. All others have joined then.
    pub init_node: Option<NodeName>,
    /// The control plane that runs the steps that are needed once per cluster.
    primary: NodeName,
    /// Another control plane whose API server answers.
    deputy: Option<NodeName>,
    /// Whether a node accepts pods while as many are drained as the specification allows. Otherwise
    /// simultaneous drains could wait for each other's pods.
    has_spare_node: bool,
    /// The cluster's certificate authority, once there is one.
    pub ca: Option<Sha256>,
    /// The authority of an external etcd.
    pub etcd_authority: Option<EtcdAuthority>,
    pub encryption: Encryption,
    /// Whether API servers get the flag with which they verify kubelets.
    pub verifies_kubelets: bool,
    /// The replacement of the certificate authority, also a complete one.
    pub ca_rotation: Option<CaRotation>,
    /// The known addresses of nodes that are not in the specification. Firewalls keep their rules,
    /// so none is lost while the nodes are unlisted.
    pub unspecified: Vec<IpAddr>,
}

/// The authority that signs the certificates for an external etcd.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EtcdAuthority {
    /// The member that has its key, or creates it.
    pub node: NodeName,
    /// Its certificate; empty if it does not exist yet or is unknown.
    pub pem: String,
}

impl ClusterState {
    /// Derives the state from the facts.
    ///
    /// # Errors
    /// Returns the reason if a manual decision is needed.
    pub(crate) fn of(spec: &ClusterSpec, observed: &Observed) -> Result<Self, Blocked> {
        check_one_etcd(spec, observed)?;
        Self::with_any_etcd(spec, observed)
    }

    /// Returns whether a worker that has joined gets the same goals in another state.
    pub(crate) fn is_same_for_workers(&self, other: &Self) -> bool {
        self.ca == other.ca
            && self.ca_rotation == other.ca_rotation
            && self.encryption == other.encryption
            && self.verifies_kubelets == other.verifies_kubelets
            && self.unspecified == other.unspecified
    }

    /// Derives the state for a restore, which also ends a split of etcd.
    pub(crate) fn with_any_etcd(spec: &ClusterSpec, observed: &Observed) -> Result<Self, Blocked> {
        let planes: Vec<&NodeSpec> = spec.with_role(Role::ControlPlane).collect();
        let first = planes.first().ok_or(Blocked::NoControlPlane)?;
        let seen: Vec<(&NodeName, &Facts)> = planes
            .iter()
            .filter_map(|node| Some((&node.name, observed.facts(&node.name)?)))
            .collect();
        let is_external = !spec.is_stacked();
        let belongs = |facts: &Facts| {
            if is_external { runs_api_server(facts) } else { has_etcd_data(facts) }
        };
        let serves = |facts: &Facts| {
            let answers = if is_external { facts.nodes.is_some() } else { facts.etcd.is_some() };
            runs_api_server(facts) && answers
        };
        // The specification may have stacked etcd now.
        let was_external = |facts: &Facts| {
            let servers = facts.kubernetes.in_force.etcd_servers.as_deref();
            servers.is_some_and(|servers| !uses_own_etcd(servers))
        };
        // It has no API server yet.
        let initialised =
            observed.all_facts().any(|facts| is_restored(facts) || has_survivor(facts))
                || seen.iter().any(|(_, facts)| belongs(facts) || was_external(facts))
                || seen.iter().any(|(_, facts)| wrong_data::identity(facts).is_some());
        if !initialised {
            check_all_reachable(spec, observed)?;
            if !seen.iter().any(|(_, facts)| facts.kubernetes.ca_key) {
                check_etcd_empty(spec, observed)?;
            }
        }
        let ca = certificate_authority(spec, observed, &seen, &belongs)?;

        let by = |wanted: &dyn Fn(&Facts) -> bool| {
            seen.iter().find(|(_, facts)| wanted(facts)).map(|(node, _)| (*node).clone())
        };
        // After the loss of all control planes, one has got the authorities from a backup.
        let starts_again = |facts: &Facts| {
            let held = &facts.kubernetes;
            let is_first = seen.iter().all(|(_, other)| !other.kubernetes.kubelet_conf);
            is_external && held.ca_key && (held.super_admin || is_first)
        };
        let init_node = if initialised {
            // A node that lost its etcd data must join: `kubeadm init` would create a second
            // cluster.
            by(&got_restored_data)
                .or_else(|| by(&|facts| facts.kubernetes.super_admin && belongs(facts)))
                .or_else(|| by(&starts_again))
        } else {
            by(&|facts| facts.kubernetes.super_admin)
                .or_else(|| by(&|facts| facts.kubernetes.ca_key))
                .or_else(|| Some(first.name.clone()))
        };
        let init_node_or_other = |wanted: &dyn Fn(&Facts) -> bool| {
            let first = init_node.clone().filter(|node| observed.facts(node).is_some_and(wanted));
            first.or_else(|| by(wanted))
        };
        // A member of etcd can be healthy while the API server of its node is not.
        let answers = |facts: &Facts| serves(facts) && facts.nodes.is_some();
        let primary = init_node_or_other(&answers)
            .or_else(|| init_node_or_other(&serves))
            .or_else(|| init_node_or_other(&runs_api_server))
            .or_else(|| init_node.clone())
            .or_else(|| by(&belongs))
            .unwrap_or_else(|| first.name.clone());
        let deputy = by(&|facts| facts.node != primary && facts.nodes.is_some());
        let accepts_pods =
            |node: &&NodeSpec| node.main_role() == Role::Worker || node.labels.untainted;
        let has_spare_node = spec.nodes.iter().filter(accepts_pods).count() > spec.max_unavailable;
        let etcd_authority = etcd_authority(spec, observed);
        let encryption = Encryption::of(spec, observed);
        let ca_rotation = ca_rotation(spec, observed);
        let unspecified = observed.unspecified().filter_map(|node| node.address).collect();
        Ok(Self {
            initialised,
            init_node,
            primary,
            deputy,
            has_spare_node,
            ca,
            etcd_authority,
            encryption,
            verifies_kubelets: kubelet_trust::is_verified(spec, observed),
            ca_rotation,
            unspecified,
        })
    }

    /// Derives the state of a cluster that a procedure needs to exist.
    ///
    /// # Errors
    /// Also if there is no cluster yet.
    pub(crate) fn of_existing(spec: &ClusterSpec, observed: &Observed) -> Result<Self, Blocked> {
        let state = Self::of(spec, observed)?;
        if state.initialised { Ok(state) } else { Err(Blocked::NoCluster) }
    }

    /// Returns the control plane that runs the steps that are needed once per cluster.
    pub(crate) fn primary<'a>(&self, spec: &'a ClusterSpec) -> Result<&'a NodeSpec, Blocked> {
        let primary = spec.with_role(Role::ControlPlane).find(|node| node.name == self.primary);
        primary.ok_or(Blocked::NoControlPlane)
    }

    /// Returns the node that drains a node for a change.
    pub(crate) fn drains<'a>(
        &'a self,
        node: &'a NodeSpec,
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> &'a NodeName {
        let can = self.has_spare_node && observed.is_reachable(&node.name);
        if can && acts_for_itself(node, spec) { &node.name } else { &self.primary }
    }

    /// Returns the node that ends the drain of a node. The drain of the next worker may occupy the
    /// primary, and wait for this one because of a PodDisruptionBudget.
    pub(crate) fn ends_drain_of<'a>(
        &'a self,
        node: &'a NodeSpec,
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> &'a NodeName {
        let can = observed.is_reachable(&node.name);
        if can && acts_for_itself(node, spec) { &node.name } else { self.acts_for(node) }
    }

    /// Returns the control plane for a step about one node: for a worker, not the primary if
    /// another one serves.
    pub(crate) fn acts_for(&self, node: &NodeSpec) -> &NodeName {
        self.deputy.as_ref().filter(|_| node.main_role() == Role::Worker).unwrap_or(&self.primary)
    }

    /// Returns how a control plane enters the cluster: by `kubeadm init` or by a join.
    pub(crate) fn entry(&self, node: &NodeName) -> Entry {
        if self.init_node.as_ref() == Some(node) { Entry::Init } else { Entry::ControlPlane }
    }

    /// Returns how a member enters an external etcd. Without a cluster there is no data to lose.
    pub(crate) fn entry_of_member(&self) -> Entry {
        if self.initialised { Entry::Member } else { Entry::FirstMember }
    }
}

/// A control plane runs one operation at a time, and has one call for all its checks. In a small
/// cluster it is preferred, as only it may read the PodDisruptionBudgets for a plan.
fn acts_for_itself(node: &NodeSpec, spec: &ClusterSpec) -> bool {
    node.main_role() == Role::Worker && (spec.max_unavailable > 1 || spec.nodes.len() > MANY_NODES)
}

/// Returns the member that has the key of the authority. Another one can be chosen only while all
/// nodes are reachable; later an unreachable member may have the key.
fn etcd_authority(spec: &ClusterSpec, observed: &Observed) -> Option<EtcdAuthority> {
    let members = || spec.with_role(Role::Etcd).map(|node| &node.name);
    let with_key = members().find_map(|node| {
        let pem = observed.facts(node)?.kubernetes.etcd_pki.authority.clone()?;
        Some(EtcdAuthority { node: node.clone(), pem })
    });
    let unreachable = |node: &&NodeName| observed.why_unreachable(node).is_some();
    let other = || members().find(unreachable).or_else(|| members().next());
    with_key.or_else(|| Some(EtcdAuthority { node: other()?.clone(), pem: String::new() }))
}

/// Returns whether etcd has the data of a restore on this node.
fn is_restored(facts: &Facts) -> bool {
    let record = facts.kubernetes.restore.as_ref();
    record.is_some_and(|record| record.stage == RestoreStage::Restored)
}

/// Returns whether etcd is being rebuilt from one of its members, whose data may be moved aside.
fn has_survivor(facts: &Facts) -> bool {
    facts
        .kubernetes
        .restore
        .as_ref()
        .is_some_and(|record| record.restore.source == RestoreSource::Survivor)
}

/// Returns whether this node starts the restored etcd, which the others join.
fn got_restored_data(facts: &Facts) -> bool {
    let record = facts.kubernetes.restore.as_ref();
    is_restored(facts) && record.is_some_and(|record| record.restore.node == facts.node)
}

pub(super) fn has_etcd_data(facts: &Facts) -> bool {
    facts.kubernetes.etcd_data || facts.etcd.is_some()
}

/// Requires that every node is reachable before a new cluster is initialised. An existing cluster
/// can be changed without some of its nodes.
fn check_all_reachable(spec: &ClusterSpec, observed: &Observed) -> Result<(), Blocked> {
    let unreachable =
        |node: &NodeSpec| Some((node.name.clone(), observed.absence(&node.name)?.clone()));
    let unreachable: Vec<_> = spec.nodes.iter().filter_map(unreachable).collect();
    if unreachable.is_empty() {
        Ok(())
    } else {
        Err(Blocked::NodesUnreachable { nodes: unreachable })
    }
}

/// Requires that no API server has written to etcd before there is an authority for the cluster.
fn check_etcd_empty(spec: &ClusterSpec, observed: &Observed) -> Result<(), Blocked> {
    let has_data = |node: &&NodeSpec| {
        let etcd = observed.facts(&node.name).and_then(|facts| facts.etcd.as_ref());
        etcd.is_some_and(|etcd| etcd.revision > 1)
    };
    match spec.etcd_members().find(has_data) {
        Some(node) => Err(Blocked::EtcdInUse { node: node.name.clone() }),
        None => Ok(()),
    }
}

fn check_one_etcd(spec: &ClusterSpec, observed: &Observed) -> Result<(), Blocked> {
    let mut clusters = spec.etcd_members().filter_map(|node| {
        Some((&node.name, observed.facts(&node.name)?.etcd.as_ref()?.cluster_id))
    });
    let Some((node, cluster)) = clusters.next() else { return Ok(()) };
    match clusters.find(|(_, other)| *other != cluster) {
        Some((other, _)) => Err(Blocked::SplitEtcd { node: node.clone(), other: other.clone() }),
        None => Ok(()),
    }
}

/// Returns the certificate authority of the cluster, which all nodes that have one must share.
fn certificate_authority(
    spec: &ClusterSpec,
    observed: &Observed,
    planes: &[(&NodeName, &Facts)],
    belongs: &dyn Fn(&Facts) -> bool,
) -> Result<Option<Sha256>, Blocked> {
    let ca = |facts: &Facts| Some(facts.kubernetes.ca.as_ref()?.spki.clone());
    // A node of the cluster has its authority; before there is a cluster, a node with the key of an
    // authority.
    let holder = planes
        .iter()
        .find(|(_, facts)| belongs(facts))
        .or_else(|| planes.iter().find(|(_, facts)| facts.kubernetes.ca_key))
        .and_then(|(node, facts)| Some((*node, ca(facts)?)));
    for node in &spec.nodes {
        let Some(facts) = observed.facts(&node.name) else { continue };
        if node.roles.contains(&Role::Etcd) && facts.kubernetes.etcd_pki.member_request.is_some() {
            continue;
        }
        let Some(other_ca) = &facts.kubernetes.ca else {
            if let Some(what) = orphaned(facts) {
                return Err(Blocked::DataWithoutAuthority { node: node.name.clone(), what });
            }
            continue;
        };
        match &holder {
            None if node.main_role() == Role::ControlPlane && orphaned(facts).is_none() => {
                return Err(Blocked::AuthorityWithoutKey { node: node.name.clone() });
            }
            None => return Err(Blocked::JoinedElsewhere { node: node.name.clone() }),
            // While the authority is replaced, a node trusts the former and the next one.
            Some((holder, ca)) if !other_ca.trusts(ca) => {
                return Err(Blocked::ForeignCluster {
                    node: (*holder).clone(),
                    ca: ca.clone(),
                    other: node.name.clone(),
                    other_ca: other_ca.spki.clone(),
                });
            }
            Some(_) => {}
        }
    }
    Ok(holder.map(|(_, ca)| ca))
}

/// Returns data of a cluster on a node that has no certificate authority.
fn orphaned(facts: &Facts) -> Option<&'static str> {
    let held = &facts.kubernetes;
    let data = held.etcd_data.then_some("etcd data in /var/lib/etcd");
    data.or_else(|| held.kubelet_conf.then_some("/etc/kubernetes/kubelet.conf"))
}

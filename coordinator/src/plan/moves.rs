//! Recognises machines that have got other addresses than their cluster has for them.

use std::net::IpAddr;

use quorate_proto::Facts;
use quorate_proto::goal::ServerMove;

use super::Observed;
use crate::spec::{ClusterSpec, NodeSpec};

/// The command that lets a cluster follow its machines.
pub(crate) const COMMAND: &str = "quorate cluster move";

/// Returns the addresses in the files of a node that cluster.yaml no longer has for it.
pub(crate) fn previous(node: &NodeSpec, facts: &Facts) -> Vec<IpAddr> {
    let used = &facts.kubernetes.in_force;
    let of_kubelet = used.node_ip.iter().flat_map(|addresses| addresses.split(','));
    let mut all = Vec::from_iter(
        of_kubelet.filter_map(|address| address.parse().ok()).chain(used.server_address),
    );
    all.retain(|address| node.addresses().all(|own| own != *address));
    all.sort_unstable();
    all.dedup();
    all
}

/// Returns whether a move has begun, and is not complete.
pub(crate) fn is_under_way(spec: &ClusterSpec, observed: &Observed) -> bool {
    let planes = spec.with_role(crate::spec::Role::ControlPlane);
    planes.filter_map(|node| observed.facts(&node.name)).any(has_note)
}

pub(crate) fn has_note(facts: &Facts) -> bool {
    facts.kubernetes.additions.iter().any(|name| name == ServerMove::NOTE)
}

/// Returns the next step if a move is under way, or a machine has exchanged its address for the one
/// in cluster.yaml.
pub(crate) fn remedy(spec: &ClusterSpec, observed: &Observed) -> Option<String> {
    if is_under_way(spec, observed) {
        return Some(format!("run `{COMMAND}`, which is not complete"));
    }
    let node = spec.nodes.iter().find(|node| {
        observed.facts(&node.name).is_some_and(|facts| {
            let has = |address: &IpAddr| facts.machine.addresses.contains(address);
            has(&node.address) && !previous(node, facts).iter().all(has)
        })
    })?;
    Some(format!("run `{COMMAND}`, because {} has a new address", node.name))
}

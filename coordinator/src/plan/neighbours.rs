//! What each node has to know of the others, collected once for all steps of a procedure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;
use quorate_proto::NodeName;

use crate::spec::{ClusterSpec, NodeSpec, Role};

/// Up to so many addresses have a rule each, which people can read and delete.
const SINGLE_ADDRESSES: usize = 64;

/// The nodes of a cluster.
#[derive(Debug)]
pub(crate) struct Neighbours {
    addresses: BTreeMap<String, (NodeName, IpAddr)>,
    pub(crate) control_planes: Vec<(NodeName, IpAddr)>,
    /// Addresses and subnets that consist of the addresses of all nodes, and of no other one.
    pub(crate) sources: BTreeSet<String>,
    pub(crate) has_balancers: bool,
}

impl Neighbours {
    /// `unspecified` are the addresses of further nodes, such as those of an autoscaler.
    pub(super) fn of(spec: &ClusterSpec, unspecified: &[IpAddr]) -> Self {
        let entry = |node: &NodeSpec| (node.name.clone(), node.address);
        let all =
            spec.nodes.iter().flat_map(NodeSpec::addresses).chain(unspecified.iter().copied());
        Self {
            addresses: spec.nodes.iter().map(|it| (it.name.to_string(), entry(it))).collect(),
            control_planes: spec.with_role(Role::ControlPlane).map(entry).collect(),
            sources: sources(all),
            has_balancers: spec.with_role(Role::LoadBalancer).next().is_some(),
        }
    }

    /// Returns the node with this host name, and its address.
    pub(crate) fn named(&self, host: &str) -> Option<(NodeName, IpAddr)> {
        self.addresses.get(host).cloned()
    }
}

fn sources(addresses: impl Iterator<Item = IpAddr>) -> BTreeSet<String> {
    let mut subnets = Vec::from_iter(addresses.map(IpNet::from));
    if subnets.len() > SINGLE_ADDRESSES {
        subnets = IpNet::aggregate(&subnets);
    }
    let text = |it: &IpNet| {
        if it.prefix_len() == it.max_prefix_len() { it.addr().to_string() } else { it.to_string() }
    };
    subnets.iter().map(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_addresses_become_exact_subnets() {
        let up_to = |last: u8| sources((1..=last).map(|it| IpAddr::from([10, 0, 0, it])));
        assert_eq!(Vec::from_iter(up_to(3)), ["10.0.0.1", "10.0.0.2", "10.0.0.3"]);
        let ends = ["1", "128", "16/28", "2/31", "32/27", "4/30", "64/26", "8/29"];
        assert_eq!(Vec::from_iter(up_to(128)), ends.map(|end| format!("10.0.0.{end}")));
    }
}

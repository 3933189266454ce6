//! The network between the machines: ports and MTU.

use std::collections::BTreeMap;
use std::net::IpAddr;

use quorate_proto::diagnosis::{Cause, PortState};

use super::{connections, culprits};
use crate::doctor::symptom::Confidence::{High, Medium};
use crate::doctor::symptom::{Part, Symptom};
use crate::doctor::{Cluster, majority};

pub(super) fn add(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    ports(cluster, found);
    mtus(cluster, found);
}

/// A port is blocked if its own node can connect to it, and another one cannot.
fn ports(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    let by_address: BTreeMap<IpAddr, _> = cluster.examined().map(|it| (it.0.address, it)).collect();
    let mut failed: BTreeMap<u16, Vec<_>> = BTreeMap::new();
    for (from, evidence) in cluster.examined() {
        for (at, _) in evidence.ports.iter().filter(|(_, state)| **state != PortState::Open) {
            let Some(&(to, own)) = by_address.get(&at.ip()) else { continue };
            if own.ports.get(at) == Some(&PortState::Open) {
                failed.entry(at.port()).or_default().push([&from.name, &to.name]);
            }
        }
    }
    for (port, failed) in failed {
        for (node, pairs) in culprits(failed) {
            let evidence =
                format!("a server listens, but connections fail {}", connections(&pairs));
            let symptom = Symptom::new(Cause::PortBlocked, Part::Network, High, evidence);
            found.push(symptom.about(port.to_string()).on(node));
        }
    }
}

fn mtus(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    let links = cluster.examined().filter_map(|(node, evidence)| {
        Some((node, evidence.links.iter().find(|link| link.addresses.contains(&node.address))?))
    });
    let Some(usual) = majority(links.clone().map(|(_, link)| link.mtu)) else { return };
    for (node, link) in links.filter(|(_, link)| link.mtu != usual) {
        let evidence = format!("it is {}, and {usual} on most nodes", link.mtu);
        let symptom = Symptom::new(Cause::MtuDiffers, Part::Network, Medium, evidence);
        found.push(symptom.about(&link.name).on(&node.name));
    }
}

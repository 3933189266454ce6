//! The network between the machines: ports and MTU.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use quorate_proto::NodeName;
use quorate_proto::diagnosis::{Cause, PortState};

use super::{connections, culprits};
use crate::doctor::symptom::Confidence::{High, Medium};
use crate::doctor::symptom::{Part, Symptom};
use crate::doctor::{Cluster, majority};

pub(super) fn add(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    ports(cluster, found);
    mtus(cluster, found);
}

/// Adds a lead to each blocked pod network whose flannel has chosen another interface. That alone
/// is no fault, because the nodes may have a second network.
pub(super) fn name_flannel_addresses(cluster: Cluster<'_>, found: &mut [Symptom]) {
    for symptom in found.iter_mut().filter(|symptom| symptom.cause == Cause::PodNetworkBlocked) {
        let lead = symptom.node.as_ref().and_then(|node| other_flannel_address(cluster, node));
        symptom.evidence.extend(lead);
    }
}

fn other_flannel_address(cluster: Cluster<'_>, node: &NodeName) -> Option<String> {
    let own = cluster.spec.node(node)?.address;
    let used = cluster.object(node.as_str())?.flannel_address?;
    if used == own || used.is_ipv4() != own.is_ipv4() {
        return None;
    }
    let mut links = cluster.gathered.evidence.get(node).into_iter().flat_map(|found| &found.links);
    let link = links.find(|link| link.addresses.contains(&used));
    let interface = link.map(|link| format!(" on {}", link.name)).unwrap_or_default();
    Some(format!(
        "; flannel uses {used}{interface} instead of {own}, so check its argument --iface"
    ))
}

/// The network is at fault if the server's own node can connect to a port, and another one cannot.
fn ports(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    let by_address: BTreeMap<IpAddr, _> = cluster.examined().map(|it| (it.0.address, it)).collect();
    let (mut blocked, mut lossy) = (BTreeMap::<u16, Vec<_>>::new(), BTreeSet::new());
    let surveyed = cluster.gathered.measurements.iter().flat_map(|it| &it.paths);
    let surveyed: BTreeSet<_> = surveyed.map(|path| (&path.from, &path.port.at)).collect();
    for (from, evidence) in cluster.examined() {
        for (at, state) in
            evidence.ports.iter().filter(|it| !surveyed.contains(&(&from.name, it.0)))
        {
            let server = by_address.get(&at.ip());
            let listens = server.filter(|(_, own)| own.ports.get(at) == Some(&PortState::Open));
            let Some(&(to, _)) = listens else { continue };
            let pair = [&from.name, &to.name];
            match state {
                PortState::Open => {}
                PortState::LosesLargePackets => lossy.extend([pair]),
                PortState::Refused | PortState::Unreachable => {
                    blocked.entry(at.port()).or_default().push(pair);
                }
            }
        }
    }
    for (port, failed) in blocked {
        for (node, pairs) in culprits(failed) {
            let evidence =
                format!("a server listens, but connections fail {}", connections(&pairs));
            let symptom = Symptom::new(Cause::PortBlocked, Part::Network, High, evidence);
            found.push(symptom.about(port.to_string()).on(node));
        }
    }
    for (node, pairs) in culprits(lossy.into_iter().collect()) {
        let evidence = format!("only small packets arrive {}", connections(&pairs));
        found.push(Symptom::new(Cause::PathMtu, Part::Network, High, evidence).on(node));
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

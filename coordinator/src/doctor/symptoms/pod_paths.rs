//! What the pods of a probe do not reach, or do not resolve.

use std::collections::BTreeSet;

use quorate_proto::NodeName;
use quorate_proto::diagnosis::{Cause, PathResult, PodPath, Severity};

use super::{connections, culprits};
use crate::doctor::Cluster;
use crate::doctor::pod_paths::{NodePaths, PodPaths};
use crate::doctor::symptom::Confidence::{Low, Medium};
use crate::doctor::symptom::{Part, Symptom};
use crate::spec::first_few;

/// `found` has to have the symptoms of machines, pods and outcomes already.
pub(super) fn add(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    let Some(all) = cluster.paths else { return };
    let faults = found.iter().filter(|symptom| symptom.cause.row().severity > Severity::Warning);
    // The names that pods miss would only repeat such a fault.
    let lacks_dns = faults.clone().any(|symptom| symptom.part == Part::Dns)
        || cluster.spec.custom.kubeadm.dns.image.disabled;
    let of_network = |symptom: &&Symptom| matches!(symptom.part, Part::Network | Part::PodNetwork);
    let mut broken =
        BTreeSet::from_iter(faults.filter(of_network).filter_map(|symptom| symptom.node.clone()));
    for (node, paths) in &all.0 {
        let own = [
            local(paths, PodPath::Api),
            local(paths, PodPath::SameNode),
            new_service(cluster, node, paths),
            names(paths).filter(|_| !lacks_dns),
        ];
        // Its pods fail towards other nodes too, which says nothing about those.
        if own.iter().take(2).any(Option::is_some) {
            broken.insert(node.clone());
        }
        found.extend(own.into_iter().flatten().map(|symptom| symptom.on(node)));
    }
    between_nodes(all, &broken, found);
}

/// Returns the symptom of a path for which only the pod's own node can be to blame.
fn local(paths: &NodePaths, path: PodPath) -> Option<Symptom> {
    let result = paths.result(path)?;
    if *result == PathResult::LosesLargePackets {
        return Some(lossy(path, "only small packets pass".to_owned()));
    }
    let PathResult::Fails { why } = result else { return None };
    let node_reaches = paths.report.node_reaches_api.filter(|_| path == PodPath::Api);
    let evidence = match node_reaches {
        Some(true) => format!("a pod gets {why}, although the node itself reaches that address"),
        Some(false) => {
            format!("a pod gets {why}, and the node itself does not reach that address either")
        }
        None => format!("a pod gets {why}"),
    };
    // The node's own connections are not forwarded, so a rule for that would not stop them.
    if node_reaches != Some(false) && !paths.report.filters.is_empty() {
        let evidence = evidence + &filters(paths);
        return Some(
            Symptom::new(Cause::PodTrafficFiltered, Part::PodNetwork, Medium, evidence)
                .about(path.row()),
        );
    }
    // A fault of kube-proxy has the part of DNS, by which the nodes notice it.
    let part = if path == PodPath::Api { Part::Dns } else { Part::PodNetwork };
    let symptom = Symptom::new(Cause::PodPathBlocked, part, Low, evidence).about(path.row());
    Some(Symptom { explains_nothing: true, ..symptom })
}

/// Returns the symptom of a node whose pods reach an old Service, but not a new one with the same
/// endpoints.
fn new_service(cluster: Cluster<'_>, node: &NodeName, paths: &NodePaths) -> Option<Symptom> {
    let path = PodPath::NewService;
    let PathResult::Fails { why } = paths.result(path)? else { return None };
    if paths.result(PodPath::Api) != Some(&PathResult::Works) {
        return None;
    }
    let evidence = format!("a pod reaches the API's Service, but at a new one it gets {why}");
    let mut pods = cluster.gathered.objects.iter().flat_map(|objects| &objects.pods);
    if pods.any(|pod| pod.node == node.as_str() && pod.name.starts_with("kube-system/kube-proxy-"))
    {
        return Some(Symptom::new(Cause::ProxyStale, Part::Dns, Medium, evidence));
    }
    // The network plugin has replaced kube-proxy.
    let symptom = Symptom::new(Cause::PodPathBlocked, Part::Dns, Low, evidence).about(path.row());
    Some(Symptom { explains_nothing: true, ..symptom })
}

fn names(paths: &NodePaths) -> Option<Symptom> {
    [PodPath::InsideName, PodPath::OutsideName].into_iter().find_map(|path| {
        let PathResult::Fails { why } = paths.result(path)? else { return None };
        let symptom =
            Symptom::new(Cause::PodNamesUnresolved, Part::Dns, Low, why).about(path.row());
        Some(Symptom { explains_nothing: true, ..symptom })
    })
}

/// Blames few nodes for the failed paths between nodes whose networks have no known fault.
fn between_nodes(all: &PodPaths, broken: &BTreeSet<NodeName>, found: &mut Vec<Symptom>) {
    let (mut blocked, mut losing) = (Vec::new(), Vec::new());
    for (from, paths) in &all.0 {
        let Some((to, result)) = paths.other_node.as_ref().zip(paths.result(PodPath::OtherNode))
        else {
            continue;
        };
        if result.is_failure() && !broken.contains(from) && !broken.contains(to) {
            if *result == PathResult::LosesLargePackets { &mut losing } else { &mut blocked }
                .push([from, to]);
        }
    }
    for (node, pairs) in culprits(blocked) {
        let filters = all.0.get(node).map(filters).unwrap_or_default();
        let evidence = format!("connections between pods fail {}{filters}", connections(&pairs));
        found.push(
            Symptom::new(Cause::PodNetworkBlocked, Part::PodNetwork, Medium, evidence).on(node),
        );
    }
    for (node, pairs) in culprits(losing) {
        let evidence = format!("only small packets pass {}", connections(&pairs));
        found.push(lossy(PodPath::OtherNode, evidence).on(node));
    }
}

fn lossy(path: PodPath, evidence: String) -> Symptom {
    let symptom = Symptom::new(Cause::PodMtu, Part::PodNetwork, Medium, evidence).about(path.row());
    Symptom { explains_nothing: true, ..symptom }
}

fn filters(paths: &NodePaths) -> String {
    match paths.report.filters.as_slice() {
        [] => String::new(),
        rules => format!("; its firewall can drop forwarded packets by {}", first_few(rules, 3)),
    }
}

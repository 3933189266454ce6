//! Finds the applications whose ready replicas are all on one node, or in one zone.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::diagnosis::{Objects, PodObject};

use crate::spec::ClusterSpec;

/// The prefixes of Calico's namespaces. Those of the other network plugins begin with `kube-`.
const OF_CALICO: [&str; 2] = ["calico-", "tigera-"];

/// Returns a line for each application that the loss of one node or zone would stop.
pub(super) fn at_risk(spec: &ClusterSpec, objects: &Objects) -> Vec<String> {
    let zones = spec.kubernetes_nodes().filter_map(|node| Some((node.name.as_str(), node.zone()?)));
    let single = single_places(&objects.pods, &zones.collect());
    let line = |(workload, place)| format!("the loss of {place} would stop {workload}");
    single.into_iter().map(line).collect()
}

/// Returns each such application with its node or zone. `zones` has the zone of each node.
fn single_places<'a>(
    pods: &'a [PodObject],
    zones: &BTreeMap<&str, &str>,
) -> Vec<(&'a str, String)> {
    let mut ready = BTreeMap::<&str, BTreeSet<&str>>::new();
    for pod in pods.iter().filter(|pod| pod.is_ready && !is_of_cluster(pod)) {
        if let Some(workload) = &pod.workload {
            ready.entry(workload.as_str()).or_default().insert(pod.node.as_str());
        }
    }
    // The practice `zones` reports a cluster that has only one.
    let has_zones = BTreeSet::from_iter(zones.values()).len() > 1;
    let mut single = Vec::new();
    for (workload, nodes) in ready {
        let used = BTreeSet::from_iter(nodes.iter().map(|node| zones.get(*node).copied()));
        if let Some(node) = nodes.first().filter(|_| nodes.len() == 1) {
            single.push((workload, (*node).to_owned()));
        } else if let Some(Some(zone)) = used.first().filter(|_| has_zones && used.len() == 1) {
            single.push((workload, format!("zone {zone}")));
        }
    }
    single
}

fn is_of_cluster(pod: &PodObject) -> bool {
    pod.is_of_system() || OF_CALICO.iter().any(|prefix| pod.name.starts_with(*prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the places of an application with ready pods on some of the nodes a, b and c.
    fn places(name: &str, nodes: &[&str], zones: [&str; 3]) -> Vec<String> {
        let pods = nodes.iter().map(|node| PodObject {
            name: name.to_owned(),
            node: (*node).to_owned(),
            is_ready: true,
            workload: Some(format!("Deployment {name}")),
            ..PodObject::default()
        });
        let pods = Vec::from_iter(pods);
        let zones = BTreeMap::from_iter(["a", "b", "c"].into_iter().zip(zones));
        single_places(&pods, &zones).into_iter().map(|(_, place)| place).collect()
    }

    #[test]
    fn replicas_in_one_place_are_at_risk() {
        let zones = ["north", "north", "south"];
        assert_eq!(places("shop/web", &["a", "a"], zones), ["a"]);
        assert_eq!(places("shop/web", &["a", "b"], zones), ["zone north"]);
        assert!(places("shop/web", &["a", "c"], zones).is_empty());
        assert!(places("shop/web", &["a", "unknown"], zones).is_empty());
        assert!(places("shop/web", &["a", "b"], ["north"; 3]).is_empty());
    }

    #[test]
    fn addons_of_the_cluster_are_left_out() {
        for name in ["kube-system/coredns", "tigera-operator/tigera-operator"] {
            assert!(places(name, &["a"], ["north"; 3]).is_empty());
        }
    }
}

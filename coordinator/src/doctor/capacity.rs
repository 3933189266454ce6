//! Whether the pods of a lost worker fit on the others.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_proto::diagnosis::{NodeObject, Objects, PodObject, Resources};

/// The loss of only this many workers is tried, those with the largest requests.
const TRIED: usize = 20;

/// Returns the sum of the requests of each node's pods.
pub(super) fn requested(objects: &Objects) -> BTreeMap<&str, Resources> {
    let mut sums: BTreeMap<&str, Resources> = BTreeMap::new();
    for pod in &objects.pods {
        let sum = sums.entry(&pod.node).or_default();
        *sum = *sum + pod.requests;
    }
    sums
}

/// Returns for each of these workers the first of its pods that no other node could take.
///
/// The largest pod goes to the largest gap, with regard to node selectors and taints. Affinities
/// and volumes are not considered.
pub(super) fn homeless<'a>(
    objects: &'a Objects,
    mut workers: Vec<&'a str>,
) -> Vec<(&'a str, &'a PodObject)> {
    let requested = requested(objects);
    let of = |node: &str| requested.get(node).copied().unwrap_or_default();
    workers.sort_by_key(|worker| Reverse(size(of(worker))));
    let without = |lost: &'a str| {
        let others = objects.nodes.iter().filter(|it| it.name != lost && it.not_ready.is_none());
        let mut gaps: Vec<_> =
            others.map(|it| (it, it.allocatable.without(of(&it.name)))).collect();
        let mut pods: Vec<_> =
            objects.pods.iter().filter(|it| it.node == lost && moves(it)).collect();
        pods.sort_by_key(|pod| Reverse(size(pod.requests)));
        Some((lost, pods.into_iter().find(|pod| !place(pod, &mut gaps))?))
    };
    workers.into_iter().take(TRIED).filter_map(without).collect()
}

/// Returns whether a node could take a pod if it had no other pods.
pub(super) fn fits_an_empty_node(objects: &Objects, pod: &PodObject) -> bool {
    place(pod, &mut Vec::from_iter(objects.nodes.iter().map(|node| (node, node.allocatable))))
}

/// Orders by one number. A core counts as 4 GiB, the ratio of usual machines.
fn size(resources: Resources) -> u64 {
    resources.millicores.saturating_mul(4).saturating_add(resources.memory_bytes >> 20)
}

/// Returns whether a controller creates the pod again on another node.
fn moves(pod: &PodObject) -> bool {
    !["", "DaemonSet", "Node"].contains(&pod.owner.as_str())
}

/// Takes the room for a pod from the largest gap, and returns whether there is one.
fn place(pod: &PodObject, gaps: &mut [(&NodeObject, Resources)]) -> bool {
    let tolerates =
        |taint: &String| pod.tolerations.iter().any(|key| key.is_empty() || key == taint);
    let fitting = gaps.iter_mut().filter(|(node, gap)| {
        gap.covers(pod.requests)
            && node.taints.iter().all(tolerates)
            && pod.node_selector.iter().all(|(key, value)| node.labels.get(key) == Some(value))
    });
    let Some((_, gap)) = fitting.max_by_key(|(_, gap)| size(*gap)) else { return false };
    *gap = gap.without(pod.requests);
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cores(millicores: u64, pods: u64) -> Resources {
        Resources { millicores, memory_bytes: 0, pods }
    }

    /// Returns three workers with four cores each, and one pod on each.
    fn cluster(requests: [u64; 3]) -> Objects {
        let mut objects = Objects::default();
        for (name, millicores) in ["a", "b", "c"].map(str::to_owned).into_iter().zip(requests) {
            let (node, owner, requests) = (name.clone(), "ReplicaSet".into(), cores(millicores, 1));
            objects.pods.push(PodObject { node, owner, requests, ..PodObject::default() });
            objects.nodes.push(NodeObject {
                name,
                allocatable: cores(4_000, 110),
                ..NodeObject::default()
            });
        }
        objects
    }

    fn lost(objects: &Objects) -> Vec<&str> {
        homeless(objects, vec!["a", "b", "c"]).into_iter().map(|(worker, _)| worker).collect()
    }

    #[test]
    fn pod_needs_one_gap_and_not_their_sum() {
        assert_eq!(lost(&cluster([2_000, 2_000, 2_000])), [""; 0]);
        assert_eq!(lost(&cluster([3_000, 2_000, 2_000])), ["a"]);
    }

    #[test]
    fn taints_and_selectors_exclude_nodes() {
        let mut objects = cluster([1_000, 1_000, 1_000]);
        objects.nodes[1].taints.push("gpu".to_owned());
        objects.nodes[2].taints.push("gpu".to_owned());
        assert_eq!(lost(&objects), ["a"]);
        objects.pods[0].tolerations.push("gpu".to_owned());
        objects.pods[1].node_selector.insert("disk".to_owned(), "ssd".to_owned());
        assert_eq!(lost(&objects), ["b"]);
    }
}

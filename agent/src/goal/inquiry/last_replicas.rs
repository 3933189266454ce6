//! Finds the workloads that have no ready replica left after a drain.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use quorate_proto::NodeName;
use quorate_proto::inquiry::{DrainedNodes, Item};

use crate::host::{Host, Result};
use crate::kubernetes::{all, list, pods};

/// The number of ready replicas of each workload, by node.
type Replicas = BTreeMap<String, BTreeMap<String, usize>>;

pub(super) async fn find(
    host: &dyn Host,
    drained: &DrainedNodes,
    together: bool,
) -> Result<Vec<Item>> {
    let mut ready = replicas(host, None).await?;
    if drained.selector.is_some() {
        // A replica that the selector leaves on its node keeps serving.
        let selected = replicas(host, drained.selector.clone()).await?;
        ready.retain(|workload, of_nodes| selected.get(workload) == Some(of_nodes));
    }
    Ok(interrupted(ready, &drained.nodes, together))
}

async fn replicas(host: &dyn Host, label_selector: Option<String>) -> Result<Replicas> {
    let mut ready = Replicas::new();
    let count = |pod: Pod| {
        if pods::is_serving(&pod) && pods::is_replica(&pod) {
            let node = pods::node(&pod)?.to_owned();
            *ready.entry(pods::workload(&pod)).or_default().entry(node).or_default() += 1;
        }
        None::<()>
    };
    list(all(host).await?, ListParams { label_selector, ..ListParams::default() }, count).await?;
    Ok(ready)
}

fn interrupted(ready: Replicas, drained: &[NodeName], together: bool) -> Vec<Item> {
    let drained = BTreeMap::from_iter(drained.iter().map(|node| (node.as_str(), node)));
    let item = |(workload, of_nodes): (String, BTreeMap<String, usize>)| {
        let nodes = of_nodes.keys().map(|node| drained.get(node.as_str()).copied());
        let nodes: Vec<&NodeName> = nodes.collect::<Option<_>>()?;
        let last = nodes.last().filter(|_| together || nodes.len() == 1)?;
        Some(Item::LastReplica((*last).clone(), workload))
    };
    ready.into_iter().filter_map(item).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_on_another_node_keeps_serving() {
        let on = |nodes: &[&str]| nodes.iter().map(|node| ((*node).to_owned(), 2)).collect();
        let ready = Replicas::from(
            [("one", on(&["a"])), ("two", on(&["a", "b"])), ("three", on(&["a", "c"]))]
                .map(|(workload, nodes)| (workload.to_owned(), nodes)),
        );
        let drained = ["a", "b"].map(|node| node.parse().unwrap());
        let last =
            |node: &str, name: &str| Item::LastReplica(node.parse().unwrap(), name.to_owned());
        assert_eq!(interrupted(ready.clone(), &drained, false), [last("a", "one")]);
        assert_eq!(interrupted(ready, &drained, true), [last("a", "one"), last("b", "two")]);
    }
}

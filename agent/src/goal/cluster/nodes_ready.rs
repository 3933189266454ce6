//! Goal: nodes are Ready.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use quorate_proto::{Drift, Finding, NodeName};

use crate::goal::{Work, wait};
use crate::host::{Host, Result};
use crate::kubernetes::nodes;
use crate::kubernetes::watch::Watched;

/// A node is Ready some ten seconds after its network pod is running. The image may have to be
/// pulled.
const TIMEOUT: wait::Timeout = wait::Timeout::SinceProgress(Duration::from_secs(300));
/// Most nodes whose reason is looked up. The reason is usually the same for all of them.
const EXPLAINED: usize = 3;

pub(super) async fn check(host: &dyn Host, wanted: &BTreeSet<NodeName>) -> Result<Finding> {
    let nodes = nodes::list(host).await?;
    let ready: BTreeMap<&str, bool> =
        nodes.iter().map(|node| (node.name.as_str(), node.ready)).collect();
    let mut drifts = Vec::new();
    for node in wanted {
        let found = match ready.get(node.as_str()) {
            Some(true) => continue,
            Some(false) if drifts.len() < EXPLAINED => why(host, node).await?,
            Some(false) => "not Ready".to_owned(),
            None => "not registered".to_owned(),
        };
        drifts.push(Drift::new(format!("node {node}"), found, "Ready"));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    wanted: &BTreeSet<NodeName>,
) -> Result<()> {
    let watched = vec![Watched::all::<Node>(ListParams::default())];
    wait::watching(watched, || check(host, wanted), host, work, "all nodes are Ready", TIMEOUT)
        .await
}

async fn why(host: &dyn Host, node: &NodeName) -> Result<String> {
    let Some(object) = nodes::get(host, node).await? else {
        return Ok("not registered".to_owned());
    };
    Ok(nodes::readiness(&object).map_or_else(
        || "not Ready: its kubelet has not reported".to_owned(),
        |ready| format!("not Ready: {}", ready.message.as_deref().unwrap_or_default()),
    ))
}

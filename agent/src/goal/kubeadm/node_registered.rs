//! Goal: a node that has joined has its Node object. A kubelet registers only when it starts.

use std::time::Duration;

use quorate_proto::goal::KubeNode;
use quorate_proto::{Drift, Finding};

use crate::goal::cluster::read;
use crate::goal::host::service_running::systemctl;
use crate::goal::{Work, wait};
use crate::host::{Host, Result};

const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let drift = Drift::new(format!("node {}", node.node), "not registered", "registered");
    Ok(Finding::from_drifts(read::own_node(host, &node.node).await?.is_null().then_some(drift)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    systemctl(host, "restart", "kubelet").await?;
    wait::until(|| check(host, node), host, work, "the node is registered", TIMEOUT).await
}

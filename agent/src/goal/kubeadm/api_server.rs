//! Goal: the API server of this control plane is ready, at the node's own address.

use std::net::SocketAddr;
use std::time::Duration;

use quorate_proto::goal::KubeNode;
use quorate_proto::{Drift, Finding};

use crate::goal::hopeless::Watch;
use crate::goal::{Work, wait};
use crate::host::{ApiMethod, ApiRequest, ApiServer, Host, HostError, Process, Result};

/// An API server starts in ten seconds, or in a minute on a slow machine. The kubelet may have to
/// pull its image first.
const TIMEOUT: Duration = Duration::from_secs(300);

pub(in crate::goal) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let address = SocketAddr::new(node.address, node.cluster.api_port).to_string();
    readiness(host, ApiServer::At(address), "the API server").await
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
) -> Result<()> {
    let what = format!("the API server of {} is ready", node.node);
    let watch = Watch::begin(host);
    // It uses no other member than that of its node, if that has one.
    let needed = ["etcd", "kube-apiserver"];
    let ready = async || watch.static_pods(check(host, node).await, &node.node, &needed).await;
    wait::until(ready, host, work, &what, TIMEOUT).await
}

/// Returns the processes of the node's own API server.
pub(in crate::goal) async fn processes(host: &dyn Host, node: &KubeNode) -> Result<Vec<Process>> {
    // With kind, other nodes' API servers are processes of the same machine.
    let own = format!("--advertise-address={}", node.address);
    let found = host.processes("kube-apiserver").await?;
    Ok(found.into_iter().filter(|process| process.arguments.contains(&own)).collect())
}

/// Returns whether `/readyz` returns ok. An unreachable API server is a difference here, and not an
/// error.
pub(in crate::goal) async fn readiness(
    host: &dyn Host,
    at: ApiServer,
    what: &str,
) -> Result<Finding> {
    let request = ApiRequest { method: ApiMethod::Get, path: "/readyz".to_owned(), at };
    let found = match host.api(&request).await {
        Ok(answer) if answer.status == 200 => return Ok(Finding::Satisfied),
        Ok(answer) => format!("answers with status {}", answer.status),
        Err(HostError::Unreachable { service, source }) => {
            format!("{service} does not answer: {source}")
        }
        Err(other) => return Err(other),
    };
    Ok(Finding::Drifted(vec![Drift::new(what, found, "ready")]))
}

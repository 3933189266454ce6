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
/// Time for the last requests of an API server that no longer listens.
const DRAIN_TIME: Duration = Duration::from_secs(2);
/// The kubelet would kill it after this time too.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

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

/// Returns whether the node has a ready API server.
pub(super) async fn serves(host: &dyn Host, node: &KubeNode) -> bool {
    node.is_control_plane() && check(host, node).await.is_ok_and(|found| found.is_satisfied())
}

/// Lets the clients that keep their connections, which no load balancer can move, change to another
/// API server. Returns false if there is none, or this one does not serve.
///
/// On SIGTERM, an API server removes itself from the Service `kubernetes`, stops listening and sends
/// GOAWAY. The first needs etcd: a server that ends together with its member fails requests instead.
pub(in crate::goal) async fn hand_over_clients(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
) -> Result<bool> {
    if node.cluster.control_planes.len() <= 1 || !serves(host, node).await {
        return Ok(false);
    }
    let ending = processes(host, node).await?;
    for process in &ending {
        host.terminate("kube-apiserver", &process.arguments).await?;
    }
    await_clients(host, work, node, &ending).await;
    Ok(true)
}

/// Waits for the last requests of API servers that have received SIGTERM. They fail `/readyz`
/// immediately, but serve for their `--shutdown-delay-duration`.
pub(super) async fn await_clients(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    ending: &[Process],
) {
    let closed = async || {
        let runs = processes(host, node).await?.iter().any(|process| ending.contains(process));
        let listens =
            runs && host.accepts(SocketAddr::new(node.address, node.cluster.api_port)).await;
        Ok(Finding::from_drifts(
            listens.then(|| Drift::new("kube-apiserver", "listening", "ending")),
        ))
    };
    wait::until(closed, host, work, "clients have left the API server", GRACE_PERIOD).await.ok();
    host.pause(DRAIN_TIME).await;
}

/// Kills the API server of the node; the kubelet starts it again.
pub(in crate::goal) async fn kill(host: &dyn Host, node: &KubeNode) -> Result<()> {
    for process in processes(host, node).await? {
        host.kill("kube-apiserver", &process.arguments).await?;
    }
    Ok(())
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

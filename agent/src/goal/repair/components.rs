//! Restarts the services and static pods of a node.

use std::time::Duration;

use quorate_proto::goal::{Component, Interruption, KubeNode};
use quorate_proto::{ActivityKind, Drift, Finding};
use tokio::time::timeout;

use crate::goal::kubeadm::api_server;
use crate::goal::{Work, wait};
use crate::host::systemd::{ServiceState, reload_units, systemctl};
use crate::host::{Command, Host, Process, Result};
use crate::kubeadm::manifest;

/// The kubelet starts a static pod in seconds, once its previous process has ended.
const TIMEOUT: Duration = Duration::from_secs(90);
/// As long as `quorate doctor` waits for a server.
const ANSWER: Duration = Duration::from_secs(3);

pub(super) fn is_pod(component: Component, node: &KubeNode) -> bool {
    manifest::COMPONENTS.contains(&component.id()) && node.entry.has_kubelet()
}

/// Returns whether an API server or an etcd member does its work, so that clients depend on it.
pub(super) async fn serves(host: &dyn Host, component: Component, node: &KubeNode) -> Result<bool> {
    if component == Component::ApiServer {
        return Ok(api_server::check(host, node).await?.is_satisfied());
    }
    if component != Component::Etcd {
        return Ok(false);
    }
    let etcd = host.etcd(&node.cluster.etcd_client_urls()).await;
    let members = etcd.map(|it| it.members).unwrap_or_default();
    Ok(members.iter().any(|it| it.healthy && it.is_of(&node.node, node.address)))
}

/// Returns whether a restart of a component is an interruption.
pub(super) async fn is_in_use(
    host: &dyn Host,
    component: Component,
    node: &KubeNode,
) -> Result<bool> {
    if is_server(component) {
        // One that hangs must not use up the time of the check.
        return timeout(ANSWER, serves(host, component, node)).await.unwrap_or(Ok(false));
    }
    // A reload keeps the connections.
    Ok(component.row() != Interruption::Balancer && runs(host, component, node).await?)
}

pub(super) fn is_server(component: Component) -> bool {
    [Component::ApiServer, Component::Etcd].contains(&component)
}

pub(super) async fn runs(host: &dyn Host, component: Component, node: &KubeNode) -> Result<bool> {
    if is_pod(component, node) {
        return Ok(!processes(host, component, node).await?.is_empty());
    }
    Ok(ServiceState::of(host, component.id()).await?.active())
}

async fn processes(host: &dyn Host, component: Component, node: &KubeNode) -> Result<Vec<Process>> {
    if component == Component::ApiServer {
        return api_server::processes(host, node).await;
    }
    // A tenant may run an etcd or a scheduler too.
    let own = if component == Component::Etcd {
        format!("--name={}", node.node)
    } else {
        format!("--kubeconfig=/etc/kubernetes/{}.conf", component.id().trim_start_matches("kube-"))
    };
    let mut found = host.processes(component.id()).await?;
    found.retain(|process| process.arguments.contains(&own));
    Ok(found)
}

pub(super) async fn kill(host: &dyn Host, component: Component, node: &KubeNode) -> Result<()> {
    for process in processes(host, component, node).await? {
        host.kill(component.id(), &process.arguments).await?;
    }
    Ok(())
}

/// Without its member the API server hangs, and the kubelet waits minutes for it before it starts a
/// static pod. One that has just started fails the kubelet's requests in seconds.
pub(super) async fn kill_hung_api_server(host: &dyn Host, node: &KubeNode) -> Result<()> {
    if is_in_use(host, Component::ApiServer, node).await? {
        return Ok(());
    }
    kill(host, Component::ApiServer, node).await
}

/// Restarts a component, and waits until it runs.
pub(super) async fn restart(
    host: &dyn Host,
    work: &Work<'_>,
    component: Component,
    node: &KubeNode,
) -> Result<()> {
    work.progress.doing(ActivityKind::Own, format!("restarting {component}"));
    if is_pod(component, node) {
        kill(host, component, node).await?;
        if component == Component::Etcd {
            kill_hung_api_server(host, node).await?;
        }
        // It delays the start of a pod that has crashed by up to five minutes, until it restarts.
        restart_service(host, Component::Kubelet).await?;
    } else {
        restart_service(host, component).await?;
    }
    let running = async || {
        let drift = Drift::new(component.id(), "not running", "running");
        Ok(Finding::from_drifts((!runs(host, component, node).await?).then_some(drift)))
    };
    wait::until(running, host, work, &format!("{component} runs"), TIMEOUT).await
}

async fn restart_service(host: &dyn Host, component: Component) -> Result<()> {
    let service = ServiceState::of(host, component.id()).await?;
    service.enable(host).await?;
    reload_units(host).await?;
    if service.failed() {
        systemctl(host, "reset-failed", component.id()).await?;
    }
    if component == Component::Etcd {
        // Its start ends only when a quorum runs.
        let restart = Command::new("systemctl", &["restart", "--no-block", "--", "etcd.service"]);
        return host.output_of(&restart).await.map(drop);
    }
    let reloads = service.active() && component.row() == Interruption::Balancer;
    systemctl(host, if reloads { "reload" } else { "restart" }, component.id()).await
}

//! Restarts the services and static pods of a node.

use std::time::Duration;

use quorate_proto::goal::{Component, Interruption, KubeNode};
use quorate_proto::{ActivityKind, Drift, EtcdMember, Finding};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::goal::kubeadm::api_server;
use crate::goal::kubeadm::controllers_ready::{CONTROLLERS, is_healthy};
use crate::goal::{Work, wait};
use crate::host::systemd::{ServiceState, reload_units, systemctl};
use crate::host::{Command, Host, Process, Result};
use crate::kubeadm::manifest;
use crate::kubernetes::nodes;

/// The kubelet starts a static pod in seconds, once its previous process has ended.
const TIMEOUT: Duration = Duration::from_secs(90);
/// As long as `quorate doctor` waits for a server.
const ANSWER: Duration = Duration::from_secs(3);
/// How long a server that runs gets to answer before it is restarted.
const PATIENCE: Duration = Duration::from_secs(15);
/// A component that rejects its settings exits earlier.
const STABLE_MS: u64 = 8_000;
/// An API server waits 20 s for etcd before it exits.
const API_SERVER_STABLE_MS: u64 = 30_000;
/// Without reports, Kubernetes marks a node as NotReady after 50 s.
const REPORT_VALID_S: i64 = 60;

pub(super) fn is_pod(component: Component, node: &KubeNode) -> bool {
    manifest::COMPONENTS.contains(&component.id()) && node.entry.has_kubelet()
}

/// How far a component gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Condition {
    /// It has no process, or one that may still exit.
    Down,
    Running,
    Serving,
}

pub(super) async fn condition(
    host: &dyn Host,
    component: Component,
    node: &KubeNode,
) -> Result<Condition> {
    let Some(started_ms) = started_ms(host, component, node).await? else {
        return Ok(Condition::Down);
    };
    let age_ms = host.uptime_ms().saturating_sub(started_ms);
    let stable_ms =
        if component == Component::ApiServer { API_SERVER_STABLE_MS } else { STABLE_MS };
    let is_stable = age_ms >= stable_ms;
    // The Node object may still have the report of the previous kubelet.
    let may_serve = component != Component::Kubelet || is_stable;
    Ok(if may_serve && answers(host, component, node).await {
        Condition::Serving
    } else if is_stable {
        Condition::Running
    } else {
        Condition::Down
    })
}

/// Returns whether a component does its work, without a long wait for one that hangs.
pub(super) async fn answers(host: &dyn Host, component: Component, node: &KubeNode) -> bool {
    matches!(timeout(ANSWER, Box::pin(serves(host, component, node))).await, Ok(Ok(true)))
}

/// Returns whether a component does its work.
pub(in crate::goal) async fn serves(
    host: &dyn Host,
    component: Component,
    node: &KubeNode,
) -> Result<bool> {
    if let Some((name, port)) = CONTROLLERS.into_iter().find(|(name, _)| *name == component.id()) {
        return is_healthy(host, node, name, port).await;
    }
    if component == Component::ApiServer {
        return Ok(api_server::check(host, node).await?.is_satisfied());
    }
    if component == Component::Etcd {
        let etcd = host.etcd(&node.cluster.etcd_client_urls()).await;
        let members = etcd.map(|etcd| etcd.members).unwrap_or_default();
        return Ok(members
            .iter()
            .any(|member| member.healthy && member.is_of(&node.node, node.address)));
    }
    if component == Component::Kubelet {
        return kubelet_has_reported(host, node).await;
    }
    if component == Component::Containerd {
        let plugin = Command::new("ctr", &["plugins", "ls", "id==cri"]);
        return Ok(host.run(&plugin).await?.stdout.split_whitespace().any(|word| word == "ok"));
    }
    runs(host, component, node).await
}

/// Returns whether the running kubelet has reported its node as Ready.
async fn kubelet_has_reported(host: &dyn Host, node: &KubeNode) -> Result<bool> {
    let Some(started_ms) = started_ms(host, Component::Kubelet, node).await? else {
        return Ok(false);
    };
    let Some(object) = nodes::own(host, &node.node).await?.filter(nodes::is_ready) else {
        return Ok(false);
    };
    let age_s = i64::try_from(host.uptime_ms().saturating_sub(started_ms) / 1_000).unwrap_or(0);
    let started_s = host.clock_s().await - age_s;
    Ok(age_s > REPORT_VALID_S || nodes::reported_s(&object) >= Some(started_s - 1))
}

/// Returns whether a restart of a component may be an interruption. One that does not answer in time
/// may only be slow.
pub(super) async fn is_in_use(
    host: &dyn Host,
    component: Component,
    node: &KubeNode,
) -> Result<bool> {
    // A reload keeps the connections.
    Ok(component.row() != Interruption::Balancer && runs(host, component, node).await?)
}

/// Returns the uptime at which a component started; `None` if none runs.
pub(super) async fn started_ms(
    host: &dyn Host,
    component: Component,
    node: &KubeNode,
) -> Result<Option<u64>> {
    let found = if is_pod(component, node) {
        processes(host, component, node).await?
    } else if runs(host, component, node).await? {
        host.processes(component.id()).await?
    } else {
        Vec::new()
    };
    // A pod may run a containerd too, which then is younger than that of the node.
    let starts = found.iter().map(|process| process.started_ms);
    Ok(if is_pod(component, node) { starts.max() } else { starts.min() })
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

pub(in crate::goal) async fn processes(
    host: &dyn Host,
    component: Component,
    node: &KubeNode,
) -> Result<Vec<Process>> {
    if component == Component::ApiServer {
        return api_server::processes(host, node).await;
    }
    // A tenant may run an etcd or a scheduler too.
    let own = if component == Component::Etcd {
        // The member of an adopted cluster can have another name than its node.
        let peer_url = EtcdMember::peer_url(node.address);
        vec![format!("--name={}", node.node), format!("--initial-advertise-peer-urls={peer_url}")]
    } else {
        let name = component.id().trim_start_matches("kube-");
        vec![format!("--kubeconfig=/etc/kubernetes/{name}.conf")]
    };
    let mut found = host.processes(component.id()).await?;
    found.retain(|process| own.iter().any(|argument| process.arguments.contains(argument)));
    Ok(found)
}

pub(in crate::goal) async fn kill(
    host: &dyn Host,
    component: Component,
    node: &KubeNode,
) -> Result<()> {
    for process in processes(host, component, node).await? {
        host.kill(component.id(), &process.arguments).await?;
    }
    Ok(())
}

/// Without its member the API server hangs, and the kubelet waits minutes for it before it starts a
/// static pod. One that has just started fails the kubelet's requests in seconds.
pub(super) async fn kill_hung_api_server(host: &dyn Host, node: &KubeNode) -> Result<()> {
    if answers(host, Component::ApiServer, node).await {
        return Ok(());
    }
    kill(host, Component::ApiServer, node).await
}

/// Restarts an API server or an etcd member that runs, unless it is only slow. Fails unless it is
/// back, so that no further one is restarted.
pub(super) async fn restart_unless_slow(
    host: &dyn Host,
    work: &Work<'_>,
    component: Component,
    node: &KubeNode,
) -> Result<()> {
    if await_serving(host, work, component, node, PATIENCE).await.is_ok() {
        return Ok(());
    }
    restart(host, work, component, node).await?;
    await_return(host, work, component, node).await
}

/// Waits until a component serves again after its restart.
pub(super) async fn await_return(
    host: &dyn Host,
    work: &Work<'_>,
    component: Component,
    node: &KubeNode,
) -> Result<()> {
    let returned = await_serving(host, work, component, node, TIMEOUT).await;
    let has_no_leader = async || {
        host.etcd(&node.cluster.etcd_client_urls()).await.is_ok_and(|etcd| etcd.leader.is_none())
    };
    // No member serves without a leader, and this one may need the restart of the next.
    if returned.is_err() && component == Component::Etcd && has_no_leader().await {
        return Ok(());
    }
    returned
}

async fn await_serving(
    host: &dyn Host,
    work: &Work<'_>,
    component: Component,
    node: &KubeNode,
    limit: Duration,
) -> Result<()> {
    let serving = async || {
        let drift = Drift::new(component.id(), "not ready", "ready");
        Ok(Finding::from_drifts((!serves(host, component, node).await?).then_some(drift)))
    };
    wait::until(serving, host, work, &format!("{component} serves"), limit).await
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

pub(super) async fn restart_service(host: &dyn Host, component: Component) -> Result<()> {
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

//! Restarts the servers of a node, which read their keys and their trusted CAs only when they start.

use std::time::Duration;

use quorate_proto::goal::{Component, KeyChange, KeyStage, KubeNode};
use quorate_proto::{ActivityKind, Drift, Finding};

use crate::goal::Work;
use crate::goal::etcd::{hand_over_lead, loading};
use crate::goal::kubeadm::api_server;
use crate::goal::repair::components;
use crate::host::systemd::systemctl_within;
use crate::host::{Host, Process, Result};

/// The kubelet starts a container again immediately, or after a back-off of at most 5 min.
const TIMEOUT: Duration = Duration::from_mins(6);

/// Returns the components that a stage restarts.
fn outdated(KeyChange { on, stage, .. }: &KeyChange) -> &'static [Component] {
    if !on.is_control_plane() {
        &[Component::Etcd]
    } else if *stage == KeyStage::Signing {
        // A stacked member reads its own certificate at each handshake.
        &[Component::ApiServer, Component::ControllerManager]
    } else if on.cluster.is_stacked() {
        &[Component::Etcd, Component::ApiServer]
    } else {
        &[Component::ApiServer]
    }
}

/// Returns whether the node's first server works: its etcd member, or else its API server.
pub(super) async fn serving(host: &dyn Host, goal: &KeyChange) -> Result<Finding> {
    restarted(host, &goal.on, outdated(goal).get(..1).unwrap_or_default(), &[]).await
}

/// Restarts the components of a stage, and waits until they serve.
pub(super) async fn servers(host: &dyn Host, work: &Work<'_>, goal: &KeyChange) -> Result<()> {
    let on = &goal.on;
    let outdated = outdated(goal);
    api_server::hand_over_clients(host, work, on).await?;
    // An external member does that itself when it stops. It may accept no connection by now, because
    // it has the new certificate and a copy of the previous key.
    if on.is_control_plane() && outdated.contains(&Component::Etcd) {
        hand_over_lead(host, on).await?;
    }
    let mut previous = Vec::new();
    for &component in outdated {
        work.progress.doing(ActivityKind::Own, format!("restarting {component}"));
        if on.is_control_plane() {
            previous.extend(components::processes(host, component, on).await?);
            components::kill(host, component, on).await?;
        } else {
            systemctl_within(host, "restart", component.id(), TIMEOUT).await?;
        }
    }
    let what = format!("{} serves with the changed keys", on.node);
    loading::until(|| restarted(host, on, outdated, &previous), host, work, &what, TIMEOUT).await
}

async fn restarted(
    host: &dyn Host,
    on: &KubeNode,
    outdated: &[Component],
    previous: &[Process],
) -> Result<Finding> {
    for &component in outdated {
        let running = components::processes(host, component, on).await?;
        let found = if running.is_empty() && on.is_control_plane() {
            "not running"
        } else if running.iter().any(|process| previous.contains(process)) {
            "ending"
        } else if components::serves(host, component, on).await? {
            continue;
        } else {
            "not ready"
        };
        return Ok(Finding::Drifted(vec![Drift::new(component.id(), found, "ready")]));
    }
    Ok(Finding::Satisfied)
}

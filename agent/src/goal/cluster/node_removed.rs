//! Goal: a removed node is not registered in Kubernetes, and has no pods in kube-system and of
//! DaemonSets.
//!
//! kubeadm reads etcd's addresses from the annotations of etcd's pods, so the mirror pod of a
//! removed node would break the next join. A DaemonSet counts the node until its pod is deleted.
//! Other pods are deleted too, because the machine could read their Secrets until Kubernetes deletes
//! them a minute later. The goal does not need that, because finalizers and webhooks may prevent it.

use std::time::Duration;

use futures_util::future::join_all;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, Preconditions};
use quorate_proto::goal::NodeRemoval;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::recorded_kubelets;
use crate::goal::Work;
use crate::host::{Host, HostError, Result, within};
use crate::kubernetes::{SYSTEM, all, list, namespaced, nodes, pods, removals, unless_gone};

/// A webhook whose pod was on the removed node does not answer.
const PATIENCE: Duration = Duration::from_secs(5);

pub(super) async fn check(host: &dyn Host, removal: &NodeRemoval) -> Result<Finding> {
    let name = &removal.node;
    let node = nodes::get(host, name).await?;
    if let Some(why) = node.as_ref().and_then(|node| objection(removal, node)) {
        return Ok(Finding::Refused { why });
    }
    let node = node.map(|_| Drift::new(format!("node {name}"), "registered", "removed"));
    let pods = pods(host, removal).await?.into_iter().filter(is_of_system).map(|pod| {
        let what = format!("pod {} in {}", pod.name_any(), pod.namespace().unwrap_or_default());
        Drift::new(what, format!("on {name}"), "deleted")
    });
    Ok(Finding::from_drifts(node.into_iter().chain(pods)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, removal: &NodeRemoval) -> Result<()> {
    let name = &removal.node;
    work.progress.doing(ActivityKind::Own, format!("deleting node {name} and its pods"));
    // The node is deleted first, because its kubelet could otherwise create its mirror pods again.
    if let Some(node) = nodes::get(host, name).await? {
        if let Some(why) = objection(removal, &node) {
            return Err(HostError::Refused(why));
        }
        // Its machine may start again, and make backups. Workers come and go too often for that.
        if nodes::is_control_plane(&node) {
            removals::record(host, name, host.clock_ms().await).await?;
        }
        recorded_kubelets::remove(host, name).await?;
        all::<Node>(host).await?.delete_opt(name.as_str(), &DeleteParams::default()).await?;
    }
    let (of_system, mut others): (Vec<_>, Vec<_>) =
        pods(host, removal).await?.into_iter().partition(is_of_system);
    for pod in &of_system {
        delete(host, pod).await?;
    }
    // On a running machine, the successor of such a pod would run beside it until the reset.
    others.retain(|pod| !removal.alive || !pods::workload(pod).starts_with("StatefulSet "));
    let deleted =
        within(host, PATIENCE, join_all(others.iter().map(|pod| delete(host, pod)))).await;
    if deleted.is_none_or(|deleted| deleted.iter().any(Result::is_err)) {
        tracing::warn!("some pods of {name} remain until Kubernetes deletes them");
    }
    Ok(())
}

/// Deletes a pod immediately, because no kubelet is left that could confirm its termination.
async fn delete(host: &dyn Host, pod: &Pod) -> Result<()> {
    let same = Preconditions { uid: pod.uid(), resource_version: None };
    let options = DeleteParams::default().grace_period(0).preconditions(same);
    let api = namespaced::<Pod>(host, &pod.namespace().unwrap_or_default()).await?;
    match api.delete(&pod.name_any(), &options).await {
        // A successor has its name already.
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
        deleted => unless_gone(deleted),
    }
}

/// Returns the reason why the node must not be removed. A kubelet that reports is on a running
/// machine.
fn objection(removal: &NodeRemoval, node: &Node) -> Option<String> {
    let name = &removal.node;
    (nodes::is_ready(node) && !removal.alive).then(|| {
        format!(
            "node {name} is Ready, so its machine is running. If the machine has just failed, run \
             the same command again in a minute. To keep the node, add {name} to cluster.yaml \
             again; to remove it nevertheless, run `quorate node remove {name} --alive`"
        )
    })
}

async fn pods(host: &dyn Host, removal: &NodeRemoval) -> Result<Vec<Pod>> {
    list(all(host).await?, pods::of_node(&removal.node), Some).await
}

fn is_of_system(pod: &Pod) -> bool {
    pod.namespace().as_deref() == Some(SYSTEM) || pods::is_of_daemon_set(pod)
}

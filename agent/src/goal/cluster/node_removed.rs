//! Goal: a removed node is not registered in Kubernetes, and has no pods in kube-system and of
//! DaemonSets.
//!
//! kubeadm reads etcd's addresses from the annotations of etcd's pods, so the mirror pod of a
//! removed node would break the next join. A DaemonSet counts the node until its pod is deleted.
//! Other pods are deleted too, because the machine could read their Secrets until Kubernetes deletes
//! them a minute later. The goal does not wait for those, which may have finalizers.

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt as _;
use kube::api::DeleteParams;
use quorate_proto::goal::NodeRemoval;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::recorded_kubelets;
use crate::goal::Work;
use crate::host::{Host, HostError, Result};
use crate::kubernetes::{SYSTEM, all, list, namespaced, nodes, pods, removals};

pub(super) async fn check(host: &dyn Host, removal: &NodeRemoval) -> Result<Finding> {
    let name = &removal.node;
    let node = nodes::get(host, name).await?;
    if let Some(why) = node.as_ref().and_then(|node| objection(removal, node)) {
        return Ok(Finding::Refused { why });
    }
    let node = node.map(|_| Drift::new(format!("node {name}"), "registered", "removed"));
    let of_system =
        |pod: &Pod| pod.namespace().as_deref() == Some(SYSTEM) || pods::is_of_daemon_set(pod);
    let pods = pods(host, removal, of_system).await?.into_iter();
    let pods = pods.map(|(namespace, pod)| {
        Drift::new(format!("pod {pod} in {namespace}"), format!("on {name}"), "deleted")
    });
    Ok(Finding::from_drifts(node.into_iter().chain(pods)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, removal: &NodeRemoval) -> Result<()> {
    let name = &removal.node;
    work.progress.doing(ActivityKind::Own, format!("deleting node {name} and its system pods"));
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
    for (namespace, pod) in pods(host, removal, |_| true).await? {
        // No kubelet is left that could confirm the termination.
        let immediately = DeleteParams::default().grace_period(0);
        namespaced::<Pod>(host, &namespace).await?.delete_opt(&pod, &immediately).await?;
    }
    Ok(())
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

/// Returns the namespaces and names of some pods of the node.
async fn pods(
    host: &dyn Host,
    removal: &NodeRemoval,
    is_wanted: fn(&Pod) -> bool,
) -> Result<Vec<(String, String)>> {
    let named = |pod: Pod| Some((pod.namespace().filter(|_| is_wanted(&pod))?, pod.name_any()));
    list(all(host).await?, pods::of_node(&removal.node), named).await
}

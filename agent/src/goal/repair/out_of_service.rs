//! Kubernetes' out-of-service taint, with which the pods and volumes of a machine that is off move
//! to other nodes.

use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, Pod, Taint};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, Preconditions};
use quorate_proto::{Drift, NodeName};
use serde_json::{Value, json};
use tracing::debug;

use crate::host::{Host, HostError, Result};
use crate::kubeadm::CONTROLLER_MANAGER_CONF;
use crate::kubernetes::{all, full_name, list, namespaced, nodes, pods};

const KEY: &str = nodes::OUT_OF_SERVICE;
/// Distinguishes the taint from that of a person or an operator.
const VALUE: &str = "quorate";
/// How long the controller manager usually takes to evict the pods.
const EVICTION: Duration = Duration::from_secs(1);

fn taints(node: &Node) -> impl Iterator<Item = &Taint> {
    node.spec.iter().flat_map(|spec| spec.taints.iter().flatten())
}

fn has_own_taint(node: &Node) -> bool {
    taints(node).any(|taint| taint.key == KEY && taint.value.as_deref() == Some(VALUE))
}

/// Adds the annotation to the Nodes that 0.5.0 has tainted without it. Only a control plane does so.
pub(crate) async fn annotate_released(host: &dyn Host) -> Result<()> {
    if host.read(CONTROLLER_MANAGER_CONF).await?.is_none() {
        return Ok(());
    }
    let lacking =
        |node: Node| annotation_patch(&node).zip(node.name_any().parse::<NodeName>().ok());
    for (patch, name) in list(all(host).await?, ListParams::default(), lacking).await? {
        nodes::patch(host, &name, patch).await?;
    }
    Ok(())
}

/// Returns the patch for a Node that has quorate's taint without the annotation.
///
/// The API server rejects it if the Node has changed, so it cannot follow the taint's removal.
fn annotation_patch(node: &Node) -> Option<Value> {
    let is_lacking = has_own_taint(node) && !node.annotations().contains_key(nodes::RELEASED);
    let version = node.resource_version().filter(|_| is_lacking)?;
    Some(json!({
        "metadata": {"resourceVersion": version, "annotations": {(nodes::RELEASED): "true"}},
    }))
}

/// Returns the difference if a node lacks the taint.
///
/// # Errors
/// If its kubelet reports: two pods would then write to one volume.
pub(super) async fn to_add(host: &dyn Host, name: &NodeName) -> Result<Option<Drift>> {
    let Some(node) = nodes::get(host, name).await? else { return Ok(None) };
    if taints(&node).any(|it| it.key == KEY) {
        return Ok(None);
    }
    if nodes::readiness(&node).is_some_and(|it| it.status != "Unknown") {
        return Err(HostError::Refused(format!(
            "the kubelet of {name} still reports, so its machine may be running: if it has just \
             been switched off, run the same command again in a minute"
        )));
    }
    Ok(Some(Drift::new(format!("taint {KEY} of node {name}"), "missing", "present")))
}

/// Returns the difference if a node has quorate's taint.
///
/// # Errors
/// If it is not Ready, or one of its previous pods has not ended.
pub(super) async fn to_remove(host: &dyn Host, name: &NodeName) -> Result<Option<Drift>> {
    let node = nodes::get(host, name).await?.unwrap_or_default();
    if !has_own_taint(&node) {
        return Ok(None);
    }
    let ending = |pod: Pod| pods::is_terminating(&pod).then(|| full_name(&pod));
    let left = list(all(host).await?, pods::of_node(name), ending).await?;
    let why = match left.first() {
        Some(pod) => format!("its pod {pod} has not ended"),
        None if !nodes::is_ready(&node) => "it is not Ready".to_owned(),
        None => {
            return Ok(Some(Drift::new(
                format!("taint {KEY} of node {name}"),
                "present",
                "removed",
            )));
        }
    };
    Err(HostError::Refused(format!(
        "{name} stays out of service, because {why}: run the same command again in a minute"
    )))
}

/// Adds or removes the taint. The API server rejects that if the Node has changed meanwhile.
pub(super) async fn set(host: &dyn Host, name: &NodeName, is_out: bool) -> Result<()> {
    let node = nodes::get(host, name).await?.unwrap_or_default();
    let others = taints(&node).filter(|it| it.key != KEY).map(|it| json!(it));
    let own = is_out.then(|| json!({"key": KEY, "value": VALUE, "effect": "NoExecute"}));
    let patch = json!({
        "metadata": {
            "resourceVersion": node.metadata.resource_version,
            "annotations": {(nodes::RELEASED): is_out.then_some("true")},
        },
        "spec": {"taints": Vec::from_iter(others.chain(own))},
    });
    nodes::patch(host, name, patch).await?;
    if is_out && let Err(error) = delete_terminating_pods(host, name).await {
        debug!(node = %name, "Kubernetes will delete the remaining pods: {error}");
    }
    Ok(())
}

/// Kubernetes evicts the pods as soon as their node has the taint, but deletes them only every 20 s.
/// Until then, a StatefulSet creates no successor.
async fn delete_terminating_pods(host: &dyn Host, name: &NodeName) -> Result<()> {
    host.pause(EVICTION).await;
    let terminating = |pod: Pod| {
        pods::is_terminating(&pod)
            .then(|| (pod.namespace().unwrap_or_default(), pod.name_any(), pod.uid()))
    };
    for (namespace, pod, uid) in list(all(host).await?, pods::of_node(name), terminating).await? {
        let options = DeleteParams::default().grace_period(0);
        let options = options.preconditions(Preconditions { uid, resource_version: None });
        namespaced::<Pod>(host, &namespace).await?.delete(&pod, &options).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_taint_gets_the_annotation() {
        let patch = |value: &str, annotation: &str| {
            let node = json!({
                "metadata": {"resourceVersion": "7", "annotations": {annotation: "true"}},
                "spec": {"taints": [{"key": KEY, "value": value, "effect": "NoExecute"}]},
            });
            annotation_patch(&serde_json::from_value(node).unwrap())
        };
        assert_eq!(patch(VALUE, "other").unwrap()["metadata"]["resourceVersion"], "7");
        assert_eq!(patch(VALUE, nodes::RELEASED), None);
        assert_eq!(patch("nodeshutdown", "other"), None);
        assert_eq!(annotation_patch(&Node::default()), None);
    }
}

//! Goal: the Node is marked as a control plane.

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use quorate_proto::goal::{Customisation, KubeNode};
use quorate_proto::{Drift, Finding};
use serde_json::json;

use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubeadm::phase;
use crate::kubernetes::nodes::{self, CONTROL_PLANE};

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let node = &node.node;
    Ok(Finding::from_drifts(match nodes::get(host, node).await? {
        Some(node) => drifts(&node),
        None => vec![Drift::new(format!("the Node {node}"), "not registered", "marked")],
    }))
}

/// The check ignores the label for load balancers, which an administrator may want. After an
/// interruption right before its removal, `quorate doctor` names it.
pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    phase::init(host, work, node, "mark-control-plane").await?;
    if node.cluster.custom.takes_traffic {
        let labels = json!({Customisation::NO_TRAFFIC: null});
        nodes::patch(host, &node.node, json!({"metadata": {"labels": labels}})).await?;
    }
    Ok(())
}

/// kubeadm sets the label together with the taint. Administrators may remove the taint, so that
/// other pods can run there.
fn drifts(node: &Node) -> Vec<Drift> {
    let is_marked = node.labels().contains_key(CONTROL_PLANE);
    let drift = || Drift::new(format!("label {CONTROL_PLANE}"), "missing", "set");
    if is_marked { Vec::new() } else { vec![drift()] }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_taint_stays_removed() {
        let label = json!({"labels": {CONTROL_PLANE: ""}});
        assert!(drifts(&serde_json::from_value(json!({"metadata": label})).unwrap()).is_empty());
        assert_eq!(drifts(&Node::default()).len(), 1);
    }
}

//! PersistentVolumes, and the nodes to which they bind pods.

use k8s_openapi::api::core::v1::{Node, NodeSelector, PersistentVolumeSpec};
use kube::ResourceExt as _;

use super::nodes;

pub(crate) const HOST_NAME: &str = "kubernetes.io/hostname";

/// Returns whether the data of a volume is only on this node. `is_mounted` is true if a pod of the
/// node uses the volume.
pub(crate) fn is_local(volume: &PersistentVolumeSpec, node: &Node, is_mounted: bool) -> bool {
    let is_directory = volume.local.is_some() || volume.host_path.is_some();
    match volume.node_affinity.as_ref().and_then(|affinity| affinity.required.as_ref()) {
        // A CSI driver for local disks names the node under a key of its own. One for network disks
        // names a zone, or several nodes.
        Some(required) => {
            nodes::selects(required, &node.name_any(), node.labels())
                && (is_directory || names_only(required, node))
        }
        None => is_directory && is_mounted,
    }
}

fn names_only(selector: &NodeSelector, node: &Node) -> bool {
    let names = [node.metadata.name.as_ref(), node.labels().get(HOST_NAME)];
    selector.node_selector_terms.iter().all(|term| {
        let mut requirements = term.match_expressions.iter().chain(&term.match_fields).flatten();
        requirements.any(|requirement| {
            matches!(requirement.values.as_deref(), Some([value]) if names.contains(&Some(value)))
        })
    })
}

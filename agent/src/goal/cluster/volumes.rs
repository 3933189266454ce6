//! The volumes that evicted pods leave attached to a node. If it stopped now, their successors would
//! wait six minutes for them.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim, Pod};
use k8s_openapi::api::storage::v1::VolumeAttachment;
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::{Drift, NodeName};

use crate::host::{Host, Result};
use crate::kubernetes::{all, list, namespaced, nodes, pods};

/// Returns the attached volumes that no pod of the node uses.
pub(super) async fn detaching(host: &dyn Host, name: &NodeName, node: &Node) -> Result<Vec<Drift>> {
    let attached = node.status.as_ref().and_then(|status| status.volumes_attached.as_ref());
    // Only a running kubelet unmounts them.
    if attached.is_none_or(Vec::is_empty) || !nodes::is_ready(node) {
        return Ok(Vec::new());
    }
    let mut used = BTreeSet::new();
    for pod in pods::selected(host, pods::of_node(name)).await? {
        let Some(namespace) = pod.namespace().filter(|_| !pods::has_ended(&pod)) else { continue };
        let api = namespaced::<PersistentVolumeClaim>(host, &namespace).await?;
        for claim in claims(&pod) {
            used.extend(api.get_opt(&claim).await?.and_then(|claim| claim.spec?.volume_name));
        }
    }
    let unused = |VolumeAttachment { spec, .. }| {
        let volume = spec.source.persistent_volume_name.filter(|it| !used.contains(it))?;
        let drift =
            Drift::new(format!("volume {volume}"), format!("attached to {name}"), "detached");
        (spec.node_name == name.as_str()).then_some(drift)
    };
    list(all(host).await?, ListParams::default(), unused).await
}

fn claims(pod: &Pod) -> Vec<String> {
    let claims = pods::volumes(pod).filter_map(|volume| match &volume.persistent_volume_claim {
        Some(claim) => Some(claim.claim_name.clone()),
        None => volume.ephemeral.as_ref().map(|_| format!("{}-{}", pod.name_any(), volume.name)),
    });
    claims.collect()
}

//! Finds the bound volumes whose data is on one node only.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Node, PersistentVolume};
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::NodeName;
use quorate_proto::inquiry::Item;

use crate::goal::cluster::volumes::claims;
use crate::host::{ApiServer, Host, Result};
use crate::kubernetes::{all, list, nodes, pods, volumes};

pub(super) async fn find(host: &dyn Host, name: &NodeName) -> Result<Vec<Item>> {
    let Some(node) = nodes::get(host, name).await? else { return Ok(Vec::new()) };
    let mut mounted = BTreeSet::new();
    for pod in pods::selected_at(host, &ApiServer::Own, pods::of_node(name)).await? {
        let namespace = pod.namespace().unwrap_or_default();
        mounted.extend(claims(&pod).iter().map(|claim| format!("{namespace}/{claim}")));
    }
    list(all(host).await?, ListParams::default(), |volume| local(&volume, &node, &mounted)).await
}

/// Returns the volume if its data is on the node. `mounted` has the claims of the node's pods.
fn local(volume: &PersistentVolume, node: &Node, mounted: &BTreeSet<String>) -> Option<Item> {
    let is_bound = volume.status.as_ref()?.phase.as_deref() == Some("Bound");
    let spec = volume.spec.as_ref().filter(|_| is_bound)?;
    let claim = spec.claim_ref.as_ref()?;
    let claim = format!("{}/{}", claim.namespace.as_ref()?, claim.name.as_ref()?);
    volumes::is_local(spec, node, mounted.contains(&claim))
        .then(|| Item::LocalVolume { name: volume.name_any(), claim })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::kubernetes::volumes::HOST_NAME;

    fn is_local(mut spec: Value, affinity: Option<(&str, &[&str])>, phase: &str) -> bool {
        spec["claimRef"] = json!({"namespace": "shop", "name": "data"});
        if let Some((key, values)) = affinity {
            let term =
                json!({"matchExpressions": [{"key": key, "operator": "In", "values": values}]});
            spec["nodeAffinity"] = json!({"required": {"nodeSelectorTerms": [term]}});
        }
        let volume = from_value(json!({"spec": spec, "status": {"phase": phase}})).unwrap();
        let labels = json!({HOST_NAME: "a", "lvm/node": "a", "zone": "north"});
        let node = from_value(json!({"metadata": {"name": "a", "labels": labels}})).unwrap();
        local(&volume, &node, &["shop/data".to_owned()].into()).is_some()
    }

    #[test]
    fn bound_volume_of_one_node_is_local() {
        let directory = || json!({"local": {"path": "/data"}});
        let csi = || json!({"csi": {"driver": "d", "volumeHandle": "1"}});
        assert!(is_local(directory(), Some((HOST_NAME, &["a"])), "Bound"));
        assert!(is_local(csi(), Some(("lvm/node", &["a"])), "Bound"));
        assert!(is_local(json!({"hostPath": {"path": "/data"}}), None, "Bound"));
        assert!(!is_local(directory(), Some((HOST_NAME, &["a"])), "Released"));
        assert!(!is_local(directory(), Some((HOST_NAME, &["b"])), "Bound"));
        assert!(!is_local(csi(), Some(("lvm/node", &["a", "b"])), "Bound"), "it has a replica");
        assert!(!is_local(csi(), Some(("zone", &["north"])), "Bound"));
        assert!(!is_local(csi(), None, "Bound"));
    }
}

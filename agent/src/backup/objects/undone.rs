//! Prints the objects that the rollback of an upgrade deletes or reverts, so that a person can apply
//! them to the previous version.

use quorate_proto::backup_objects::Part;
use serde_json::Value;

use super::Sink;
use super::api::text;
use super::catalogue::{Catalogue, Resource};
use super::cleaning::{clean, remove};
use super::export::reason_to_omit;
use super::volumes::VOLUMES;
use crate::host::Result;

/// The objects in kube-system and kube-public that kubeadm and the API server write.
const OF_KUBEADM: [&str; 8] = [
    "cluster-info",
    "coredns",
    "extension-apiserver-authentication",
    "kube-apiserver-legacy-service-account-token-tracking",
    "kube-dns",
    "kube-proxy",
    "kubeadm-config",
    "kubelet-config",
];

/// Sends a created or changed object of the cluster. `before` has the resources of the backup.
pub(super) fn send(
    resource: &Resource,
    object: &Value,
    before: &Catalogue,
    sink: Sink<'_>,
) -> Result<()> {
    if is_of_release(resource, object) || reason_to_omit(resource, object).is_some() {
        return Ok(());
    }
    let api_version = text(object, "/apiVersion");
    let mut served = before.get(&resource.name).into_iter().flat_map(|saved| &saved.api_versions);
    // The definition of a custom resource is printed too.
    if !resource.is_custom && !served.any(|served| served == api_version) {
        let why = format!("the previous version does not serve {api_version}");
        return sink.unread(&resource.name_of(object).to_string(), &why);
    }
    let mut object = object.clone();
    clean(&resource.name, &mut object);
    if resource.name == VOLUMES.plural {
        // The claim gets another UID, and a volume whose claim is gone may be deleted.
        remove(&mut object, "/spec/claimRef/uid");
        remove(&mut object, "/spec/claimRef/resourceVersion");
    }
    sink.send(&Part::object(&object))
}

/// Returns whether Kubernetes, kubeadm or quorate maintains an object. Applying it would repeat a
/// part of the upgrade.
fn is_of_release(resource: &Resource, object: &Value) -> bool {
    let (name, namespace) = (text(object, "/metadata/name"), text(object, "/metadata/namespace"));
    let is_of_system = ["kube-system", "kube-public"].contains(&namespace)
        && (OF_KUBEADM.contains(&name) || name.starts_with("quorate-"));
    let is_role = resource.group == "rbac.authorization.k8s.io"
        && (name.starts_with("kubeadm:")
            || name == "system:coredns"
            || !text(object, "/metadata/labels/kubernetes.io~1bootstrapping").is_empty());
    let is_flow_control =
        text(object, "/metadata/annotations/apf.kubernetes.io~1autoupdate-spec") == "true";
    is_of_system || is_role || is_flow_control || resource.name == "nodes"
}

//! Prints the objects that the rollback of an upgrade deletes or reverts, so that a person can apply
//! them to the previous version.

use std::collections::BTreeSet;

use quorate_proto::backup_objects::Part;
use serde_json::Value;

use super::Sink;
use super::api::{Api, text};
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

/// The objects in kube-flannel of quorate's flannel and kube-router.
const OF_NETWORK: [&str; 4] = ["flannel", "kube-flannel-cfg", "kube-flannel-ds", "kube-router"];
const ROLES_OF_NETWORK: [&str; 2] = ["flannel", "quorate-kube-router"];
const BINDINGS: &str = "clusterrolebindings.rbac.authorization.k8s.io";

/// Returns the names of the ServiceAccounts in kube-system that the controller manager creates.
///
/// These have no label or owner, but the API server binds a role to each one under its name.
pub(super) async fn controller_accounts(
    api: &Api,
    catalogue: &Catalogue,
) -> Result<BTreeSet<String>> {
    let mut accounts = BTreeSet::new();
    let Some(resource) = catalogue.get(BINDINGS) else { return Ok(accounts) };
    let mut bindings = api.list(resource.collection(), None, None);
    while let Some(binding) = bindings.next().await? {
        let account = text(&binding, "/metadata/name").strip_prefix("system:controller:");
        accounts.extend(account.filter(|_| is_bootstrapped(&binding)).map(str::to_owned));
    }
    Ok(accounts)
}

/// Sends a created or changed object of the cluster. `before` has the resources of the backup, and
/// `accounts` is the result of [`controller_accounts`].
pub(super) fn send(
    resource: &Resource,
    object: &Value,
    before: &Catalogue,
    accounts: &BTreeSet<String>,
    sink: Sink<'_>,
) -> Result<()> {
    let is_of_controller = resource.name == "serviceaccounts"
        && text(object, "/metadata/namespace") == "kube-system"
        && accounts.contains(text(object, "/metadata/name"));
    if is_of_controller
        || is_of_release(resource, object)
        || reason_to_omit(resource, object).is_some()
    {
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
            || (namespace.is_empty() && ROLES_OF_NETWORK.contains(&name))
            || is_bootstrapped(object));
    let is_of_network = namespace == "kube-flannel" && OF_NETWORK.contains(&name);
    let is_flow_control =
        text(object, "/metadata/annotations/apf.kubernetes.io~1autoupdate-spec") == "true";
    is_of_system || is_role || is_of_network || is_flow_control || resource.name == "nodes"
}

/// Returns whether the API server creates a role or a binding at its start.
fn is_bootstrapped(object: &Value) -> bool {
    !text(object, "/metadata/labels/kubernetes.io~1bootstrapping").is_empty()
}

//! Recognises the objects that programs create and replace by themselves.

use serde_json::Value;

use super::api::{items, text};
use super::catalogue::Resource;

/// The resources that only record the present state of other things.
const TRANSIENT: [&str; 13] = [
    "certificatesigningrequests.certificates.k8s.io",
    "ciliumendpoints.cilium.io",
    "ciliumidentities.cilium.io",
    "controllerrevisions.apps",
    "csinodes.storage.k8s.io",
    "csistoragecapacities.storage.k8s.io",
    "events",
    "events.events.k8s.io",
    "ipaddresses.networking.k8s.io",
    "ipamblocks.crd.projectcalico.org",
    "ipamhandles.crd.projectcalico.org",
    "leases.coordination.k8s.io",
    "volumeattachments.storage.k8s.io",
];
/// The ConfigMaps in kube-system with which the operators of quorate share their work.
const RECORDS: [&str; 2] = ["quorate-applied", "quorate-runs"];

/// Returns whether all objects of a resource are noise.
pub(super) fn is_transient(resource: &Resource) -> bool {
    TRANSIENT.contains(&resource.name.as_str())
}

/// Returns whether a program manages an object, and creates it again when it is needed.
///
/// An owner alone does not show that: operators own Secrets and claims that they cannot recreate.
pub(super) fn is_generated(resource: &Resource, object: &Value) -> bool {
    let controller = controller(object);
    let has_label = |label: &str| {
        object.pointer("/metadata/labels").is_some_and(|labels| labels.get(label).is_some())
    };
    match resource.name.as_str() {
        "pods" | "replicasets.apps" | "endpointslices.discovery.k8s.io" => controller.is_some(),
        "jobs.batch" => controller == Some("CronJob"),
        // A pod rejects the claim of an ephemeral volume unless it is the owner.
        "persistentvolumeclaims" | "resourceclaims.resource.k8s.io" => controller == Some("Pod"),
        "endpoints" => has_label("endpoints.kubernetes.io/managed-by") || follows_pods(object),
        "apiservices.apiregistration.k8s.io" => {
            has_label("kube-aggregator.kubernetes.io/automanaged")
        }
        "secrets" => text(object, "/type") == "bootstrap.kubernetes.io/token",
        "configmaps" => {
            let name = text(object, "/metadata/name");
            let is_record =
                text(object, "/metadata/namespace") == "kube-system" && RECORDS.contains(&name);
            is_record || name == "kube-root-ca.crt"
        }
        _ => false,
    }
}

/// Returns the kind of the owner that controls an object.
fn controller(object: &Value) -> Option<&str> {
    let mut owners = items(object, "/metadata/ownerReferences").iter();
    let owner = owners.find(|owner| owner.get("controller") == Some(&Value::Bool(true)))?;
    Some(text(owner, "/kind"))
}

/// Before Kubernetes 1.33, only their content distinguishes Endpoints from those of a person.
fn follows_pods(endpoints: &Value) -> bool {
    items(endpoints, "/subsets").iter().all(|subset| {
        let mut addresses =
            items(subset, "/addresses").iter().chain(items(subset, "/notReadyAddresses"));
        addresses.all(|address| text(address, "/targetRef/kind") == "Pod")
    })
}

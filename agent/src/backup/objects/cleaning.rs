//! Removes from an object what the cluster has assigned to it, so that it can be created again.

use serde_json::Value;

use super::addresses;
use super::api::{items, text};
use super::notes::Note;

const ASSIGNED: [&str; 11] = [
    "annotations/deployment.kubernetes.io~1revision",
    "annotations/kubectl.kubernetes.io~1last-applied-configuration",
    "creationTimestamp",
    "deletionGracePeriodSeconds",
    "deletionTimestamp",
    "generateName",
    "generation",
    "managedFields",
    // The garbage collector deletes an object whose owners have other UIDs.
    "ownerReferences",
    "resourceVersion",
    "uid",
];
const CONTROLLER_UID: [&str; 2] = ["controller-uid", "batch.kubernetes.io~1controller-uid"];
const OF_BINDING: [&str; 5] = [
    "pv.kubernetes.io~1bind-completed",
    "pv.kubernetes.io~1bound-by-controller",
    "volume.beta.kubernetes.io~1storage-provisioner",
    "volume.kubernetes.io~1selected-node",
    "volume.kubernetes.io~1storage-provisioner",
];

/// Cleans an object of a resource, and returns what its user has to know.
pub(super) fn clean(resource: &str, object: &mut Value) -> Vec<Note> {
    let mut notes = Vec::new();
    if !items(object, "/metadata/ownerReferences").is_empty() {
        notes.push(Note::OwnerRemoved);
    }
    match resource {
        "services" => notes.extend(service(object)),
        "pods" => notes.extend(pod(object)),
        "jobs.batch" => notes.extend(job(object)),
        "secrets" => notes.extend(token(object)),
        "persistentvolumes" | "persistentvolumeclaims" => {
            for annotation in OF_BINDING {
                remove(object, &format!("/metadata/annotations/{annotation}"));
            }
        }
        _ => {}
    }
    for field in ASSIGNED {
        remove(object, &format!("/metadata/{field}"));
    }
    for pointer in ["/metadata/annotations", "/metadata/labels"] {
        if object.pointer(pointer).and_then(Value::as_object).is_some_and(|map| map.is_empty()) {
            remove(object, pointer);
        }
    }
    remove(object, "/status");
    notes
}

/// Another Service may have got the cluster IP. Node ports stay, because firewalls and external load
/// balancers name them.
fn service(service: &mut Value) -> Vec<Note> {
    let mut notes = Vec::new();
    let address = text(service, "/spec/clusterIP");
    if address != "None" && !was_chosen(service, "clusterIP") {
        // A Service of the type ExternalName has no address.
        notes.extend((!address.is_empty()).then_some(Note::NewClusterIp));
        remove(service, "/spec/clusterIP");
        remove(service, "/spec/clusterIPs");
    }
    notes.extend(addresses::request(service));
    notes
}

fn pod(pod: &mut Value) -> Option<Note> {
    if !was_chosen(pod, "nodeName") {
        remove(pod, "/spec/nodeName");
    }
    // Admission rejects these fields in a new pod, or computes them.
    for field in ["ephemeralContainers", "overhead", "preemptionPolicy", "priority"] {
        remove(pod, &format!("/spec/{field}"));
    }
    ["Never", "OnFailure"].contains(&text(pod, "/spec/restartPolicy")).then_some(Note::RunsAgain)
}

/// A Job that was running at the time of the backup may have finished since, so none starts.
fn job(job: &mut Value) -> Option<Note> {
    if job.pointer("/spec/manualSelector") != Some(&Value::Bool(true)) {
        remove(job, "/spec/selector");
        for label in CONTROLLER_UID {
            remove(job, &format!("/metadata/labels/{label}"));
            remove(job, &format!("/spec/template/metadata/labels/{label}"));
        }
    }
    let was_suspended = job.pointer("/spec/suspend") == Some(&Value::Bool(true));
    set(job, "/spec/suspend", true.into());
    (!was_suspended).then_some(Note::Suspended)
}

/// The token controller deletes a Secret that has the UID of a previous ServiceAccount.
fn token(secret: &mut Value) -> Option<Note> {
    if text(secret, "/type") != "kubernetes.io/service-account-token" {
        return None;
    }
    remove(secret, "/metadata/annotations/kubernetes.io~1service-account.uid");
    remove(secret, "/data/token");
    remove(secret, "/data/ca.crt");
    Some(Note::NewToken)
}

/// Returns whether a client has set a field of the spec. Assigned values have no field manager.
fn was_chosen(object: &Value, field: &str) -> bool {
    let pointer = format!("/fieldsV1/f:spec/f:{field}");
    items(object, "/metadata/managedFields").iter().any(|entry| entry.pointer(&pointer).is_some())
}

/// Removes the field at a JSON pointer, if it exists.
pub(super) fn remove(object: &mut Value, pointer: &str) {
    if let Some((fields, key)) = parent(object, pointer) {
        fields.remove(&key);
    }
}

/// Sets the field at a JSON pointer, if its parent exists.
pub(super) fn set(object: &mut Value, pointer: &str, value: Value) {
    if let Some((fields, key)) = parent(object, pointer) {
        fields.insert(key, value);
    }
}

fn parent<'a>(
    object: &'a mut Value,
    pointer: &str,
) -> Option<(&'a mut serde_json::Map<String, Value>, String)> {
    let (parent, key) = pointer.rsplit_once('/')?;
    Some((object.pointer_mut(parent)?.as_object_mut()?, key.replace("~1", "/")))
}

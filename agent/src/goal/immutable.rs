//! Finds changes of immutable fields by a dry run, and decides what becomes of their object.

use kube::api::{DynamicObject, Patch};
use kube::core::Status;
use quorate_proto::goal::ObjectId;
use serde_json::Value;

use crate::host::Result;
use crate::kubernetes::by_quorate;
use crate::kubernetes::kinds::Located;

/// How the validations of Kubernetes say that only a new object can have a value.
const PHRASES: [&str; 6] = [
    "immutable",
    "may not change",
    "may not be changed",
    "cannot change",
    "are forbidden",
    "can not be less than",
];

/// Kinds of Kubernetes that hold nothing but their manifest.
const STATELESS: [&str; 12] = [
    "CSIDriver",
    "ClusterRoleBinding",
    "ConfigMap",
    "DaemonSet",
    "Deployment",
    "IngressClass",
    "PriorityClass",
    "RoleBinding",
    "RuntimeClass",
    "Secret",
    "Service",
    "StorageClass",
];

/// The result of a dry run.
pub(super) enum Trial {
    /// With the object as it would be.
    Accepted(Box<DynamicObject>),
    /// It is a Job that does not run, and has to be created again for these fields.
    Replaced(String),
    /// With what a person has to do.
    Immutable(String),
    /// It may need another object of the same change.
    Rejected,
}

/// Tries the change of an object. No text has any of its values.
pub(super) async fn trial(
    at: &Located,
    id: &ObjectId,
    found: &DynamicObject,
    wanted: Box<DynamicObject>,
) -> Result<Trial> {
    let stays_suspended = wanted.data.pointer("/spec/suspend") == Some(&Value::Bool(true));
    let dry_run = by_quorate().force().dry_run();
    let fields = match at.api.patch(&id.name, &dry_run, &Patch::Apply(wanted)).await {
        Ok(changed) => return Ok(Trial::Accepted(Box::new(changed))),
        Err(kube::Error::Api(status)) => fields(&status),
        Err(unknown) => return Err(unknown.into()),
    };
    let Some(fields) = fields else { return Ok(Trial::Rejected) };
    let is_job = id.kind == "Job" && id.api_version.starts_with("batch/");
    if is_job && is_at_rest(found, stays_suspended) {
        return Ok(Trial::Replaced(fields));
    }
    let namespace = at.namespace.as_ref().map(|name| format!(" --namespace {name}"));
    let delete = format!(
        "kubectl delete {} {}{}",
        id.kind.to_lowercase(),
        id.name,
        namespace.unwrap_or_default()
    );
    let group = id.api_version.split_once('/').map_or("", |(group, _)| group);
    let is_built_in = !group.contains('.') || group.ends_with(".k8s.io");
    let remedy = match id.kind.as_str() {
        "Job" if is_job => format!("wait until it has ended, or run `{delete}`"),
        "StatefulSet" if is_built_in => {
            format!("set that back, or run `{delete} --cascade=orphan`, which keeps its pods")
        }
        kind if is_built_in && STATELESS.contains(&kind) => {
            format!("set that back, or run `{delete}`, which interrupts what uses it")
        }
        _ => "set that back, since deleting it may lose data".to_owned(),
    };
    Ok(Trial::Immutable(format!("{fields} of {id} cannot change: {remedy}")))
}

/// A Job that a person has suspended is not: its successor would start.
fn is_at_rest(job: &DynamicObject, stays_suspended: bool) -> bool {
    let conditions = job.data.pointer("/status/conditions").and_then(Value::as_array);
    let mut current =
        conditions.into_iter().flatten().filter(|condition| condition["status"] == "True");
    current.any(|condition| match condition["type"].as_str() {
        Some("Complete" | "Failed") => true,
        Some("Suspended") => stays_suspended,
        _ => false,
    })
}

/// Returns the fields of a rejection, if their change is its only reason.
fn fields(status: &Status) -> Option<String> {
    let causes = &status.details.as_ref().filter(|_| status.code == 422)?.causes;
    let is_immutable =
        |message: &str| PHRASES.iter().any(|phrase| reason(message).contains(phrase));
    let mut fields = Vec::from_iter(causes.iter().map(|cause| cause.field.as_str()));
    fields.dedup();
    (!causes.is_empty() && causes.iter().all(|cause| is_immutable(&cause.message)))
        .then(|| fields.join(", "))
}

/// Returns the message of a cause without the structure that it quotes, which may fill a page.
fn reason(message: &str) -> &str {
    message.rsplit_once("}: ").map_or(message, |(_, reason)| reason)
}

/// Returns why the API server has rejected an object.
pub(super) fn rejection(status: &Status) -> String {
    let causes = status.details.iter().flat_map(|details| &details.causes);
    let causes = causes.filter(|cause| !cause.field.is_empty());
    let lines =
        Vec::from_iter(causes.map(|cause| format!("{}: {}", cause.field, reason(&cause.message))));
    if lines.is_empty() { status.message.clone() } else { lines.join("; ") }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rejected(messages: &[&str]) -> Status {
        let causes = Vec::from_iter(
            messages.iter().map(|text| json!({"field": "spec.template", "message": text})),
        );
        serde_json::from_value(json!({"code": 422, "details": {"causes": causes}})).unwrap()
    }

    #[test]
    fn invalid_object_is_not_taken_for_immutable() {
        let changed = r#"Invalid value: core.PodTemplateSpec{Name:"a"}: field is immutable"#;
        assert_eq!(fields(&rejected(&[changed])).unwrap(), "spec.template");
        assert_eq!(rejection(&rejected(&[changed])), "spec.template: field is immutable");
        assert_eq!(fields(&rejected(&[changed, "Required value"])), None);
    }
}

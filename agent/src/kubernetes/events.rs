//! The events of objects, and the messages of Kubernetes as evidence.

use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;
use kube::{Resource, ResourceExt as _};
use quorate_proto::Redactor;

use super::{list, namespaced};
use crate::host::{Host, Result};

/// Most characters of a message. Its end often says what to do.
const MESSAGE: usize = 1_000;

/// Returns a message in one line, without secrets.
pub(crate) fn quoted(message: &str) -> String {
    Redactor::default().text(message).replace('\n', " ").chars().take(MESSAGE).collect()
}

/// Returns the reason and the message of a condition or a state in one line.
pub(crate) fn line(parts: [&Option<String>; 2]) -> String {
    quoted(&Vec::from_iter(parts.into_iter().filter_map(Option::as_deref)).join(": "))
}

/// Returns the events of the object with this UID, the oldest first.
pub(crate) async fn of(host: &dyn Host, namespace: &str, uid: &str) -> Result<Vec<Event>> {
    let own = ListParams::default().fields(&format!("involvedObject.uid={uid}"));
    let mut events = list(namespaced::<Event>(host, namespace).await?, own, Some).await?;
    events.sort_by_key(|event| event.last_timestamp.as_ref().map(|time| time.0));
    Ok(events)
}

/// Returns the events of an object, the oldest first.
pub(crate) async fn about(host: &dyn Host, object: &(impl Resource + Sync)) -> Result<Vec<Event>> {
    of(host, &object.namespace().unwrap_or_default(), &object.uid().unwrap_or_default()).await
}

/// Returns why the API has rejected the last pod of a workload; `None` if it has admitted that.
pub(crate) async fn rejection(
    host: &dyn Host,
    workload: &(impl Resource + Sync),
) -> Result<Option<String>> {
    let is_creation = |event: &Event| {
        matches!(event.reason.as_deref(), Some("FailedCreate" | "SuccessfulCreate"))
    };
    let last = about(host, workload).await?.into_iter().rfind(is_creation);
    let failed = last.filter(|event| event.reason.as_deref() == Some("FailedCreate"));
    Ok(failed.and_then(|event| event.message).as_deref().map(quoted))
}

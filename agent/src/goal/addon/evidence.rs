//! Collects what Kubernetes reports about the workloads of an add-on that is not ready.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::api::{DynamicObject, ListParams};
use kube::core::Selector;
use kube::{Api, ResourceExt as _};
use quorate_proto::goal::ObjectId;
use quorate_proto::in_one_line;
use serde_json::Value;

use super::ready::EXAMINED_PODS;
use super::record::Record;
use crate::host::{Host, Result, within};
use crate::kubernetes::events::{self, quoted};
use crate::kubernetes::kinds::Kinds;
use crate::kubernetes::{full_name, namespaced, pods};

const WORKLOADS: [&str; 4] = ["DaemonSet", "Deployment", "Job", "StatefulSet"];
const DEADLINE: Duration = Duration::from_secs(20);
/// Most lines of a pod's events, so that several workloads fit on a screen.
const EVENTS: usize = 3;

/// Returns the state and the warnings of one failing pod of each workload.
pub(crate) async fn evidence(host: &dyn Host, name: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let why = match within(host, DEADLINE, Box::pin(collect(host, name, &mut lines))).await {
        Some(Ok(())) => return lines,
        Some(Err(error)) => in_one_line(&error),
        None => "the API server is too slow".to_owned(),
    };
    lines.push(format!("cannot examine add-on {name}: {why}"));
    lines
}

async fn collect(host: &dyn Host, name: &str, lines: &mut Vec<String>) -> Result<()> {
    let Some(record) = Record::read(host, name).await? else { return Ok(()) };
    let mut kinds = Kinds::new(host, &record.namespace).await?;
    for id in record.objects.iter().chain(&record.operands) {
        if !WORKLOADS.contains(&id.kind.as_str()) {
            continue;
        }
        let Some(located) = kinds.locate(id).await? else { continue };
        let Some(workload) = located.api.get_opt(&id.name).await? else { continue };
        lines.extend(rejection(host, id, &workload).await?);
        let api = namespaced::<Pod>(host, &workload.namespace().unwrap_or_default()).await?;
        if let Some(pod) = failing_pod(&api, &workload).await? {
            Box::pin(describe(host, &pod, lines)).await?;
        }
    }
    Ok(())
}

/// Returns why a controller cannot create pods. A Deployment has that only as a condition.
async fn rejection(
    host: &dyn Host,
    id: &ObjectId,
    workload: &DynamicObject,
) -> Result<Option<String>> {
    let conditions = workload.data.pointer("/status/conditions").and_then(Value::as_array);
    let is_failure = |condition: &&Value| condition["type"] == "ReplicaFailure";
    let failure = conditions.and_then(|all| all.iter().find(is_failure));
    let why = match failure.and_then(|condition| condition["message"].as_str()) {
        Some(message) => Some(quoted(message)),
        None => events::rejection(host, workload).await?,
    };
    Ok(why.map(|why| format!("{id}: {why}")))
}

/// Returns the newest pod that is not ready: older ones may be of the previous template.
async fn failing_pod(api: &Api<Pod>, workload: &DynamicObject) -> Result<Option<Pod>> {
    let selector = workload.data.pointer("/spec/selector").cloned().unwrap_or_default();
    let selector = serde_json::from_value::<LabelSelector>(selector).ok();
    let selector = selector.and_then(|selector| Selector::try_from(selector).ok());
    let Some(selector) = selector.filter(|selector| !selector.selects_all()) else {
        return Ok(None);
    };
    let some = ListParams::default().labels_from(&selector).limit(EXAMINED_PODS);
    let failing = api.list(&some).await?.into_iter().filter(|pod| {
        !pods::is_serving(pod)
            && !pods::is_terminating(pod)
            && pods::phase(pod) != Some("Succeeded")
    });
    Ok(failing.max_by_key(|pod| pod.creation_timestamp().map(|time| time.0)))
}

async fn describe(host: &dyn Host, pod: &Pod, lines: &mut Vec<String>) -> Result<()> {
    let state = pods::why_unscheduled(pod).or_else(|| pods::problem(pod));
    let node = pods::node(pod).map(|node| format!(" on {node}")).unwrap_or_default();
    lines.push(format!(
        "pod {}{node}: {}",
        full_name(pod),
        state.as_deref().unwrap_or("not ready")
    ));

    let mut warnings = events::about(host, pod).await?;
    warnings.retain(|event| event.type_.as_deref() == Some("Warning"));
    let newest = warnings.iter().skip(warnings.len().saturating_sub(EVENTS));
    lines.extend(
        newest.map(|event| format!("  event {}", events::line([&event.reason, &event.message]))),
    );

    let initial =
        pod.status.iter().flat_map(|status| status.init_container_statuses.iter().flatten());
    let Some(container) = initial.chain(pods::containers(pod)).find(|status| !status.ready) else {
        return Ok(());
    };
    // A log can quote the add-on's keys and passwords, which no filter knows, so it is only named.
    let (namespace, name) = (pod.namespace().unwrap_or_default(), pod.name_any());
    lines.push(format!(
        "  log: kubectl --namespace {namespace} logs {name} --container {}",
        container.name
    ));
    Ok(())
}

//! Goal: the workloads of an installed add-on are ready. Pods on nodes that are not Ready do not
//! count, as another goal checks the nodes.

use std::time::Duration;

use quorate_proto::goal::{AddonReadiness, ObjectId};
use quorate_proto::{Drift, Finding};
use serde_json::Value;

use super::installed::workload;
use super::record::Record;
use crate::goal::cluster::system_pods::shortcoming;
use crate::goal::{Work, wait};
use crate::host::{Host, Result};
use crate::kubernetes::kinds::Kinds;
use crate::kubernetes::nodes;
use crate::kubernetes::workloads::Id;

pub(in crate::goal) async fn check(host: &dyn Host, goal: &AddonReadiness) -> Result<Finding> {
    readiness(host, &goal.name).await
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &AddonReadiness,
) -> Result<()> {
    wait(host, work, &goal.name, Duration::from_secs(goal.timeout_s)).await
}

pub(super) async fn wait(
    host: &dyn Host,
    work: &Work<'_>,
    name: &str,
    timeout: Duration,
) -> Result<()> {
    let record = Record::read(host, name).await?;
    let workloads = record.iter().flat_map(|record| {
        let all = record.objects.iter().chain(&record.operands);
        all.filter_map(|id| workload(id, &record.namespace))
    });
    let watched = Vec::from_iter(workloads.map(|id| Id::watched(&id)));
    let what = format!("add-on {name} is ready");
    wait::watching(watched, || readiness(host, name), host, work, &what, timeout).await
}

async fn readiness(host: &dyn Host, name: &str) -> Result<Finding> {
    let Some(record) = Record::read(host, name).await? else {
        let drift = Drift::new(format!("add-on {name}"), "not installed", "ready");
        return Ok(Finding::from_drifts([drift]));
    };
    let not_ready = nodes::list(host).await?.iter().filter(|node| !node.ready).count();
    let mut kinds = Kinds::new(host, &record.namespace).await?;
    let mut drifts = Vec::new();
    for id in record.objects.iter().chain(&record.operands) {
        let lack = if let Some(workload) = workload(id, &record.namespace) {
            let found = workload.get(host).await?;
            found.map_or_else(|| Some("missing".to_owned()), |it| shortcoming(&it, not_ready))
        } else if ["StatefulSet", "Job"].contains(&id.kind.as_str())
            && let Some(at) = kinds.locate(id).await?
            && let Some(found) = at.api.get_opt(&id.name).await?
        {
            lack(id, found.metadata.generation, &found.data, not_ready)
        } else {
            None
        };
        drifts.extend(lack.map(|found| Drift::new(id.to_string(), found, "ready")));
    }
    Ok(Finding::from_drifts(drifts))
}

/// Returns why a StatefulSet is not ready, or a Job has not succeeded.
fn lack(
    id: &ObjectId,
    generation: Option<i64>,
    object: &Value,
    not_ready: usize,
) -> Option<String> {
    let number = |pointer| object.pointer(pointer).and_then(Value::as_i64);
    if id.kind == "Job" {
        let all = object.pointer("/status/conditions").and_then(Value::as_array);
        let has =
            |kind| all.into_iter().flatten().any(|it| it["type"] == kind && it["status"] == "True");
        let state = if has("Failed") { "failed" } else { "not complete" };
        return (!has("Complete") && !has("Suspended")).then(|| state.to_owned());
    }
    let excused = i64::try_from(not_ready).unwrap_or(i64::MAX);
    let needed = number("/spec/replicas").unwrap_or(1).saturating_sub(excused);
    let is_manual = object.pointer("/spec/updateStrategy/type").is_some_and(|it| it == "OnDelete");
    let held_back = number("/spec/updateStrategy/rollingUpdate/partition").unwrap_or(0);
    let updated = number("/status/updatedReplicas").unwrap_or(0) + held_back;
    if number("/status/observedGeneration") != generation || (updated < needed && !is_manual) {
        return Some("not rolled out yet".to_owned());
    }
    let ready = number("/status/readyReplicas").unwrap_or(0);
    (ready < needed).then(|| format!("{ready} ready"))
}

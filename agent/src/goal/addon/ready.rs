//! Goal: the workloads of an installed add-on are ready, as for `kubectl rollout status`. Pods on
//! nodes that are not Ready do not count, as another goal checks the nodes.

use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams};
use kube::core::Selector;
use quorate_proto::goal::{AddonReadiness, ObjectId};
use quorate_proto::{ActivityKind, Drift, Finding};
use serde_json::Value;

use super::calico;
use super::installed::workload;
use super::record::Record;
use crate::goal::cluster::system_pods::shortcoming;
use crate::goal::{Work, wait};
use crate::host::{Host, Result};
use crate::kubernetes::kinds::Kinds;
use crate::kubernetes::workloads::{Id, Kind, Strategy, Workload};
use crate::kubernetes::{full_name, list, namespaced, nodes, pods, unless_gone};

/// Most pods of a workload among which a reason is sought.
pub(super) const EXAMINED_PODS: u32 = 50;

pub(in crate::goal) async fn check(host: &dyn Host, goal: &AddonReadiness) -> Result<Finding> {
    readiness(host, &goal.name, None).await
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &AddonReadiness,
) -> Result<()> {
    wait(host, work, &goal.name, Duration::from_secs(goal.timeout_s), false).await
}

/// Waits until the add-on is ready. After a change, it also deletes the pods that hold that up.
pub(super) async fn wait(
    host: &dyn Host,
    work: &Work<'_>,
    name: &str,
    timeout: Duration,
    has_changed: bool,
) -> Result<()> {
    let record = Record::read(host, name).await?;
    let workloads = record.iter().flat_map(|record| {
        let all = record.objects.iter().chain(&record.operands);
        all.filter_map(|id| workload(id, &record.namespace))
    });
    let watched = Vec::from_iter(workloads.map(|id| Id::watched(&id)));
    let what = format!("add-on {name} is ready");
    let check = || readiness(host, name, has_changed.then_some(work));
    wait::watching(watched, check, host, work, &what, timeout).await
}

async fn readiness(host: &dyn Host, name: &str, change: Option<&Work<'_>>) -> Result<Finding> {
    let Some(record) = Record::read(host, name).await? else {
        let drift = Drift::new(format!("add-on {name}"), "not installed", "ready");
        return Ok(Finding::from_drifts([drift]));
    };
    let not_ready = nodes::list(host).await?.iter().filter(|node| !node.ready).count();
    let mut kinds = Kinds::new(host, &record.namespace).await?;
    let mut drifts = Vec::new();
    let missing = || Some("missing".to_owned());
    for id in record.objects.iter().chain(&record.operands) {
        let lack = if let Some(workload) = workload(id, &record.namespace) {
            let found = workload.get(host).await?;
            let selector = found.as_ref().map(|it| it.selector.clone());
            let lack = found.map_or_else(missing, |it| lack_of_workload(it, not_ready));
            Box::pin(explained(host, lack, &workload.namespace, selector)).await
        } else if let Some(namespace) = stateful_set(id, &record.namespace) {
            let found = namespaced::<StatefulSet>(host, namespace).await?.get_opt(&id.name).await?;
            let lack = found.as_ref().map_or_else(missing, |it| lack_of_set(it, not_ready));
            if let (Some(work), Some(set), Some(_)) = (change, &found, &lack) {
                Box::pin(delete_stuck_pods(host, work, set)).await?;
            }
            let selector = found.and_then(|it| Some(it.spec?.selector));
            Box::pin(explained(host, lack, namespace, selector)).await
        } else if id.kind == "Job"
            && let Some(at) = kinds.locate(id).await?
            && let Some(found) = at.api.get_opt(&id.name).await?
        {
            lack_of_job(&found.data)
        } else {
            None
        };
        drifts.extend(lack.map(|found| Drift::new(id.to_string(), found, "ready")));
    }
    drifts.extend(Box::pin(calico::lacks(&mut kinds, &record, not_ready == 0)).await?);
    Ok(Finding::from_drifts(drifts))
}

/// Adds to the lack of a workload why one of its pods does not start.
async fn explained(
    host: &dyn Host,
    lack: Option<String>,
    namespace: &str,
    selector: Option<LabelSelector>,
) -> Option<String> {
    let lack = lack?;
    let obstacle = async {
        let selector = Selector::try_from(selector?).ok().filter(|it| !it.selects_all())?;
        let some = ListParams::default().labels_from(&selector).limit(EXAMINED_PODS);
        // The lack stands without its reason.
        let found = namespaced::<Pod>(host, namespace).await.ok()?.list(&some).await.ok()?;
        let mut current =
            found.iter().filter(|it| !pods::is_terminating(it) && !pods::has_ended(it));
        current.find_map(|pod| {
            let why = pods::why_unscheduled(pod).or_else(|| pods::problem(pod))?;
            Some(format!(", and pod {} has {why}", pod.name_any()))
        })
    };
    Some(lack + &obstacle.await.unwrap_or_default())
}

/// Returns the namespace of an object if it is a StatefulSet.
fn stateful_set<'a>(id: &'a ObjectId, namespace: &'a str) -> Option<&'a str> {
    (id.api_version == "apps/v1" && id.kind == "StatefulSet")
        .then(|| id.namespace.as_deref().unwrap_or(namespace))
}

fn lack_of_workload(mut workload: Workload, not_ready: usize) -> Option<String> {
    // kubectl also waits for one that is paused.
    if workload.kind == Kind::Deployment {
        workload.strategy = Strategy::OfController;
    }
    shortcoming(&workload, not_ready)
}

/// Returns the ordinal from which the controller replaces pods; `None` if it replaces none.
fn partition(set: &StatefulSet) -> Option<Option<i32>> {
    let update = set.spec.as_ref().and_then(|it| it.update_strategy.clone()).unwrap_or_default();
    (update.type_.as_deref() != Some("OnDelete"))
        .then(|| update.rolling_update.and_then(|it| it.partition))
}

fn lack_of_set(set: &StatefulSet, not_ready: usize) -> Option<String> {
    let status = set.status.clone().unwrap_or_default();
    let excused = i32::try_from(not_ready).unwrap_or(i32::MAX);
    let replicas = set.spec.as_ref().and_then(|it| it.replicas).unwrap_or(1);
    let needed = replicas.saturating_sub(excused);
    let updated = status.updated_replicas.unwrap_or(0);
    let is_updated = match partition(set) {
        None => true,
        Some(None) if not_ready == 0 => status.current_revision == status.update_revision,
        Some(held_back) => updated + held_back.unwrap_or(0) >= needed,
    };
    if status.observed_generation < set.metadata.generation || !is_updated {
        return Some("not rolled out yet".to_owned());
    }
    let ready = status.ready_replicas.unwrap_or(0);
    (ready < needed).then(|| format!("{ready} ready"))
}

fn lack_of_job(job: &Value) -> Option<String> {
    let all = job.pointer("/status/conditions").and_then(Value::as_array);
    let has =
        |kind| all.into_iter().flatten().any(|it| it["type"] == kind && it["status"] == "True");
    let state = if has("Failed") { "failed" } else { "not complete" };
    (!has("Complete") && !has("Suspended")).then(|| state.to_owned())
}

/// Deletes the pods of a failed roll-out. The controller of a StatefulSet waits until they are
/// ready, also when their template has been corrected.
async fn delete_stuck_pods(host: &dyn Host, work: &Work<'_>, set: &StatefulSet) -> Result<()> {
    let status = set.status.clone().unwrap_or_default();
    if status.observed_generation < set.metadata.generation
        || !matches!(partition(set), Some(None | Some(0)))
    {
        return Ok(());
    }
    let is_stuck = |pod: &Pod| {
        let revision = pod.labels().get("controller-revision-hash");
        let mut containers =
            pod.status.iter().flat_map(|it| it.container_statuses.iter().flatten());
        let cannot_start = pods::phase(pod) == Some("Pending")
            || containers.any(|it| it.state.as_ref().is_some_and(|state| state.waiting.is_some()));
        // A running pod of the revision that has worked may only be recovering.
        pod.owner_references()
            .iter()
            .any(|it| it.kind == "StatefulSet" && it.name == set.name_any())
            && !pods::is_serving(pod)
            && !pods::is_terminating(pod)
            && revision != status.update_revision.as_ref()
            && (cannot_start || revision != status.current_revision.as_ref())
    };
    let api = namespaced::<Pod>(host, &set.namespace().unwrap_or_default()).await?;
    for pod in list(api.clone(), ListParams::default(), |pod| is_stuck(&pod).then_some(pod)).await?
    {
        work.progress.doing(ActivityKind::Own, format!("deleting pod {}", full_name(&pod)));
        unless_gone(api.delete(&pod.name_any(), &DeleteParams::default()).await)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
    use serde::Deserialize as _;

    use super::*;

    #[test]
    fn readiness_agrees_with_kubectl() {
        let answers = include_str!("../../../../tests/kubectl/rollouts.jsonl");
        assert!(answers.lines().count() > 30);
        for line in answers.lines() {
            let answer: Value = serde_json::from_str(line).unwrap();
            let it = &answer["workload"];
            let lack = match it["kind"].as_str().unwrap() {
                "Deployment" => lack_of_workload(Deployment::deserialize(it).unwrap().into(), 0),
                "DaemonSet" => lack_of_workload(DaemonSet::deserialize(it).unwrap().into(), 0),
                _ => lack_of_set(&StatefulSet::deserialize(it).unwrap(), 0),
            };
            assert_eq!(lack.is_none(), answer["complete"] == true, "{line}: {lack:?}");
        }
    }
}

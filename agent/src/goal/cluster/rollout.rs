//! Replaces the pods of a workload that run with an older template or configuration.
//!
//! A DaemonSet with the default strategy follows `updates.maxUnavailable`, and any other workload
//! its own strategy. The controller replaces the pods where it can. quorate does in three cases: for
//! waves of several workers; if nodes that are down use up the controller's limit; and for a new
//! configuration, which without a readiness probe would reach all nodes although its pods exit.

mod hold;
mod state;
mod waves;

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, OwnerReference};
use kube::api::{DeleteParams, ObjectMeta};
use quorate_proto::{ActivityKind, Drift, Finding};
use serde_json::json;

use self::state::Rollout;
use self::waves::Waves;
use super::wave_size;
use crate::goal::Work;
use crate::goal::wait::{self, Timeout};
use crate::host::{ApiServer, Host, HostError, Result};
use crate::kubernetes::watch::Watched;
use crate::kubernetes::workloads::{Id, Kind, Strategy, Workload};
use crate::kubernetes::{namespaced, pods, trial, unless_gone};

/// A new pod is ready in seconds.
const TIMEOUT: Duration = Duration::from_secs(180);
/// How often new pods may fail after they were ready, before any further one is replaced.
const MAX_RELAPSES: usize = 5;

/// Returns when the data of a ConfigMap were written. Labels and annotations do not count.
pub(super) fn written(config_map: &ObjectMeta) -> Option<Timestamp> {
    let has_data = |manager: &&ManagedFieldsEntry| {
        let fields = manager.fields_v1.as_ref().and_then(|fields| fields.0.as_object());
        fields.is_none_or(|fields| fields.keys().any(|key| key != "f:metadata"))
    };
    let managers = config_map.managed_fields.iter().flatten().filter(has_data);
    managers.filter_map(|manager| Some(manager.time.as_ref()?.0)).max()
}

/// Returns the difference if pods have an older template, or started before `written`, or have the
/// token of a deleted ServiceAccount.
pub(super) async fn check(
    host: &dyn Host,
    id: &Id,
    written: Option<Timestamp>,
) -> Result<Option<Drift>> {
    let Some(now) = Rollout::read(host, id, written).await? else { return Ok(None) };
    let what = format!("pods of {}", id.name);
    Ok(if now.left() > 0 {
        Some(Drift::new(what, "run with an older configuration", "restarted").in_use())
    } else {
        now.has_hold.then(|| Drift::new(what, "in an unfinished rollout", "rolled out"))
    })
}

/// Who decides how many pods of a workload are replaced at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// `updates.maxUnavailable`, unless an administrator has edited the workload's strategy.
    OfCluster,
    /// Its manifest or a patch has an `updateStrategy`.
    OfWorkload,
}

impl Pace {
    async fn workers(self, host: &dyn Host) -> Result<usize> {
        if self == Self::OfCluster { wave_size::recorded(host).await } else { Ok(1) }
    }
}

/// Prepares a workload for a change of its objects, after which [`apply`] has to follow.
pub(super) async fn prepare(host: &dyn Host, work: &Work<'_>, id: &Id, pace: Pace) -> Result<()> {
    // The template of a failed rollout may be the one that is rejected, and is about to be reverted.
    if id.get(host).await?.is_some_and(|workload| workload.strategy != Strategy::Held) {
        require_admission(host, id).await?;
    }
    if pace == Pace::OfWorkload {
        // Afterwards, an `OnDelete` of its manifest would look like a hold.
        hold::release(host, work, id).await?;
    } else if pace.workers(host).await? > 1 {
        hold::take(host, work, id).await?;
    }
    Ok(())
}

/// Replaces these pods. Their successors have to be ready before the next ones go.
pub(super) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    id: &Id,
    written: Option<Timestamp>,
    pace: Pace,
) -> Result<()> {
    Box::pin(replace_pods(host, work, id, written, pace)).await?;
    hold::release(host, work, id).await
}

async fn replace_pods(
    host: &dyn Host,
    work: &Work<'_>,
    id: &Id,
    written: Option<Timestamp>,
    pace: Pace,
) -> Result<()> {
    let read = || Rollout::read(host, id, written);
    let Some(first) = read().await?.filter(|now| now.left() > 0) else {
        return Ok(());
    };
    if first.strategy == Strategy::OfController && !first.is_rolling() {
        require_admission(host, id).await?;
        // As `kubectl rollout restart`, and a repetition changes nothing.
        let restart =
            json!({"quorate.dev/configured-at": first.written.map(|time| time.to_string())});
        id.patch(host, json!({"spec": {"template": {"metadata": {"annotations": restart}}}}))
            .await?;
    }
    let workers = pace.workers(host).await?;
    let has_waves = workers > 1 && matches!(first.strategy, Strategy::Default | Strategy::Held);
    let waves = if has_waves { Waves::read(host).await? } else { Waves::default() };
    let timeout = Timeout::SinceProgress(TIMEOUT + first.stable_after);
    let what = format!("the new pods of {} are ready", id.name);
    let (mut left, mut relapses) = (first.left(), 0);
    while relapses < MAX_RELAPSES {
        let advanced = async || {
            let stalled = read().await?.filter(|now| now.left() >= left);
            Ok(Finding::from_drifts(stalled.iter().flat_map(Rollout::obstacles)))
        };
        let watched = vec![Watched::all::<Pod>(first.selection.clone()).within(&id.namespace)];
        wait::watching(watched, advanced, host, work, &what, timeout).await?;
        let was_clear = read().await?.is_some_and(|now| now.obstacles().is_empty());
        if was_clear {
            host.pause(first.stable_after).await;
        }
        let Some(now) = read().await? else { return Ok(()) };
        relapses = if now.left() < left { 0 } else { relapses + 1 };
        left = now.left();
        if !was_clear || !now.obstacles().is_empty() {
            continue;
        }
        if left == 0 {
            return Ok(());
        }
        require_admission(host, id).await?;
        let due = now.due(&waves, workers);
        let wave = format!("replacing {} of {left} remaining pods of {}", due.len(), id.name);
        work.progress.doing(ActivityKind::Own, wave);
        remove(host, id, &now, &due).await?;
    }
    Err(HostError::Refused(format!(
        "the new pods of {id} fail after their start, and {left} former ones keep running: read \
         their log with `kubectl logs --previous`, and correct cluster.yaml"
    )))
}

async fn remove(host: &dyn Host, id: &Id, now: &Rollout, due: &[&str]) -> Result<()> {
    let api = namespaced::<Pod>(host, &id.namespace).await?;
    let deletes = now.strategy == Strategy::Held && now.changes_template();
    for pod in due {
        if deletes {
            // quorate stands in for the controller, which no PodDisruptionBudget stops.
            unless_gone(api.delete(pod, &DeleteParams::default()).await)?;
        } else {
            pods::evict(host, &id.namespace, pod).await?;
        }
    }
    Ok(())
}

/// Requires that the API server would create a new pod of a workload, before a former one goes.
pub(super) async fn require_admission(host: &dyn Host, id: &Id) -> Result<()> {
    let workload = id.get(host).await?.filter(|it| it.strategy != Strategy::Manual);
    let Some(Workload { kind, metadata, template, .. }) = workload else { return Ok(()) };
    let owner_kind = match kind {
        Kind::DaemonSet => "DaemonSet",
        Kind::Deployment => "ReplicaSet",
    };
    let owner = OwnerReference {
        api_version: "apps/v1".to_owned(),
        kind: owner_kind.to_owned(),
        name: id.name.clone(),
        uid: metadata.uid.unwrap_or_default(),
        controller: Some(true),
        block_owner_deletion: None,
    };
    let metadata = ObjectMeta {
        generate_name: Some(format!("{}-", id.name)),
        owner_references: Some(vec![owner]),
        ..template.metadata.unwrap_or_default()
    };
    let pod = Box::new(Pod { metadata, spec: template.spec, status: None });
    let client = host.client(&ApiServer::Own).await?;
    match trial::create(&client, kind, &id.namespace, &pod).await.map_err(Into::into) {
        // Other objections concern the present template, or a quota that the former pod uses up.
        Err(HostError::Refused(why)) if why.contains("webhook") || why.contains("Policy") => Err(
            HostError::Refused(format!("{id} keeps its pods, because it cannot create any: {why}")),
        ),
        Ok(()) | Err(HostError::Refused(_)) => Ok(()),
        Err(unknown) => Err(unknown),
    }
}

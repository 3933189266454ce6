//! Replaces the pods that run with an older template or configuration.
//!
//! `kubectl rollout restart` would wait for nodes that are down, and the DaemonSet would not
//! restart the pods of others meanwhile.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_proto::{ActivityKind, Drift, Finding};
use serde_json::Value;

use super::read;
use crate::goal::{Work, wait};
use crate::host::{Host, Result};

/// A new pod is ready in seconds.
const TIMEOUT: Duration = Duration::from_secs(180);
/// A container that rejects its configuration exits in a second. Without a readiness probe, its pod
/// is ready until then.
const STABLE_AFTER: Duration = Duration::from_secs(3);
/// One in this number of pods is replaced at the same time, and at least one.
const PART: usize = 10;

/// Returns the names of the workload's pods that have an older template, or started before the last
/// change of a ConfigMap, except those of nodes that are not Ready. `selector` is part of a URL.
pub(super) async fn outdated(
    host: &dyn Host,
    workload: &Value,
    config_maps: &[Value],
    namespace: &str,
    selector: &str,
) -> Result<BTreeSet<String>> {
    if is_manual(workload) {
        return Ok(BTreeSet::new());
    }
    let fields = |map: &Value| map.pointer("/metadata/managedFields")?.as_array().cloned();
    let fields: Vec<Value> = config_maps.iter().filter_map(fields).flatten().collect();
    let written =
        fields.iter().filter(|it| has_data(it)).map(|field| read::text(field, "/time")).max();
    let is_older = |pod: &Value| {
        let started = read::text(pod, "/status/startTime");
        // RFC 3339 in UTC sorts as text.
        !started.is_empty() && written.is_some_and(|written| started < written)
    };
    let mut pods = read::pods(host, namespace, selector).await?;
    pods.retain(|pod| is_older(pod) || has_older_template(pod, workload));
    Ok(live(host, pods).await?.iter().map(name).collect())
}

/// Returns whether the administrator replaces the pods of a DaemonSet.
pub(super) fn is_manual(workload: &Value) -> bool {
    read::text(workload, "/spec/updateStrategy/type") == "OnDelete"
}

/// Returns whether a manager of a ConfigMap has written more than labels and annotations.
fn has_data(manager: &Value) -> bool {
    let fields = manager.get("fieldsV1").and_then(Value::as_object);
    fields.is_none_or(|fields| fields.keys().any(|key| key != "f:metadata"))
}

/// Returns whether a pod has an older template than its DaemonSet. The images do not show it,
/// because webhooks may change them.
fn has_older_template(pod: &Value, daemon_set: &Value) -> bool {
    let current =
        read::text(daemon_set, "/metadata/annotations/deprecated.daemonset.template.generation");
    let found = read::text(pod, "/metadata/labels/pod-template-generation");
    !current.is_empty() && !found.is_empty() && found != current
}

/// Deletes the pods that `older` returns, a few at a time. The pods that replace them have to be
/// ready before the next ones are deleted.
pub(super) async fn replace<F>(
    host: &dyn Host,
    work: &Work<'_>,
    path: &str,
    namespace: &str,
    selector: &str,
    older: impl Fn() -> F + Send,
) -> Result<()>
where
    F: Future<Output = Result<BTreeSet<String>>> + Send,
{
    let workload = path.rsplit('/').next().unwrap_or(path);
    let what = format!("the new pods of {workload} are ready");
    let mut wanted = 0;
    loop {
        let older = older().await?;
        if older.is_empty() && wanted == 0 {
            return Ok(());
        }
        // Also at the start, because a former change may have failed.
        let serving = || new_pods(host, namespace, selector, &older, wanted);
        wait::until(serving, host, work, &what, TIMEOUT).await?;
        if wanted > 0 {
            host.pause(STABLE_AFTER).await;
            if !serving().await?.is_satisfied() {
                wait::until(serving, host, work, &what, TIMEOUT).await?;
            }
        }
        if older.is_empty() {
            return Ok(());
        }
        let exist = || none_missing(host, path, namespace, selector);
        wait::until(exist, host, work, &format!("all pods of {workload} exist"), TIMEOUT).await?;
        let all = pods(host, namespace, selector).await?;
        let (ready, unready): (Vec<_>, Vec<_>) = all
            .iter()
            .filter(|pod| older.contains(&name(pod)))
            .partition(|pod| read::is_ready(pod));
        // The DaemonSet may have replaced some of the older pods itself.
        let newer = all.len() - ready.len() - unready.len();
        let part = ready.into_iter().take((all.len() / PART).max(1));
        let part: Vec<String> = unready.into_iter().chain(part).map(name).collect();
        work.progress.doing(ActivityKind::Own, format!("deleting pod {}", part.join(", ")));
        for pod in &part {
            read::delete(host, &format!("/api/v1/namespaces/{namespace}/pods/{pod}")).await?;
        }
        wanted = newer + part.len();
    }
}

/// Returns whether a workload has all its pods. If a webhook or a quota prevents new ones, each
/// repeated run would otherwise delete more.
async fn none_missing(
    host: &dyn Host,
    path: &str,
    namespace: &str,
    selector: &str,
) -> Result<Finding> {
    let workload = read::get(host, path).await?.unwrap_or_default();
    let wanted = ["/status/desiredNumberScheduled", "/spec/replicas"]
        .iter()
        .find_map(|at| usize::try_from(workload.pointer(at)?.as_u64()?).ok());
    // Ended pods count: those of a node that was shut down are not replaced.
    let pods = format!("/api/v1/namespaces/{namespace}/pods?labelSelector={selector}");
    let found = read::list(host, &pods).await?.len();
    let drift = |wanted| Drift::new("pods", format!("{found} of {wanted}"), "all");
    Ok(Finding::from_drifts(wanted.filter(|wanted| found < *wanted).map(drift)))
}

/// Returns whether there are this number of pods beside the older ones, and all of them are ready.
async fn new_pods(
    host: &dyn Host,
    namespace: &str,
    selector: &str,
    older: &BTreeSet<String>,
    wanted: usize,
) -> Result<Finding> {
    let mut pods = pods(host, namespace, selector).await?;
    pods.retain(|pod| !older.contains(&name(pod)));
    let all = pods.len().max(wanted);
    let ready = pods.iter().filter(|pod| read::is_ready(pod)).count();
    let drift = Drift::new("new pods", format!("{ready} ready"), format!("{all} ready"));
    Ok(Finding::from_drifts((ready < all).then_some(drift)))
}

async fn pods(host: &dyn Host, namespace: &str, selector: &str) -> Result<Vec<Value>> {
    live(host, read::pods(host, namespace, selector).await?).await
}

/// Retains the pods on nodes that are Ready, except those that are terminating.
async fn live(host: &dyn Host, mut pods: Vec<Value>) -> Result<Vec<Value>> {
    if pods.is_empty() {
        return Ok(pods);
    }
    let nodes = read::nodes(host).await?;
    let ready: BTreeSet<&str> =
        nodes.iter().filter(|node| node.ready).map(|node| node.name.as_str()).collect();
    pods.retain(|pod| {
        ready.contains(read::text(pod, "/spec/nodeName"))
            && pod.pointer("/metadata/deletionTimestamp").is_none()
    });
    Ok(pods)
}

fn name(pod: &Value) -> String {
    read::text(pod, "/metadata/name").to_owned()
}

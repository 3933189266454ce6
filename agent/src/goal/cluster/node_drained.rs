//! Goal: Kubernetes schedules no pods on a node, and those that can run elsewhere do.

use std::time::Duration;

use quorate_proto::goal::{Drain, DrainPurpose, Evictions};
use quorate_proto::{ActivityKind, Drift, Finding};
use serde_json::{Value, json};

use super::evictions::{self, Obstacles};
use super::node_scheduling::{EVICTING, annotation, is_cordoned, maintained, set, unknown_node};
use super::{kubectl, read};
use crate::facts::{FOR_CHANGE, FOR_MAINTENANCE};
use crate::goal::{Work, wait};
use crate::host::{Host, HostError, Result};

/// How much longer kubectl may run.
const MARGIN: Duration = Duration::from_secs(60);
/// Most drains end earlier.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Ends the wait for a pod soon after its grace period, because a finalizer may keep its object.
const SKIP_DELETED: &str = "--skip-wait-for-delete-timeout=15";
/// The taint of an unschedulable node.
const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

pub(super) async fn check(host: &dyn Host, drain: &Drain) -> Result<Finding> {
    let Drain { node, purpose, .. } = drain;
    let returns = *purpose == DrainPurpose::Change;
    let Some(object) = read::node(host, node).await? else {
        // Its kubelet registers it again after the change.
        return if returns { Ok(Finding::Satisfied) } else { unknown_node(host, node).await };
    };
    let pods = pods_of(host, drain).await?;
    let evicted: Vec<&Value> = pods.iter().filter(|pod| is_evicted(pod)).collect();
    let Obstacles { objection, waits } = evictions::judge(host, drain, &evicted).await?;
    if let Some(why) = objection {
        return Ok(Finding::Refused { why });
    }
    let pods = evicted.into_iter().filter(|pod| !has_returned(pod, &object)).count();
    let mut drifts = Vec::new();
    if !is_cordoned(&object) {
        drifts.push(Drift::new(format!("unschedulable of node {node}"), "false", "true"));
    }
    if pods > 0 {
        drifts.push(Drift::new(format!("pods on {node} that can move"), pods.to_string(), "0"));
        drifts.extend(waits);
    }
    drifts.extend(annotation(&object, node, value(drain, &object)).filter(|_| !returns));
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, drain: &Drain) -> Result<()> {
    let Drain { node, purpose, evictions, .. } = drain;
    let Some(object) = read::node(host, node).await? else {
        return Ok(());
    };
    // A node that a person has cordoned stays so.
    if !is_cordoned(&object) || *purpose != DrainPurpose::Change {
        set(host, work, node, true, value(drain, &object)).await?;
    }
    let pods = pods_of(host, drain).await?;
    let tolerant = pods.iter().filter(|pod| is_evicted(pod) && returns_to_drained(pod));
    let tolerant = Vec::from_iter(tolerant.map(|pod| read::text(pod, "/metadata/uid"))).join(",");
    let patch = json!({"metadata": {"annotations": {EVICTING: tolerant}}});
    kubectl::patch_node(host, work, node, &patch).await?;
    match move_pods(host, work, drain, *evictions, None).await {
        Err(HostError::Failed { output, .. })
            if evictions.delete_after_timeout && has_timed_out(&output) =>
        {
            let deletion = Evictions { force: evictions.force, ..Evictions::DEFAULT };
            move_pods(
                host,
                work,
                drain,
                Evictions { disable_eviction: true, ..deletion },
                Some(SKIP_DELETED),
            )
            .await
        }
        moved => moved,
    }
}

async fn pods_of(host: &dyn Host, Drain { node, .. }: &Drain) -> Result<Vec<Value>> {
    read::list(host, &format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{node}")).await
}

/// Runs `kubectl drain`.
async fn move_pods(
    host: &dyn Host,
    work: &Work<'_>,
    drain: &Drain,
    evictions: Evictions,
    option: Option<&str>,
) -> Result<()> {
    let node = drain.node.as_str();
    work.progress.doing(ActivityKind::Own, format!("kubectl drain {node}"));
    let timeout = format!("--timeout={}s", evictions.timeout_s);
    let deadline = Duration::from_secs(evictions.timeout_s).saturating_add(MARGIN);
    let mut args = vec!["drain", node, "--ignore-daemonsets", "--delete-emptydir-data", &timeout];
    args.extend(evictions.options().chain(option));
    tokio::select! {
        drained = kubectl::run(host, work, &args, Vec::new(), deadline) => drained,
        () = report_obstacles(host, work, drain, deadline) => Ok(()),
    }
}

/// Returns whether kubectl stopped waiting for pods, as opposed to losing the API server.
fn has_timed_out(output: &[String]) -> bool {
    let reasons = ["global timeout reached", "context deadline"];
    output.iter().any(|line| reasons.iter().any(|reason| line.contains(reason)))
}

/// Returns the value of the annotation, which says who uncordons the node.
fn value<'a>(drain: &Drain, object: &'a Value) -> Option<&'a str> {
    match drain.purpose {
        DrainPurpose::Request => maintained(object),
        DrainPurpose::Change => Some(FOR_CHANGE),
        DrainPurpose::Maintenance => Some(FOR_MAINTENANCE),
    }
}

/// Reports the pods that have not moved yet, and the budgets that prevent it. Never ends.
async fn report_obstacles(host: &dyn Host, work: &Work<'_>, drain: &Drain, deadline: Duration) {
    let found = async || {
        host.pause(REPORT_INTERVAL).await;
        check(host, drain).await
    };
    let what = format!("the pods of {} have moved", drain.node);
    // The result of kubectl counts.
    wait::until(found, host, work, &what, deadline).await.ok();
    std::future::pending::<()>().await;
}

/// Returns whether `kubectl drain --ignore-daemonsets` evicts a pod.
fn is_evicted(pod: &Value) -> bool {
    let is_static = pod.pointer("/metadata/annotations/kubernetes.io~1config.mirror").is_some();
    !is_static
        && !read::has_ended(pod)
        && !read::owners(pod).any(|owner| read::text(owner, "/kind") == "DaemonSet")
}

/// Returns whether a pod came to the node after its drain began. kubectl leaves it, too.
fn has_returned(pod: &Value, node: &Value) -> bool {
    let before = node.pointer("/metadata/annotations").and_then(|all| all.get(EVICTING)?.as_str());
    let uid = read::text(pod, "/metadata/uid");
    returns_to_drained(pod)
        && is_cordoned(node)
        && before.is_some_and(|uids| uids.split(',').all(|it| it != uid))
}

/// Returns whether Kubernetes may create an evicted pod again on the drained node.
fn returns_to_drained(pod: &Value) -> bool {
    let tolerations = pod.pointer("/spec/tolerations").and_then(Value::as_array);
    tolerations.into_iter().flatten().any(|toleration| {
        let [key, effect] = ["/key", "/effect"].map(|path| read::text(toleration, path));
        ["", UNSCHEDULABLE].contains(&key) && ["", "NoSchedule"].contains(&effect)
    })
}

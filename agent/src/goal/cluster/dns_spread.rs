//! Goal: the pods of CoreDNS run on more than one node.
//!
//! They are scheduled as soon as the first node is Ready, and stay there. If that node failed, the
//! cluster would lose its DNS.

use std::time::Duration;

use quorate_proto::{ActivityKind, Drift, Finding};
use serde_json::Value;

use super::read;
use crate::goal::{Work, wait};
use crate::host::{Host, Result};

const PODS: &str = "/api/v1/namespaces/kube-system/pods";
/// Scheduling takes a second, and every node has the image.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Taints that kubeadm's CoreDNS tolerates.
const TOLERATED: [&str; 2] = ["node-role.kubernetes.io/control-plane", "CriticalAddonsOnly"];
/// The node controller removes this taint some seconds after a node has become Ready.
const NOT_READY: &str = "node.kubernetes.io/not-ready";

pub(super) async fn check(host: &dyn Host) -> Result<Finding> {
    let pods = pods(host).await?;
    let drift = match common_node(&pods) {
        Some(node) if has_other_node(host, node, Some(NOT_READY)).await? => {
            let found = format!("all {} on {node}", pods.len());
            Some(Drift::new("pods of CoreDNS", found, "on more than one node"))
        }
        Some(_) | None => None,
    };
    Ok(Finding::from_drifts(drift))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>) -> Result<()> {
    if check(host).await?.is_satisfied() {
        return Ok(());
    }
    let before = pods(host).await?;
    let Some(node) = common_node(&before) else { return Ok(()) };
    let schedulable = async || {
        let found = has_other_node(host, node, None).await?;
        let drift = Drift::new("other nodes", format!("tainted with {NOT_READY}"), "schedulable");
        Ok(Finding::from_drifts((!found).then_some(drift)))
    };
    wait::until(schedulable, host, work, "another node accepts pods", TIMEOUT).await?;
    // The pod that is to remain may have failed during the wait.
    let shared = pods(host).await?;
    if common_node(&shared) != Some(node) {
        return Ok(());
    }
    // kubeadm's Deployment prefers a node that has no such pod.
    for pod in shared.iter().skip(1) {
        let name = read::text(pod, "/metadata/name");
        work.progress.doing(ActivityKind::Own, format!("deleting pod {name}"));
        read::delete(host, &format!("{PODS}/{name}")).await?;
    }
    let elsewhere = async || {
        let other = |pod: &Value| is_serving(pod) && read::text(pod, "/spec/nodeName") != node;
        let found = pods(host).await?.iter().any(other);
        let drift = Drift::new("pods of CoreDNS on other nodes", "none ready", "one");
        Ok(Finding::from_drifts((!found).then_some(drift)))
    };
    let what = "CoreDNS runs on more than one node";
    wait::until(elsewhere, host, work, what, TIMEOUT).await
}

async fn pods(host: &dyn Host) -> Result<Vec<Value>> {
    read::pods(host, "kube-system", "k8s-app%3Dkube-dns").await
}

/// Returns the node of the pods if there are several and all of them are on the same node.
///
/// Returns `None` while a pod starts or terminates, so that one ready pod always remains, and if a
/// node selector or node affinity binds the pods.
fn common_node(pods: &[Value]) -> Option<&str> {
    let is_pinned = |pod: &Value| {
        let selector = pod.pointer("/spec/nodeSelector").and_then(Value::as_object);
        selector.is_some_and(|labels| labels.keys().any(|label| label != "kubernetes.io/os"))
            || pod.pointer("/spec/affinity/nodeAffinity").is_some()
    };
    let node = read::text(pods.first()?, "/spec/nodeName");
    let is_settled = |pod: &Value| {
        read::text(pod, "/spec/nodeName") == node && is_serving(pod) && !is_pinned(pod)
    };
    (pods.len() > 1 && pods.iter().all(is_settled)).then_some(node)
}

fn is_serving(pod: &Value) -> bool {
    read::is_ready(pod) && pod.pointer("/metadata/deletionTimestamp").is_none()
}

/// Returns whether another node can run a pod of CoreDNS, apart from the taint `ignored`.
async fn has_other_node(host: &dyn Host, node: &str, ignored: Option<&str>) -> Result<bool> {
    let nodes = read::nodes(host).await?;
    for other in nodes.iter().filter(|other| other.ready && other.name != node) {
        let object = read::node(host, &other.name).await?;
        if object.is_some_and(|object| is_schedulable(&object, ignored)) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_schedulable(node: &Value, ignored: Option<&str>) -> bool {
    let taints = node.pointer("/spec/taints").and_then(Value::as_array);
    let repels = |taint: &Value| {
        let key = read::text(taint, "/key");
        read::text(taint, "/effect") != "PreferNoSchedule"
            && !TOLERATED.contains(&key)
            && ignored != Some(key)
    };
    node.pointer("/spec/unschedulable") != Some(&Value::Bool(true))
        && !taints.into_iter().flatten().any(repels)
}

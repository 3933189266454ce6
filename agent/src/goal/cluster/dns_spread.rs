//! Goal: the pods of CoreDNS run on more than one node.
//!
//! They are scheduled as soon as the first node is Ready, and stay there. If that node failed, the
//! cluster would lose its DNS.

use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, Pod, PodSpec};
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::rollout;
use crate::goal::{Work, wait};
use crate::host::{Host, HostError, Result};
use crate::kubernetes::watch::Watched;
use crate::kubernetes::workloads::Id;
use crate::kubernetes::{Pages, SYSTEM, all, list, namespaced, nodes, pods};

/// Scheduling takes a second, and every node has the image.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Taints that kubeadm's CoreDNS tolerates.
const TOLERATED: [&str; 2] = [nodes::CONTROL_PLANE, "CriticalAddonsOnly"];
/// The node controller removes this taint some seconds after a node has become Ready.
const NOT_READY: &str = "node.kubernetes.io/not-ready";

pub(super) async fn check(host: &dyn Host) -> Result<Finding> {
    let pods = pods::live_dns(host).await?;
    let drift = match common_node(&pods) {
        Some(node) if has_other_node(host, &[node], Some(NOT_READY)).await? => {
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
    let before = pods::live_dns(host).await?;
    let Some(node) = common_node(&before) else { return Ok(()) };
    let schedulable = async || {
        // The scheduler also avoids a node on which a pod of CoreDNS terminates.
        let terminating = terminating_pods(host).await?;
        let avoided: Vec<&str> = terminating.iter().filter_map(pods::node).chain([node]).collect();
        let found = has_other_node(host, &avoided, None).await?;
        let obstacle = format!("tainted with {NOT_READY}, or with a terminating pod of CoreDNS");
        let drift = Drift::new("other nodes", obstacle, "schedulable");
        Ok(Finding::from_drifts((!found).then_some(drift)))
    };
    let dns_pods = || Watched::all::<Pod>(pods::of_dns()).within(SYSTEM);
    let watched = vec![Watched::all::<Node>(ListParams::default()), dns_pods()];
    let what = "another node accepts pods";
    match wait::watching(watched, schedulable, host, work, what, TIMEOUT).await {
        // A pod that never ends must not fail the run, as its node has fewer pods than this one.
        Err(HostError::WaitTimeout(_)) if has_other_node(host, &[node], None).await? => {}
        waited => waited?,
    }
    // The pod that is to remain may have failed during the wait.
    let shared = pods::live_dns(host).await?;
    if common_node(&shared) != Some(node) {
        return Ok(());
    }
    rollout::require_admission(host, &Id::coredns()).await?;
    // kubeadm's Deployment prefers a node that has no such pod.
    for pod in shared.iter().skip(1) {
        let name = pod.name_any();
        work.progress.doing(ActivityKind::Own, format!("evicting pod {name}"));
        pods::evict(host, SYSTEM, &name).await?;
    }
    let elsewhere = async || {
        let other = |pod: &Pod| pods::is_serving(pod) && pods::node(pod) != Some(node);
        let found = pods::live_dns(host).await?.iter().any(other);
        let drift = Drift::new("pods of CoreDNS on other nodes", "none ready", "one");
        Ok(Finding::from_drifts((!found).then_some(drift)))
    };
    let what = "CoreDNS runs on more than one node";
    wait::watching(vec![dns_pods()], elsewhere, host, work, what, TIMEOUT).await
}

/// After a rollout, the last former pod terminates for some seconds.
async fn terminating_pods(host: &dyn Host) -> Result<Vec<Pod>> {
    let terminating = |pod| (pods::is_terminating(&pod) && !pods::has_ended(&pod)).then_some(pod);
    list(namespaced(host, SYSTEM).await?, pods::of_dns(), terminating).await
}

/// Returns the node of the pods if there are several and all of them are on the same node.
///
/// Returns `None` while a pod starts, so that one ready pod always remains, and if a node selector
/// or node affinity binds the pods.
fn common_node(pods: &[Pod]) -> Option<&str> {
    let is_pinned = |spec: &PodSpec| {
        spec.node_selector.iter().flatten().any(|(label, _)| label != "kubernetes.io/os")
            || spec.affinity.as_ref().is_some_and(|affinity| affinity.node_affinity.is_some())
    };
    let node = pods::node(pods.first()?)?;
    let is_settled = |pod: &Pod| {
        pods::node(pod) == Some(node) && pods::is_serving(pod) && !pod.spec.iter().any(is_pinned)
    };
    (pods.len() > 1 && pods.iter().all(is_settled)).then_some(node)
}

/// Returns whether a node besides `nodes` can run a pod of CoreDNS, apart from the taint `ignored`.
async fn has_other_node(host: &dyn Host, nodes: &[&str], ignored: Option<&str>) -> Result<bool> {
    let is_other = |node: &Node| !nodes.contains(&node.name_any().as_str());
    let mut pages = Pages::<Node>::of(all(host).await?, ListParams::default());
    while let Some(page) = pages.next().await? {
        if page.iter().any(|other| is_other(other) && is_schedulable(other, ignored)) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_schedulable(node: &Node, ignored: Option<&str>) -> bool {
    let mut taints = nodes::repelling_taints(node).map(|taint| taint.key.as_str());
    nodes::is_ready(node)
        && !nodes::is_cordoned(node)
        && taints.all(|key| TOLERATED.contains(&key) || ignored == Some(key))
}

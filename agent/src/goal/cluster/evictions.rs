//! What a drain will meet when it evicts pods.

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt as _;
use kube::api::ListParams;
use kube::core::{Selector, SelectorExt as _};
use quorate_proto::Drift;
use quorate_proto::goal::Drain;

use crate::host::{ApiServer, Host, Result};
use crate::kubernetes::{all, full_name, list, nodes, pods};

/// Most pods in one message.
const PODS: usize = 5;

/// The obstacles for a drain.
#[derive(Debug, Default)]
pub(super) struct Obstacles {
    /// Why the drain would fail, before anything is changed.
    pub(super) objection: Option<String>,
    /// The pods that the drain waits for, each with what holds it.
    pub(super) waits: Vec<Drift>,
}

/// Judges the pods that a drain evicts.
pub(super) async fn judge(host: &dyn Host, drain: &Drain, pods: &[Pod]) -> Result<Obstacles> {
    // A kubelet may not read budgets.
    let meets_budgets =
        !drain.evictions.disable_eviction && nodes::server(host).await? == ApiServer::Own;
    let mut budgets = Vec::new();
    if meets_budgets && !pods.is_empty() {
        let relevant = |budget| pods.iter().any(|pod| protects(&budget, pod)).then_some(budget);
        budgets = list(all(host).await?, ListParams::default(), relevant).await?;
    }
    let (mut reasons, mut waits) = (Vec::new(), Vec::new());
    for pod in pods {
        let name = full_name(pod);
        let budgets = Vec::from_iter(budgets.iter().filter(|budget| protects(budget, pod)));
        if !drain.evictions.force && !has_controller(pod) && !pods::has_ended(pod) {
            reasons.push(format!("{name} has no controller that replaces it"));
        } else if budgets.len() > 1 {
            let why = "has several PodDisruptionBudgets, which Kubernetes does not support";
            reasons.push(format!("{name} {why}"));
        }
        waits.extend(hold(pod, &budgets).map(|by| Drift::new(format!("pod {name}"), by, "moved")));
    }
    // Progress shows the first ones, and those that are held sort before the others.
    waits.sort_by(|one, other| one.found.cmp(&other.found));
    Ok(Obstacles { objection: objection(drain, reasons), waits })
}

/// Returns what keeps a pod on its node.
pub(super) fn hold(pod: &Pod, budgets: &[&PodDisruptionBudget]) -> Option<String> {
    if !pods::is_terminating(pod) {
        let full = budgets.iter().find(|it| it.status.iter().all(|it| it.disruptions_allowed == 0));
        return Some(format!("held by PodDisruptionBudget {}", full?.name_any()));
    }
    let grace_s = pod.metadata.deletion_grace_period_seconds.unwrap_or(0);
    Some(match pod.finalizers() {
        [] => format!("terminating within {grace_s} s"),
        finalizers => format!("held by the finalizer {}", finalizers.join(", ")),
    })
}

fn objection(drain: &Drain, mut reasons: Vec<String>) -> Option<String> {
    let more = reasons.len().saturating_sub(PODS);
    reasons.truncate(PODS);
    reasons.extend((more > 0).then(|| format!("{more} more pods")));
    (!reasons.is_empty()).then(|| {
        format!(
            "node {} cannot be drained: {}. Delete these pods or change their budgets, or run \
             `quorate upgrade` or `quorate node drain` with --force to delete pods without a \
             controller, or with --disable-eviction to ignore PodDisruptionBudgets",
            drain.node,
            reasons.join(", "),
        )
    })
}

fn has_controller(pod: &Pod) -> bool {
    pod.owner_references().iter().any(|owner| owner.controller == Some(true))
}

/// Kubernetes evicts a pod without its budget if it has not started, or is ending.
fn protects(budget: &PodDisruptionBudget, pod: &Pod) -> bool {
    let selector = || Selector::try_from(budget.spec.as_ref()?.selector.clone()?).ok();
    budget.metadata.namespace == pod.metadata.namespace
        && !(pods::phase(pod) == Some("Pending")
            || pods::is_terminating(pod)
            || pods::has_ended(pod))
        && selector().is_some_and(|selector| selector.matches(pod.labels()))
}

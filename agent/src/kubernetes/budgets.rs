//! PodDisruptionBudgets that allow no eviction, and whether a drain passes them nevertheless.

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt as _;
use kube::api::ListParams;

use super::{list, namespaced, pods};
use crate::host::{Host, Result};

/// The label of CloudNativePG with the name of a database cluster.
const POSTGRES: &str = "cnpg.io/cluster";

/// Returns why a budget allows no eviction.
pub(crate) fn why_closed(budget: &PodDisruptionBudget) -> Option<String> {
    let status = budget.status.as_ref()?;
    let (healthy, needed) = (status.current_healthy, status.desired_healthy);
    (status.disruptions_allowed == 0 && status.expected_pods > 0)
        .then(|| format!("it needs {needed} healthy pods, and has {healthy}"))
}

/// Returns whether all pods of a budget are healthy, and an operator manages it, which may make room.
pub(crate) fn is_operated(budget: &PodDisruptionBudget) -> bool {
    // The kinds of Kubernetes' own workloads have no dot in their group.
    let has_operator =
        budget.owner_references().iter().any(|owner| owner.api_version.contains('.'));
    yields(budget) || (has_operator && is_healthy(budget))
}

/// Returns whether that operator is known to move its primary, or to delete the budget, once the node
/// is cordoned: those of Longhorn, Zalando and CloudNativePG.
pub(crate) fn yields(budget: &PodDisruptionBudget) -> bool {
    let is_known = budget.name_any().starts_with("instance-manager-")
        || selected_by(budget, "spilo-role").is_some()
        || selected_by(budget, POSTGRES).is_some();
    is_known && is_healthy(budget)
}

fn is_healthy(budget: &PodDisruptionBudget) -> bool {
    let status = budget.status.as_ref();
    status.is_some_and(|status| {
        status.current_healthy >= status.expected_pods.max(status.desired_healthy)
    })
}

/// Returns whether a budget is that of a CloudNativePG primary without an instance on another node
/// to switch over to.
pub(crate) async fn lacks_standby(host: &dyn Host, budget: &PodDisruptionBudget) -> Result<bool> {
    let Some(cluster) = selected_by(budget, POSTGRES) else { return Ok(false) };
    let api = namespaced::<Pod>(host, &budget.namespace().unwrap_or_default()).await?;
    let instances =
        ListParams::default().labels(&format!("{POSTGRES}={cluster},cnpg.io/instanceRole"));
    let node = |pod: Pod| pods::node(&pod).filter(|_| pods::is_serving(&pod)).map(str::to_owned);
    let mut nodes = list(api, instances, node).await?;
    nodes.dedup();
    Ok(nodes.len() < 2)
}

fn selected_by<'a>(budget: &'a PodDisruptionBudget, label: &str) -> Option<&'a String> {
    budget.spec.as_ref()?.selector.as_ref()?.match_labels.as_ref()?.get(label)
}

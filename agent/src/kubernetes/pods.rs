//! Pods, and their states.

use std::net::IpAddr;

use k8s_openapi::api::core::v1::{
    ContainerStatus, Pod, PodCondition, PodSpec, Taint, Toleration, Volume,
};
use kube::api::{EvictParams, ListParams};
use kube::{Api, ResourceExt as _};
use quorate_proto::NodeName;

use super::events::line;
use super::{SYSTEM, list, namespaced, unless_gone};
use crate::host::{ApiServer, Host, Result};

/// Selects the pods of CoreDNS.
pub(crate) fn of_dns() -> ListParams {
    ListParams::default().labels("k8s-app=kube-dns")
}

/// Selects the pods of a node.
pub(crate) fn of_node(node: &NodeName) -> ListParams {
    // Before v1.33, API servers read all pods from etcd for a list with a limit.
    ListParams::default().fields(&format!("spec.nodeName={node}")).limit(0)
}

/// Lists pods of all namespaces.
pub(crate) async fn selected_at(
    host: &dyn Host,
    at: &ApiServer,
    selection: ListParams,
) -> Result<Vec<Pod>> {
    list(Api::all(host.client(at).await?), selection, Some).await
}

/// Returns the pods of CoreDNS that have not ended, and are not being deleted.
pub(crate) async fn live_dns(host: &dyn Host) -> Result<Vec<Pod>> {
    let is_live = |pod: &Pod| !is_terminating(pod) && !has_ended(pod);
    list(namespaced(host, SYSTEM).await?, of_dns(), |pod| is_live(&pod).then_some(pod)).await
}

/// Deletes a pod if its PodDisruptionBudget allows it.
pub(crate) async fn evict(host: &dyn Host, namespace: &str, name: &str) -> Result<()> {
    unless_gone(
        namespaced::<Pod>(host, namespace).await?.evict(name, &EvictParams::default()).await,
    )
}

/// Returns the node of a pod; `None` until it is scheduled.
pub(crate) fn node(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}

pub(crate) fn phase(pod: &Pod) -> Option<&str> {
    pod.status.as_ref()?.phase.as_deref()
}

pub(crate) fn has_ended(pod: &Pod) -> bool {
    matches!(phase(pod), Some("Failed" | "Succeeded"))
}

pub(crate) fn is_terminating(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_some()
}

/// Returns whether a pod is ready, and not terminating.
pub(crate) fn is_serving(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|it| it.type_ == "Ready" && it.status == "True") && !is_terminating(pod)
}

/// Returns a condition of a pod if it is false.
pub(crate) fn unmet<'a>(pod: &'a Pod, kind: &str) -> Option<&'a PodCondition> {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.find(|condition| condition.type_ == kind && condition.status == "False")
}

/// Returns the scheduler's reason for a pod without a node.
pub(crate) fn why_unscheduled(pod: &Pod) -> Option<String> {
    unmet(pod, "PodScheduled").map(|condition| line([&condition.reason, &condition.message]))
}

/// Returns why a container of a pod does not run, unless it is starting or has completed.
pub(crate) fn problem(pod: &Pod) -> Option<String> {
    let states =
        pod.status.iter().flat_map(|it| [&it.init_container_statuses, &it.container_statuses]);
    states.flatten().flatten().find_map(|container| {
        let state = container.state.as_ref()?;
        let waiting = state.waiting.as_ref().map(|it| [&it.reason, &it.message]);
        let texts =
            waiting.or_else(|| state.terminated.as_ref().map(|it| [&it.reason, &it.message]))?;
        let is_usual = matches!(
            texts[0].as_deref(),
            Some("ContainerCreating" | "PodInitializing" | "Completed")
        );
        (!is_usual).then(|| line(texts))
    })
}

pub(crate) fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten())
}

pub(crate) fn is_static(pod: &Pod) -> bool {
    pod.annotations().contains_key("kubernetes.io/config.mirror")
}

pub(crate) fn is_of_daemon_set(pod: &Pod) -> bool {
    pod.owner_references().iter().any(|owner| owner.kind == "DaemonSet")
}

/// Returns whether `kubectl drain --ignore-daemonsets` evicts a pod.
pub(crate) fn is_movable(pod: &Pod) -> bool {
    !is_static(pod) && !is_of_daemon_set(pod)
}

/// Returns whether a pod is a replica of an application that should keep running, unlike a Job.
pub(crate) fn is_replica(pod: &Pod) -> bool {
    is_movable(pod) && pod.owner_references().iter().all(|owner| owner.kind != "Job")
}

/// Returns `KIND NAMESPACE/NAME` of the controller of a pod, or of a pod that has none.
pub(crate) fn workload(pod: &Pod) -> String {
    let namespace = pod.namespace().unwrap_or_default();
    let Some(owner) = pod.owner_references().iter().find(|owner| owner.controller == Some(true))
    else {
        return format!("Pod {namespace}/{}", pod.name_any());
    };
    // A Deployment names each of its ReplicaSets after itself and the hash of their template.
    let hash = pod.labels().get("pod-template-hash");
    match hash.and_then(|hash| owner.name.strip_suffix(hash)?.strip_suffix('-')) {
        Some(deployment) => format!("Deployment {namespace}/{deployment}"),
        None => format!("{} {namespace}/{}", owner.kind, owner.name),
    }
}

/// Returns whether a pod writes the network configuration of its node.
pub(crate) fn is_network_plugin(pod: &Pod) -> bool {
    is_of_daemon_set(pod) && pod.spec.as_ref().is_some_and(writes_network_configuration)
}

pub(crate) fn writes_network_configuration(pod: &PodSpec) -> bool {
    let containers = || pod.containers.iter().chain(pod.init_containers.iter().flatten());
    pod.volumes.iter().flatten().any(|Volume { name, host_path, .. }| {
        let path = host_path.as_ref().map_or("", |it| it.path.trim_end_matches('/'));
        let mounts = containers().flat_map(|it| it.volume_mounts.iter().flatten());
        let only_read = mounts.filter(|it| it.name == *name).map(|it| it.read_only == Some(true));
        ["/etc/cni", "/etc/cni/net.d"].contains(&path) && only_read.min() != Some(true)
    })
}

/// Returns the addresses that a pod has from the network plugin.
pub(crate) fn own_addresses(pod: &Pod) -> Vec<IpAddr> {
    let has_own = pod.spec.iter().all(|it| it.host_network != Some(true)) && !has_ended(pod);
    let all = pod.status.iter().filter(|_| has_own).flat_map(|it| it.pod_ips.iter().flatten());
    all.filter_map(|it| it.ip.parse().ok()).collect()
}

pub(crate) fn tolerations(pod: &Pod) -> impl Iterator<Item = &Toleration> {
    pod.spec.iter().flat_map(|spec| spec.tolerations.iter().flatten())
}

/// Returns whether a toleration matches a taint.
pub(crate) fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let covers = |own: &Option<String>, its: &str| {
        own.as_deref().is_none_or(|it| it.is_empty() || it == its)
    };
    let [own, its] = [&toleration.value, &taint.value].map(|it| it.as_deref().unwrap_or_default());
    covers(&toleration.key, &taint.key)
        && covers(&toleration.effect, &taint.effect)
        && (toleration.operator.as_deref() == Some("Exists") || own == its)
}

pub(crate) fn volumes(pod: &Pod) -> impl Iterator<Item = &Volume> {
    pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten())
}

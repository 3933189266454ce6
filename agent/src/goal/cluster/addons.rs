//! Goal: CoreDNS and kube-proxy are installed as specified. `SystemPodsReady` checks their pods.
//!
//! In a cluster without kube-proxy an existing one is left alone: Services need it until the
//! network plugin has taken over.

use std::collections::BTreeSet;

use quorate_proto::goal::KubeNode;
use quorate_proto::{Drift, Finding};
use serde_json::Value;

use super::{config, read, rollout};
use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubeadm::config::written_differences;
use crate::kubeadm::{phase, render};

const NAMESPACE: &str = "kube-system";
/// Selects the pods of kube-proxy, as part of a URL.
const SELECTOR: &str = "k8s-app%3Dkube-proxy";
pub(super) const COREDNS: &str = "/apis/apps/v1/namespaces/kube-system/deployments/coredns";
pub(super) const KUBE_PROXY: &str = "/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy";
pub(super) const KUBE_PROXY_CONFIG: &str = "/api/v1/namespaces/kube-system/configmaps/kube-proxy";

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let missing = |what| Drift::new(what, "missing", "present");
    let mut drifts = Vec::new();
    if read::get(host, COREDNS).await?.is_none() {
        drifts.push(missing("Deployment coredns"));
    }
    if node.cluster.without_kube_proxy {
        return Ok(Finding::from_drifts(drifts));
    }
    let daemon_set = read::get(host, KUBE_PROXY).await?;
    match &daemon_set {
        Some(daemon_set) => drifts.extend(image_drift(node, daemon_set)),
        None => drifts.push(missing("DaemonSet kube-proxy")),
    }
    let Some(map) = read::get(host, KUBE_PROXY_CONFIG).await? else {
        drifts.push(missing("ConfigMap kube-proxy"));
        return Ok(Finding::from_drifts(drifts));
    };
    let wanted = render::kube_proxy(host, node).await?;
    let differing = written_differences(&read::embedded(&map, "config.conf"), &wanted);
    drifts.extend(read::server_drift(&map, "kubeconfig.conf", node).map(Drift::in_use));
    let (workload, maps) = (daemon_set.unwrap_or_default(), [map]);
    let outdated = rollout::outdated(host, &workload, &maps, NAMESPACE, SELECTOR);
    if differing.is_empty() && !outdated.await?.is_empty() {
        let found = "run with an older configuration";
        drifts.push(Drift::new("pods of kube-proxy", found, "restarted").in_use());
    }
    drifts.extend(config::drifts("kube-proxy", differing).into_iter().map(Drift::in_use));
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    if node.cluster.without_kube_proxy {
        return phase::init(host, work, node, "addon coredns").await;
    }
    // kubeadm replaces the whole Deployment of CoreDNS, so a setting of kube-proxy must not.
    let proxy = read::get(host, KUBE_PROXY).await?;
    let is_installed = proxy.is_some_and(|it| image_drift(node, &it).is_none())
        && read::get(host, COREDNS).await?.is_some();
    phase::init(host, work, node, if is_installed { "addon kube-proxy" } else { "addon all" })
        .await?;
    let older = || older_pods(host);
    rollout::replace(host, work, KUBE_PROXY, NAMESPACE, SELECTOR, older).await
}

/// Returns the pods of kube-proxy that run with an older configuration.
async fn older_pods(host: &dyn Host) -> Result<BTreeSet<String>> {
    let workload = read::get(host, KUBE_PROXY).await?.unwrap_or_default();
    let map = read::get(host, KUBE_PROXY_CONFIG).await?.unwrap_or_default();
    rollout::outdated(host, &workload, &[map], NAMESPACE, SELECTOR).await
}

fn image_drift(node: &KubeNode, daemon_set: &Value) -> Option<Drift> {
    let wanted = node.cluster.image("kube-proxy");
    let found = read::text(daemon_set, "/spec/template/spec/containers/0/image");
    (found != wanted).then(|| Drift::new("image of kube-proxy", found, wanted).in_use())
}

#[cfg(test)]
mod tests {
    use quorate_proto::goal::Entry;
    use serde_json::json;

    use super::*;
    use crate::kubeadm::sample;

    #[test]
    fn other_kube_proxy_version_is_in_use() {
        let node = sample::node(Entry::Init);
        let drift = |image: &str| {
            let containers = json!([{"image": image}]);
            let set = json!({"spec": {"template": {"spec": {"containers": containers}}}});
            image_drift(&node, &set).map(|drift| drift.in_use)
        };
        assert_eq!(drift("registry.k8s.io/kube-proxy:v1.35.4"), None);
        assert_eq!(drift("registry.k8s.io/kube-proxy:v1.34.2"), Some(true));
    }
}

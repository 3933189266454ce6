//! Goal: the kubeconfig of kube-proxy has the new endpoint before the kubelets start its pods.
//!
//! Until kube-proxy works, no other pod reaches the API, and each one that exits for that reason
//! waits ever longer for its next start.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::Patch;
use quorate_proto::goal::KubeNode;
use quorate_proto::{Drift, Finding};
use serde_json::json;

use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubernetes::{SYSTEM, by_quorate, config_maps, namespaced, text};

const NAME: &str = "kube-proxy";
const KEY: &str = "kubeconfig.conf";

pub(in crate::goal) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let drift = |_| {
        Drift::new(
            "server in ConfigMap kube-proxy",
            "the previous endpoint",
            node.cluster.endpoint.to_string(),
        )
    };
    Ok(Finding::from_drifts(redirected(host, node).await?.map(drift)))
}

pub(in crate::goal) async fn apply(host: &dyn Host, _: &Work<'_>, node: &KubeNode) -> Result<()> {
    let Some(kubeconfig) = redirected(host, node).await? else { return Ok(()) };
    let patch = Patch::Merge(json!({"data": {KEY: kubeconfig}}));
    namespaced::<ConfigMap>(host, SYSTEM).await?.patch(NAME, &by_quorate(), &patch).await?;
    Ok(())
}

/// Returns the next kubeconfig, if it changes. A server that an administrator has chosen stays.
async fn redirected(host: &dyn Host, node: &KubeNode) -> Result<Option<String>> {
    let Some(found) = config_maps::value(host, NAME, KEY).await? else { return Ok(None) };
    let of_kubeadm = config_maps::get(host, "kubeadm-config").await?.unwrap_or_default();
    let settings = config_maps::embedded(&of_kubeadm, "ClusterConfiguration")?;
    let previous = text(&settings, "/controlPlaneEndpoint");
    if previous.is_empty() {
        return Ok(None);
    }
    let next = found
        .replace(&format!("https://{previous}"), &format!("https://{}", node.cluster.endpoint));
    Ok((next != found).then_some(next))
}

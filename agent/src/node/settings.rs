//! The settings of the cluster and of this node, from which `quorate adopt` writes cluster.yaml.

use quorate_proto::{ClusterSettings, NodeSettings, in_one_line};

use super::facts;
use crate::host::{Host, Result};
use crate::kubeadm::{
    KUBELET_CONFIG, KUBELET_FLAGS, KUBELET_PEM, kubelet_flags, manifest, pki, render,
};
use crate::kubernetes::config_maps;

/// Returns the settings. A worker has no access to those of the cluster.
pub(crate) async fn of(host: &dyn Host) -> Result<ClusterSettings> {
    let mut node = NodeSettings {
        kubelet: manifest::yaml(&host.read(KUBELET_CONFIG).await?.unwrap_or_default()),
        kubelet_flags: kubelet_flags(&host.read(KUBELET_FLAGS).await?.unwrap_or_default()),
        ..NodeSettings::default()
    };
    let Some(api_server) = manifest::read(host, "kube-apiserver").await? else {
        return Ok(ClusterSettings { node: Some(node), ..ClusterSettings::default() });
    };
    let cluster = config_maps::settings(host).await?;
    for name in facts::static_pods(host).await? {
        let text = host.read(&manifest::path(&name)).await?.unwrap_or_default();
        node.manifests.insert(name, manifest::yaml(&text));
    }
    let user = pki::common_name(&host.read(KUBELET_PEM).await?.unwrap_or_default());
    let name = user.as_deref().unwrap_or_default().trim_start_matches("system:node:");
    match render::stored_pods(host, &cluster.kubeadm, name, &api_server).await {
        Ok(rendered) => node.rendered = rendered,
        Err(error) => tracing::warn!("kubeadm renders no manifests: {}", in_one_line(&error)),
    }
    Ok(ClusterSettings { node: Some(node), ..cluster })
}

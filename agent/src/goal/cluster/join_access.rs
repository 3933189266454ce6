//! Goal: nodes can join with a bootstrap token. This needs the public ConfigMap cluster-info and
//! the rights of the token.

use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use quorate_proto::goal::KubeNode;
use quorate_proto::{Drift, Finding};
use serde_json::Value;

use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubeadm::{CA, kubeconfig, phase, pki};
use crate::kubernetes::config_maps::embedded;
use crate::kubernetes::{all, namespaced};

/// The ClusterRoleBindings that kubeadm's phase `bootstrap-token` creates.
const WANTED: [&str; 4] = [
    "kubeadm:get-nodes",
    "kubeadm:kubelet-bootstrap",
    "kubeadm:node-autoapprove-bootstrap",
    "kubeadm:node-autoapprove-certificate-rotation",
];
/// From v1.37 on, logs and exec need this one too.
const KUBELET_CLIENT: &str = "kubeadm:apiserver-kubelet-client";

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let missing = |what| Drift::new(what, "missing", "present");
    let mut drifts = Vec::new();
    match namespaced(host, "kube-public").await?.get_opt("cluster-info").await? {
        Some(map) => {
            let config = embedded(&map, "kubeconfig")?;
            // The kubeconfig has a single cluster and no current context.
            let cluster = config.pointer("/clusters/0/cluster").unwrap_or(&Value::Null);
            drifts.extend(info_drift(cluster, &host.read(CA).await?.unwrap_or_default()));
            drifts.extend(server_drift(cluster, node));
        }
        None => drifts.push(missing("ConfigMap cluster-info".to_owned())),
    }
    let bindings = all::<ClusterRoleBinding>(host).await?;
    let has_kubelet_client = node.cluster.version.minor >= 37;
    for name in WANTED.into_iter().chain(has_kubelet_client.then_some(KUBELET_CLIENT)) {
        if bindings.get_metadata_opt(name).await?.is_none() {
            drifts.push(missing(format!("ClusterRoleBinding {name}")));
        }
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    // Without join material, kubeadm would create its own token, which is valid for a day.
    phase::material(work)?;
    phase::init(host, work, node, "bootstrap-token --skip-token-print").await
}

/// Returns the difference if the ConfigMap has another certificate authority, with which no node
/// could join.
fn info_drift(cluster: &Value, ca: &[u8]) -> Option<Drift> {
    let published = kubeconfig::pem(cluster, "certificate-authority-data").ok().flatten();
    let published = published.and_then(|pem| pki::authority(&pem).ok());
    let own = pki::authority(&String::from_utf8_lossy(ca)).ok();
    let is_same = published.is_some() && published.map(|it| it.spki) == own.map(|it| it.spki);
    let what = "the certificate authority in ConfigMap cluster-info";
    (!is_same).then(|| Drift::new(what, "another", "this cluster's"))
}

fn server_drift(cluster: &Value, node: &KubeNode) -> Option<Drift> {
    let found = cluster.get("server")?.as_str()?;
    let wanted = format!("https://{}", node.cluster.endpoint);
    (found != wanted).then(|| Drift::new("server in ConfigMap cluster-info", found, wanted))
}

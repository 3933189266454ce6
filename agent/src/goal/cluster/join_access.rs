//! Goal: nodes can join with a bootstrap token. This needs the public ConfigMap cluster-info and
//! the rights of the token.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use kube::api::{ApiResource, DynamicObject, PostParams};
use quorate_proto::goal::KubeNode;
use quorate_proto::{ActivityKind, Drift, Finding};
use serde_json::{Value, json};

use super::join_rights::{self, GET_NODES};
use crate::goal::Work;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::{CA, kubeconfig, manifest, phase, pki};
use crate::kubernetes::config_maps::embedded;
use crate::kubernetes::{MANAGER, all, like, namespaced, title};

const PUBLIC: &str = "kube-public";
const INFO: &str = "cluster-info";

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let published = published(host, node).await?;
    let mut drifts = published.unwrap_or_else(|| vec![Drift::missing_object("ConfigMap", INFO)]);
    let rights = join_rights::missing(host, node.cluster.version).await?;
    drifts.extend(rights.iter().map(crate::kubernetes::missing));
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    // Without join material, kubeadm would create its own token, which is valid for a day.
    phase::material(work)?;
    match published(host, node).await {
        Ok(Some(drifts)) if drifts.is_empty() => {}
        // The phase would also replace the bindings, with an administrator's edits.
        Ok(None) if has_phase_run(host).await? => {
            create(host, work, &info(host, node).await?).await?;
        }
        // kubeadm grants the administrator's rights when it first writes to the cluster.
        Ok(_) | Err(HostError::NoRights) => {
            phase::init(host, work, node, "bootstrap-token --skip-token-print").await?;
        }
        Err(error) => return Err(error),
    }
    for object in join_rights::missing(host, node.cluster.version).await? {
        create(host, work, &object).await?;
    }
    Ok(())
}

/// Returns the differences of cluster-info; `None` if it is missing.
async fn published(host: &dyn Host, node: &KubeNode) -> Result<Option<Vec<Drift>>> {
    let Some(map) = namespaced(host, PUBLIC).await?.get_opt(INFO).await? else { return Ok(None) };
    let config = embedded(&map, "kubeconfig")?;
    // The kubeconfig has a single cluster and no current context.
    let cluster = config.pointer("/clusters/0/cluster").unwrap_or(&Value::Null);
    let authority = info_drift(cluster, &host.read(CA).await?.unwrap_or_default());
    Ok(Some(authority.into_iter().chain(server_drift(cluster, node)).collect()))
}

async fn has_phase_run(host: &dyn Host) -> Result<bool> {
    Ok(all::<ClusterRoleBinding>(host).await?.get_metadata_opt(GET_NODES).await?.is_some())
}

/// Returns cluster-info as kubeadm writes it. The controller manager adds the signatures.
async fn info(host: &dyn Host, node: &KubeNode) -> Result<DynamicObject> {
    let ca = BASE64_STANDARD.encode(host.read(CA).await?.unwrap_or_default());
    let server = format!("https://{}", node.cluster.endpoint);
    let cluster =
        json!({"name": "", "cluster": {"server": server, "certificate-authority-data": ca}});
    let config = json!({"apiVersion": "v1", "kind": "Config", "clusters": [cluster]});
    let data = json!({"data": {"kubeconfig": manifest::to_yaml(&config)?}});
    Ok(DynamicObject::new(INFO, &ApiResource::erase::<ConfigMap>(&())).within(PUBLIC).data(data))
}

async fn create(host: &dyn Host, work: &Work<'_>, object: &DynamicObject) -> Result<()> {
    work.progress.doing(ActivityKind::Own, format!("creating {}", title(object)));
    let options = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    match like(host, object).await?.create(&options, object).await {
        // Another client has created it meanwhile.
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
        created => Ok(created.map(drop)?),
    }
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

//! Finds what a new service account key would break. The cluster knows no verifier outside of it,
//! only the settings that these need.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use k8s_openapi::api::storage::v1::CSIDriver;
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::inquiry::Item;

use crate::goal::keys::tokens_renewed::{claims_if_outdated, of_plugins};
use crate::host::{Host, Result};
use crate::kubeadm::keyring::Keyring;
use crate::kubeadm::manifest;
use crate::kubernetes::{all, full_name, list};

/// The ClusterRole that may read the public keys, and its default binding.
const DISCOVERY: &str = "system:service-account-issuer-discovery";
const OWN_ISSUER: &str = "https://kubernetes.default.svc";

pub(super) async fn find(host: &dyn Host) -> Result<Vec<Item>> {
    let keyring = Keyring::read(host).await?;
    let next = keyring.progress().map(|own| &own.id);
    let legacy = ListParams::default().fields("type=kubernetes.io/service-account-token");
    let named = |secret: Secret| {
        let token = String::from_utf8_lossy(&secret.data.as_ref()?.get("token")?.0);
        claims_if_outdated(&token, next, 0).map(|_| Item::LegacyToken(full_name(&secret)))
    };
    let mut items = list(all(host).await?, legacy, named).await?;

    let mut signs = BTreeSet::new();
    let api_server = manifest::read(host, "kube-apiserver").await?.unwrap_or_default();
    for flag in ["service-account-issuer", "service-account-jwks-uri"] {
        let url = api_server.arg(flag).filter(|url| !url.starts_with(OWN_ISSUER));
        signs.extend(url.map(|url| format!("the API server has --{flag}={url}")));
    }
    signs.extend(list(all(host).await?, ListParams::default(), of_pod).await?.concat());
    signs.extend(list(all(host).await?, ListParams::default(), of_driver).await?);
    let of_binding = |binding: ClusterRoleBinding| {
        let name = binding.name_any();
        (binding.role_ref.name == DISCOVERY && name != DISCOVERY)
            .then(|| format!("ClusterRoleBinding {name} grants access to the public keys"))
    };
    signs.extend(list(all(host).await?, ListParams::default(), of_binding).await?);
    items.extend(signs.into_iter().map(Item::Verifier));
    let plugins = of_plugins(host, next).await?;
    items.extend(plugins.into_iter().map(Item::PluginToken));
    Ok(items)
}

fn of_pod(pod: Pod) -> Option<Vec<String>> {
    let namespace = pod.metadata.namespace?;
    let sources = pod.spec?.volumes?.into_iter().filter_map(|volume| volume.projected?.sources);
    let audiences = sources.flatten().filter_map(|source| source.service_account_token?.audience);
    let outside = audiences.filter(|audience| !audience.starts_with(OWN_ISSUER));
    let signs = Vec::from_iter(
        outside.map(|audience| format!("pods in {namespace} have tokens for {audience}")),
    );
    (!signs.is_empty()).then_some(signs)
}

fn of_driver(driver: CSIDriver) -> Option<String> {
    let name = driver.name_any();
    driver.spec.token_requests.map(|_| format!("CSIDriver {name} requests tokens"))
}

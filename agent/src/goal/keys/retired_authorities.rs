//! Goal: aggregated API servers, such as metrics-server, trust no CA that a rotation has retired.
//!
//! They read their CAs from a ConfigMap, to which API servers only add. A restore brings back its
//! earlier content.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::Patch;
use quorate_proto::{Drift, Finding};
use serde_json::json;

use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubeadm::keyring::Keyring;
use crate::kubeadm::{CA, CROSS_CA, manifest, pki};
use crate::kubernetes::{SYSTEM, by_quorate, config_maps, namespaced};

const NAME: &str = "extension-apiserver-authentication";

pub(in crate::goal) async fn check(host: &dyn Host) -> Result<Finding> {
    let drift =
        |key| Drift::new(format!("{key} in ConfigMap {NAME}"), "with a retired CA", "without it");
    Ok(Finding::from_drifts(changes(host).await?.into_keys().map(drift)))
}

pub(in crate::goal) async fn apply(host: &dyn Host, _: &Work<'_>) -> Result<()> {
    let changes = changes(host).await?;
    if !changes.is_empty() {
        // If this loses a simultaneous addition, its API server repeats it.
        let patch = Patch::Merge(json!({"data": changes}));
        namespaced::<ConfigMap>(host, SYSTEM).await?.patch(NAME, &by_quorate(), &patch).await?;
    }
    Ok(())
}

/// Returns the entries that have a retired CA, each without it.
async fn changes(host: &dyn Host) -> Result<BTreeMap<String, String>> {
    let retired = Keyring::read(host).await?.retired;
    // `rotate-ca` leaves a certificate that the previous CA has signed.
    let cross = host.text(CROSS_CA).await?;
    let api_server = manifest::read(host, "kube-apiserver").await?.unwrap_or_default();
    let trusted = host.text(api_server.arg("client-ca-file").unwrap_or(CA)).await?;
    let trusted =
        pki::certificates(&(trusted.unwrap_or_default() + cross.as_deref().unwrap_or_default()));
    let is_retired = |pem: &String| {
        // Still earlier ones have only the same name.
        let is_replaced = |cross: &[u8]| {
            pki::is_issued_by(cross, pem.as_bytes())
                || pki::common_name(cross) == pki::common_name(pem.as_bytes())
        };
        let is_previous = pki::spki(pem).is_ok_and(|key| retired.contains(&key))
            || cross.as_deref().map(str::as_bytes).is_some_and(is_replaced);
        is_previous && !trusted.iter().any(|own| pki::have_same_key(own, pem))
    };
    let entries = config_maps::get(host, NAME).await?.and_then(|map| map.data).unwrap_or_default();
    let changed = entries.into_iter().filter_map(|(key, bundle)| {
        let (removed, kept): (Vec<_>, Vec<_>) =
            pki::certificates(&bundle).into_iter().partition(is_retired);
        (!removed.is_empty()).then(|| (key, kept.concat()))
    });
    Ok(changed.collect())
}

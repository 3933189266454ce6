//! Goal: the names and addresses of kubelets are recorded, by which each control plane approves
//! their serving certificates. A Node's own status is no evidence: its kubelet writes it.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::Patch;
use quorate_proto::goal::Kubelet;
use quorate_proto::{Drift, Finding, NodeName};
use serde_json::{Value, json};

use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubernetes::{SYSTEM, by_quorate, config_maps, namespaced, unless_gone};

/// A ConfigMap with the addresses by the name of their node. Another form gets another name.
const RECORD: &str = "quorate-kubelets";

async fn entries(host: &dyn Host) -> Result<Option<BTreeMap<String, String>>> {
    Ok(config_maps::get(host, RECORD).await?.map(|map| map.data.unwrap_or_default()))
}

fn entry(kubelet: &Kubelet) -> (String, String) {
    let addresses = [Some(kubelet.address), kubelet.second_address].into_iter().flatten();
    (
        kubelet.node.to_string(),
        Vec::from_iter(addresses.map(|address| address.to_string())).join(","),
    )
}

/// Returns the recorded kubelets. Their ports are not recorded.
pub(super) async fn read(host: &dyn Host) -> Result<Vec<Kubelet>> {
    let kubelet = |(node, addresses): (String, String)| {
        let mut addresses = addresses.split(',').filter_map(|address| address.parse().ok());
        let (node, address) = (node.parse().ok()?, addresses.next()?);
        Some(Kubelet { node, address, second_address: addresses.next(), port: 0 })
    };
    Ok(entries(host).await?.into_iter().flatten().filter_map(kubelet).collect())
}

/// Returns whether the record has these kubelets. Others stay until their nodes are removed.
async fn has(host: &dyn Host, kubelets: &[Kubelet]) -> Result<bool> {
    let found = entries(host).await?.unwrap_or_default();
    Ok(kubelets.iter().map(entry).all(|(node, addresses)| found.get(&node) == Some(&addresses)))
}

pub(super) async fn check(host: &dyn Host, kubelets: &[Kubelet]) -> Result<Finding> {
    Ok(Finding::from_drifts(gap(host, kubelets).await?))
}

pub(super) async fn apply(host: &dyn Host, _: &Work<'_>, kubelets: &[Kubelet]) -> Result<()> {
    add(host, kubelets).await
}

/// Returns the difference if the record lacks one of these kubelets.
pub(super) async fn gap(host: &dyn Host, kubelets: &[Kubelet]) -> Result<Option<Drift>> {
    let drift = || Drift::new(format!("ConfigMap {RECORD}"), "incomplete", "all nodes");
    Ok((!has(host, kubelets).await?).then(drift))
}

pub(super) async fn add(host: &dyn Host, kubelets: &[Kubelet]) -> Result<()> {
    if has(host, kubelets).await? {
        return Ok(());
    }
    if entries(host).await?.is_none() {
        config_maps::record(host, RECORD, Value::Null).await?;
    }
    patch(host, json!(BTreeMap::from_iter(kubelets.iter().map(entry)))).await
}

pub(super) async fn remove(host: &dyn Host, node: &NodeName) -> Result<()> {
    let is_recorded = entries(host).await?.is_some_and(|found| found.contains_key(node.as_str()));
    if is_recorded { patch(host, json!({node.as_str(): null})).await } else { Ok(()) }
}

/// Several control planes add their kubelets simultaneously, so none writes the whole record.
async fn patch(host: &dyn Host, data: Value) -> Result<()> {
    let maps = namespaced::<ConfigMap>(host, SYSTEM).await?;
    unless_gone(maps.patch(RECORD, &by_quorate(), &Patch::Merge(json!({"data": data}))).await)
}

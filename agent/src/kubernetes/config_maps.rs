//! ConfigMaps in kube-system: those of kubeadm, and the records of quorate.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::Patch;
use quorate_proto::ClusterSettings;
use serde_json::{Value, json};

use super::{SYSTEM, by_quorate, full_name, namespaced};
use crate::host::{Host, HostError, Result};

/// Returns a ConfigMap; `None` if it does not exist.
pub(crate) async fn get(host: &dyn Host, name: &str) -> Result<Option<ConfigMap>> {
    Ok(namespaced(host, SYSTEM).await?.get_opt(name).await?)
}

/// Returns one value of a ConfigMap; `None` if either does not exist.
pub(crate) async fn value(host: &dyn Host, name: &str, key: &str) -> Result<Option<String>> {
    Ok(get(host, name).await?.and_then(|map| map.data?.remove(key)))
}

/// Writes a ConfigMap that belongs to quorate alone.
pub(crate) async fn record(host: &dyn Host, name: &str, data: Value) -> Result<()> {
    let map =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data});
    let maps = namespaced::<ConfigMap>(host, SYSTEM).await?;
    maps.patch(name, &by_quorate().force(), &Patch::Apply(map)).await?;
    Ok(())
}

/// Returns a YAML document in a ConfigMap; null if the key does not exist.
pub(crate) fn embedded(map: &ConfigMap, key: &str) -> Result<Value> {
    let Some(yaml) = map.data.as_ref().and_then(|data| data.get(key)) else {
        return Ok(Value::Null);
    };
    serde_saphyr::from_str(yaml).map_err(|error| {
        HostError::Refused(format!(
            "{key} in ConfigMap {} is not YAML ({}): correct it with `kubectl edit`",
            full_name(map),
            error.to_string().lines().next().unwrap_or_default()
        ))
    })
}

/// Returns the settings with which kubeadm manages the cluster.
///
/// # Errors
/// If the API server on this node is unreachable, or the cluster has no configuration of kubeadm.
pub(crate) async fn settings(host: &dyn Host) -> Result<ClusterSettings> {
    let (Some(kubeadm), Some(kubelet)) =
        (get(host, "kubeadm-config").await?, get(host, "kubelet-config").await?)
    else {
        let why = "the cluster has no ConfigMaps kubeadm-config and kubelet-config: kubeadm did not \
                   create it";
        return Err(HostError::Refused(why.to_owned()));
    };
    Ok(ClusterSettings {
        kubeadm: embedded(&kubeadm, "ClusterConfiguration")?,
        kubelet: embedded(&kubelet, "kubelet")?,
        kube_proxy: embedded(&get(host, "kube-proxy").await?.unwrap_or_default(), "config.conf")?,
        node: None,
    })
}

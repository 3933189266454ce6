//! Goal: the cluster has its configuration in ConfigMaps, which joining nodes read.

use quorate_proto::goal::{Customisation, KubeNode, Patch, Subnets};
use quorate_proto::{Drift, Finding};
use serde_json::Value;

use crate::goal::Work;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::config::{
    Difference, certificate_defaults, cluster_configuration, differences, written_differences,
};
use crate::kubeadm::{manifest, phase, render};
use crate::kubernetes::config_maps::{self, embedded};

const KUBEADM: &str = "kubeadm-config";
const CLUSTER: &str = "ClusterConfiguration";
const KUBELET: &str = "kubelet-config";
/// kubeadm does not change these settings after the initialisation.
const FIXED: [&str; 3] =
    ["networking.podSubnet", "networking.serviceSubnet", "networking.dnsDomain"];
/// kubeadm sets these in the file of each node.
const OF_EACH_NODE: [&str; 2] = ["containerRuntimeEndpoint", "resolvConf"];

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let missing = |name| vec![Drift::missing_object("ConfigMap", name)];
    let mut found = match config_maps::get(host, KUBEADM).await? {
        Some(map) => drifts(KUBEADM, kubeadm_differences(node, embedded(&map, CLUSTER)?)),
        None => missing(KUBEADM),
    };
    found.extend(match config_maps::get(host, KUBELET).await? {
        Some(map) => {
            let wanted = render::file(host, &without_kubelet_patches(node), "config.yaml").await?;
            drifts(KUBELET, kubelet_differences(&embedded(&map, "kubelet")?, &wanted))
        }
        None => missing(KUBELET),
    });
    Ok(Finding::from_drifts(found))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let map = match config_maps::get(host, KUBEADM).await {
        // This phase is the first that writes to the cluster.
        Err(HostError::NoRights) => None,
        map => map?,
    };
    let found = map.map(|map| embedded(&map, CLUSTER)).transpose()?;
    let is_uploaded = found.is_some();
    let differences = found.map(|found| kubeadm_differences(node, found)).unwrap_or_default();
    if let Some(it) = differences.iter().find(|it| FIXED.contains(&it.path.as_str())) {
        return Err(HostError::Refused(format!(
            "the cluster was initialised with {} {}, and cluster.yaml has {}: `quorate apply` \
             does not change it; restore the former value in cluster.yaml",
            it.path, it.found, it.wanted
        )));
    }
    // kubeadm-config may have settings of an administrator that are no difference.
    if is_uploaded && differences.is_empty() && config_maps::get(host, KUBELET).await?.is_none() {
        return phase::init(host, work, node, "upload-config kubelet").await;
    }
    phase::init(host, work, node, "upload-config all").await
}

/// kubeadm applies patches to the file of each kubelet, and not to the ConfigMap.
fn without_kubelet_patches(node: &KubeNode) -> KubeNode {
    let mut node = node.clone();
    node.cluster.custom.kubelet.clear();
    node.cluster.custom.patches.retain(|patch| patch.target != Patch::KUBELET);
    node
}

/// Returns the drifts of a ConfigMap whose document has these differences.
fn drifts(map: &str, differences: Vec<Difference>) -> Vec<Drift> {
    let what = |path| format!("{path} in ConfigMap {map}");
    let drift = |it: Difference| Drift::new(what(it.path), "different", "as specified");
    differences.into_iter().map(drift).collect()
}

/// Returns the differences in the settings that quorate gives to kubeadm, which adds others.
fn kubeadm_differences(node: &KubeNode, mut found: Value) -> Vec<Difference> {
    for path in ["/networking/podSubnet", "/networking/serviceSubnet"] {
        let Some(text) = found.pointer_mut(path) else { continue };
        // quorate may write an IPv6 subnet in another form.
        if let Ok(subnets) = text.as_str().unwrap_or_default().parse::<Subnets>() {
            *text = subnets.to_string().into();
        }
    }
    let mut differences = differences(&found, &cluster_configuration(&node.cluster));
    // Without `..`: a new setting that can be removed again needs its path below.
    let Customisation {
        patches: _,
        extra_volumes: _,
        extra_envs: _,
        kubelet: _,
        etcd_data_dir: _,
        unmanaged_etcd: _,
        certificates: _,
        dns: _,
        mounts_audit_log: _,
        without_pod_subnet: _,
        takes_traffic: _,
        token_algorithm: _,
        kube_proxy_ping_s: _,
        downgrade: _,
    } = &*node.cluster.custom;
    // v1beta3 has a map of arguments, which contains removed ones.
    let (removable, defaults) =
        ([".extraArgs.", ".extraEnvs", ".extraVolumes"], certificate_defaults());
    differences.retain(|it| {
        !it.wanted.is_null()
            || removable.iter().any(|part| it.path.contains(part))
            || it.path.split('.').next() == Some("dns")
            || defaults.get(&it.path).is_some_and(|default| *default != it.found)
    });
    differences
}

/// Returns the differences between the kubelets' configuration in the cluster and the one that
/// kubeadm would write.
fn kubelet_differences(found: &Value, wanted: &str) -> Vec<Difference> {
    let mut differences = written_differences(found, &manifest::yaml(wanted.as_bytes()));
    differences.retain(|it| !OF_EACH_NODE.contains(&it.path.as_str()));
    differences
}

#[cfg(test)]
mod tests {
    use quorate_proto::goal::Entry;
    use serde_json::json;

    use super::*;
    use crate::kubeadm::sample;

    #[test]
    fn removed_kubelet_setting_is_a_drift() {
        let paths = |yaml: &str| {
            let map = manifest::yaml(yaml.as_bytes());
            let wanted = "containerRuntimeEndpoint: unix:///run/containerd/containerd.sock\n";
            kubelet_differences(&map, wanted).into_iter().map(|it| it.path).collect::<Vec<_>>()
        };
        assert_eq!(paths("containerRuntimeEndpoint: ''\n"), [""; 0]);
        assert_eq!(paths("maxPods: 50\n"), ["maxPods"]);
        assert_eq!(paths("eventRecordQPS: 0\n"), ["eventRecordQPS"]);
    }

    #[test]
    fn changed_or_removed_setting_is_a_drift() {
        let node = sample::node(Entry::Init);
        let mut stored = cluster_configuration(&node.cluster);
        stored["certificatesDir"] = "/etc/kubernetes/pki".into();
        let paths = |config: &Value| {
            let differences = kubeadm_differences(&node, config.clone());
            differences.into_iter().map(|it| it.path).collect::<Vec<_>>()
        };
        assert_eq!(paths(&stored), [""; 0]);
        for path in ["apiServer.certSANs", "scheduler.extraArgs", "etcd.local.extraArgs"]
            .into_iter()
            .chain(FIXED)
        {
            let mut other = stored.clone();
            let pointer = format!("/{}", path.replace('.', "/"));
            *other.pointer_mut(&pointer).unwrap() = json!([{"name": "v", "value": "4"}]);
            assert_eq!(paths(&other), [path]);
        }
        let mut older = sample::node(Entry::Init);
        older.cluster.version = "v1.30.14".parse().unwrap();
        let mut stored = cluster_configuration(&older.cluster);
        stored["scheduler"]["extraArgs"] = json!({"v": "4"});
        let removed = kubeadm_differences(&older, stored);
        assert_eq!(removed.len(), 1, "{removed:?}");
    }
}

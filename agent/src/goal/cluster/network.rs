//! Goal: the manifest of the pod network is applied, and its workloads exist.
//!
//! A ConfigMap records the digest of the applied manifest, so that every control plane can check
//! it.

use std::collections::BTreeSet;

use quorate_proto::goal::Manifest;
use quorate_proto::{ActivityKind, Drift, Finding};
use serde_json::{Value, json};

use super::{kubectl, read, rollout};
use crate::goal::Work;
use crate::host::{Host, Result};

/// The ConfigMap with the manifest's name, its digest, its workloads and their namespaces.
pub(super) const RECORD: &str = "/api/v1/namespaces/kube-system/configmaps/quorate-network";

pub(super) async fn check(host: &dyn Host, manifest: &Manifest) -> Result<Finding> {
    let what = format!("the manifest of {}", manifest.name);
    let wanted = manifest.sha256.as_str();
    let Some(record) = read::get(host, RECORD).await? else {
        return Ok(Finding::from_drifts([Drift::new(what, "not applied", short(wanted))]));
    };
    let found = read::text(&record, "/data/sha256");
    let (workloads, maps) = objects(manifest);
    if found != wanted {
        if let Some(why) = conflict(host, &record, &manifest.name, &workloads, &maps).await? {
            return Ok(Finding::Refused { why });
        }
        let drift = Drift::new(what, short(found), short(wanted)).in_use();
        return Ok(Finding::from_drifts([drift]));
    }
    let mut drifts = Vec::new();
    for workload in &workloads {
        if read::get(host, &workload.path).await?.is_none() {
            let what = format!("{} in {}", workload.name, workload.namespace);
            drifts.push(Drift::new(what, "missing", "present"));
        }
    }
    for workload in &workloads {
        if drifts.is_empty() && !older_pods(host, &maps, workload).await?.is_empty() {
            let what = format!("pods of {}", workload.name);
            let found = "run with an older configuration";
            drifts.push(Drift::new(what, found, "restarted").in_use());
        }
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, manifest: &Manifest) -> Result<()> {
    let Manifest { name, yaml, sha256 } = manifest;
    work.progress.doing(ActivityKind::Own, format!("kubectl apply of {name}"));
    kubectl::apply(host, work, "manifest.yaml", yaml.clone()).await?;
    let (workloads, maps) = objects(manifest);
    for workload in &workloads {
        let Object { namespace, path, selector, .. } = workload;
        let older = || older_pods(host, &maps, workload);
        rollout::replace(host, work, path, namespace, selector, older).await?;
    }
    let paths = workloads.iter().map(|workload| workload.path.as_str());
    let paths = Vec::from_iter(paths).join(",");
    let namespaces: BTreeSet<&str> = workloads.iter().map(|it| it.namespace.as_str()).collect();
    let namespaces = Vec::from_iter(namespaces).join(",");
    let record = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "quorate-network", "namespace": "kube-system"},
        "data": {"name": name, "sha256": sha256, "namespaces": namespaces, "workloads": paths},
    });
    // Written last, so that it never records a manifest that was not applied.
    kubectl::apply(host, work, "record.yaml", record.to_string()).await
}

/// Returns the reason why the manifest must not replace the applied one on a running cluster: pods
/// of different networks do not reach each other.
async fn conflict(
    host: &dyn Host,
    record: &Value,
    name: &str,
    workloads: &[Object],
    config_maps: &[Object],
) -> Result<Option<String>> {
    let former = read::text(record, "/data/workloads").split(',');
    for path in former.filter(|path| path.contains("/daemonsets/")) {
        if !workloads.iter().any(|it| it.path == path) && read::get(host, path).await?.is_some() {
            let daemon_set = path.rsplit('/').next().unwrap_or_default();
            return Ok(Some(format!(
                "DaemonSet {daemon_set} belongs to the network of the cluster, and the manifest of \
                 {name} does not have it: two networks would run side by side. Set the former plugin \
                 in spec.network.plugin; to change the network, delete that DaemonSet first, which \
                 interrupts all pods"
            )));
        }
    }
    for map in config_maps.iter().filter(|map| map.backend.is_some()) {
        let found = read::get(host, &map.path).await?.and_then(|found| backend(&found));
        if found.is_some() && found != map.backend {
            let text = |backend: &Option<Value>| backend.clone().unwrap_or_default().to_string();
            return Ok(Some(format!(
                "the backend of {name} is {}, and {} in cluster.yaml: nodes with different backends \
                 do not reach each other's pods. Set the former one in spec.network.plugin",
                text(&found),
                text(&map.backend)
            )));
        }
    }
    Ok(None)
}

/// Returns the backend in a ConfigMap of flannel.
fn backend(config_map: &Value) -> Option<Value> {
    let network: Value =
        serde_json::from_str(read::text(config_map, "/data/net-conf.json")).ok()?;
    network.get("Backend").cloned()
}

/// Returns the start of a digest. The filter for secrets would hide a whole digest like a key.
fn short(sha256: &str) -> String {
    format!("sha256 {}", sha256.get(..12).unwrap_or(sha256))
}

/// Returns the pods of a workload with an older template or older ConfigMaps of its namespace.
/// Others of the namespace do not matter: in kube-system they are older than the network.
async fn older_pods(
    host: &dyn Host,
    config_maps: &[Object],
    Object { namespace, path, selector, .. }: &Object,
) -> Result<BTreeSet<String>> {
    if selector.is_empty() {
        // It would select all pods.
        return Ok(BTreeSet::new());
    }
    let workload = read::get(host, path).await?.unwrap_or_default();
    let mut maps = Vec::new();
    for map in config_maps.iter().filter(|map| map.namespace == *namespace) {
        maps.extend(read::get(host, &map.path).await?);
    }
    rollout::outdated(host, &workload, &maps, namespace, selector).await
}

/// A workload or ConfigMap of the manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Object {
    namespace: String,
    /// As kubectl takes it, such as `daemonsets/kube-flannel-ds`.
    name: String,
    /// Its path in the API.
    path: String,
    /// Selects the pods of a workload, as part of a URL.
    selector: String,
    /// The backend, in the ConfigMap of flannel.
    backend: Option<Value>,
}

/// Returns the workloads of a manifest, and its ConfigMaps.
fn objects(manifest: &Manifest) -> (Vec<Object>, Vec<Object>) {
    let documents: Vec<Value> = serde_saphyr::from_multiple(&manifest.yaml).unwrap_or_default();
    let object = |document: &Value| {
        let (group, kind) = match read::text(document, "/kind") {
            "DaemonSet" => ("apis/apps/v1", "daemonsets"),
            "Deployment" => ("apis/apps/v1", "deployments"),
            "ConfigMap" => ("api/v1", "configmaps"),
            _ => return None,
        };
        let namespace = match read::text(document, "/metadata/namespace") {
            "" => "default",
            namespace => namespace,
        };
        let name = read::text(document, "/metadata/name");
        // Other characters would change the path.
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
        if !namespace.chars().chain(name.chars()).all(plain) {
            return None;
        }
        let name = format!("{kind}/{name}");
        let path = format!("/{group}/namespaces/{namespace}/{name}");
        let labels = document.pointer("/spec/selector/matchLabels").and_then(Value::as_object);
        let labels = labels.into_iter().flatten();
        let labels = labels.filter_map(|(key, value)| Some(format!("{key}%3D{}", value.as_str()?)));
        let selector = Vec::from_iter(labels).join("%2C");
        let backend = backend(document);
        Some(Object { namespace: namespace.to_owned(), name, path, selector, backend })
    };
    let objects = documents.iter().filter_map(object);
    objects.partition(|object| !object.name.starts_with("configmaps/"))
}

#[cfg(test)]
mod tests {
    use quorate_proto::Sha256;

    use super::*;

    #[test]
    fn workloads_are_found_in_manifest() {
        let yaml = "kind: Namespace\nmetadata: {name: kube-flannel}\n---\nkind: DaemonSet\n\
                    metadata: {name: kube-flannel-ds, namespace: kube-flannel}\n\
                    spec: {selector: {matchLabels: {app: flannel, k8s-app: flannel}}}\n---\n\
                    kind: ConfigMap\nmetadata: {name: config}\n";
        let (name, sha256) = ("flannel".to_owned(), Sha256::of(b""));
        let (workloads, maps) = objects(&Manifest { name, yaml: yaml.to_owned(), sha256 });
        let path = "/apis/apps/v1/namespaces/kube-flannel/daemonsets/kube-flannel-ds";
        assert_eq!(workloads.iter().map(|it| &it.path).collect::<Vec<_>>(), [path]);
        assert_eq!(workloads[0].selector, "app%3Dflannel%2Ck8s-app%3Dflannel");
        let path = "/api/v1/namespaces/default/configmaps/config";
        assert_eq!(maps.iter().map(|it| &it.path).collect::<Vec<_>>(), [path]);
    }
}

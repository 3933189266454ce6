//! Goal: a control plane has the further static pods of the specification, such as kube-vip.
//!
//! A changed pod has to become ready, or it gets its former manifest again.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use quorate_proto::goal::{Addition, ConfigFile, Entry, FurtherPods, KubeNode};
use quorate_proto::redact::{HIDDEN, names_secret};
use quorate_proto::{ActivityKind, Drift, Finding};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::goal::merge::{self, Owner};
use crate::goal::own_file::{self, BACKUP, WRITTEN};
use crate::goal::{Work, wait};
use crate::host::{Command, Host, HostError, Result};
use crate::kubeadm::{ADMIN_CONF, MANIFESTS, SUPER_ADMIN_CONF, additions, manifest};
use crate::kubernetes::{namespaced, pods};

/// The kubelet ends the former pod within 30 s, and may have to pull an image.
const TIMEOUT: Duration = Duration::from_secs(180);
/// A container without a probe is ready as soon as it starts, also if it exits right away.
const STEADY: Duration = Duration::from_secs(5);
/// By then the kubelet has replaced the former pod, unless both manifests mean the same.
const REPLACED_MS: u64 = 90_000;
const HASH: &str = "kubernetes.io/config.hash";
const ADMINS: &str = "kubeadm:cluster-admins";

/// The manifests of quorate by their names, each with the former one until its change is tested.
type Record = BTreeMap<String, Option<Former>>;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Former {
    text: String,
    /// Identifies the manifest in its mirror pod.
    hash: Option<String>,
}

fn path(name: &str) -> String {
    format!("{MANIFESTS}/{name}")
}

/// The kubelet would also run a copy in its own folder.
fn copy(name: &str) -> String {
    format!("/etc/quorate/{name}{BACKUP}adopted")
}

fn text(pod: &ConfigFile) -> String {
    format!("{WRITTEN}{}", pod.content)
}

fn differences(found: &str, pod: &ConfigFile) -> Vec<Drift> {
    let is_own = own_file::is_own(found);
    let [found, wanted] = [found, &pod.content].map(|text| manifest::yaml(text.as_bytes()));
    let merged = merge::three_way(&found, &found, &wanted, &|_| Owner::Quorate);
    // A viewer sees these, and the manifest of an administrator may have a secret in any field.
    let hidden = |it: Drift| {
        if is_own && !names_secret(&it.found) {
            it
        } else {
            Drift { found: HIDDEN.to_owned(), ..it }
        }
    };
    merged.drifts(&path(&pod.name)).map(|it| hidden(it.without_secrets()).in_use()).collect()
}

pub(super) async fn check(host: &dyn Host, goal: &FurtherPods) -> Result<Finding> {
    let record: Record = additions::read(host, Addition::StaticPods.as_str()).await?;
    let mut drifts = Vec::new();
    for pod in &goal.pods {
        let (path, state) = (path(&pod.name), record.get(&pod.name));
        let Some(found) = host.text(&path).await? else {
            drifts.push(Drift::new(path, "missing", "present"));
            continue;
        };
        drifts.extend(differences(&found, pod));
        if !own_file::is_own(&found) {
            let wanted = format!("managed, with a copy in {}", copy(&pod.name));
            drifts.push(Drift::new(path, "not written by quorate", wanted).foreign());
        } else if state.is_some_and(Option::is_some) {
            drifts.push(Drift::new(path, "not tested yet", "ready").in_use());
        } else if state.is_none() {
            drifts.push(Drift::new(path, "not recorded", "recorded"));
        }
    }
    for name in record.keys().filter(|name| goal.pods.iter().all(|pod| pod.name != **name)) {
        drifts.push(Drift::new(path(name), "present", "removed").in_use());
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &FurtherPods) -> Result<()> {
    let store =
        async |record: &Record| additions::write(host, Addition::StaticPods.as_str(), record).await;
    let mut record: Record = additions::read(host, Addition::StaticPods.as_str()).await?;
    for pod in &goal.pods {
        let (name, path) = (&pod.name, path(&pod.name));
        let found = host.text(&path).await?;
        let mut former = record.get(name).cloned().flatten();
        match &found {
            Some(found) if former.is_none() && !differences(found, pod).is_empty() => {
                let hash = mirror(host, &goal.on, found).await?.and_then(hash);
                former = Some(Former { text: found.clone(), hash });
            }
            Some(_) => {}
            None => grant_rights(host, &goal.on, pod).await?,
        }
        if let Some(found) = found.as_ref().filter(|found| !own_file::is_own(found)) {
            host.write(&copy(name), found.as_bytes(), 0o600).await?;
        }
        record.insert(name.clone(), former.clone());
        store(&record).await?;
        if found != Some(text(pod)) {
            work.progress.doing(ActivityKind::Own, format!("writing {path}"));
            host.write(&path, text(pod).as_bytes(), 0o600).await?;
        }
        let Some(former) = former else { continue };
        let outcome = await_successor(host, work, &goal.on, pod, &former).await;
        if outcome.is_err() {
            host.write(&path, former.text.as_bytes(), 0o600).await?;
        }
        record.insert(name.clone(), None);
        store(&record).await?;
        outcome.map_err(|error| {
            HostError::WaitTimeout(format!(
                "{path} did not become ready ({error}): the former file is back, and the following \
                 nodes were not changed. Correct the manifest, then run the same command again"
            ))
        })?;
    }
    let (kept, surplus): (Record, Record) =
        record.into_iter().partition(|(name, _)| goal.pods.iter().any(|pod| pod.name == *name));
    for path in surplus.keys().map(|name| path(name)) {
        if host.text(&path).await?.is_some_and(|text| own_file::is_own(&text)) {
            work.progress.doing(ActivityKind::Own, format!("removing {path}"));
            host.remove(&path).await?;
        }
    }
    store(&kept).await
}

/// Gives admin.conf its rights for a pod that mounts it. kubeadm does that through the endpoint,
/// which this pod may have to provide first.
async fn grant_rights(host: &dyn Host, node: &KubeNode, pod: &ConfigFile) -> Result<()> {
    let is_needed = node.entry == Entry::Init && pod.content.contains(ADMIN_CONF);
    if !is_needed || host.read(SUPER_ADMIN_CONF).await?.is_none() {
        return Ok(());
    }
    let server = format!("https://{}", SocketAddr::new(node.address, node.cluster.api_port));
    let client = ["--kubeconfig", SUPER_ADMIN_CONF, "--server", &server, "--cache-dir", ""];
    let binding = ["clusterrolebinding", ADMINS, "--clusterrole=cluster-admin", "--group", ADMINS];
    let command = Command::new("kubectl", &[&client[..], &["create"], &binding].concat());
    let output = host.run(&command).await?;
    if output.stderr.contains("already exists") {
        Ok(())
    } else {
        output.success(&command).map(drop)
    }
}

async fn mirror(host: &dyn Host, node: &KubeNode, text: &str) -> Result<Option<Pod>> {
    let pod = manifest::yaml(text.as_bytes());
    let namespace = pod.pointer("/metadata/namespace").and_then(Value::as_str);
    let name = format!("{}-{}", manifest::name(&pod), node.node);
    Ok(namespaced(host, namespace.unwrap_or("default")).await?.get_opt(&name).await?)
}

fn hash(pod: Pod) -> Option<String> {
    pod.metadata.annotations?.remove(HASH)
}

async fn await_successor(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    pod: &ConfigFile,
    former: &Former,
) -> Result<()> {
    let (name, started_ms) = (pod.name.trim_end_matches(".yaml"), host.uptime_ms());
    let ready = async || {
        let serving = mirror(host, node, &pod.content).await?.filter(pods::is_serving);
        let is_late = host.uptime_ms() > started_ms + REPLACED_MS;
        let is_ready = serving.is_some_and(|pod| hash(pod) != former.hash || is_late);
        Ok(Finding::from_drifts((!is_ready).then(|| Drift::new(name, "not ready", "ready"))))
    };
    let what = format!("the static pod {name} is ready with its manifest");
    wait::until(ready, host, work, &what, TIMEOUT).await?;
    host.pause(STEADY).await;
    wait::until(ready, host, work, &what, Duration::ZERO).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_an_administrator_are_not_reported() {
        let manifest = |args| format!("spec: {{containers: [{{name: vip, args: [{args}]}}]}}\n");
        let pod = ConfigFile { name: "vip.yaml".to_owned(), content: manifest("run") };
        let shown = |found: &str| format!("{:?}", differences(found, &pod));
        assert!(!differences(&manifest("sesame"), &pod).is_empty());
        assert!(!shown(&manifest("sesame")).contains("sesame"));
        assert!(!shown(&format!("{WRITTEN}{}", manifest("--password=sesame"))).contains("sesame"));
        assert!(shown(&format!("{WRITTEN}{}", manifest("stop"))).contains("stop"));
    }
}

//! The files with which each component has last started and served, edits of administrators
//! included. The executor looks for newer ones every few seconds.

use std::collections::BTreeMap;

use quorate_proto::goal::{Component, KubeNode};
use quorate_proto::stored;
use serde::{Deserialize, Serialize};

use super::components::{self, Condition};
use super::put_back;
use crate::host::{Command, Host, Result};
use crate::kubeadm::manifest::{self, StaticPod};
use crate::kubeadm::{CA, KUBELET_CONFIG, KUBELET_FLAGS, KUBELET_PEM, etcd_folder, pki};
use crate::node::drift;

/// A reset removes it.
pub(super) const FOLDER: &str = "/var/lib/quorate-executor/working";
pub(super) const AUTHORITY: &str = "authority";
pub(super) const CONTAINERD_CONFIG: &str = "/etc/containerd/config.toml";
/// The components whose files people edit. Other goals write those of load balancers completely.
pub(super) const COMPONENTS: [Component; 6] = [
    Component::Containerd,
    Component::Kubelet,
    Component::Etcd,
    Component::ApiServer,
    Component::ControllerManager,
    Component::Scheduler,
];
/// The kubelet reads manifests every 20 s, and ends a pod within 30 s. A pod that outlasts both had
/// no reason to restart, as after the edit of a comment.
const NOTICED_MS: u64 = 60_000;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// After an upgrade by hand, the files would be those of the previous version.
    kubeadm: String,
    /// By path; `None` for a file that did not exist.
    pub(super) files: Files,
}

type Files = BTreeMap<String, Option<String>>;

/// Records the files of each component that has started with them, and serves.
pub(super) async fn record(host: &dyn Host) -> Result<()> {
    let Some(kubeadm) = kubeadm(host).await? else { return Ok(()) };
    for component in COMPONENTS {
        let present = Record { kubeadm: kubeadm.clone(), files: texts(host, component).await? };
        // A damaged record is replaced.
        let known = stored_record(host, component.id()).await.ok().flatten();
        if known.as_ref() == Some(&present) || present.files.values().all(Option::is_none) {
            continue;
        }
        let Some(node) = drift::own_node(host).await? else { return Ok(()) };
        let known = known.map(|record| record.files).unwrap_or_default();
        // The files are read again, because a person may have edited them meanwhile.
        if has_served(host, component, &node, &present.files, &known).await?
            && texts(host, component).await? == present.files
        {
            if component == Component::Etcd {
                let directory = etcd_folder::path(host).await?;
                host.write(etcd_folder::LAST_USED, directory.as_bytes(), 0o600).await?;
            }
            write(host, component.id(), &present).await?;
        }
    }
    record_authority(host, kubeadm).await
}

async fn record_authority(host: &dyn Host, kubeadm: String) -> Result<()> {
    let present = Record { kubeadm, files: [(CA.to_owned(), host.text(CA).await?)].into() };
    if stored_record(host, AUTHORITY).await.ok().flatten().as_ref() == Some(&present) {
        return Ok(());
    }
    let own = host.read(KUBELET_PEM).await?.unwrap_or_default();
    let mut authorities = present.files.values().flatten();
    if authorities.any(|authority| pki::is_issued_by(&own, authority.as_bytes())) {
        write(host, AUTHORITY, &present).await?;
    }
    Ok(())
}

async fn texts(host: &dyn Host, component: Component) -> Result<Files> {
    let paths = if component == Component::Containerd {
        vec![CONTAINERD_CONFIG.to_owned()]
    } else if component == Component::Kubelet {
        let extra = ["/etc/default/kubelet", "/etc/sysconfig/kubelet"];
        extra.into_iter().chain([KUBELET_CONFIG, KUBELET_FLAGS]).map(String::from).collect()
    } else {
        vec![manifest::path(component.id())]
    };
    let mut files = Files::new();
    for path in paths {
        // A file in another encoding is not put back.
        if let Ok(text) = host.read(&path).await?.map(String::from_utf8).transpose() {
            files.insert(path, text);
        }
    }
    Ok(files)
}

/// Returns whether a component has started with its present files, and serves.
async fn has_served(
    host: &dyn Host,
    component: Component,
    node: &KubeNode,
    present: &Files,
    known: &Files,
) -> Result<bool> {
    let Some(started_ms) = components::started_ms(host, component, node).await? else {
        return Ok(false);
    };
    let changed_ms = last_change_ms(host, present, known).await?;
    let mut has_started = started_ms >= changed_ms;
    if components::is_pod(component, node) {
        let kubelet_ms = components::started_ms(host, Component::Kubelet, node).await?;
        let is_noticed =
            |kubelet_ms: u64| host.uptime_ms() > kubelet_ms.max(changed_ms) + NOTICED_MS;
        has_started = (has_started || kubelet_ms.is_some_and(is_noticed))
            && runs_own_manifest(host, component, node).await?;
    }
    Ok(has_started && components::condition(host, component, node).await? == Condition::Serving)
}

/// Returns the uptime at the last change of the files that differ from their record.
async fn last_change_ms(host: &dyn Host, present: &Files, known: &Files) -> Result<u64> {
    let mut last_ms = 0;
    for (path, text) in present {
        let directory = path.rsplit_once('/').map_or("/", |(directory, _)| directory);
        last_ms = last_ms.max(match known.get(path) {
            Some(recorded) if recorded == text => 0,
            Some(_) if text.is_none() => host.written_ms(directory).await?,
            // `mv` and `cp --preserve` keep the time of the last write.
            Some(_) => host.changed_ms(path).await?,
            None => host.written_ms(path).await?,
        });
    }
    Ok(last_ms)
}

/// Returns whether the process has the arguments of the manifest, and not those of a different copy.
async fn runs_own_manifest(host: &dyn Host, component: Component, node: &KubeNode) -> Result<bool> {
    let own = host.read(&manifest::path(component.id())).await?.unwrap_or_default();
    let Some(StaticPod { args, .. }) = StaticPod::parse(&own) else { return Ok(false) };
    for path in put_back::copies(host, component).await? {
        let copy = host.read(&path).await?.unwrap_or_default();
        // Then the arguments do not show which of the two files the kubelet has used.
        if copy != own && StaticPod::parse(&copy).is_some_and(|pod| pod.args == args) {
            return Ok(false);
        }
    }
    let processes = components::processes(host, component, node).await?;
    Ok(processes.iter().all(|process| manifest::has_args(process, &args)))
}

async fn write(host: &dyn Host, name: &str, record: &Record) -> Result<()> {
    tracing::info!(component = name, "recording the last working configuration");
    host.write(&path(name), stored::document(record).to_string().as_bytes(), 0o600).await
}

/// Drops the record of a component whose files a goal is about to change.
pub(in crate::goal) async fn forget(host: &dyn Host, name: &str) -> Result<()> {
    if host.read(&path(name)).await?.is_some() { host.remove(&path(name)).await } else { Ok(()) }
}

/// Returns whether a file has the text with which its component has last served.
pub(in crate::goal) async fn has_worked(host: &dyn Host, name: &str, path: &str) -> Result<bool> {
    let recorded = text(host, name, path).await?;
    Ok(recorded.is_some() && recorded == host.text(path).await?)
}

/// Returns the text of a file with which its component has last served.
pub(in crate::goal) async fn text(
    host: &dyn Host,
    name: &str,
    path: &str,
) -> Result<Option<String>> {
    Ok(read(host, name).await?.and_then(|mut record| record.files.remove(path)?))
}

/// Returns a record; `None` if there is none that fits the installed kubeadm.
pub(super) async fn read(host: &dyn Host, name: &str) -> Result<Option<Record>> {
    let Some(record) = stored_record(host, name).await? else { return Ok(None) };
    Ok((kubeadm(host).await?.as_ref() == Some(&record.kubeadm)).then_some(record))
}

async fn stored_record(host: &dyn Host, name: &str) -> Result<Option<Record>> {
    crate::host::stored::read(host, &path(name)).await
}

impl Record {
    /// Returns the files that have changed, each with its recorded text.
    pub(super) async fn changed(self, host: &dyn Host) -> Result<Vec<(String, Option<String>)>> {
        let mut changed = Vec::new();
        for (path, text) in self.files {
            if host.text(&path).await? != text {
                changed.push((path, text));
            }
        }
        Ok(changed)
    }
}

fn path(name: &str) -> String {
    format!("{FOLDER}/{name}.json")
}

async fn kubeadm(host: &dyn Host) -> Result<Option<String>> {
    let command = Command::new("kubeadm", &["version", "--output", "short"]);
    match host.run_remembered(&command).await {
        Err(error) if error.program_missing() => Ok(None),
        output => Ok(Some(output?.success(&command)?.trim().to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_format_is_read() {
        let json = include_bytes!("../../../../tests/compat/working-1/kubelet.json");
        let record: Record = stored::read("kubelet.json", json).unwrap();
        assert_eq!(Vec::from_iter(record.files.values().map(Option::is_some)), [true, false]);
    }
}

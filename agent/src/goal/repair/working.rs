//! The files with which the components worked at the end of the last complete run, edits of
//! administrators included.

use std::collections::BTreeMap;

use quorate_proto::stored;
use serde::{Deserialize, Serialize};

use crate::goal::own_file::{self, BACKUP};
use crate::host::{Command, Host, HostError, Result};
use crate::kubeadm::{CA, manifest};

/// A reset removes it.
const FOLDER: &str = "/var/lib/quorate-executor/working";
pub(super) const AUTHORITY: &str = "authority";
pub(super) const NETWORK: &str = "network";
pub(super) const NETWORK_FOLDER: &str = "/etc/cni/net.d";
/// The files that other goals do not write completely. Each manifest has a record too.
const OF_SERVICES: [(&str, &[&str]); 3] = [
    ("containerd", &["/etc/containerd/config.toml"]),
    ("kubelet", &["/etc/default/kubelet", "/etc/sysconfig/kubelet"]),
    (AUTHORITY, &[CA]),
];

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// After an upgrade by hand, the files would be those of the previous version.
    kubeadm: String,
    /// By path; `None` for a file that did not exist. Network configurations are only listed.
    pub(super) files: BTreeMap<String, Option<String>>,
}

/// Records all files of a node that has a kubelet.
pub(in crate::goal) async fn record(host: &dyn Host) -> Result<()> {
    let Some(kubeadm) = kubeadm(host).await? else { return Ok(()) };
    let of_services =
        OF_SERVICES.map(|(name, paths)| (name, Vec::from_iter(paths.iter().map(|&it| it.into()))));
    let of_pods = manifest::COMPONENTS.map(|name| (name, vec![manifest::path(name)]));
    for (name, paths) in of_services.into_iter().chain(of_pods) {
        let mut files = BTreeMap::new();
        for path in paths {
            // A file in another encoding is not put back.
            if let Ok(text) = host.read(&path).await?.map(String::from_utf8).transpose() {
                files.insert(path, text);
            }
        }
        if name == "kubelet" || files.values().any(Option::is_some) {
            write(host, name, &Record { kubeadm: kubeadm.clone(), files }).await?;
        }
    }
    let names = host.list(NETWORK_FOLDER).await?.into_iter();
    let files = names.map(|name| (format!("{NETWORK_FOLDER}/{name}"), Some(String::new())));
    write(host, NETWORK, &Record { kubeadm, files: files.collect() }).await
}

async fn write(host: &dyn Host, name: &str, record: &Record) -> Result<()> {
    let text = stored::document(record).to_string();
    if host.text(&path(name)).await?.as_ref() == Some(&text) {
        return Ok(());
    }
    host.write(&path(name), text.as_bytes(), 0o600).await
}

/// Drops the record of a component whose files a goal is about to change.
pub(in crate::goal) async fn forget(host: &dyn Host, name: &str) -> Result<()> {
    if host.read(&path(name)).await?.is_some() { host.remove(&path(name)).await } else { Ok(()) }
}

/// Returns a record; `None` if there is none that fits the installed kubeadm.
pub(super) async fn read(host: &dyn Host, name: &str) -> Result<Option<Record>> {
    let path = path(name);
    let Some(json) = host.read(&path).await? else { return Ok(None) };
    let record: Record = stored::read(&path, &json).map_err(|it| HostError::of_format(&it))?;
    Ok((kubeadm(host).await?.as_ref() == Some(&record.kubeadm)).then_some(record))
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

/// Replaces or removes a file, after a copy to /etc/quorate. Beside a manifest, the kubelet would
/// read that copy.
pub(super) async fn replace(host: &dyn Host, path: &str, text: Option<&str>) -> Result<()> {
    if let Some(content) = host.read(path).await? {
        let (name, time) =
            (path.rsplit('/').next().unwrap_or(path), own_file::timestamp(host).await);
        host.write(&format!("/etc/quorate/{name}{BACKUP}{time}"), &content, 0o600).await?;
    }
    // Pods read the authority, and the other files may have secrets.
    let mode = if path == CA { 0o644 } else { 0o600 };
    match text {
        Some(text) => host.write(path, text.as_bytes(), mode).await,
        None => host.remove(path).await,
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

//! Detects static pods whose containers exit repeatedly, by the logs that the kubelet keeps.
//!
//! Their path is /var/log/pods/NAMESPACE_NAME_UID/CONTAINER/N.log, where N is the number of
//! restarts (kubelet 1.33 to 1.36). A static pod gets a new UID with each change of its manifest.

use std::collections::BTreeMap;

use quorate_proto::NodeName;

use crate::goal::replacement::Replacement;
use crate::host::{Host, Process, Result};

const LOGS: &str = "/var/log/pods";
/// A component may exit once while its etcd restarts. The kubelet starts it a third time after some
/// 30 s.
const STARTS: u64 = 3;
/// Kubelet 1.35 gives static pods of former versions another UID, and starts them before it has
/// ended the former ones, which still have the ports.
const FORMER_HAS_PORT: &str = "address already in use";
/// The kubelet starts a container a fifth time after 70 s, and kills a former pod after 30 s.
/// Another program has the port then.
const PORT_EXITS: u64 = 5;

/// The starts of containers up to a moment.
pub(in crate::goal) struct Starts {
    /// Their number by the folder of the container's logs.
    by_folder: BTreeMap<String, u64>,
    /// The uptime right before a change of their manifests; zero if it was changed earlier.
    change_ms: u64,
}

impl Starts {
    /// Counts the starts of the components' containers so far.
    pub(in crate::goal) async fn count(
        host: &dyn Host,
        node: &NodeName,
        components: &[&str],
    ) -> Result<Self> {
        let mut starts = BTreeMap::new();
        let pods = host.list(LOGS).await?;
        for component in components {
            let name = format!("kube-system_{component}-{node}_");
            for pod in pods.iter().filter(|pod| pod.starts_with(&name)) {
                let folder = format!("{LOGS}/{pod}/{component}");
                let logs = host.list(&folder).await?;
                let last =
                    logs.iter().filter_map(|log| log.strip_suffix(".log")?.parse().ok()).max();
                starts.insert(folder, last.map_or(0, |last: u64| last + 1));
            }
        }
        Ok(Self { by_folder: starts, change_ms: 0 })
    }

    /// Counts the starts right before these manifests change.
    pub(in crate::goal) async fn before_change(
        host: &dyn Host,
        node: &NodeName,
        components: &[&str],
        manifests: &Replacement,
    ) -> Result<Self> {
        let starts = Self::count(host, node, components).await?;
        // An interrupted change may have kept the backups, but not written the manifests.
        let mut is_changed = false;
        if manifests.is_pending(host).await? {
            for path in manifests.files {
                is_changed |= manifests.is_changed(host, path).await?;
            }
        }
        Ok(Self { change_ms: if is_changed { 0 } else { host.uptime_ms() }, ..starts })
    }

    /// Returns this count, for the same change as an earlier one.
    pub(super) fn since_change_of(self, earlier: &Self) -> Self {
        Self { change_ms: earlier.change_ms, ..self }
    }

    /// Returns whether the manifests changed after this count, as far as is known.
    pub(in crate::goal) fn is_of_change(&self) -> bool {
        self.change_ms > 0
    }

    /// Returns whether the kubelet has begun to start a pod of the component since an earlier
    /// count.
    pub(in crate::goal) fn has_started(&self, earlier: &Self, component: &str) -> bool {
        let is_new = |(folder, starts): (&String, &u64)| {
            folder.ends_with(&format!("/{component}"))
                && earlier.by_folder.get(folder).is_none_or(|earlier| starts > earlier)
        };
        self.by_folder.iter().any(is_new)
    }

    /// Returns whether all of these processes started before the change. The kubelet starts a new
    /// static pod once the former one has ended.
    pub(in crate::goal) fn are_former(&self, processes: &[Process]) -> bool {
        processes.iter().all(|process| self.is_former(process))
    }

    /// Returns whether a process started before the change.
    pub(in crate::goal) fn is_former(&self, process: &Process) -> bool {
        process.started_ms < self.change_ms
    }

    /// Returns the last error of a container that was started several times since an earlier count.
    pub(in crate::goal) async fn crash_since(
        &self,
        earlier: &Self,
        host: &dyn Host,
    ) -> Result<Option<String>> {
        for (folder, starts) in &self.by_folder {
            let since = starts - earlier.by_folder.get(folder).min(Some(starts)).unwrap_or(&0);
            if since >= STARTS {
                let component = folder.rsplit('/').next().unwrap_or_default();
                // The newest log may still be empty. Once its run has ended, it is the only one.
                let [previous, newest] =
                    [2, 1].map(|back| format!("{folder}/{}.log", starts - back));
                let (exits, log) = match host.text(&previous).await? {
                    Some(log) => (since - 1, log),
                    None => (since, host.text(&newest).await?.unwrap_or_default()),
                };
                let last = log.lines().rev().map(message).find(|line| !line.is_empty());
                if exits < PORT_EXITS && last.is_some_and(|line| line.contains(FORMER_HAS_PORT)) {
                    continue;
                }
                let why = last.map(|line| format!(": {line}")).unwrap_or_default();
                return Ok(Some(format!("{component} exited {exits} times{why}")));
            }
        }
        Ok(None)
    }
}

/// Returns the path of the newest log of a static pod, and the uptime of its last write.
pub(in crate::goal) async fn newest_log(
    host: &dyn Host,
    node: &NodeName,
    component: &str,
) -> Result<Option<(String, u64)>> {
    let mut logs = Vec::new();
    for (folder, starts) in Starts::count(host, node, &[component]).await?.by_folder {
        let Some(last) = starts.checked_sub(1) else { continue };
        let log = format!("{folder}/{last}.log");
        let written_ms = host.written_ms(&log).await?;
        logs.push((log, written_ms));
    }
    Ok(logs.into_iter().max_by_key(|(_, written_ms)| *written_ms))
}

/// Returns the message of a log line. The runtime writes TIME STREAM TAG MESSAGE.
pub(in crate::goal) fn message(line: &str) -> &str {
    line.splitn(4, ' ').nth(3).unwrap_or_default().trim()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    const FOLDER: &str = "/var/log/pods/kube-system_kube-apiserver-cp-1_1a/kube-apiserver";

    async fn starts(host: &FakeHost) -> Starts {
        Starts::count(host, &"cp-1".try_into().unwrap(), &["kube-apiserver"]).await.unwrap()
    }

    #[tokio::test]
    async fn second_exit_is_a_crash() {
        let host = FakeHost::bare();
        let before = starts(&host).await;
        let line =
            "2026-11-30T20:00:00Z stderr F E1130 \"command failed\" err=\"unknown flag: --x\"\n";
        for (restart, crashed) in [(0, false), (1, false), (2, true)] {
            host.state().put(&format!("{FOLDER}/{restart}.log"), line);
            let why = starts(&host).await.crash_since(&before, &host).await.unwrap();
            assert_eq!(why.is_some(), crashed, "{restart}");
            let named = why.is_none_or(|why| why.ends_with("unknown flag: --x\""));
            assert!(named, "after {restart} restarts");
        }
    }

    #[tokio::test]
    async fn port_of_the_former_pod_is_no_crash() {
        let host = FakeHost::bare();
        let before = starts(&host).await;
        let line = "2026-12-22T22:45:20Z stderr F err=\"listen tcp 0.0.0.0:6443: bind: address already in use\"\n";
        for restart in 0..3 {
            host.state().put(&format!("{FOLDER}/{restart}.log"), line);
        }
        assert_eq!(starts(&host).await.crash_since(&before, &host).await.unwrap(), None);
        // The kubelet keeps only the log of the last run that has ended.
        for (restart, crashed) in [(2, false), (3, false), (4, true)] {
            host.state().files.retain(|path, _| !path.starts_with(FOLDER));
            host.state().put(&format!("{FOLDER}/{restart}.log"), line);
            let why = starts(&host).await.crash_since(&before, &host).await.unwrap();
            assert_eq!(why.map(|why| why.contains(FORMER_HAS_PORT)), crashed.then_some(true));
        }
    }

    #[tokio::test]
    async fn processes_are_former_until_the_manifest_changes() {
        const MANIFEST: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
        const CHANGE: Replacement = Replacement {
            name: "static-pods",
            component: "the control plane",
            files: &[MANIFEST],
            mode: 0o600,
        };
        let host = FakeHost::bare();
        host.state().uptime_ms = 5_000;
        host.state().put(MANIFEST, "former");
        // The executor ended before it wrote the new manifest.
        CHANGE.back_up(&host, "").await.unwrap();
        let node = "cp-1".try_into().unwrap();
        let process = Process { arguments: Vec::new(), started_ms: 1_000, outdated: false };
        for (manifest, is_former) in [("former", true), ("new", false)] {
            host.state().put(MANIFEST, manifest);
            let before = Starts::before_change(&host, &node, &[], &CHANGE).await.unwrap();
            assert_eq!(before.are_former(std::slice::from_ref(&process)), is_former, "{manifest}");
        }
    }

    #[tokio::test]
    async fn earlier_restarts_are_ignored() {
        let host = FakeHost::bare();
        host.state().put(&format!("{FOLDER}/7.log"), "");
        let before = starts(&host).await;
        host.state().put(&format!("{FOLDER}/8.log"), "");
        assert_eq!(starts(&host).await.crash_since(&before, &host).await.unwrap(), None);
    }
}

//! Finds the checkpoint with which the kubelet does not start.

use quorate_proto::diagnosis::{Cause, Malfunction};

use crate::host::{Host, Result};
use crate::kubeadm::{KUBELET_CONFIG, manifest};

/// The kubelet's message begins like this, and ends with the path of the file.
const FAILURE: &str = "could not restore state from checkpoint";
/// A static policy logs this for a sound file, after CPUs, memory or reservations have changed.
const INVALID: &str = "please drain node and remove policy state file";
/// The devices that dynamic resource allocation has prepared for pods.
const OF_CLAIMS: &str = "/var/lib/kubelet/dra_manager_state";
/// The files of the CPU and memory managers, with the fields that select their policies.
const OF_MANAGERS: [(&str, &str); 2] =
    [("cpu_manager_state", "cpuManagerPolicy"), ("memory_manager_state", "memoryManagerPolicy")];
/// The kubelet derives these from the pods again.
const OF_PODS: [&str; 3] =
    ["allocated_pods_state", "actuated_pods_state", "pod_status_manager_state"];

/// A checkpoint that is damaged, or belongs to other settings.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    pub(crate) path: String,
    /// Whether running containers may have CPUs, memory or devices that only this file assigns to them.
    pub(crate) pins: bool,
    message: String,
}

impl Checkpoint {
    /// Returns the one that the log of the kubelet's last start names, if its file is still there.
    pub(crate) async fn in_log(host: &dyn Host, log: &[String]) -> Result<Option<Self>> {
        if let Some((path, message)) = log.iter().rev().find_map(|line| outdated(line)) {
            let found = Self { path: path.to_owned(), pins: true, message: message.to_owned() };
            let is_of_state = if path == OF_CLAIMS {
                ["corrupted", "JSON", "invalid character"].iter().any(|word| message.contains(word))
            } else {
                log.iter().any(|line| line.contains(INVALID))
            };
            if is_of_state {
                return Ok(host.read(path).await?.map(|_| found));
            }
        }
        let Some((path, message)) = log.iter().rev().find_map(|line| named(line)) else {
            return Ok(None);
        };
        let Some(content) = host.text(path).await? else { return Ok(None) };
        let mut pins = false;
        if let Some((_, field)) = OF_MANAGERS.iter().find(|(name, _)| path.ends_with(name)) {
            let config = manifest::yaml(&host.read(KUBELET_CONFIG).await?.unwrap_or_default());
            let policy = config.get(field).map(ToString::to_string).unwrap_or_default();
            // The file has the previous policy, and the log one from a flag or a drop-in.
            let mut texts =
                log.iter().filter(|line| line.contains("policy=")).chain([&policy, &content]);
            pins = texts.any(|text| text.to_lowercase().contains("\"static\""));
        }
        Ok(Some(Self { path: path.to_owned(), pins, message: message.replace("\\\"", "\"") }))
    }

    pub(crate) fn malfunction(self) -> Malfunction {
        let cause = if self.pins { Cause::PinningDamaged } else { Cause::CheckpointDamaged };
        Malfunction::new(cause, &self.path, format!("its log has: {}", self.message))
    }
}

/// Returns the usual file of a manager that has not started, whose message may name none.
fn outdated(line: &str) -> Option<(&str, &str)> {
    // The kubelet also asks for a drain after this failure, whatever its policy is.
    if line.contains(FAILURE) {
        return None;
    }
    let managers = [
        ("start cpu manager error", "/var/lib/kubelet/cpu_manager_state"),
        ("start memory manager error", "/var/lib/kubelet/memory_manager_state"),
        ("create claimInfo cache", OF_CLAIMS),
        ("create ResourceClaim cache", OF_CLAIMS),
    ];
    managers.into_iter().find_map(|(start, path)| Some((path, line.get(line.find(start)?..)?)))
}

/// Returns the path and the message in a line of the log.
fn named(line: &str) -> Option<(&str, &str)> {
    let message = line.get(line.find(FAILURE)?..)?.trim_end_matches('"');
    // The next file would fail in the same way.
    let of_disk =
        ["no space left", "read-only file system", "input/output error", "permission denied"];
    if of_disk.iter().any(|error| message.contains(error)) {
        return None;
    }
    let is_known = |path: &&str| {
        let name = path.rsplit('/').next().unwrap_or_default();
        path.starts_with('/')
            && (OF_PODS.contains(&name) || OF_MANAGERS.iter().any(|(own, _)| *own == name))
    };
    Some((message.split(['"', '\\']).find(is_known)?, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::Files as _;
    use crate::host::fake::FakeHost;

    const PATH: &str = "/var/lib/kubelet/cpu_manager_state";

    async fn pins(host: &FakeHost, why: &str, path: &str) -> Option<bool> {
        let line = format!(
            r#"err="start cpu manager error: {FAILURE}: {why}, delete the file \"{path}\" first""#
        );
        Checkpoint::in_log(host, &[INVALID.to_owned(), line]).await.unwrap().map(|found| found.pins)
    }

    #[tokio::test]
    async fn only_a_known_file_that_exists_counts() {
        let host = FakeHost::bare();
        assert_eq!(pins(&host, "corrupted", PATH).await, None);
        host.write(PATH, b"", 0o600).await.unwrap();
        assert_eq!(pins(&host, "corrupted", PATH).await, Some(false));
        assert_eq!(pins(&host, "input/output error", PATH).await, None);
        host.write(KUBELET_CONFIG, b"cpuManagerPolicy: static", 0o600).await.unwrap();
        assert_eq!(pins(&host, "corrupted", PATH).await, Some(true));
        assert_eq!(pins(&host, "corrupted", KUBELET_CONFIG).await, None);
        let log = [INVALID, "start cpu manager error: not all reserved cpus"].map(str::to_owned);
        assert_eq!(Checkpoint::in_log(&host, &log).await.unwrap().unwrap().path, PATH);
    }
}

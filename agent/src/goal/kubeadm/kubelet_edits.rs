//! Judges what an administrator has changed in the kubelet's files.

use std::time::Duration;

use quorate_proto::diagnosis::Cause;
use quorate_proto::goal::{Component, KubeNode};

use super::kubelet_started::{KUBELET, REGISTRATION, STABLE_AFTER};
use crate::goal::difference;
use crate::goal::repair::{put_back, working};
use crate::host::systemd::ServiceState;
use crate::host::{Host, Process, Result};
use crate::kubeadm::config::Difference;
use crate::kubeadm::{KUBELET_CONFIG, KUBELET_FLAGS, kubelet_flags, manifest};

/// The causes with which a kubelet rejects its own files.
const OF_SETTINGS: [Cause; 3] =
    [Cause::UnknownFlag, Cause::UnknownFeatureGate, Cause::ConfigInvalid];

/// Notes the configuration and the flags for the preview of a repair, if they differ.
pub(super) async fn note_differences(
    host: &dyn Host,
    node: &KubeNode,
    [config, flags]: [&[u8]; 2],
    [wanted_config, wanted_flags]: &[String; 2],
    differences: &[Difference],
) {
    if !difference::is_collected() {
        return;
    }
    let [found, wanted] = [flags, wanted_flags.as_bytes()].map(kubelet_flags);
    if found != wanted {
        difference::note(KUBELET_FLAGS, &String::from_utf8_lossy(flags), wanted_flags);
        let is_added = |name: &String| !wanted.contains_key(name) && name != REGISTRATION;
        if found.keys().any(is_added) {
            spare_unless_failing(host, node, KUBELET_FLAGS).await;
        }
    }
    if differences.is_empty() {
        return;
    }
    difference::note(KUBELET_CONFIG, &String::from_utf8_lossy(config), wanted_config);
    // kubeadm writes `0s` for the durations that nobody has set.
    if differences.iter().any(|change| change.wanted.is_null() || change.wanted == "0s") {
        spare_unless_failing(host, node, KUBELET_CONFIG).await;
    }
}

/// Marks the added settings of a file, unless they are known to make the kubelet fail.
async fn spare_unless_failing(host: &dyn Host, node: &KubeNode, path: &str) {
    if !matches!(fails_with(host, node, path).await, Ok(true)) {
        difference::mark_as_working_addition();
    }
}

/// Returns whether the kubelet exits with a file, and for no other known reason.
async fn fails_with(host: &dyn Host, node: &KubeNode, path: &str) -> Result<bool> {
    if working::has_worked(host, KUBELET, path).await.unwrap_or(false) {
        return Ok(false);
    }
    let first = ServiceState::of(host, KUBELET).await?;
    if first.active() {
        // A kubelet that has just started may still reject the file.
        let age = Duration::from_millis(host.uptime_ms().saturating_sub(first.started_ms));
        host.pause(STABLE_AFTER.saturating_sub(age)).await;
        let now = ServiceState::of(host, KUBELET).await?;
        if now.active() && now.invocation == first.invocation {
            return Ok(false);
        }
    } else if first.is_stopped() {
        // A person has stopped it, perhaps for this very edit.
        return Ok(false);
    }
    if !ServiceState::of(host, Component::Containerd.id()).await?.active() {
        return Ok(false);
    }
    let failure = put_back::failure(host, Component::Kubelet, node).await;
    // Only a setting makes it listen on other ports than its usual two.
    let is_other_port = |line: &str| !line.contains(":10250") && !line.contains(":10248");
    Ok(failure.is_none_or(|(cause, line)| {
        OF_SETTINGS.contains(&cause) || (cause == Cause::PortInUse && is_other_port(&line))
    }))
}

/// Returns the files that have changed since these kubelets started with them, as after an edit that
/// was taken back without a restart.
pub(super) async fn not_loaded(
    host: &dyn Host,
    running: &[Process],
    [config, flags]: [&[u8]; 2],
) -> Result<Vec<&'static str>> {
    let mut files = Vec::new();
    for path in [KUBELET_CONFIG, KUBELET_FLAGS] {
        let changed_ms = host.changed_ms(path).await?;
        if running.is_empty() || running.iter().any(|process| process.started_ms >= changed_ms) {
            continue;
        }
        // Without a usable record, it is unknown what the kubelet has loaded.
        let Ok(Some(loaded)) = working::text(host, KUBELET, path).await else { continue };
        let differs = if path == KUBELET_CONFIG {
            manifest::yaml(loaded.as_bytes()) != manifest::yaml(config)
        } else {
            kubelet_flags(loaded.as_bytes()) != kubelet_flags(flags)
        };
        files.extend(differs.then_some(path));
    }
    Ok(files)
}

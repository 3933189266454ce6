//! Goal: a control plane has the files of its API server, such as an audit policy.
//!
//! Files of former specifications stay, because the former manifest may be restored. An API
//! server reads most of them only when it starts, so one that has started with an edited file is noted
//! here, and the goal of the static pods restarts it.

use quorate_proto::goal::{ApiServerFiles, KubeNode};
use quorate_proto::{ActivityKind, Finding};

use crate::goal::kubeadm::api_server;
use crate::goal::{Work, own_file};
use crate::host::{Host, Process, Result};

/// Has the start of each API server that has read an edited file, in milliseconds of uptime.
const OF_EDITED_FILES: &str = "/run/quorate/kube-apiserver-of-older-config";

pub(super) async fn check(host: &dyn Host, goal: &ApiServerFiles) -> Result<Finding> {
    let folder = goal.folder();
    let mut drifts = Vec::new();
    for file in &goal.files {
        let path = format!("{folder}/{}", file.name);
        let is_loaded = !started_with_edit(host, &path, &file.content).await?.is_empty();
        let wanted =
            if is_loaded { "as specified; then the API server restarts" } else { "as specified" };
        drifts.extend(own_file::drift(host, &path, &file.content, wanted).await?);
    }
    Ok(Finding::from_drifts(drifts))
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &ApiServerFiles,
) -> Result<()> {
    let folder = goal.folder();
    work.progress.doing(ActivityKind::Own, format!("writing files to {folder}"));
    for file in &goal.files {
        let path = format!("{folder}/{}", file.name);
        for process in started_with_edit(host, &path, &file.content).await? {
            host.append(OF_EDITED_FILES, format!("{}\n", process.started_ms).as_bytes()).await?;
        }
        own_file::put(host, &path, &file.content).await?;
    }
    Ok(())
}

/// Returns the API servers that have started since a file got another content than the wanted one.
async fn started_with_edit(host: &dyn Host, path: &str, wanted: &str) -> Result<Vec<Process>> {
    if host.text(path).await?.is_none_or(|found| found == wanted) {
        return Ok(Vec::new());
    }
    let written_ms = host.written_ms(path).await?;
    let mut processes = host.processes("kube-apiserver").await?;
    processes.retain(|process| process.started_ms >= written_ms);
    Ok(processes)
}

/// Returns whether the node's API server still runs with a file that was restored since its start.
pub(in crate::goal) async fn need_restart(host: &dyn Host, node: &KubeNode) -> Result<bool> {
    let Some(starts) = host.text(OF_EDITED_FILES).await? else { return Ok(false) };
    let is_noted =
        |process: &Process| starts.lines().any(|line| line.parse() == Ok(process.started_ms));
    Ok(api_server::processes(host, node).await?.iter().any(is_noted))
}

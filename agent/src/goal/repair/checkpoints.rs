//! Moves aside the checkpoint with which the kubelet does not start.

use quorate_proto::goal::{Component, Mending};
use quorate_proto::{ActivityKind, Drift};

use super::{components, replaced};
use crate::goal::{Work, difference};
use crate::host::{Host, HostError, Result};
use crate::node::checkpoint::Checkpoint;
use crate::node::observe::log_of_exit;

pub(super) async fn drifts(host: &dyn Host, after_drain: bool) -> Result<Vec<Drift>> {
    let path = damaged(host, after_drain).await?;
    if let Some(path) = &path {
        difference::note_path(path);
    }
    Ok(Vec::from_iter(
        path.map(|path| Drift::new(path, "rejected by the kubelet", "moved to /etc/quorate")),
    ))
}

pub(super) async fn move_aside(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &Mending,
    after_drain: bool,
) -> Result<()> {
    let Some(path) = damaged(host, after_drain).await? else { return Ok(()) };
    work.progress.doing(ActivityKind::Own, format!("moving {path} to /etc/quorate"));
    replaced::copy(host, &goal.id, &path).await?;
    host.remove(&path).await?;
    components::restart(host, work, Component::Kubelet, &goal.on).await
}

async fn damaged(host: &dyn Host, after_drain: bool) -> Result<Option<String>> {
    match Checkpoint::in_log(host, &log_of_exit(host, "kubelet").await?).await? {
        Some(found) if found.pins && !after_drain => Err(HostError::Refused(format!(
            "{} pins CPUs or memory, so the node needs a drain: run `quorate repair` again",
            found.path
        ))),
        found => Ok(found.map(|found| found.path)),
    }
}

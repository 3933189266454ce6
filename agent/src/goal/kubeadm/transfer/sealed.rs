//! Goal: the files that all control planes share are encrypted for one of them.

use quorate_proto::goal::Transfer;
use quorate_proto::{Drift, Finding, Secret};

use crate::goal::Work;
use crate::goal::kubeadm::certificates::shared_paths;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::transfer::sealed_for;

/// Whether the message is for the current key of the peer is unknown. `apply` always encrypts again.
pub(in crate::goal) async fn check(host: &dyn Host, goal: &Transfer) -> Result<Finding> {
    let path = sealed_for(&goal.peer);
    let is_missing = host.read(&path).await?.is_none();
    Ok(Finding::from_drifts(is_missing.then(|| Drift::new(path, "missing", "present"))))
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    _work: &Work<'_>,
    goal: &Transfer,
) -> Result<()> {
    // The check would accept an earlier message if this one fails.
    host.remove(&sealed_for(&goal.peer)).await?;
    let mut files = Vec::new();
    for path in shared_paths(&goal.on) {
        let text = host.text(&path).await?.map(Secret::new);
        files.push(text.ok_or_else(|| HostError::NotYet(format!("{path} is missing")))?);
    }
    let files = Secret::new(Vec::from_iter(files.iter().map(Secret::expose)).join("\0"));
    super::send(host, goal, &files).await
}

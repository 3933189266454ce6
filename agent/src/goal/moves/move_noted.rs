//! Goal: a control plane has, or no longer has, the note that its cluster is being moved. The
//! failover, fencing and the daemon do nothing while it exists.

use quorate_proto::goal::ServerMove;
use quorate_proto::{Drift, Finding};

use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubeadm::additions;

pub(in crate::goal) async fn check(host: &dyn Host, is_wanted: bool) -> Result<Finding> {
    let is_noted: bool = additions::read(host, ServerMove::NOTE).await?;
    let state = |is_noted| if is_noted { "under way" } else { "none" };
    let drift = || Drift::new("move of the cluster", state(is_noted), state(is_wanted));
    Ok(Finding::from_drifts((is_noted != is_wanted).then(drift)))
}

pub(in crate::goal) async fn apply(host: &dyn Host, _: &Work<'_>, is_wanted: bool) -> Result<()> {
    additions::write(host, ServerMove::NOTE, &is_wanted).await
}

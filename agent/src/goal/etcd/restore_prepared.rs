//! Goal: the data of a restore are ready beside those of the member. `backup::restore` prepares
//! them in a unit of its own, with the programs of etcd.

use quorate_proto::goal::RestorePlan;
use quorate_proto::{ActivityKind, Drift, Finding, RestoreSource, RestoreStage};

use super::backed_up;
use crate::backup::{self, restore};
use crate::goal::Work;
use crate::host::{Command, Host, Result};
use crate::kubeadm::etcd_folder;

pub(super) async fn check(host: &dyn Host, plan: &RestorePlan) -> Result<Finding> {
    let stage = restore::stage(host, &plan.restore).await?;
    // After the end of the former member, only the restored data can be there.
    let is_used = stage >= Some(RestoreStage::Stopped) && etcd_folder::has_data(host).await?;
    let folder = restore::prepared(host, &plan.restore).await?;
    let is_ready = is_used || !host.list(&folder).await?.is_empty();
    Ok(Finding::from_drifts((!is_ready).then(|| Drift::new(folder, "missing", plan.source()))))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, plan: &RestorePlan) -> Result<()> {
    if check(host, plan).await?.is_satisfied() {
        return Ok(());
    }
    if let RestoreSource::Backup(_) = plan.restore.source {
        backed_up::install_restic(host, work).await?;
    }
    // It would wait for a backup that is running.
    host.run(&Command::new("systemctl", &["stop", "--", backup::SERVICE])).await?;
    work.progress.doing(ActivityKind::Own, format!("reading {}", plan.source()));
    backed_up::run_command(host, work, "prepare-restore", plan).await
}

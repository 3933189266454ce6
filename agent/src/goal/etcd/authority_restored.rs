//! Goal: this control plane has the certificate authorities of the cluster. `backup::restore` reads
//! them from the newest backup, in a unit of its own.

use quorate_proto::goal::BackupPlan;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::backed_up;
use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubeadm::{CA_KEY, PKI};

pub(super) async fn check(host: &dyn Host, _: &BackupPlan) -> Result<Finding> {
    if host.read(CA_KEY).await?.is_some() {
        return Ok(Finding::Satisfied);
    }
    if !host.list(PKI).await?.is_empty() {
        let why = format!("{PKI} has files, but no ca.key: move the directory away");
        return Ok(Finding::Refused { why });
    }
    Ok(Finding::Drifted(vec![Drift::new(CA_KEY, "missing", "that of the newest backup")]))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, plan: &BackupPlan) -> Result<()> {
    if !matches!(check(host, plan).await?, Finding::Drifted(_)) {
        return Ok(());
    }
    backed_up::install_restic(host, work).await?;
    work.progress.doing(ActivityKind::Own, "reading the newest backup of a control plane");
    backed_up::run_command(host, work, "restore-authority", plan).await
}

//! Goal: restic has read all data in the repository of this node without an error.

use quorate_proto::goal::BackupRequest;
use quorate_proto::{ActivityKind, Finding};

use super::backed_up;
use crate::backup;
use crate::goal::Work;
use crate::host::{Host, Result};

pub(super) async fn check(host: &dyn Host, request: &BackupRequest) -> Result<Finding> {
    let recorded_s = backup::record(host).await?.and_then(|record| record.checked_s);
    Ok(backed_up::answered("check of the repository", recorded_s, request))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, request: &BackupRequest) -> Result<()> {
    if check(host, request).await?.is_satisfied() {
        return Ok(());
    }
    backed_up::install_restic(host, work).await?;
    work.progress.doing(ActivityKind::Own, "restic check --read-data");
    backed_up::run_command(host, work, "check-backups", &request.plan).await
}

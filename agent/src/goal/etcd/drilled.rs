//! Goal: the newest backup served as a control plane on this node. `backup::drill` starts that in a
//! unit of its own.

use quorate_proto::goal::BackupRequest;
use quorate_proto::{ActivityKind, Finding};

use super::backed_up;
use crate::backup;
use crate::goal::Work;
use crate::host::{Host, Result};

pub(super) async fn check(host: &dyn Host, request: &BackupRequest) -> Result<Finding> {
    let recorded_s = backup::record(host).await?.and_then(|record| Some(record.drill?.at_s));
    Ok(backed_up::answered("drill with the newest backup", recorded_s, request))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, request: &BackupRequest) -> Result<()> {
    if check(host, request).await?.is_satisfied() {
        return Ok(());
    }
    backed_up::install_restic(host, work).await?;
    work.progress.doing(ActivityKind::Own, "starting a temporary control plane");
    backed_up::run_command(host, work, "drill", &request.plan).await
}

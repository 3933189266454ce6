//! Goal: the newest backup served as a control plane on this node. `backup::drill` starts that in a
//! unit of its own.

use quorate_proto::goal::DrillPlan;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::backed_up;
use crate::backup;
use crate::goal::Work;
use crate::goal::host::packages;
use crate::host::{Host, Result};

pub(super) async fn check(host: &dyn Host, plan: &DrillPlan) -> Result<Finding> {
    let drill = backup::record(host).await?.and_then(|record| record.drill);
    let found = match drill {
        None => "none",
        Some(drill) if Some(drill.at_s) == plan.former => "an older one",
        Some(_) => return Ok(Finding::Satisfied),
    };
    Ok(Finding::Drifted(vec![Drift::new("drill with the newest backup", found, "a newer one")]))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, plan: &DrillPlan) -> Result<()> {
    if check(host, plan).await?.is_satisfied() {
        return Ok(());
    }
    backed_up::write_password(host, work).await?;
    packages::apply(host, work, &backed_up::restic()).await?;
    work.progress.doing(ActivityKind::Own, "starting a temporary control plane");
    backed_up::run_command(host, work, "drill", &plan.backups).await
}

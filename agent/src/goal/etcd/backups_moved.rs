//! Goal: the node has a new backup password. `backup::relocation` moves its backups, in a unit of
//! its own.

use quorate_proto::goal::BackupMove;
use quorate_proto::{ActivityKind, Drift, Finding, PasswordTag};

use super::backed_up;
use crate::backup::relocation::NEXT_PASSWORD;
use crate::backup::{self, PASSWORD};
use crate::goal::Work;
use crate::host::{Host, HostError, Result};

pub(super) async fn check(host: &dyn Host, goal: &BackupMove) -> Result<Finding> {
    let own = host.read_secret(PASSWORD).await?.as_ref().map(PasswordTag::of);
    if own == Some(goal.tag) {
        return Ok(Finding::Satisfied);
    }
    let fate = if goal.copies { "copied" } else { "not copied" };
    let backups = backup::record(host).await?.map(|record| {
        Drift::new(
            format!("backups in {}", record.repository),
            record.backups.len().to_string(),
            fate,
        )
    });
    let password = Drift::new(PASSWORD, "the previous password", "the new one");
    Ok(Finding::from_drifts([password].into_iter().chain(backups)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &BackupMove) -> Result<()> {
    if check(host, goal).await?.is_satisfied() {
        return Ok(());
    }
    let given = work.material.and_then(|material| material.backup_password.as_ref());
    let given = given.filter(|given| PasswordTag::of(given) == goal.tag).ok_or_else(|| {
        HostError::Refused("the saved password has changed: run the same command again".to_owned())
    })?;
    host.write(NEXT_PASSWORD, given.expose().as_bytes(), 0o600).await?;
    work.progress.doing(ActivityKind::Own, format!("preparing {}", goal.plan.backups.repository));
    backed_up::run_command(host, work, "move-backups", goal).await
}

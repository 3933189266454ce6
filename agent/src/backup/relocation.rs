//! Moves the node's backups to a new repository with a new password. The previous repository stays
//! as it is.

use quorate_proto::BackupRecord;
use quorate_proto::goal::{BackupMove, BackupPlan};

use super::repository::{Listed, Repository};
use super::{PASSWORD, SETTINGS, parse, reason, record, restore, set_record};
use crate::host::{Host, HostError, Result, stored};

/// The new password, until the backups have moved.
pub(crate) const NEXT_PASSWORD: &str = "/etc/quorate/backup.next.key";

/// Runs `quorate-agent move-backups` with a [`BackupMove`] as JSON.
///
/// # Errors
/// If a repository cannot be opened. The node then continues with the previous one.
pub async fn run(host: &dyn Host, order: &str) -> Result<()> {
    let BackupMove { plan, copies, .. } = parse(order)?;
    // Otherwise the node has the password only from a restore.
    if let Some(mut settings) = stored::read::<BackupPlan>(host, SETTINGS).await? {
        let record = record(host).await?.unwrap_or_default();
        let target = Repository::with_password(host, &plan, NEXT_PASSWORD).await?;
        let repository = plan.backups.repository.clone();
        if copies && !record.repository.is_empty() && record.repository != repository {
            target.copy_from(&record.repository).await.map_err(|error| {
                HostError::Refused(format!(
                    "the backups in {} were not copied ({}): correct that, or add --no-copy",
                    record.repository,
                    reason(&error)
                ))
            })?;
        }
        let Listed { verified: backups, unverified } = target.contents().await?;
        settings.backups.repository.clone_from(&repository);
        set_record(host, &BackupRecord { repository, backups, unverified, ..record }).await?;
        host.write(SETTINGS, super::settings(&settings).as_bytes(), 0o644).await?;
    }
    restore::rename(host, NEXT_PASSWORD, PASSWORD).await
}

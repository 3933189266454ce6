//! Goal: the node has made another backup, for a person or before a change.

use quorate_proto::goal::BackupRequest;
use quorate_proto::{Backup, BackupRecord, Drift, Finding};

use super::backed_up;
use crate::backup::{self, REQUESTED};
use crate::goal::Work;
use crate::host::{Host, Result};

pub(super) async fn check(host: &dyn Host, request: &BackupRequest) -> Result<Finding> {
    if let Some(why) = backed_up::invalid_schedule(host, &request.plan.backups.schedule).await? {
        return Ok(Finding::Refused { why });
    }
    let record = backup::record(host).await?.unwrap_or_default();
    let finding = backed_up::answered("backup", record.at_s, request);
    if finding.is_satisfied() && lacks_occasion(&record, request) {
        return Ok(Finding::from_drifts([Drift::new("backup", "one of the timer", "a new one")]));
    }
    Ok(finding)
}

/// Returns whether only the timer has made a backup since the request. Retention and rollbacks
/// find the backup before a change by its occasion.
fn lacks_occasion(record: &BackupRecord, request: &BackupRequest) -> bool {
    let is_requested = |backup: &Backup| {
        backup.node == request.plan.node
            && backup.before == request.before
            // After the clock was set back, the times do not tell which backups are new.
            && (Some(backup.at_s) >= request.former || record.at_s < request.former)
    };
    request.before.is_some() && !record.backups.iter().chain(&record.unverified).any(is_requested)
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, request: &BackupRequest) -> Result<()> {
    if check(host, request).await?.is_satisfied() {
        return Ok(());
    }
    backed_up::set_up(host, work, &request.plan).await?;
    // A start would join the timer's backup, which has neither the occasion nor the latest changes.
    backed_up::await_running(host, work).await?;
    let occasion = request.before.map(|occasion| occasion.to_string());
    let remedy = if occasion.is_some() { ", or add --no-backup to the command" } else { "" };
    host.write(REQUESTED, occasion.unwrap_or_default().as_bytes(), 0o600).await?;
    backed_up::back_up(host, work, &request.plan, remedy).await
}

#[cfg(test)]
mod tests {
    use quorate_proto::goal::EtcdGoal;
    use quorate_proto::{Goal, Occasion};

    use super::*;
    use crate::goal::tests::{apply, with_backup_units};
    use crate::kubeadm::sample;

    #[tokio::test]
    async fn backup_of_the_timer_is_not_the_one_before_a_change() {
        let (host, plan) = (with_backup_units(), sample::backup_plan("hourly", "/srv/backups"));
        apply(&Goal::Etcd(EtcdGoal::BackedUp(plan.clone())), &host).await.unwrap();
        let request = BackupRequest { plan, former: Some(-1), before: Some(Occasion::Upgrade) };
        assert!(!check(&host, &request).await.unwrap().is_satisfied());
        apply(&Goal::Etcd(EtcdGoal::BackupMade(request.clone())), &host).await.unwrap();
        assert!(check(&host, &request).await.unwrap().is_satisfied());
    }
}

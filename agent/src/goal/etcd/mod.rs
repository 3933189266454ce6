//! Goals of etcd and its members.

mod authority_restored;
mod backed_up;
mod backup_made;
mod backups_ended;
mod backups_moved;
mod drilled;
pub(in crate::goal) mod etcd_certificate;
mod etcd_certificate_issued;
mod etcd_defragmented;
mod etcd_disarmed;
mod etcd_healthy;
mod etcd_installed;
mod etcd_key;
mod etcd_member;
mod etcd_member_removed;
mod etcd_restored;
mod etcd_sealed;
pub(in crate::goal) mod etcd_snapshot;
pub(in crate::goal) mod etcd_stopped;
mod first_start;
mod learner;
mod log_snapshot;
mod rehearsed;
mod repository_checked;
mod restore_aborted;
mod restore_ended;
mod restore_prepared;
mod running_key;
mod servers_resumed;
mod spec_copied;
#[cfg(test)]
pub(in crate::goal) mod tests;

use quorate_proto::goal::EtcdGoal;

pub(in crate::goal) use self::etcd_member::{hand_over_lead, loading, upgrade as member_upgrade};
use super::modules;

/// The systemd service of an external member.
const SERVICE: &str = "etcd";

modules!(EtcdGoal {
    EtcdGoal::EtcdInstalled(release) => etcd_installed(release),
    EtcdGoal::EtcdKey(subject) => etcd_key(subject),
    EtcdGoal::EtcdCertificateIssued(signing) => etcd_certificate_issued(signing),
    EtcdGoal::EtcdCertificate(issued) => etcd_certificate(issued),
    EtcdGoal::EtcdMember(node) => etcd_member(node),
    EtcdGoal::EtcdSealed(node) => etcd_sealed(node),
    EtcdGoal::EtcdHealthy(node) => etcd_healthy(node),
    EtcdGoal::EtcdSnapshot(version) => etcd_snapshot(version),
    EtcdGoal::BackedUp(plan) => backed_up(plan),
    EtcdGoal::BackupMade(request) => backup_made(request),
    EtcdGoal::RepositoryChecked(request) => repository_checked(request),
    EtcdGoal::Drilled(request) => drilled(request),
    EtcdGoal::SpecCopied(spec) => spec_copied(spec),
    EtcdGoal::BackupsMoved(goal) => backups_moved(goal),
    EtcdGoal::BackupsEnded => backups_ended(),
    EtcdGoal::AuthorityRestored(plan) => authority_restored(plan),
    EtcdGoal::RestorePrepared(plan) => restore_prepared(plan),
    EtcdGoal::EtcdStopped(restore) => etcd_stopped(restore),
    EtcdGoal::EtcdRestored(restore) => etcd_restored(restore),
    EtcdGoal::RestoreEnded => restore_ended(),
    EtcdGoal::RestoreAborted(restore) => restore_aborted(restore),
    EtcdGoal::EtcdMemberRemoved(removal) => etcd_member_removed(removal),
    EtcdGoal::ServersResumed(resumption) => servers_resumed(resumption),
    EtcdGoal::EtcdDefragmented(request) => etcd_defragmented(request),
    EtcdGoal::EtcdDisarmed => etcd_disarmed(),
    EtcdGoal::Rehearsed(goal) => rehearsed(goal),
});

//! Prepares the data of a restore: those of a new etcd with a single member, which the others join.

use std::time::Duration;

use quorate_proto::goal::{BackupPlan, RestorePlan};
use quorate_proto::{
    Backup, EtcdDatabase, EtcdMember, Restore, RestoreRecord, RestoreSource, RestoreStage,
    SavedEtcd,
};

pub(crate) use super::remove;
use super::repository::{Listed, Repository};
use super::temporary_etcd::{self, Contents, Member, Programs};
use super::{FOLDER, RESTORED, SNAPSHOT, check_space, in_work_folder, parse, suitability, tokens};
use crate::host::{Command, Host, HostError, Result, stored};
use crate::kubeadm::{ETCD_CA_KEY, PKI, etcd_folder, manifest};

/// The restore that is under way.
const RECORD: &str = "/var/lib/quorate-executor/restore.json";

const PREPARED: &str = "restored-";
/// The file beside prepared data that describes their backup.
const SOURCE: &str = "backup.json";
/// Clients with older caches, such as the kubelets, notice that their objects are gone if no
/// revision returns: etcd recommends this number for a week with 1,500 writes a second.
const SKIPPED_REVISIONS: u64 = 1_000_000_000;
/// What a cluster cannot create again, besides the authority of etcd.
const AUTHORITIES: [&str; 6] =
    ["ca.crt", "ca.key", "front-proxy-ca.crt", "front-proxy-ca.key", "sa.key", "sa.pub"];
/// For 8 GiB, the largest database that etcd recommends, on a slow disk.
const DEADLINE: Duration = Duration::from_mins(30);

/// Returns the restore that is under way on the node, with the stage of its data: they may be gone
/// with a disk.
pub async fn record(host: &dyn Host) -> Result<Option<RestoreRecord>> {
    let record: Option<RestoreRecord> = stored::read(host, RECORD).await?;
    let Some(mut record) = record else { return Ok(None) };
    let has_data = etcd_folder::has_data(host).await?;
    if record.stage == RestoreStage::Restored && !has_data {
        record.stage = RestoreStage::Stopped;
    } else if record.stage == RestoreStage::Stopped && has_data && has_member(host).await? {
        // It has joined the restored member.
        record.stage = RestoreStage::Restored;
    }
    Ok(Some(record))
}

/// Returns whether etcd is set up to run.
async fn has_member(host: &dyn Host) -> Result<bool> {
    let is_enabled = Command::new("systemctl", &["is-enabled", "--quiet", "--", "etcd.service"]);
    Ok(manifest::read(host, "etcd").await?.is_some() || host.run(&is_enabled).await?.status == 0)
}

/// Returns how far the node has come in a restore; `None` if it has not begun it.
pub(crate) async fn stage(host: &dyn Host, restore: &Restore) -> Result<Option<RestoreStage>> {
    let record = record(host).await?.filter(|record| record.restore == *restore);
    Ok(record.map(|record| record.stage))
}

/// Records how far the node has come in a restore.
pub(crate) async fn set_record(host: &dyn Host, record: &RestoreRecord) -> Result<()> {
    stored::write(host, RECORD, record).await
}

/// Ends the restore on the node.
pub(crate) async fn remove_record(host: &dyn Host) -> Result<()> {
    host.remove(RECORD).await
}

/// Returns the folder with the data and manifests from before a restore.
pub(crate) async fn former(host: &dyn Host, restore: &Restore) -> Result<String> {
    Ok(format!("{}/before-{}", etcd_folder::path(host).await?, restore.id))
}

/// Returns the folder with the restored data, until they replace the former ones. It is on the same
/// file system.
pub(crate) async fn prepared(host: &dyn Host, restore: &Restore) -> Result<String> {
    Ok(prepared_in(&etcd_folder::path(host).await?, restore))
}

pub(crate) fn prepared_in(folder: &str, restore: &Restore) -> String {
    format!("{folder}/{PREPARED}{}", restore.id)
}

fn is_prepared(name: &str) -> bool {
    name.starts_with(PREPARED)
}

/// Prepares the data: `quorate-agent prepare-restore` with a [`RestorePlan`] as JSON.
///
/// # Errors
/// If the source has no usable data.
pub async fn run(host: &dyn Host, plan: &str) -> Result<()> {
    in_work_folder(host, prepare(host, &parse(plan)?)).await
}

/// Gives a control plane without certificates the authorities of the newest backup: `quorate-agent
/// restore-authority` with a [`BackupPlan`] as JSON.
///
/// # Errors
/// If the repository has no backup of a control plane.
pub async fn authority(host: &dyn Host, plan: &str) -> Result<()> {
    let plan: BackupPlan = parse(plan)?;
    let restore = async {
        Repository::read(host, &plan).await?.restore_control_plane(RESTORED).await?;
        let selected = format!("{FOLDER}/pki");
        make_folder(host, &selected).await?;
        for name in AUTHORITIES {
            copy(host, &format!("{RESTORED}{PKI}/{name}"), &format!("{selected}/{name}")).await?;
        }
        move_across(host, &selected, PKI).await
    };
    in_work_folder(host, restore).await
}

/// Returns the backup from which the prepared data come; `None` for those of a member.
pub(crate) async fn prepared_from(host: &dyn Host, restore: &Restore) -> Result<Option<Backup>> {
    stored::read(host, &format!("{}/{SOURCE}", prepared(host, restore).await?)).await
}

/// Returns whether etcd, which is at this revision, has been restored since a recent backup.
pub(super) fn follows(backup: &Backup, revision: u64) -> bool {
    backup.etcd.is_some_and(|saved| revision.saturating_sub(saved.revision) > SKIPPED_REVISIONS / 2)
}

/// On a machine without certificates, also prepares those of the backup.
async fn prepare(host: &dyn Host, plan: &RestorePlan) -> Result<()> {
    let etcd = &etcd_folder::path(host).await?;
    let prepared = prepared_in(etcd, &plan.restore);
    let incomplete = &format!("{prepared}.incomplete");
    for name in host.list(etcd).await?.iter().filter(|name| is_prepared(name)) {
        remove(host, &format!("{etcd}/{name}")).await?;
    }
    check_space(host).await?;
    make_folder(host, FOLDER).await?;
    let is_new = host.list(PKI).await?.is_empty();
    let url = EtcdMember::peer_url(plan.address);
    let member = Member { name: plan.restore.node.as_str(), peer_url: &url, data: incomplete };
    let token = format!("--initial-cluster-token={}", plan.restore.id);
    let restore = async |programs: &Programs, snapshot: &str, skipped: u64| {
        temporary_etcd::stop(host).await?;
        let options = ["--bump-revision", &skipped.to_string(), "--mark-compacted", &token];
        programs.restore(host, snapshot, &member, &options).await
    };
    let quota = plan.quota_bytes.unwrap_or(u64::MAX);
    match &plan.restore.source {
        RestoreSource::Backup(id) => {
            let (mut backup, highest) = read_backup(host, plan, id.as_deref(), is_new).await?;
            let saved = backup.etcd.map(|saved| saved.version);
            let programs = Programs::of_backup(host).await?.not_newer_than(host, saved).await?;
            suitability::check(host, plan, &backup, programs.version).await?;
            let snapshot = format!("{RESTORED}{SNAPSHOT}");
            temporary_etcd::serve(host, &programs, &snapshot).await?;
            let compacted = temporary_etcd::make_room(host, &programs, quota).await?;
            compacted.map_or(Ok(()), |bytes| check_quota(&backup, bytes, quota))?;
            let has_deleted = match &plan.bootstrap_tokens {
                Some(prefix) => tokens::delete_revived(host, &programs, prefix).await?,
                None => false,
            };
            if compacted.is_some() || has_deleted {
                host.remove(&snapshot).await?;
                temporary_etcd::save(host, &programs, &snapshot).await?;
            }
            if backup.etcd.is_none() {
                let Contents { revision, keys } = temporary_etcd::served(host, &programs).await?;
                backup.etcd = Some(SavedEtcd { version: programs.version, revision, keys });
            }
            suitability::check_not_empty(&backup)?;
            let behind = highest.saturating_sub(backup.revision());
            restore(&programs, &snapshot, behind + SKIPPED_REVISIONS).await?;
            stored::write(host, &format!("{incomplete}/{SOURCE}"), &backup).await?;
        }
        RestoreSource::Survivor => {
            let programs = Programs::before(host, &plan.restore).await?;
            let data = format!("{}/member", former(host, &plan.restore).await?);
            temporary_etcd::serve_member(host, &programs, &data).await?;
            // The member has had these data with its quota, so their size is no reason to refuse.
            temporary_etcd::make_room(host, &programs, quota).await?;
            temporary_etcd::save(host, &programs, SNAPSHOT).await?;
            // It may be from before an earlier restore.
            let own = temporary_etcd::served(host, &programs).await?.revision;
            let behind = plan.revision.saturating_sub(own);
            restore(&programs, SNAPSHOT, behind + SKIPPED_REVISIONS).await?;
        }
    }
    if is_new {
        copy(host, &format!("{RESTORED}{PKI}"), &format!("{incomplete}/pki")).await?;
    }
    // That of an external etcd has its own user.
    let owner = ["--recursive", "--reference", etcd, "--", incomplete];
    host.output_of(&Command::new("chown", &owner).within(DEADLINE)).await?;
    rename(host, incomplete, &prepared).await
}

/// Refuses data with which etcd would raise its alarm at the first write.
fn check_quota(backup: &Backup, bytes: u64, quota: u64) -> Result<()> {
    if bytes < quota {
        return Ok(());
    }
    Err(HostError::Refused(format!(
        "backup {} has {bytes} bytes after a compaction, and the quota of etcd is {quota}; raise {} \
         in spec.kubeadm.extraArgs.etcd, or choose another one with --snapshot",
        backup.id,
        EtcdDatabase::QUOTA
    )))
}

/// Reads a backup from the repository. Also returns the highest revision that etcd has had: after
/// an earlier restore it is more than [`SKIPPED_REVISIONS`] ahead of the backup.
async fn read_backup(
    host: &dyn Host,
    plan: &RestorePlan,
    id: Option<&str>,
    needs_authority: bool,
) -> Result<(Backup, u64)> {
    let Some(backups) = &plan.backups else {
        return Err(HostError::Refused("the repository is unknown".to_owned()));
    };
    let repository = Repository::read(host, backups).await?;
    let Listed { verified: all, unverified } = repository.contents().await?;
    let wanted = id.map_or_else(|| "backup of etcd".to_owned(), |id| format!("backup {id}"));
    let named = unverified.iter().find(|backup| backup.is_named(id));
    let backup =
        Backup::select(all.iter(), id).or(named).ok_or_else(|| match unverified.first() {
            Some(Backup { id, .. }) => HostError::Refused(format!(
                "{}, or restore its newest unverified snapshot with --snapshot {id}",
                repository.lacks(&wanted)
            )),
            None => repository.lacks(&wanted),
        })?;
    repository.restore(&backup.id, RESTORED).await?;
    if needs_authority {
        take_rotated_keys(host, &repository, backup).await?;
    }
    if needs_authority && host.read_secret(&format!("{RESTORED}{ETCD_CA_KEY}")).await?.is_none() {
        repository.restore_authority(RESTORED).await?;
    }
    let highest = all.iter().map(Backup::revision).fold(plan.revision, u64::max);
    Ok((backup.clone(), highest))
}

/// Replaces the keys of a backup by the newest ones, if the cluster has rotated any.
async fn take_rotated_keys(
    host: &dyn Host,
    repository: &Repository<'_>,
    backup: &Backup,
) -> Result<()> {
    let mut failure = None;
    for Backup { id, .. } in repository.rotated_after(backup).await? {
        let target = format!("{FOLDER}/{id}");
        if let Err(error) = repository.restore_path(&id, PKI, &target).await {
            failure = Some(HostError::Refused(format!(
                "backup {id} may have newer keys, and cannot be read ({}): to trust those of backup \
                 {} again, remove it with `restic forget`",
                super::reason(&error),
                backup.id
            )));
            continue;
        }
        remove(host, &format!("{RESTORED}{PKI}")).await?;
        return rename(host, &format!("{target}{PKI}"), &format!("{RESTORED}{PKI}")).await;
    }
    failure.map_or(Ok(()), Err)
}

/// Creates a folder that only root can enter.
pub(crate) async fn make_folder(host: &dyn Host, path: &str) -> Result<()> {
    let args = ["--parents", "--mode=0700", "--", path];
    host.output_of(&Command::new("mkdir", &args)).await.map(drop)
}

/// Moves a file or folder durably to a path that does not exist.
pub(crate) async fn rename(host: &dyn Host, from: &str, to: &str) -> Result<()> {
    let command = Command::new("mv", &["--no-target-directory", "--", from, to]);
    host.output_of(&command.within(DEADLINE)).await?;
    // Records of the move may be on another disk.
    let sync = Command::new("sync", &["--file-system", "--", to]);
    host.output_of(&sync.within(DEADLINE)).await.map(drop)
}

/// Moves a folder durably to a path on another file system, which does not exist.
pub(crate) async fn move_across(host: &dyn Host, from: &str, to: &str) -> Result<()> {
    let copied = format!("{to}.new");
    remove(host, &copied).await?;
    let (parent, _) = to.rsplit_once('/').unwrap_or_default();
    host.output_of(&Command::new("mkdir", &["--parents", "--", parent])).await?;
    copy(host, from, &copied).await?;
    rename(host, &copied, to).await?;
    remove(host, from).await
}

async fn copy(host: &dyn Host, from: &str, to: &str) -> Result<()> {
    let command = Command::new("cp", &["--archive", "--no-target-directory", "--", from, to]);
    host.output_of(&command.within(DEADLINE)).await.map(drop)
}

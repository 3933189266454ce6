//! `quorate-agent backup`: backs up the node's member of etcd and its files to a repository of
//! restic. quorate-backup.timer starts it, so no coordinator is needed.
//!
//! A snapshot of etcd counts as a backup once a temporary etcd has started with the copy from the
//! repository, and has the same keys as the member. If that check cannot be completed, the backup
//! fails, but its snapshot is kept as unverified: it may be the only one. So is a snapshot of
//! data that `doubt` finds wrong, which replaces no backup.

mod doubt;
pub mod drill;
pub(crate) mod fetch;
pub(crate) mod image;
pub(crate) mod membership;
pub mod objects;
pub(crate) mod reception;
pub mod rehearsal;
pub mod relocation;
mod repository;
pub mod restore;
pub(crate) mod servers;
pub(crate) mod service;
mod suitability;
mod temporary_etcd;
mod tokens;

use quorate_proto::goal::BackupPlan;
use quorate_proto::{
    Backup, BackupRecord, Occasion, Redactor, RestoreStage, SavedEtcd, in_one_line,
};
use serde::de::DeserializeOwned;

use self::doubt::Expectation;
use self::repository::{Listed, Repository};
use self::temporary_etcd::{Contents, Programs};
use crate::etcd_data;
use crate::host::{Command, Host, HostError, Result, stored};
use crate::kubeadm::external_etcd;
use crate::kubeadm::{
    ETCD_CA_KEY, ETCD_CONFIG, KUBELET_CONFIG, KUBELET_FLAGS, etcd_folder, etcd_origin, manifest,
};

/// The plan, which `quorate apply` writes.
pub const SETTINGS: &str = "/etc/quorate/backup.json";
/// The password of the repository.
pub const PASSWORD: &str = "/etc/quorate/backup.key";
/// cluster.yaml of the last run that changed the cluster.
pub const SPEC: &str = "/etc/quorate/applied-cluster.yaml";
/// The unit of systemd that makes a backup.
pub(crate) const SERVICE: &str = "quorate-backup";
/// Exists if a person wants a backup although another node has just made one. It has the name of
/// the change that waits for it, if any.
pub(crate) const REQUESTED: &str = "/run/quorate/backup-requested";
/// Locked by the command that uses the work folder.
pub const LOCK: &str = "/var/lib/quorate-executor/backup.lock";
/// Copies of the database, while a backup is made.
pub const FOLDER: &str = "/var/lib/quorate-backup/work";
pub(crate) const SNAPSHOT: &str = "/var/lib/quorate-backup/work/etcd.db";
const RESTORED: &str = "/var/lib/quorate-backup/work/restored";
/// Certificates, keys, manifests and kubeconfigs.
const KUBERNETES: &str = "/etc/kubernetes";
/// The result of the last backup.
pub const RECORD: &str = "/var/lib/quorate-executor/backup.json";
/// Nodes with a common repository start within this time, and the first one makes the backup.
const START_WINDOW_S: i64 = 900;

/// Returns the record of the node's backups; `None` if it has never made one.
pub async fn record(host: &dyn Host) -> Result<Option<BackupRecord>> {
    stored::read(host, RECORD).await
}

/// Returns the record for the facts of the node. One that cannot be read counts as a failed backup,
/// and leaves the other facts available.
pub(crate) async fn reported(host: &dyn Host) -> Option<BackupRecord> {
    record(host).await.unwrap_or_else(|error| {
        Some(BackupRecord { failed: Some(in_one_line(&error)), ..BackupRecord::default() })
    })
}

async fn set_record(host: &dyn Host, record: &BackupRecord) -> Result<()> {
    stored::write(host, RECORD, record).await
}

/// Records that the backups lack the data with which etcd will start.
pub(crate) async fn outdate(host: &dyn Host) -> Result<()> {
    // One that cannot be read already counts as a failed backup, and must not stop a restore.
    let Ok(Some(record)) = record(host).await else { return Ok(()) };
    set_record(host, &BackupRecord { at_s: None, ..record }).await
}

/// Records that the backups lack the node's new keys, so that the next plan has another one.
pub(crate) async fn require_another(host: &dyn Host) -> Result<()> {
    if host.read(SETTINGS).await?.is_some() {
        host.write(REQUESTED, b"", 0o600).await?;
    }
    outdate(host).await
}

/// Makes a backup, and records the result.
///
/// # Errors
/// If the backup cannot be made, or its copy in the repository is not usable.
pub async fn run(host: &dyn Host) -> Result<()> {
    if restore::record(host).await?.is_some_and(|it| it.stage < RestoreStage::Restored) {
        tracing::info!("no backup, as etcd is stopped for a restore");
        return Ok(());
    }
    let plan = plan(host).await?;
    let previous_s = reported(host).await.and_then(|record| record.at_s);
    let mut listed = None;
    let work = async {
        membership::require(host, &plan.node).await?;
        let repository = Repository::open_or_create(host, &plan).await?;
        let made = back_up(host, &plan, &repository).await;
        let read = repository.contents().await.map(|contents| listed = Some(contents));
        made.and(read)
    };
    let result = in_work_folder(host, work).await;
    let due_s = next_time_s(host, &plan.backups.schedule).await;
    // The node has ended its backups meanwhile, and a new record would undo that.
    if host.read(SETTINGS).await?.is_none() {
        return result;
    }
    let mut record = record(host).await?.unwrap_or_default();
    if let Some(Listed { verified, unverified }) = listed {
        (record.backups, record.unverified) = (verified, unverified);
    }
    // A restore or a rotation of keys has called `outdate` meanwhile, and still needs its backup.
    let is_outdated = record.at_s != previous_s;
    match &result {
        Ok(()) => {
            record.repository.clone_from(&plan.backups.repository);
            record.schedule.clone_from(&plan.backups.schedule);
            record.at_s = (!is_outdated).then_some(host.clock_s().await);
            record.due_s = due_s;
            record.failed = None;
        }
        Err(error) => record.failed = Some(Redactor::default().text(&reason(error))),
    }
    set_record(host, &record).await?;
    if !is_outdated {
        host.remove(REQUESTED).await?;
    }
    result
}

/// Reads all data of the repository: `quorate-agent check-backups` with a [`BackupPlan`] as JSON.
///
/// # Errors
/// If the repository is damaged.
pub async fn check(host: &dyn Host, plan: &str) -> Result<()> {
    let plan = parse(plan)?;
    Repository::open(host, &plan).await?.check().await?;
    let record = record(host).await?.unwrap_or_default();
    set_record(host, &BackupRecord { checked_s: Some(host.clock_s().await), ..record }).await
}

/// Returns the plan that `quorate apply` has written.
pub(crate) async fn plan(host: &dyn Host) -> Result<BackupPlan> {
    let missing = || HostError::Refused(format!("{SETTINGS} is missing: run `quorate apply`"));
    stored::read(host, SETTINGS).await?.ok_or_else(missing)
}

/// Returns the content of [`SETTINGS`].
pub(crate) fn settings(plan: &BackupPlan) -> String {
    // It has only plain data.
    serde_json::to_string_pretty(plan).unwrap_or_default() + "\n"
}

/// Reads the standard input of a command.
fn parse<T: DeserializeOwned>(plan: &str) -> Result<T> {
    let plan = serde_json::from_str(plan);
    plan.map_err(|error| HostError::Refused(format!("the plan is invalid: {error}")))
}

/// Returns the next time of a schedule, in seconds since 1970.
async fn next_time_s(host: &dyn Host, schedule: &str) -> Option<i64> {
    let calendar = Command::new("systemd-analyze", &["calendar", "--", schedule]);
    let output = host.output_of(&calendar).await.ok()?;
    // In another time zone, a further line has the time in UTC.
    let (_, time) = output.lines().rfind(|line| line.ends_with(" UTC"))?.split_once(": ")?;
    let date = Command::new("date", &["--date", time, "+%s"]);
    host.output_of(&date).await.ok()?.trim().parse().ok()
}

/// Runs the work of a command in an empty folder, and removes it. One command at a time does so.
async fn in_work_folder<T>(host: &dyn Host, work: impl Future<Output = Result<T>>) -> Result<T> {
    // An interrupted command may have left something.
    clear_work_folder(host).await?;
    let result = work.await;
    clear_work_folder(host).await?;
    result
}

async fn clear_work_folder(host: &dyn Host) -> Result<()> {
    for unit in [drill::UNIT, temporary_etcd::UNIT] {
        // It fails if the unit does not exist.
        host.run(&Command::new("systemctl", &["stop", "--", unit])).await?;
    }
    image::unmount(host).await?;
    remove(host, FOLDER).await
}

/// Returns the last words of a program that failed, or what the error says.
fn reason(error: &HostError) -> String {
    if let HostError::Io { attempt, source } = error
        && source.kind() == std::io::ErrorKind::PermissionDenied
        && attempt.starts_with(&format!("running {FOLDER}/"))
    {
        return format!(
            "the node denies the execution of etcd's programs in {FOLDER}; mount that folder's file \
             system without noexec, or permit them in the security policy"
        );
    }
    let HostError::Failed { command, output, .. } = error else { return in_one_line(error) };
    let last = output.iter().rev().find(|line| !line.trim().is_empty());
    let last = last.map_or_else(|| in_one_line(error), String::clone);
    format!("{}: {last}", command.split(' ').next().unwrap_or_default())
}

/// Makes a backup, unless another node has just made one.
async fn back_up(host: &dyn Host, plan: &BackupPlan, repository: &Repository<'_>) -> Result<()> {
    let has_member = etcd_folder::has_data(host).await?;
    if !has_member && etcd_data::Member::of(host).await?.is_some() {
        let why = "the etcd member has no data: run `quorate status`".to_owned();
        return Err(HostError::Refused(why));
    }
    let now_s = host.clock_s().await;
    // No other node has the key.
    let has_authority = external_etcd::used_version(host).await?.is_some()
        && host.read_secret(ETCD_CA_KEY).await?.is_some();
    let request = host.text(REQUESTED).await?;
    let before = request.as_deref().and_then(Occasion::named);
    let is_wanted = has_authority || request.is_some();
    let cluster = etcd_origin::read(host).await?;
    if plan.backups.is_shared() && !is_wanted {
        let revision = host.etcd(&[]).await.ok().map(|etcd| etcd.revision.unsigned_abs());
        let is_other = |backup: &Backup| {
            let age_s = now_s - backup.at_s;
            let is_alike = backup.etcd.is_some() == has_member && backup.cluster == cluster;
            // Without the revision, it is unknown whether etcd was restored since that backup.
            let is_current = backup.etcd.is_none()
                || revision.is_some_and(|revision| !restore::follows(backup, revision));
            is_alike && (0..START_WINDOW_S).contains(&age_s) && is_current
        };
        if repository.backups().await?.iter().any(is_other) {
            return Ok(());
        }
    }
    let mut paths = Vec::new();
    if !host.list(KUBERNETES).await?.is_empty() {
        paths.push(KUBERNETES);
    }
    for file in [KUBELET_CONFIG, KUBELET_FLAGS, ETCD_CONFIG, SETTINGS, SPEC] {
        paths.extend(host.read(file).await?.map(|_| file));
    }
    let mut expected = Expectation::default();
    if has_member {
        check_space(host).await?;
        expected = Expectation::of(host, repository, cluster.as_ref()).await?;
        host.output_of(&Command::new("mkdir", &["--parents", "--", FOLDER])).await?;
        host.save_etcd(SNAPSHOT).await?;
        paths.push(SNAPSHOT);
    }
    let api_server = manifest::read(host, "kube-apiserver").await?.unwrap_or_default();
    let (id, bytes) = repository.save(&paths).await?;
    let mut backup = Backup {
        id,
        node: plan.node.clone(),
        at_s: now_s,
        kubernetes: api_server.tag().parse().ok(),
        etcd: None,
        bytes,
        cluster,
        before,
        edition: plan.edition,
    };
    let verdict = verify(host, repository, &backup.id, has_member).await;
    let revision = match &verdict {
        Ok(Verdict::Usable(saved)) => saved.map(|saved| saved.revision),
        Ok(Verdict::Damaged(_)) | Err(_) => None,
    };
    if let Some(why) =
        expected.doubt(revision).filter(|_| !matches!(verdict, Ok(Verdict::Damaged(_))))
    {
        repository.keep_suspect(&backup, has_authority).await?;
        // These changes are the remedies, and only want the data kept.
        if matches!(before, Some(Occasion::Restore | Occasion::Removal)) {
            return Ok(());
        }
        return Err(HostError::Refused(format!(
            "the snapshot is kept as unverified, and replaces no backup, because {why}: follow \
             docs/runbooks/wrong-data.md"
        )));
    }
    match verdict {
        Ok(Verdict::Usable(saved)) => backup.etcd = saved,
        Err(error) if has_member => {
            let kept = repository.keep_unverified(&backup, has_authority).await;
            let also = kept.err().map(|error| format!("; then {}", reason(&error)));
            let why = reason(&error) + &also.unwrap_or_default();
            return Err(HostError::Refused(format!("the snapshot is kept, but unverified: {why}")));
        }
        Ok(Verdict::Damaged(error)) | Err(error) => {
            repository.forget(&backup.id).await?;
            return Err(error);
        }
    }
    repository.mark_verified(&backup, has_authority, expected.uid.as_deref()).await?;
    // The change would wait for it, and a restore may need the oldest backup again.
    if before.is_none() {
        repository.prune(&backup, expected.uid.as_deref()).await?;
    }
    Ok(())
}

/// Requires space for the snapshot, its copies in the repository and from there, and the data of
/// the temporary etcd: the member may use the same disk, and stops when it is full.
async fn check_space(host: &dyn Host) -> Result<()> {
    // Without a quorum the size is unknown, and a backup even more important.
    let Ok(facts) = host.etcd(&[]).await else { return Ok(()) };
    let needed_mib = 4 * (facts.database_bytes >> 20);
    let free_mib = host.machine().await?.disk_free_mib;
    if free_mib >= needed_mib {
        return Ok(());
    }
    Err(HostError::Refused(format!(
        "a backup needs {needed_mib} MiB of free space in /var/lib, and there are {free_mib} MiB"
    )))
}

/// The result of a check that was completed.
enum Verdict {
    Usable(Option<SavedEtcd>),
    Damaged(HostError),
}

/// Reads all files back from the repository. With a member, starts a temporary etcd with its
/// snapshot, and compares the keys of both.
async fn verify(
    host: &dyn Host,
    repository: &Repository<'_>,
    id: &str,
    has_member: bool,
) -> Result<Verdict> {
    // Its copy from the repository needs the space.
    host.remove(SNAPSHOT).await?;
    repository.restore(id, RESTORED).await?;
    if !has_member {
        return Ok(Verdict::Usable(None));
    }
    let programs = Programs::of_member(host).await?;
    let copy = format!("{RESTORED}{SNAPSHOT}");
    let Contents { revision, keys } = match temporary_etcd::contents(host, &programs, &copy).await {
        // The restore compares the snapshot with the digest at its end.
        Err(error) if reason(&error).contains("expected sha256") => {
            return Ok(Verdict::Damaged(error));
        }
        contents => contents?,
    };
    if let Some(expected) = temporary_etcd::keys_of_member(host, &programs, revision).await?
        && expected != keys
    {
        return Ok(Verdict::Damaged(HostError::Refused(format!(
            "the backup has {keys} keys of etcd, and the member had {expected} at revision {revision}"
        ))));
    }
    Ok(Verdict::Usable(Some(SavedEtcd { version: programs.version, revision, keys })))
}

/// Removes a folder.
pub(crate) async fn remove(host: &dyn Host, path: &str) -> Result<()> {
    let command = Command::new("rm", &["--recursive", "--force", "--", path]);
    host.output_of(&command).await.map(drop)
}

#[cfg(test)]
mod tests;

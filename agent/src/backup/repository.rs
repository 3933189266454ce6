//! A repository of restic. Tags of its snapshots say what a backup contains.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_proto::goal::{BackupPlan, NodeFile};
use quorate_proto::{Backup, Occasion, SavedEtcd, Sha256, stored};
use serde_json::Value;

use super::PASSWORD;
use crate::host::{Command, Host, HostError, Result};
use crate::kubeadm::{CROSS_CA, ETCD_CA, ETCD_CA_KEY, etcd_origin};

/// Variables for restic, such as `AWS_ACCESS_KEY_ID`, one `NAME=VALUE` in each line.
const ENVIRONMENT: &str = NodeFile::BACKUP_CREDENTIALS;
const CACHE: &str = "/var/cache/quorate-backup";
/// For 8 GiB, the largest database that etcd recommends, over a slow network.
const DEADLINE: Duration = Duration::from_hours(2);
/// restic treats the locks of another host as stale after half an hour.
const LOCKED_FOR: Duration = Duration::from_mins(35);
const LOCK_INTERVAL: Duration = Duration::from_secs(10);
/// For how long newer backups replace neither unverified ones, nor those that undo an upgrade or a
/// restore.
const WAY_BACK_S: i64 = 7 * 86_400;
/// What restic reports if there is no repository.
const MISSING: &str = "Is there a repository at the following location?";
/// The tag of usable backups.
const VERIFIED: &str = "verified";
/// The tag of snapshots of etcd whose check could not be completed.
const UNVERIFIED: &str = "unverified";
/// The tag of snapshots of wrong data. They are listed as unverified, and displace no other kind.
const SUSPECT: &str = "suspect";
/// The tag with the UID of the namespace kube-system.
const UID: &str = "uid";
/// The tags with the time of either kind. Only a verified snapshot has `at`.
const VERIFIED_AT: &str = "at";
const UNVERIFIED_AT: &str = "saved";
/// The tag of backups with the key of an external etcd's authority.
const AUTHORITY: &str = "etcd-authority";
/// The tag of backups from a cluster that has rotated keys.
const ROTATED: &str = "rotated";

/// The backups of a cluster, newest first.
pub(super) struct Listed {
    pub(super) verified: Vec<Backup>,
    pub(super) unverified: Vec<Backup>,
}

/// The repository of a cluster, which other clusters may share.
pub(super) struct Repository<'a> {
    host: &'a dyn Host,
    plan: &'a BackupPlan,
    environment: Vec<(String, String)>,
    takes_locks: bool,
}

impl<'a> Repository<'a> {
    /// Opens the repository, and creates it if it does not exist.
    pub(super) async fn open_or_create(host: &'a dyn Host, plan: &'a BackupPlan) -> Result<Self> {
        Self::with_password(host, plan, PASSWORD).await
    }

    /// Does the same with the password in another file.
    pub(super) async fn with_password(
        host: &'a dyn Host,
        plan: &'a BackupPlan,
        file: &str,
    ) -> Result<Self> {
        let repository = Self::new(host, plan, file).await?;
        match repository.obstacle().await? {
            Some(why) if why.contains(MISSING) && !is_unreachable(&why) => {
                repository.run(&["init"]).await.map(|_| repository)
            }
            Some(why) => Err(repository.refusal(&why)),
            None => Ok(repository),
        }
    }

    /// Opens an existing repository.
    pub(super) async fn open(host: &'a dyn Host, plan: &'a BackupPlan) -> Result<Self> {
        let repository = Self::new(host, plan, PASSWORD).await?;
        match repository.obstacle().await? {
            Some(why) => Err(repository.refusal(&why)),
            None => Ok(repository),
        }
    }

    /// Opens a repository for a restore, which ignores locks: that of a lost node would last half an
    /// hour. restic authenticates all that it reads, so a concurrent pruning can only make it fail.
    pub(super) async fn read(host: &'a dyn Host, plan: &'a BackupPlan) -> Result<Self> {
        Ok(Self { takes_locks: false, ..Self::open(host, plan).await? })
    }

    async fn new(host: &'a dyn Host, plan: &'a BackupPlan, password_file: &str) -> Result<Self> {
        let given = host.read_secret(ENVIRONMENT).await?;
        let given = given.as_ref().map_or("", |given| given.expose());
        let given = given.lines().filter_map(|line| line.trim().split_once('='));
        let own = [
            ("RESTIC_REPOSITORY", &*plan.backups.repository),
            ("RESTIC_PASSWORD_FILE", password_file),
            ("RESTIC_CACHE_DIR", CACHE),
        ];
        let environment = given.chain(own).map(|(name, value)| (name.to_owned(), value.to_owned()));
        let repository = Self { host, plan, environment: environment.collect(), takes_locks: true };
        // A run that was killed leaves its lock.
        host.run(&repository.command(&["unlock"])).await?;
        Ok(repository)
    }

    /// Returns what restic reports if it cannot open the repository.
    async fn obstacle(&self) -> Result<Option<String>> {
        // Another node may be removing old backups.
        let opened = self.host.run(&self.command(&["cat", "--no-lock", "config"])).await?;
        Ok((opened.status != 0).then_some(opened.stderr))
    }

    fn refusal(&self, obstacle: &str) -> HostError {
        let fatal = obstacle.lines().find_map(|line| line.strip_prefix("Fatal: "));
        let why = fatal.or_else(|| obstacle.lines().last()).unwrap_or_default().trim();
        let remedy = if why.contains("wrong password") {
            "it belongs to another site; set another spec.backup.repository, or restore the state \
             directory of that site"
        } else if why.contains("unsupported repository version") {
            "a newer restic has created it; install restic 0.14 or newer on this node, or set \
             spec.backup.repository to one from `restic init --repository-version 1`"
        } else if is_unreachable(why) {
            "start its server, or correct spec.backup.repository"
        } else {
            "put the repository there, or correct spec.backup.repository"
        };
        let repository = &self.plan.backups.repository;
        HostError::Refused(format!("cannot open the repository {repository}: {why}; {remedy}"))
    }

    /// Saves files, and returns the ID of the new snapshot and their size in bytes.
    pub(super) async fn save(&self, paths: &[&str]) -> Result<(String, u64)> {
        let (node, cluster) = (self.plan.node.as_str(), self.of_cluster());
        let mut args = vec!["backup", "--json", "--host", node, "--tag", &cluster, "--"];
        args.extend(paths);
        let output = self.run(&args).await?;
        let summary: Option<Value> =
            output.lines().last().and_then(|line| serde_json::from_str(line).ok());
        let id = summary.as_ref().and_then(|it| it.get("snapshot_id")?.as_str());
        let bytes = summary.as_ref().and_then(|it| it.get("total_bytes_processed")?.as_u64());
        id.map(|id| (id.to_owned(), bytes.unwrap_or_default()))
            .ok_or_else(|| HostError::Refused("restic did not report a snapshot".to_owned()))
    }

    /// Copies the cluster's snapshots from a repository that the node's password opens. restic
    /// encrypts them again, and skips those that it has copied before.
    pub(super) async fn copy_from(&self, source: &str) -> Result<()> {
        let mut previous = self.plan.clone();
        source.clone_into(&mut previous.backups.repository);
        // `restic copy` succeeds without the snapshots that it cannot read.
        Repository::open(self.host, &previous).await?.run(&["check"]).await?;
        let help = self.host.output_of(&Command::new("restic", &["copy", "--help"])).await?;
        let mut environment = self.environment.clone();
        for (name, value) in [("REPOSITORY", source), ("PASSWORD_FILE", PASSWORD)] {
            let mut variable = format!("RESTIC_FROM_{name}");
            // Before 0.14, the source is the first repository, and the target the second.
            if !help.contains("--from-repo") {
                variable = format!("RESTIC_{name}");
                environment
                    .iter_mut()
                    .filter(|(own, _)| *own == variable)
                    .for_each(|(own, _)| own.push('2'));
            }
            environment.push((variable, value.to_owned()));
        }
        Self { environment, ..*self }.run(&["copy", "--tag", &self.of_cluster()]).await.map(drop)
    }

    /// Restores all files of a snapshot below a folder.
    pub(super) async fn restore(&self, id: &str, target: &str) -> Result<()> {
        self.run(&["restore", "--target", target, "--", id]).await.map(drop)
    }

    /// Restores the files of the newest backup of a control plane without etcd below a folder.
    pub(super) async fn restore_control_plane(&self, target: &str) -> Result<()> {
        let backups = self.backups().await?;
        let newest = backups.iter().find(|it| it.kubernetes.is_some() && it.etcd.is_none());
        let newest = newest.ok_or_else(|| self.lacks("backup of a control plane"))?;
        self.restore(&newest.id, target).await
    }

    /// Returns the error for something that the repository does not have.
    pub(super) fn lacks(&self, what: &str) -> HostError {
        let BackupPlan { cluster, backups, .. } = self.plan;
        HostError::Refused(format!(
            "the repository {} has no verified {what} of cluster {cluster}; put the right \
             repository there, or correct spec.backup.repository",
            backups.repository
        ))
    }

    /// Reads all data, and compares them with their digests.
    pub(super) async fn check(&self) -> Result<()> {
        // It finds missing and truncated files in seconds. A read retries each for a minute.
        self.run(&["check"]).await?;
        self.run(&["check", "--read-data"]).await.map(drop)
    }

    /// Restores the key of an external etcd's authority, which only one member has, if a backup has
    /// it.
    pub(super) async fn restore_authority(&self, target: &str) -> Result<()> {
        let has_it = |snapshot: &&Value| has_tag(snapshot, AUTHORITY);
        // restic lists the newest one last.
        let snapshots = self.snapshots().await?;
        let newest = snapshots.iter().rfind(has_it).and_then(|it| it.get("id")?.as_str());
        let Some(id) = newest else { return Ok(()) };
        self.restore_path(id, ETCD_CA_KEY, target).await
    }

    /// Restores one file or directory of a snapshot below a directory.
    pub(super) async fn restore_path(&self, id: &str, path: &str, target: &str) -> Result<()> {
        self.run(&["restore", "--include", path, "--target", target, "--", id]).await.map(drop)
    }

    /// Tags a snapshot with the contents of the backup. That changes its ID.
    pub(super) async fn mark_verified(
        &self,
        backup: &Backup,
        has_authority: bool,
        uid: Option<&str>,
    ) -> Result<()> {
        self.mark(backup, [VERIFIED, VERIFIED_AT], has_authority, uid).await
    }

    /// Tags a snapshot as unverified, and thins out such snapshots among themselves.
    pub(super) async fn keep_unverified(&self, backup: &Backup, has_authority: bool) -> Result<()> {
        self.keep(backup, UNVERIFIED, has_authority, &[]).await
    }

    /// Tags a snapshot of wrong data, and thins out those of this node. Another node may have the
    /// best copy.
    pub(super) async fn keep_suspect(&self, backup: &Backup, has_authority: bool) -> Result<()> {
        self.keep(backup, SUSPECT, has_authority, &[format!("--host={}", self.plan.node)]).await
    }

    async fn keep(
        &self,
        backup: &Backup,
        kind: &str,
        has_authority: bool,
        options: &[String],
    ) -> Result<()> {
        self.mark(backup, [kind, UNVERIFIED_AT], has_authority, None).await?;
        // A restore may be about to read an older one.
        if backup.before.is_none() {
            let since_s = self.host.clock_s().await - WAY_BACK_S;
            let kept = ways_back(&self.snapshots().await?, UNVERIFIED_AT, since_s);
            self.retain(backup, kind, &[options, &kept].concat()).await?;
        }
        Ok(())
    }

    async fn mark(
        &self,
        backup: &Backup,
        [kind, at]: [&str; 2],
        has_authority: bool,
        uid: Option<&str>,
    ) -> Result<()> {
        let mut tags = vec![kind.to_owned(), format!("{at}={}", backup.at_s)];
        tags.extend(uid.map(|uid| format!("{UID}={uid}")));
        tags.push(format!("format={}", stored::VERSION));
        tags.push(format!("bytes={}", backup.bytes));
        tags.extend(backup.cluster.as_ref().map(|digest| format!("etcd-ca={digest}")));
        tags.extend(backup.before.map(|occasion| format!("before={occasion}")));
        tags.extend(backup.edition.map(|edition| format!("edition={edition}")));
        tags.extend(has_authority.then(|| AUTHORITY.to_owned()));
        let of_etcd = self.host.text(ETCD_CA).await?.unwrap_or_default();
        if etcd_origin::noted(&of_etcd).is_some() || self.host.read(CROSS_CA).await?.is_some() {
            tags.push(ROTATED.to_owned());
        }
        tags.extend(backup.kubernetes.map(|version| format!("kubernetes={version}")));
        if let Some(SavedEtcd { version, revision, keys }) = &backup.etcd {
            tags.push(format!("etcd={version}"));
            tags.push(format!("revision={revision}"));
            tags.push(format!("keys={keys}"));
        }
        self.run(&["tag", "--add", &tags.join(","), "--", &backup.id]).await.map(drop)
    }

    /// Removes a snapshot.
    pub(super) async fn forget(&self, id: &str) -> Result<()> {
        self.run(&["forget", "--", id]).await.map(drop)
    }

    /// Removes what a new verified backup replaces: older backups, unverified snapshots after a
    /// week, and those that an interruption on this node has left. `uid` is that of its cluster.
    pub(super) async fn prune(&self, new: &Backup, uid: Option<&str>) -> Result<()> {
        let snapshots = self.snapshots().await?;
        let since_s = self.host.clock_s().await - WAY_BACK_S;
        for snapshot in &snapshots {
            let is_own = snapshot.get("hostname") == Some(&self.plan.node.as_str().into());
            let is_replaced = match described(snapshot, UNVERIFIED_AT) {
                Some(old) => new.etcd.is_some() && old.cluster == new.cluster && old.at_s < since_s,
                None => is_own && described(snapshot, VERIFIED_AT).is_none(),
            };
            if is_replaced && let Some(id) = snapshot.get("id").and_then(Value::as_str) {
                self.forget(id).await?;
            }
        }
        let mut kept = ways_back(&snapshots, VERIFIED_AT, since_s);
        kept.extend(before_last_upgrade(&snapshots));
        // These are the only backups of a previous cluster with the same name.
        for (name, own) in [("etcd-ca", new.cluster.as_ref().map(Sha256::as_str)), (UID, uid)] {
            let found = BTreeSet::from_iter(snapshots.iter().filter_map(|it| tag(it, name)));
            let others = found.into_iter().filter(|found| own.is_some_and(|own| own != *found));
            kept.extend(others.map(|other| format!("--keep-tag={name}={other}")));
        }
        self.retain(new, VERIFIED, &kept).await
    }

    /// Returns the revision in the newest verified backup of a cluster from a time on; zero if there
    /// is none. Earlier ones have higher revisions only if a person has accepted older data since.
    pub(super) async fn newest_revision(
        &self,
        authority: Option<&Sha256>,
        uid: Option<&str>,
        since_s: i64,
    ) -> Result<u64> {
        let snapshots = self.snapshots().await?;
        let own =
            snapshots.iter().filter(|it| tag(it, UID).zip(uid).is_none_or(|(it, own)| it == own));
        let own = own.filter_map(|it| described(it, VERIFIED_AT));
        let own =
            own.filter(|backup| backup.cluster.as_ref() == authority && backup.at_s >= since_s);
        let revisions = own.filter_map(|backup| Some((backup.at_s, backup.etcd?.revision)));
        Ok(revisions.max().map_or(0, |(_, revision)| revision))
    }

    /// Applies the retention of the plan, and further options, to the snapshots with a tag.
    async fn retain(&self, new: &Backup, kind: &str, options: &[String]) -> Result<()> {
        // A common repository has the only backups of a destroyed cluster with the same name.
        let own = new.cluster.as_ref().filter(|_| self.plan.backups.is_shared());
        let own = own.map(|digest| format!(",etcd-ca={digest}")).unwrap_or_default();
        let tags = format!("{},{kind}{own}", self.of_cluster());
        let keep = self.plan.backups.keep.iter();
        let keep = Vec::from_iter(keep.map(|(period, count)| format!("--keep-{period}={count}")));
        let mut args = vec!["forget", "--prune", "--tag", &tags, "--group-by", "paths"];
        // Backups that a person requested would not outlast the next one of the same day.
        args.push("--keep-within=1d");
        args.extend(options.iter().chain(&keep).map(String::as_str));
        self.run(&args).await.map(drop)
    }

    /// Returns the later backups of the same etcd that may have other keys, newest first.
    pub(super) async fn rotated_after(&self, backup: &Backup) -> Result<Vec<Backup>> {
        let snapshots = self.snapshots().await?;
        let rotated = snapshots.iter().filter(|snapshot| has_tag(snapshot, ROTATED));
        let mut later =
            Vec::from_iter(rotated.filter_map(|snapshot| described(snapshot, VERIFIED_AT)));
        later.retain(|other| {
            other.etcd.is_some() && other.cluster == backup.cluster && other.at_s > backup.at_s
        });
        later.sort_by_key(|other| std::cmp::Reverse(other.at_s));
        Ok(later)
    }

    /// Returns the verified backups of the cluster, newest first.
    pub(super) async fn backups(&self) -> Result<Vec<Backup>> {
        Ok(self.contents().await?.verified)
    }

    /// Returns the verified and the unverified backups of the cluster.
    pub(super) async fn contents(&self) -> Result<Listed> {
        let snapshots = self.snapshots().await?;
        let [verified, unverified] = [VERIFIED_AT, UNVERIFIED_AT].map(|at| {
            let mut backups = Vec::from_iter(snapshots.iter().filter_map(|it| described(it, at)));
            backups.sort_by_key(|backup| std::cmp::Reverse(backup.at_s));
            backups
        });
        Ok(Listed { verified, unverified })
    }

    async fn snapshots(&self) -> Result<Vec<Value>> {
        let output = self.run(&["snapshots", "--json", "--tag", &self.of_cluster()]).await?;
        snapshots_in(&output)
    }

    fn of_cluster(&self) -> String {
        format!("cluster={}", self.plan.cluster)
    }

    fn command(&self, args: &[&str]) -> Command {
        let args = [if self.takes_locks { &[][..] } else { &["--no-lock"] }, args].concat();
        Command { env: self.environment.clone(), ..Command::new("restic", &args).within(DEADLINE) }
    }

    /// Runs restic, and waits while another node has locked the repository.
    async fn run(&self, args: &[&str]) -> Result<String> {
        let mut waited = Duration::ZERO;
        loop {
            let result = self.host.output_of(&self.command(args)).await;
            let Err(HostError::Failed { output, .. }) = &result else { return result };
            let is_locked = output.iter().any(|line| line.contains("already locked"));
            if !is_locked || waited >= LOCKED_FOR {
                return result;
            }
            self.host.pause(LOCK_INTERVAL).await;
            waited += LOCK_INTERVAL;
            // restic also fails on a lock that has become stale meanwhile.
            self.host.run(&self.command(&["unlock"])).await?;
        }
    }
}

/// Returns the options of `restic forget` that keep the snapshots which undo an upgrade or a restore
/// after a time. `at` is the tag with the time of their kind.
fn ways_back(snapshots: &[Value], at: &str, since_s: i64) -> Vec<String> {
    let backups = Vec::from_iter(snapshots.iter().filter_map(|snapshot| described(snapshot, at)));
    let is_recent = |occasion: &Occasion| {
        backups.iter().any(|backup| backup.before == Some(*occasion) && backup.at_s > since_s)
    };
    let recent = [Occasion::Upgrade, Occasion::Restore].into_iter().filter(is_recent);
    recent.map(|occasion| format!("--keep-tag=before={occasion}")).collect()
}

/// Returns the options that keep the backups which a rollback needs: the newest one of etcd from
/// before an upgrade and, with an external etcd, that of a control plane.
fn before_last_upgrade(snapshots: &[Value]) -> Vec<String> {
    let all = snapshots.iter().filter_map(|snapshot| described(snapshot, VERIFIED_AT));
    let backups = Vec::from_iter(all.filter(|backup| backup.before == Some(Occasion::Upgrade)));
    let newest = |has_etcd: bool| {
        let alike = backups.iter().filter(|backup| backup.etcd.is_some() == has_etcd);
        let at_s = alike.map(|backup| backup.at_s).max()?;
        Some(format!("--keep-tag={VERIFIED_AT}={at_s}"))
    };
    [true, false].into_iter().filter_map(newest).collect()
}

/// Returns whether restic could not connect. It also asks then whether there is a repository.
fn is_unreachable(obstacle: &str) -> bool {
    obstacle.contains("dial tcp")
}

/// Parses the output of `restic snapshots`, which is `null` for none in older versions.
///
/// # Errors
/// Also for a backup of another format: it would be pruned, or an older one restored in its place.
fn snapshots_in(output: &str) -> Result<Vec<Value>> {
    let snapshots: Option<Vec<Value>> = serde_json::from_str(output).map_err(|error| {
        HostError::Refused(format!("`restic snapshots --json` printed no list: {error}"))
    })?;
    for snapshot in snapshots.iter().flatten() {
        if let Some(version) = tag(snapshot, "format") {
            let id = snapshot.get("short_id").and_then(Value::as_str).unwrap_or("without an ID");
            stored::check(&format!("backup {id}"), version)
                .map_err(|error| HostError::of_format(&error))?;
        }
    }
    Ok(snapshots.unwrap_or_default())
}

fn has_tag(snapshot: &Value, wanted: &str) -> bool {
    snapshot.get("tags").and_then(Value::as_array).is_some_and(|tags| tags.contains(&wanted.into()))
}

/// Returns the value of the tag `NAME=VALUE`.
fn tag<'a>(snapshot: &'a Value, name: &str) -> Option<&'a str> {
    let mut tags = snapshot.get("tags")?.as_array()?.iter().filter_map(Value::as_str);
    tags.find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='))
}

/// Reads the tags of a snapshot; `None` if its time is not in the tag `at`.
fn described(snapshot: &Value, at: &str) -> Option<Backup> {
    let tag = |name: &str| tag(snapshot, name);
    let etcd = || {
        let [revision, keys] = ["revision", "keys"].map(|name| tag(name)?.parse().ok());
        Some(SavedEtcd { version: tag("etcd")?.parse().ok()?, revision: revision?, keys: keys? })
    };
    Some(Backup {
        id: snapshot.get("short_id")?.as_str()?.to_owned(),
        node: snapshot.get("hostname")?.as_str()?.parse().ok()?,
        at_s: tag(at)?.parse().ok()?,
        kubernetes: tag("kubernetes").and_then(|version| version.parse().ok()),
        etcd: etcd(),
        cluster: tag("etcd-ca").and_then(|digest| digest.to_owned().try_into().ok()),
        bytes: tag("bytes").and_then(|bytes| bytes.parse().ok()).unwrap_or_default(),
        edition: tag("edition").and_then(|edition| edition.parse().ok()),
        before: tag("before").and_then(Occasion::named),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASED: &str = include_str!("../../../tests/compat/30366e60/snapshots.json");

    #[test]
    fn backups_of_the_release_are_listed() {
        let snapshots = snapshots_in(RELEASED).unwrap();
        assert!(described(&snapshots[0], VERIFIED_AT).unwrap().etcd.unwrap().keys > 100);
    }

    #[test]
    fn edition_is_read_from_its_tag() {
        let edition = |list: &str| {
            let snapshots = snapshots_in(list).unwrap();
            described(&snapshots[0], VERIFIED_AT).unwrap().edition
        };
        let tagged = include_str!("../../../tests/compat/backups-1/snapshots.json");
        assert_eq!(edition(tagged), Some(3));
        assert_eq!(edition(RELEASED), None);
    }

    #[test]
    fn list_that_is_not_understood_is_an_error() {
        assert!(snapshots_in("null").unwrap().is_empty());
        assert!(snapshots_in("[{").is_err());
        assert!(snapshots_in(&RELEASED.replace("verified", "format=1")).is_ok());
        assert!(snapshots_in(&RELEASED.replace("verified", "format=2")).is_err());
    }
}

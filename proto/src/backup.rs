//! The backups of a node, as the node itself records them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::digest::Sha256;
use crate::id::NodeName;
use crate::version::Version;

/// How long after its time a backup may end. The timer alone waits up to ten minutes.
const GRACE_S: i64 = 3_600;
/// Time synchronisation makes no larger steps back.
const CLOCK_STEP_S: i64 = 600;

/// The result of the last backup, and the contents of the repository at its end. Times are seconds
/// since 1970, by the clock of the node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupRecord {
    /// The repository of restic.
    pub repository: String,
    /// The schedule at that time.
    pub schedule: String,
    /// When the last successful run ended; `None` after a restore.
    pub at_s: Option<i64>,
    /// When the schedule has the next one.
    pub due_s: Option<i64>,
    /// Why the last backup failed.
    pub failed: Option<String>,
    /// The verified backups of the cluster, newest first.
    pub backups: Vec<Backup>,
    /// The snapshots of etcd whose check could not be completed, newest first. Their
    /// [`Backup::etcd`] is `None`, as only the check reports the contents.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unverified: Vec<Backup>,
    /// When all data of the repository were last read without an error.
    pub checked_s: Option<i64>,
    /// The last test with a temporary control plane.
    pub drill: Option<Drill>,
}

impl BackupRecord {
    /// Returns why the last backup does not protect the cluster as specified; `None` if it does.
    pub fn problem(&self, now_s: i64) -> Option<String> {
        if let Some(why) = &self.failed {
            return Some(format!("failed: {why}"));
        }
        if self.at_s.is_some_and(|at_s| at_s - now_s > CLOCK_STEP_S) {
            return Some("is dated in the future: the clock was set back".to_owned());
        }
        let late_s = self.due_s.map(|due_s| now_s - due_s).filter(|late_s| *late_s > GRACE_S)?;
        Some(format!("is outdated: the next one was due {} h ago", late_s / 3_600))
    }
}

/// A backup that served as a control plane.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drill {
    /// The ID of the backup.
    pub backup: String,
    /// Seconds since 1970, by the clock of the node.
    pub at_s: i64,
    /// The time from reading the repository to the first answer of the API server.
    pub took_ms: u64,
    /// The size of the backup.
    #[serde(default)]
    pub bytes: u64,
    /// The number of objects that it served, of the most important kinds.
    pub objects: u64,
    /// The number that the cluster had at that time.
    pub in_cluster: u64,
}

/// A backup in a repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// restic's ID of the snapshot.
    pub id: String,
    /// The node that made it.
    pub node: NodeName,
    /// Seconds since 1970, by the clock of that node.
    pub at_s: i64,
    /// The version of the node's API server; `None` if it has none.
    pub kubernetes: Option<Version>,
    /// `None` if the node has no member of etcd: then the backup only has its files.
    pub etcd: Option<SavedEtcd>,
    /// The size of its files, before restic compresses them.
    #[serde(default)]
    pub bytes: u64,
    /// The digest of etcd's certificate authority. It differs in a former cluster of the same name.
    #[serde(default)]
    pub cluster: Option<Sha256>,
    /// The change before which it was made.
    #[serde(default)]
    pub before: Option<Occasion>,
    /// As in [`crate::goal::BackupPlan::edition`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edition: Option<usize>,
}

impl Backup {
    /// Returns the backup of etcd whose ID begins like this or, without an ID, the newest one.
    ///
    /// Among those of the newest cluster, revisions decide which that is, as a clock may have been
    /// wrong. A backup from before a restore has the data that a person has discarded, so only its
    /// ID selects it.
    pub fn select<'a>(all: impl Iterator<Item = &'a Self>, id: Option<&str>) -> Option<&'a Self> {
        let is_wanted = |backup: &&Self| match id {
            Some(id) => backup.id.starts_with(id),
            None => backup.before != Some(Occasion::Restore),
        };
        let wanted: Vec<&Self> = all.filter(|it| it.etcd.is_some()).filter(is_wanted).collect();
        let cluster = &wanted.iter().max_by_key(|backup| backup.at_s)?.cluster;
        wanted
            .iter()
            .copied()
            .filter(|backup| backup.cluster == *cluster)
            .max_by_key(|backup| (backup.revision(), backup.at_s))
    }

    /// Returns whether a person has selected it by the beginning of its ID.
    pub fn is_named(&self, id: Option<&str>) -> bool {
        id.is_some_and(|id| !id.is_empty() && self.id.starts_with(id))
    }

    /// Returns the revision of etcd; zero without etcd.
    pub fn revision(&self) -> u64 {
        self.etcd.map_or(0, |etcd| etcd.revision)
    }
}

/// A change that a backup precedes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Occasion {
    Upgrade,
    Removal,
    Restore,
}

impl Occasion {
    /// Returns the occasion that is displayed as this name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Upgrade, Self::Removal, Self::Restore].into_iter().find(|it| it.to_string() == name)
    }
}

impl fmt::Display for Occasion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Upgrade => "upgrade",
            Self::Removal => "removal",
            Self::Restore => "restore",
        })
    }
}

/// A file in a repository of restic. Its content is encrypted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct RepositoryFile(String);

impl RepositoryFile {
    /// The folders of files that are named by their digest. In this order no file refers to one
    /// that follows. `data` has a further level.
    pub const FOLDERS: [&str; 4] = ["keys", "data", "index", "snapshots"];
    /// The only other file.
    pub const CONFIG: &str = "config";

    /// Returns the path in the repository.
    pub fn path(&self) -> &str {
        &self.0
    }

    /// Returns the SHA-256 of the content in hexadecimal digits; `None` for [`Self::CONFIG`].
    pub fn digest(&self) -> Option<&str> {
        Some(self.0.rsplit_once('/')?.1)
    }
}

impl TryFrom<String> for RepositoryFile {
    type Error = String;

    fn try_from(path: String) -> Result<Self, String> {
        let is_digest =
            |name: &str| name.len() == 64 && name.chars().all(|c| c.is_ascii_hexdigit());
        let is_valid = match path.split('/').collect::<Vec<_>>()[..] {
            [name] => name == Self::CONFIG,
            [folder, name] => Self::FOLDERS.contains(&folder) && is_digest(name),
            ["data", start, name] => is_digest(name) && name.get(..2) == Some(start),
            _ => false,
        };
        if is_valid { Ok(Self(path)) } else { Err("not a file of a repository".to_owned()) }
    }
}

impl From<RepositoryFile> for String {
    fn from(file: RepositoryFile) -> Self {
        file.0
    }
}

/// A step of sending a fetched copy to a node, whose reply lists the files that it has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Transfer {
    /// The directory of the repository on the node.
    pub repository: String,
    /// `None` begins the transfer. Only the reply to that step lists files.
    pub part: Option<FilePart>,
}

/// A part of a file. The parts of one file are sent in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FilePart {
    pub file: RepositoryFile,
    pub is_first: bool,
    pub is_last: bool,
    pub base64: String,
}

/// The contents of etcd in a backup, as a temporary etcd reported them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedEtcd {
    pub version: Version,
    pub revision: u64,
    pub keys: u64,
}

/// A restore of etcd, under way until all members have its data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The time at which it began, such as `20261223T040500Z`. Folders and the token of the new
    /// etcd contain it.
    pub id: String,
    pub source: RestoreSource,
    /// The node whose member gets the data. The others join it.
    pub node: NodeName,
}

/// Where the data of a restore come from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestoreSource {
    /// The backup with this ID, or the newest one in the repository.
    Backup(Option<String>),
    /// The member itself, which lost its quorum.
    Survivor,
}

/// A restore as a node records it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRecord {
    pub restore: Restore,
    pub stage: RestoreStage,
    /// The backup whose data the member has.
    #[serde(default)]
    pub backup: Option<Backup>,
}

/// The servers that a node can start from its own files, without kubeadm. During a restore these are
/// the ones that it has stopped.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Servers {
    /// `None` unless the node also has the manifests of controller manager and scheduler.
    pub api_server: Option<Version>,
    /// The highest number of a key with which it decrypts Secrets; zero without encryption.
    pub encryption: u16,
    pub etcd: Option<Version>,
    /// The quota of etcd; zero without a member.
    pub quota_bytes: u64,
}

/// How far a node has come in a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestoreStage {
    Stopping,
    /// etcd and the API server have ended, and their former data are kept.
    Stopped,
    /// The member has the restored data.
    Restored,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_or_future_backup_is_a_problem() {
        let (at_s, due_s) = (Some(10_000), Some(20_000));
        let record = BackupRecord { at_s, due_s, ..BackupRecord::default() };
        let found = [9_399, 9_400, 23_600, 23_601].map(|now_s| record.problem(now_s).is_some());
        assert_eq!(found, [true, false, false, true]);
    }

    #[test]
    fn newest_backup_has_the_highest_revision() {
        let backup = |id: &str, at_s, revision, before| Backup {
            edition: None,
            id: id.to_owned(),
            node: "cp-1".parse().unwrap(),
            at_s,
            kubernetes: None,
            etcd: Some(SavedEtcd { version: "v3.6.6".parse().unwrap(), revision, keys: 1 }),
            bytes: 1,
            cluster: Some(Sha256::of(&[u8::from(id == "former-cluster")])),
            before,
        };
        let all = [
            backup("former-cluster", 1_000, 99, None),
            backup("wrong-clock", 9_000, 10, None),
            backup("newest", 2_000, 20, Some(Occasion::Upgrade)),
            backup("discarded", 3_000, 30, Some(Occasion::Restore)),
        ];
        let selected = |id| Backup::select(all.iter(), id).map(|backup| backup.id.as_str());
        assert_eq!(selected(None), Some("newest"));
        assert_eq!(selected(Some("disc")), Some("discarded"));
        assert_eq!(selected(Some("other")), None);
    }

    #[test]
    fn path_outside_of_a_repository_is_rejected() {
        let digest = "ab".repeat(32);
        let is_valid = |path: &str| RepositoryFile::try_from(path.replace('#', &digest)).is_ok();
        assert!(["config", "keys/#", "data/ab/#"].into_iter().all(is_valid));
        for path in ["", "/etc/shadow", "../#", "data/../#", "locks/#", "keys/../../backup.key"] {
            assert!(!is_valid(path), "{path}");
        }
    }
}

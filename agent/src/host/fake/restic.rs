//! The fake restic with one repository, the programs of etcd that verify a backup, and
//! quorate-backup.service. That service and a move of backups also know the password of each location.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_proto::goal::{BackupMove, BackupPlan, RestorePlan};
use quorate_proto::{Backup, BackupRecord, Drill, Occasion};
use serde_json::{Value, json};

use super::etcd::Database;
use super::{State, failed, printed};
use crate::backup::relocation::NEXT_PASSWORD;
use crate::backup::restore::prepared_in;
use crate::backup::{PASSWORD, RECORD, REQUESTED, SETTINGS, SNAPSHOT, settings};
use crate::host::{Command, HostError, Output, Upkeep};
use crate::kubeadm::CA_KEY;

/// Followed by the location of a repository, this is the path of a file with its password.
pub const PASSWORDS: &str = "/fake/restic/";
const WRONG_PASSWORD: &str = "Fatal: wrong password or no key found\n";

/// The repository.
#[derive(Debug, Clone, Default)]
pub struct Restic {
    /// The files that another program writes, or removes, during the next backup.
    pub changed_meanwhile: Vec<(&'static str, Option<String>)>,
    /// `None` until the repository is created.
    pub password: Option<String>,
    pub snapshots: Vec<Snapshot>,
    /// Keys of the member, and of a temporary etcd with the copy from the repository.
    pub keys: [u64; 2],
    /// The tag that the last pruning kept, whatever the age of its snapshots.
    pub kept_tag: Option<String>,
    /// The tags of the snapshots among which each pruning has selected.
    pub pruned: Vec<String>,
    /// The last words of a temporary etcd that does not start.
    pub etcd_failure: Option<String>,
    /// Whether the repository has a format that this restic does not read.
    pub is_newer: bool,
    /// The uptime from which the exclusive lock of another node can be removed.
    pub lock_stale_ms: Option<u64>,
    /// The database of the temporary etcd.
    pub copy: Database,
    /// The same at its last snapshot.
    pub saved: Option<Database>,
    /// Some keys of the temporary etcd, with the revisions of their last changes.
    pub copy_keys: BTreeMap<String, u64>,
    /// Their names at its last snapshot.
    pub saved_keys: Vec<String>,
    /// The same keys of the member; `None` without a quorum.
    pub member_keys: Option<BTreeMap<String, u64>>,
}

/// A snapshot of files.
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    pub id: String,
    pub host: String,
    pub tags: Vec<String>,
}

/// Returns whether the password in a file opens a location. An unused location gets that password.
fn opens(state: &mut State, location: &str, file: &str) -> bool {
    let password = state.text(file).into_bytes();
    *state.files.entry(format!("{PASSWORDS}{location}")).or_insert_with(|| password.clone())
        == password
}

fn recorded(state: &State) -> BackupRecord {
    serde_json::from_str(&state.text(RECORD)).unwrap_or_default()
}

/// Models `quorate-agent move-backups`.
fn move_backups(state: &mut State, order: &str) -> Output {
    let order = serde_json::from_str::<BackupMove>(order);
    if let (Ok(order), Ok(mut plan)) =
        (order, serde_json::from_str::<BackupPlan>(&state.text(SETTINGS)))
    {
        let repository = order.plan.backups.repository;
        if !opens(state, &repository, NEXT_PASSWORD) {
            return failed(1, WRONG_PASSWORD);
        }
        state.put(&format!("{repository}/config"), "config");
        plan.backups.repository.clone_from(&repository);
        state.put(SETTINGS, &settings(&plan));
        state.put(RECORD, &json!(BackupRecord { repository, ..recorded(state) }).to_string());
    }
    state.put(PASSWORD, &state.text(NEXT_PASSWORD));
    printed("")
}

/// Models quorate-backup.service, which records a backup.
pub(super) fn service_ran(state: &mut State, plan: &[u8]) {
    let at_s = i64::try_from(state.machine.clock_ms / 1000).unwrap_or_default();
    let Ok(BackupPlan { node, backups, .. }) = serde_json::from_slice(plan) else { return };
    let previous = recorded(state);
    if !opens(state, &backups.repository, PASSWORD) {
        let failed = Some(WRONG_PASSWORD.trim().to_owned());
        return state.put(RECORD, &json!(BackupRecord { failed, ..previous }).to_string());
    }
    if !backups.is_shared() {
        state.put(&format!("{}/config", backups.repository), "config");
    }
    // A real backup takes more than a second, and a request waits for another time.
    let at_s = previous.at_s.map_or(at_s, |previous_s| at_s.max(previous_s + 1));
    let id = "1".to_owned();
    let request = state.files.remove(REQUESTED).unwrap_or_default();
    let backup = Backup {
        edition: None,
        id,
        node,
        at_s,
        kubernetes: None,
        etcd: None,
        bytes: 1,
        cluster: None,
        before: Occasion::named(&String::from_utf8_lossy(&request)),
    };
    let record = BackupRecord {
        repository: backups.repository,
        schedule: backups.schedule,
        at_s: Some(at_s),
        backups: vec![backup],
        ..BackupRecord::default()
    };
    state.put(RECORD, &json!(record).to_string());
}

/// Runs a command of `quorate-agent` about backups.
pub(super) fn agent(state: &mut State, command: &Command) -> Result<Output, HostError> {
    let name = command.args.first().map_or("", String::as_str);
    let plan = command.stdin.as_ref().map_or("", |plan| plan.expose());
    state.change(format!("quorate-agent {name}"))?;
    let mut record = BackupRecord::default();
    match (name, serde_json::from_str::<RestorePlan>(plan)) {
        ("drill", _) => {
            let (backup, objects) = ("1".to_owned(), 40);
            record.drill =
                Some(Drill { backup, at_s: 1, took_ms: 9_000, bytes: 1, objects, in_cluster: 41 });
            state.put(RECORD, &json!(record).to_string());
        }
        ("check-backups", _) => {
            record.checked_s = Some(1);
            state.put(RECORD, &json!(record).to_string());
        }
        ("rehearse", _) => {
            let order: Value = serde_json::from_str(plan).unwrap_or_default();
            let record = json!({"id": order.get("id"), "problems": []});
            state.put("/var/lib/quorate-executor/rehearsal.json", &record.to_string());
        }
        ("move-backups", _) => return Ok(move_backups(state, plan)),
        ("restore-authority", _) => state.put(CA_KEY, "key"),
        ("prepare-restore", Ok(plan)) => {
            state.put(
                &format!("{}/member/wal/0.wal", prepared_in("/var/lib/etcd", &plan.restore)),
                "snapshot",
            );
        }
        _ => return Ok(failed(1, "the plan is invalid\n")),
    }
    Ok(printed(""))
}

pub(super) fn run(state: &mut State, args: &[&str]) -> Result<Output, HostError> {
    if args == ["unlock"] {
        state.restic.lock_stale_ms.take_if(|stale_ms| *stale_ms <= state.uptime_ms);
    } else if state.restic.lock_stale_ms.is_some() && !args.contains(&"--no-lock") {
        return Ok(failed(1, "repository is already locked exclusively by PID 7 on cp-3\n"));
    }
    let args = args.strip_prefix(&["--no-lock"]).unwrap_or(args);
    if args != ["init"] {
        match &state.restic.password {
            None => {
                let why = "Fatal: unable to open config file\nIs there a repository at the following \
                           location?\n/var/backups/quorate\n";
                return Ok(failed(1, why));
            }
            Some(password) if *password != state.text(PASSWORD) => {
                return Ok(failed(1, WRONG_PASSWORD));
            }
            Some(_) if state.restic.is_newer => {
                let why = "Fatal: config cannot be loaded: unsupported repository version\n";
                return Ok(failed(1, why));
            }
            Some(_) => {}
        }
    }
    let after = |option: &str| args.iter().skip_while(|arg| **arg != option).nth(1).copied();
    let last = args.last().copied().unwrap_or_default().to_owned();
    if args.first() != Some(&"snapshots") && args.first() != Some(&"cat") {
        state.change(format!("restic {}", args.first().copied().unwrap_or_default()))?;
    }
    match args {
        ["init"] => state.restic.password = Some(state.text(PASSWORD)),
        ["backup", ..] => {
            let [host, tag] = ["--host", "--tag"].map(|option| after(option).unwrap_or_default());
            let id = (state.restic.snapshots.len() + 1).to_string();
            let tags = vec![tag.to_owned()];
            for (path, text) in std::mem::take(&mut state.restic.changed_meanwhile) {
                match text {
                    Some(text) => state.put(path, &text),
                    None => drop(state.files.remove(path)),
                }
            }
            state.restic.snapshots.push(Snapshot { id: id.clone(), host: host.to_owned(), tags });
            return Ok(printed(format!("{}\n", json!({"snapshot_id": id}))));
        }
        ["restore", ..] => {
            let path = format!("{}{SNAPSHOT}", after("--target").unwrap_or_default());
            state.put(&path, "snapshot");
        }
        ["tag", ..] => {
            let tags = after("--add").unwrap_or_default().split(',').map(str::to_owned);
            let tags: Vec<String> = tags.collect();
            let snapshots = &mut state.restic.snapshots;
            if let Some(snapshot) = snapshots.iter_mut().find(|snapshot| snapshot.id == last) {
                snapshot.tags.extend(tags);
            }
        }
        ["forget", "--", _] => state.restic.snapshots.retain(|snapshot| snapshot.id != last),
        ["forget", "--prune", ..] => {
            let tag = args.iter().find_map(|arg| arg.strip_prefix("--keep-tag="));
            state.restic.kept_tag = tag.map(str::to_owned);
            state.restic.pruned.extend(after("--tag").map(str::to_owned));
        }
        ["snapshots", ..] => {
            let of_cluster = after("--tag").unwrap_or_default();
            let snapshots = state.restic.snapshots.iter();
            let found = snapshots.filter(|it| it.tags.iter().any(|tag| tag == of_cluster));
            let found: Vec<_> = found
                .map(|Snapshot { id, host, tags }| {
                    json!({"id": id, "short_id": id, "hostname": host, "tags": tags})
                })
                .collect();
            return Ok(printed(json!(found).to_string()));
        }
        _ => {}
    }
    Ok(printed(""))
}

/// Runs `systemd-run` under SELinux, which forbids systemd to execute a file in /var/lib.
pub(super) fn start(state: &mut State, args: &[&str]) -> Output {
    let program = args.iter().skip_while(|arg| **arg != "--").nth(1);
    if let Some(words) = &state.restic.etcd_failure {
        state.systemd.journal.clone_from(words);
    } else if !program.is_some_and(|path| path.starts_with("/var/lib/")) {
        return printed("");
    }
    failed(1, "")
}

/// Runs `etcdctl`.
pub(super) fn etcdctl(state: &mut State, args: &[&str]) -> Output {
    let copy = &mut state.restic.copy;
    match args {
        ["get", prefix, ..] if args.contains(&"--write-out=json") => {
            return list(state, prefix, args);
        }
        ["del", key, ..] => drop(state.restic.copy_keys.remove(*key)),
        ["get", ..] => return count(state, args),
        ["alarm", "list", ..] if copy.alarm => return printed("memberID:1 alarm:NOSPACE\n"),
        ["endpoint", "status", ..] => {
            return printed(format!("\"Revision\" : 4711\n\"DBSize\" : {}\n", copy.bytes()));
        }
        ["alarm", "disarm", ..] => copy.maintain(Upkeep::Disarm),
        ["compaction", ..] => copy.maintain(Upkeep::Compact { revision: 4_711 }),
        ["defrag", ..] => copy.maintain(Upkeep::Defragment),
        ["snapshot", "save", ..] => {
            state.restic.saved = Some(*copy);
            state.restic.saved_keys = state.restic.copy_keys.keys().cloned().collect();
        }
        _ => {}
    }
    printed("")
}

/// Runs `etcdctl get` for the keys below a prefix.
fn list(state: &State, prefix: &str, args: &[&str]) -> Output {
    let Restic { copy_keys, member_keys, .. } = &state.restic;
    let keys = if args.contains(&"--cert") { member_keys.as_ref() } else { Some(copy_keys) };
    let Some(keys) = keys else { return failed(1, "context deadline exceeded\n") };
    let found = keys.iter().filter(|(key, _)| key.starts_with(prefix));
    let found =
        found.map(|(key, at)| json!({"key": BASE64_STANDARD.encode(key), "mod_revision": at}));
    printed(json!({"kvs": Vec::from_iter(found)}).to_string())
}

/// Runs `etcdctl get`, which only counts.
fn count(state: &State, args: &[&str]) -> Output {
    let [of_member, of_copy] = state.restic.keys;
    let keys = if args.contains(&"--rev") { of_member } else { of_copy };
    printed(format!(
        "\"ClusterID\" : 1\n\"Revision\" : 4711\n\"More\" : false\n\"Count\" : {keys}\n"
    ))
}

//! Goal: a node has the files of cluster.yaml. A file that leaves the list is removed, or becomes
//! again what it was before. Nothing that a person has written is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_proto::deviation::Change::{Differs, Missing, Surplus};
use quorate_proto::deviation::{self, Subject};
use quorate_proto::goal::{NodeFile, NodeFiles};
use quorate_proto::{ActivityKind, Drift, Finding, Secret, Sha256};
use serde::{Deserialize, Serialize};

use crate::goal::{Work, difference, own_file};
use crate::host::systemd::{ServiceState, reload_units, systemctl};
use crate::host::{Command, Host, HostError, Profile, Result, Unit, redacted};
use crate::kubeadm::additions;

const SCRIPT: &str = include_str!("files.sh");
/// Copies of the files that were there before, and of those that were edited on the node.
const ORIGINALS: &str = "/var/lib/quorate-executor/originals";

type Record = BTreeMap<String, Entry>;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Entry {
    /// Of the content that quorate has written.
    digest: Option<String>,
    has_original: bool,
    is_secret: bool,
    restart: Option<String>,
    /// From before the file changes until its service has restarted.
    is_changing: bool,
}

fn copy_of(path: &str, which: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or_default();
    format!("{ORIGINALS}/{name:.100}.{:.8}.{which}", Sha256::of(path.as_bytes()).as_str())
}

async fn digest(host: &dyn Host, path: &str) -> Result<Option<String>> {
    Ok(host.sha256(path).await?.as_ref().map(NodeFile::short))
}

/// The type, the mode and the owner of what is at a path.
struct Status {
    bits: u32,
    /// `USER:GROUP`, by numbers and by names.
    owners: Vec<String>,
}

impl Status {
    async fn of(host: &dyn Host, path: &str) -> Result<Option<Self>> {
        let command = Command::new("stat", &["--format=%f %u:%g %U:%G", "--", path]);
        let shown = host.run(&command).await?.stdout;
        let mut words = shown.split_whitespace();
        let bits = words.next().and_then(|bits| u32::from_str_radix(bits, 16).ok());
        Ok(bits.map(|bits| Self { bits, owners: words.map(str::to_owned).collect() }))
    }

    /// Does the same, and refuses a path at which no file of cluster.yaml may be written.
    async fn of_target(host: &dyn Host, path: &str) -> Result<Option<Self>> {
        if let Some(why) = NodeFile::objection(path) {
            return Err(HostError::Refused(format!("{path} {why}: remove it from cluster.yaml")));
        }
        match Self::of(host, path).await? {
            Some(status) if !status.is_file_or_link() => Err(HostError::Refused(format!(
                "{path} is a directory or a device: name a file in cluster.yaml"
            ))),
            status => Ok(status),
        }
    }

    fn is_file_or_link(&self) -> bool {
        [0o100_000, 0o120_000].contains(&(self.bits & 0o170_000))
    }

    fn differences(&self, file: &NodeFile) -> Vec<Drift> {
        let mut drifts = Vec::new();
        if self.bits != 0o100_000 | file.mode {
            let [found, wanted] = [self.bits & 0o7777, file.mode].map(|it| format!("{it:04o}"));
            drifts.push(Drift::new(format!("mode of {}", file.path), found, wanted));
        }
        let has = |(at, wanted): (usize, &str)| {
            self.owners.iter().any(|owner| owner.split(':').nth(at) == Some(wanted))
        };
        if !file.owner.split(':').enumerate().all(has) {
            let found = self.owners.last().map_or("", String::as_str);
            drifts.push(Drift::new(format!("owner of {}", file.path), found, &file.owner));
        }
        drifts
    }
}

fn drift(path: &str, change: deviation::Change, found: &str, wanted: &str) -> Drift {
    Drift::new(path, found, wanted).about(Subject::File { path: path.to_owned() }, change)
}

/// Every role may send a check, so only the contents of files that this goal has written are read.
async fn differences(
    host: &dyn Host,
    file: &NodeFile,
    entry: Option<&Entry>,
) -> Result<Vec<Drift>> {
    let path = &file.path;
    let Some(status) = Status::of_target(host, path).await? else {
        return Ok(vec![drift(path, Missing, "missing", "as specified")]);
    };
    let replaced = format!("as specified, with a copy in {ORIGINALS}");
    let Some(entry) = entry else {
        return Ok(vec![drift(path, Differs, "not written by quorate", &replaced).foreign()]);
    };
    let (found, mut drifts) = (digest(host, path).await?, status.differences(file));
    if found.as_ref() == Some(&file.digest) {
        drifts.extend(entry.is_changing.then(|| drift(path, Differs, "written", "in use")));
    } else if found == entry.digest {
        drifts.push(drift(path, Differs, "a previous content", "as specified"));
    } else {
        drifts.push(drift(path, Differs, "edited on the node", &replaced).foreign());
    }
    Ok(drifts)
}

pub(super) async fn check(host: &dyn Host, goal: &NodeFiles) -> Result<Finding> {
    let record: Record = additions::read(host, goal.name()).await?;
    let mut found = Vec::new();
    for file in &goal.files {
        match differences(host, file, record.get(&file.path)).await {
            Err(HostError::Refused(why)) => return Ok(Finding::Refused { why }),
            Ok(drifts) if drifts.is_empty() => {}
            drifts => {
                difference::note_path(&file.path);
                found.extend(drifts?.into_iter().map(|it| (it, &file.restart)));
            }
        }
    }
    for (path, entry) in record.iter().filter(|(path, _)| !goal.has(path)) {
        let (change, wanted) =
            if entry.has_original { (Differs, "as it was before") } else { (Surplus, "removed") };
        found.push((drift(path, change, "written by quorate", wanted), &entry.restart));
    }
    let (mut drifts, mut restarts) = (Vec::new(), false);
    for (mut drift, unit) in found {
        if let Some(unit) = unit
            && ServiceState::of(host, unit).await?.active()
        {
            (drift.wanted, restarts) = (format!("{}, and {unit} restarted", drift.wanted), true);
        }
        drifts.push(drift);
    }
    // The arbiter takes a mix of both for a component that is down.
    Ok(Finding::from_drifts(drifts.into_iter().map(|it| if restarts { it.in_use() } else { it })))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &NodeFiles) -> Result<()> {
    let mut change = Change::open(host, work, goal.name()).await?;
    for file in &goal.files {
        change.put(file).await?;
    }
    let surplus = Vec::from_iter(change.record.keys().filter(|path| !goal.has(path)).cloned());
    for path in &surplus {
        change.undo(path).await?;
    }
    let changing = || change.record.iter().filter(|(_, entry)| entry.is_changing);
    if changing().any(|(path, _)| path.contains("/systemd/")) {
        reload_units(host).await?;
    }
    for unit in BTreeSet::from_iter(changing().filter_map(|(_, entry)| entry.restart.clone())) {
        let service = ServiceState::of(host, &unit).await?;
        let is_wanted = goal.files.iter().any(|file| file.restart.as_ref() == Some(&unit));
        // Early files precede the packages, whose services then start with them.
        if service.active() || (is_wanted && !goal.is_early) {
            work.progress.doing(ActivityKind::Own, format!("restarting {unit}"));
            if let Err(error) = restart(host, &unit).await {
                return Err(change.roll_back(goal, &unit, &error).await?);
            }
        }
    }
    change.finish(&surplus).await
}

/// Undoes the secret files of a machine that leaves its cluster, except those at these paths.
pub(super) async fn forget_secrets(host: &dyn Host, work: &Work<'_>, kept: &[&str]) -> Result<()> {
    for is_early in [true, false] {
        let mut change = Change::open(host, work, NodeFiles::new(is_early, vec![]).name()).await?;
        let secret = change
            .record
            .iter()
            .filter(|(it, entry)| entry.is_secret && !kept.contains(&it.as_str()));
        let secret = Vec::from_iter(secret.map(|(path, _)| path.clone()));
        for path in &secret {
            change.undo(path).await?;
        }
        if !secret.is_empty() {
            change.finish(&secret).await?;
        }
    }
    Ok(())
}

/// In systemd's error for a unit with `RefuseManualStop`, such as auditd of RHEL.
const REFUSED: &str = "may be requested by dependency only";

/// Ends such a service by a signal, as `service auditd restart` does.
async fn terminate(host: &dyn Host, unit: &str) -> Result<()> {
    let before = ServiceState::of(host, unit).await?;
    if !before.active() {
        return Ok(());
    }
    // `RefuseManualStart` gives the same error, and such a service would stay down.
    let show = ["show", "--property=CanStart,MainPID", "--", &format!("{unit}.service")];
    let shown = host.output_of(&Command::new("systemctl", &show)).await?;
    if shown.lines().any(|line| ["CanStart=no", "MainPID=0"].contains(&line)) {
        return Err(HostError::Refused(
            "its unit refuses a restart: remove `restart`, and reboot instead".to_owned(),
        ));
    }
    systemctl(host, "kill", unit).await?;
    for _ in 0..30 {
        let now = ServiceState::of(host, unit).await?;
        if !now.active() || now.invocation != before.invocation {
            return Ok(());
        }
        host.pause(Duration::from_secs(1)).await;
    }
    Err(HostError::Refused("it refuses a restart, and has not ended after SIGTERM".to_owned()))
}

/// A service of the type simple counts as started also if it rejects its file a moment later.
async fn restart(host: &dyn Host, unit: &str) -> Result<()> {
    match systemctl(host, "restart", unit).await {
        Err(HostError::Failed { output, .. })
            if output.iter().any(|line| line.contains(REFUSED)) =>
        {
            terminate(host, unit).await?;
            systemctl(host, "start", unit).await?;
        }
        restarted => restarted?,
    }
    host.pause(Duration::from_secs(2)).await;
    let service = ServiceState::of(host, unit).await?;
    if service.failed() || (service.active_or_starting() && !service.active()) {
        return Err(HostError::Refused("it has ended with an error".to_owned()));
    }
    Ok(())
}

/// The work on one set of files. The record precedes each change.
struct Change<'a> {
    host: &'a dyn Host,
    work: &'a Work<'a>,
    name: &'static str,
    record: Record,
}

impl<'a> Change<'a> {
    async fn open(host: &'a dyn Host, work: &'a Work<'a>, name: &'static str) -> Result<Self> {
        Ok(Self { host, work, name, record: additions::read(host, name).await? })
    }

    async fn set(&mut self, path: &str, entry: Entry) -> Result<()> {
        self.record.insert(path.to_owned(), entry);
        additions::write(self.host, self.name, &self.record).await
    }

    async fn run(&self, args: &[&str], content: Option<&Secret>) -> Result<()> {
        let mut files = vec![("files.sh".to_owned(), Secret::new(SCRIPT.to_owned()))];
        files.extend(content.map(|content| ("content".to_owned(), content.clone())));
        let command = Command::new("sh", &[&["{dir}/files.sh"], args].concat());
        let unit = Unit::new(Profile::Hook, command).with_files(files);
        self.host.run_unit(&unit, self.work.progress).await
    }

    async fn keep(&self, path: &str, which: &str) -> Result<()> {
        let private = Command::new("mkdir", &["--parents", "--mode=0700", "--", ORIGINALS]);
        self.host.output_of(&private).await?;
        self.run(&["copy", &copy_of(path, which), path], None).await
    }

    async fn keep_edits(&self, path: &str) -> Result<()> {
        self.keep(path, &format!("edited-{}", own_file::timestamp(self.host).await)).await
    }

    async fn put(&mut self, file: &NodeFile) -> Result<()> {
        let (host, path) = (self.host, file.path.as_str());
        let known = self.record.get(path).cloned();
        let (status, found) = (Status::of_target(host, path).await?, digest(host, path).await?);
        let has_content = found.as_ref() == Some(&file.digest);
        let mut entry = known.clone().unwrap_or_default();
        (entry.restart, entry.is_secret) = (file.restart.clone(), file.is_secret);
        if known.is_none() && status.is_some() {
            self.keep(path, "original").await?;
            (entry.has_original, entry.digest) = (true, found.clone());
        } else if found.is_some() && !has_content && found != entry.digest {
            self.keep_edits(path).await?;
        }
        if has_content && status.as_ref().is_some_and(|it| it.differences(file).is_empty()) {
            return self.set(path, Entry { digest: found, ..entry }).await;
        }
        let sent = self.work.material.and_then(|it| it.addons.get(NodeFiles::MATERIAL));
        let missing = || HostError::Refused(format!("the content of {path} was not sent"));
        let content = sent.and_then(|it| it.files.get(&file.digest)).ok_or_else(missing)?;
        if status.is_some() && file.restart.is_some() && !entry.is_changing {
            self.keep(path, "previous").await?;
        }
        entry.is_changing = true;
        self.set(path, entry.clone()).await?;
        self.work.progress.doing(ActivityKind::Own, format!("writing {path}"));
        let mode = format!("{:05o}", file.mode);
        self.run(&["put", path, "{dir}/content", &mode, &file.owner], Some(content)).await?;
        self.set(path, Entry { digest: Some(file.digest.clone()), ..entry }).await
    }

    async fn undo(&mut self, path: &str) -> Result<()> {
        let entry = self.record.get(path).cloned().unwrap_or_default();
        let (found, original) = (digest(self.host, path).await?, copy_of(path, "original"));
        if found.is_some() && found != entry.digest && found != digest(self.host, &original).await?
        {
            self.keep_edits(path).await?;
        }
        self.set(path, Entry { is_changing: true, ..entry }).await?;
        self.work.progress.doing(ActivityKind::Own, format!("undoing {path}"));
        self.put_back(path, entry.has_original.then_some(&original)).await
    }

    async fn put_back(&self, path: &str, copy: Option<&String>) -> Result<()> {
        match copy {
            Some(copy) => self.run(&["copy", path, copy], None).await,
            None => self.run(&["remove", path], None).await,
        }
    }

    /// Gives a service that does not start its previous files, and returns the error to report.
    async fn roll_back(
        &mut self,
        goal: &NodeFiles,
        unit: &str,
        error: &HostError,
    ) -> Result<HostError> {
        for path in
            goal.files.iter().filter(|it| it.restart.as_deref() == Some(unit)).map(|it| &it.path)
        {
            let Some(entry) = self.record.get(path).filter(|it| it.is_changing).cloned() else {
                continue;
            };
            let previous = copy_of(path, "previous");
            self.put_back(path, Status::of(self.host, &previous).await?.map(|_| &previous)).await?;
            let digest = digest(self.host, path).await?;
            self.set(path, Entry { digest, is_changing: false, ..entry }).await?;
            self.host.remove(&previous).await?;
        }
        reload_units(self.host).await?;
        systemctl(self.host, "reset-failed", unit).await.ok();
        let state = if restart(self.host, unit).await.is_ok() { "runs" } else { "fails too" };
        Ok(HostError::Refused(format!(
            "{unit} did not start with its new files ({}). The previous ones are back, with which \
             it {state}; `journalctl --unit {unit}` on the node shows why",
            redacted(error)
        )))
    }

    async fn finish(mut self, undone: &[String]) -> Result<()> {
        for (path, entry) in self.record.iter_mut().filter(|(_, entry)| entry.is_changing) {
            entry.is_changing = false;
            self.host.remove(&copy_of(path, "previous")).await?;
        }
        self.record.retain(|path, _| !undone.contains(path));
        additions::write(self.host, self.name, &self.record).await?;
        for path in undone {
            self.host.remove(&copy_of(path, "original")).await?;
        }
        Ok(())
    }
}

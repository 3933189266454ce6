//! Takes a cluster down: makes a last backup, copies it to this machine, and resets all nodes.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use quorate_proto::goal::Kind;
use quorate_proto::{Diagnose as _, Diagnostic, Facts, Role as OperatorRole, Sha256};
use serde::{Deserialize, Serialize};

use crate::fetch::{Copies, FetchError};
use crate::plan::{Observed, Plan, backup_password};
use crate::procedure::{BackUp, Procedure};
use crate::run::Outcome;
use crate::run::driver::Assessment;
use crate::spec::{ClusterSpec, Role};
use crate::store::seconds;
use crate::workflow::repair::{RejoinRequest, RepairRequest};
use crate::workflow::shutdown::{ResumeRequest, ShutdownRequest};
use crate::workflow::{
    DrillRequest, Flow, HandOverRequest, Journal, MaintainRequest, Notice, Observer, Problem,
    RemoveRequest, ReplaceRequest, RestoreRequest, Session, UpgradeRequest, Workflow,
    WorkflowError,
};

const WITHOUT_BACKUP: &str =
    "`quorate destroy --no-backup` destroys the cluster without a last backup";

/// A request to remove the cluster from all nodes of the specification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestroyRequest {
    /// A new folder for the copy of the backups; `None` makes no last backup.
    pub backup: Option<PathBuf>,
}

/// What reset nodes cannot report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestroyProgress {
    /// Where the last backup is, once it is safe.
    pub saved: Option<BackupPlace>,
    /// The certificate authority of the cluster in that backup.
    pub authority: Option<Sha256>,
}

/// Where a last backup outlasts the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BackupPlace {
    /// On this machine, with a copy of each node's repository in a folder of its name.
    Folder(PathBuf),
    /// A repository outside of the nodes, which they cannot send.
    Repository(String),
}

impl std::fmt::Display for BackupPlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Folder(folder) => folder.display().fmt(f),
            Self::Repository(repository) => write!(f, "the repository {repository}"),
        }
    }
}

/// Whether a destruction begins with a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LastBackup {
    Pending(BackupPlace),
    /// An interrupted request has made it.
    Made(BackupPlace),
    /// With the reason.
    Omitted(&'static str),
}

/// What a [`DestroyRequest`] would do.
#[derive(Debug, Clone)]
pub struct DestroyCourse {
    pub backup: LastBackup,
    /// The resets.
    pub plan: Plan,
    pub observed: Observed,
}

#[async_trait]
impl Workflow for DestroyRequest {
    const KIND: &str = "destroy";
    const COMMAND: &str = "quorate destroy";
    type Progress = DestroyProgress;
    type Course = DestroyCourse;

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Admin
    }

    fn continues(&self, _: &Self) -> bool {
        true
    }

    /// A cluster of which a part is reset makes no further backup, however late the rest follows.
    fn continued_within(&self) -> Duration {
        Duration::MAX
    }

    async fn judge(
        &self,
        session: &Session,
        progress: &mut DestroyProgress,
        _: &dyn Observer,
    ) -> Result<DestroyCourse, WorkflowError> {
        let spec = &session.loaded.spec;
        let Assessment { observed, plan } = session.assess(&Procedure::Destroy).await?;
        let backup = self.last_backup(spec, &observed, progress);
        // The reset deletes the password on the nodes, and leaves their repositories.
        let other = session.password_tag()?.and_then(|it| backup_password::warning(it, &observed));
        if let Some(other) = other.filter(|_| self.backup.is_some()) {
            let lost = without_backup("the reset would delete that password");
            return Err(WorkflowError::Blocked(vec![other.diagnostic(), lost]));
        }
        if matches!(backup, LastBackup::Pending(_)) {
            match session.assess(&Procedure::BackUp(BackUp::now(&observed))).await {
                Err(WorkflowError::Blocked(mut reasons)) => {
                    reasons.push(without_backup("no last backup can be made"));
                    return Err(WorkflowError::Blocked(reasons));
                }
                assessed => drop(assessed?),
            }
        }
        Ok(DestroyCourse { backup, plan, observed })
    }

    async fn run(
        &self,
        DestroyCourse { backup, observed, .. }: DestroyCourse,
        flow: &mut Flow<'_, DestroyProgress>,
    ) -> Result<Outcome, WorkflowError> {
        let session = flow.session;
        match backup {
            LastBackup::Pending(place) => {
                flow.progress = DestroyProgress::default();
                let outcome = flow.run(Procedure::BackUp(BackUp::now(&observed))).await?;
                // A restore would otherwise send an older copy to the machines.
                flow.copy_new_backups().await;
                if outcome != Outcome::Satisfied {
                    flow.notify(Notice::Note(&format!("no node was reset; {WITHOUT_BACKUP}")));
                    return Ok(outcome);
                }
                if let BackupPlace::Folder(folder) = &place {
                    let copied = copy_backups(session, folder, flow.caller.observer);
                    let Some(copied) = flow.caller.unless_interrupted(copied).await else {
                        return Ok(flow.interrupted());
                    };
                    copied?;
                }
                let mut planes = session.loaded.spec.with_role(Role::ControlPlane);
                let authority =
                    planes.find_map(|it| observed.facts(&it.name)?.kubernetes.ca.clone());
                flow.progress =
                    DestroyProgress { saved: Some(place), authority: authority.map(|it| it.spki) };
                flow.save()?;
            }
            LastBackup::Made(_) => {}
            LastBackup::Omitted(why) => {
                flow.progress = DestroyProgress::default();
                flow.notify(Notice::Note(&format!("no last backup is made: {why}")));
            }
        }
        if let Some(place) = &flow.progress.saved {
            let saved = session.password_tag()?;
            let is_saved =
                |node| saved.and_then(|it| backup_password::is_saved(node, it, &observed));
            let mut holders = observed.nodes.keys().filter(|it| observed.backups(it).is_some());
            let doubt = if holders.all(|node| is_saved(node) == Some(true)) {
                ""
            } else {
                ", which was not compared with that of the nodes"
            };
            let text = format!(
                "the last backup is in {place}; `quorate backup key` prints its password{doubt}"
            );
            flow.notify(Notice::Result(&text));
        }
        let outcome = flow.run(Procedure::Destroy).await?;
        if outcome != Outcome::Satisfied {
            return Ok(outcome);
        }
        end_requests(session)?;
        let nodes = Vec::from_iter(observed.nodes.keys().cloned());
        Box::pin(flow.erase_repositories(session, &nodes, &observed)).await
    }
}

impl DestroyRequest {
    fn last_backup(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
        progress: &DestroyProgress,
    ) -> LastBackup {
        let mut authorities = observed.all_facts().filter_map(|facts| facts.kubernetes.ca.as_ref());
        let is_same =
            authorities.all(|ca| progress.authority.as_ref().is_some_and(|it| ca.trusts(it)));
        let made = progress.saved.clone().filter(|_| is_same);
        // A cluster that still works may have changed since.
        if let Some(place) = made.filter(|_| self.backup.is_none() || !is_whole(spec, observed)) {
            return LastBackup::Made(place);
        }
        let has_data = observed.all_facts().any(|facts| facts.kubernetes.etcd_data);
        match (&self.backup, &spec.backups) {
            _ if !spec.manages_etcd() => {
                LastBackup::Omitted("quorate does not manage etcd, whose data stay")
            }
            (None, _) => LastBackup::Omitted("--no-backup was given"),
            (_, None) => LastBackup::Omitted("cluster.yaml has backup: none"),
            _ if !has_data => LastBackup::Omitted("no node has data of etcd"),
            (_, Some(backups)) if backups.is_shared() => {
                LastBackup::Pending(BackupPlace::Repository(backups.repository.clone()))
            }
            (Some(folder), _) => LastBackup::Pending(BackupPlace::Folder(folder.clone())),
        }
    }
}

fn without_backup(reason: &str) -> Diagnostic {
    Diagnostic::new("no-last-backup", reason).hint(WITHOUT_BACKUP)
}

/// Returns whether no control plane and no member of etcd is reset, or being reset.
fn is_whole(spec: &ClusterSpec, observed: &Observed) -> bool {
    let is_reset = |facts: &Facts| {
        facts.under_way.as_ref().is_some_and(|it| it.goal.kind() == Some(Kind::ClusterRemoved))
    };
    let mut servers = spec.with_role(Role::ControlPlane).chain(spec.etcd_members());
    observed.has_etcd_leader()
        && servers.all(|node| {
            observed.has_joined(&node.name) && !observed.facts(&node.name).is_some_and(is_reset)
        })
}

/// Copies the repositories of the nodes. The folder exists only when all copies are complete.
async fn copy_backups(
    session: &Session,
    folder: &Path,
    observer: &dyn Observer,
) -> Result<(), Problem> {
    let failed = |why: String| {
        Problem::failed("cannot copy the last backup, no node was reset").because(why).hint(
            format!(
                "run the same command again, with --backup-dir for another disk; {WITHOUT_BACKUP}"
            ),
        )
    };
    let observed = session.observe().await;
    if let Some((node, why)) = observed.unreachable().next() {
        return Err(failed(format!("{node} is unreachable: {why}")));
    }
    let has_backups = |node: &&_| observed.backups(node).is_some_and(|it| !it.backups.is_empty());
    let partial = folder.with_added_extension("partial");
    let report = |line: &str| observer.notify(Notice::Note(line));
    let copy_all = async {
        let copies = Copies::lock(&partial, &report).await?;
        for node in observed.nodes.keys().filter(has_backups) {
            report(&format!("{node}: copying the backups to this machine"));
            // A person waits for this copy, and it has to be complete: only the disk limits it.
            copies.fetch(&*session.fleet, node, seconds(SystemTime::now()), u64::MAX).await?;
        }
        Ok::<_, FetchError>(())
    };
    if let Err(error) = copy_all.await {
        // The next attempt has another folder.
        fs::remove_dir_all(&partial).ok();
        return Err(failed(error.diagnostic().with_sources(&error).in_one_line()));
    }
    let parent = folder.parent().unwrap_or(folder);
    let renamed = fs::rename(&partial, folder).and_then(|()| File::open(parent)?.sync_all());
    renamed.map_err(|error| failed(format!("cannot create {}: {error}", folder.display())))
}

/// Completes the unfinished requests about the cluster, so that none of them continues in the next
/// cluster of that name.
fn end_requests(session: &Session) -> Result<(), WorkflowError> {
    let (state, cluster) = (&session.paths.state, &session.loaded.spec.name);
    for kind in [
        DrillRequest::KIND,
        HandOverRequest::KIND,
        MaintainRequest::KIND,
        RejoinRequest::KIND,
        RemoveRequest::KIND,
        RepairRequest::KIND,
        ReplaceRequest::KIND,
        RestoreRequest::KIND,
        ResumeRequest::KIND,
        ShutdownRequest::KIND,
        UpgradeRequest::KIND,
    ] {
        Journal::end_all(state, kind, cluster)?;
    }
    Ok(())
}

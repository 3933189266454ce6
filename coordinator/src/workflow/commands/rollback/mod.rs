//! Rolls the last upgrade back. The nodes and the applied specification report all its progress.

mod objects;

use async_trait::async_trait;
use quorate_proto::goal::{DrainedPods, Evictions};
use quorate_proto::{Backup, Role, Version};
use serde::{Deserialize, Serialize};

pub(crate) use self::objects::Undone;
use super::restore::{self, RestoreRequest};
use crate::plan::{Blocked, Observed};
use crate::procedure::{Procedure, RestoreFrom, Rollback};
use crate::run::Outcome;
use crate::spec::{ClusterSpec, first_few};
use crate::workflow::{Applied, Flow, Notice, Observer, Problem, Session, Workflow, WorkflowError};

/// How far the clock of a node may be behind that of the machine that began the upgrade.
const CLOCK_SKEW_S: i64 = 600;
const UNSAVED: &str = "warning: the saved objects lack your changes of Nodes, and of the objects \
                       that kubeadm and quorate manage, such as CoreDNS's ConfigMap";
const UNSAVED_LAST: &str = "warning: with an external etcd, the saved objects lack the changes from \
                            the last minutes before the API stopped";
const CONTINUE: &str = "correct the problem with the present version, and run `quorate upgrade`";

/// A request to return to the versions from before the last upgrade.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackRequest {
    /// The ID of the backup to whose restore a person has agreed. No other one is restored.
    pub restores: Option<String>,
    pub evictions: Evictions,
    #[serde(default, skip_serializing_if = "DrainedPods::is_default")]
    pub pods: DrainedPods,
    /// Whether the present state is saved first.
    pub backup: bool,
}

/// The way back.
pub struct RollbackCourse {
    /// The cluster with the specification from before the upgrade.
    pub(crate) session: Session,
    /// The backup from before the upgrade, also if it needs no restore any more.
    saved: Option<Backup>,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// No server has a newer minor version.
    Rolling,
    BeforeRestore,
    /// The restore has begun, and the remaining members still have their quorum.
    Stopping,
    Restoring,
}

impl RollbackCourse {
    /// Finds the previous specification, and rejects a rollback that a later run would refuse.
    pub(crate) async fn of(present: &Session) -> Result<Self, WorkflowError> {
        let file = &present.loaded;
        let applied = Box::pin(present.shared(None)).await.applied;
        let applied = applied.unwrap_or_else(|| Applied::of(file)).for_rollback(file);
        if applied.has_moved()? {
            return Err(refused(
                "the endpoint or a node has got another address since the upgrade",
            ));
        }
        let mut session = present.with(applied.before_upgrade(file, None, false)?)?;
        let observed = session.observe().await;
        let running = Rollback::running(&observed).ok_or(Blocked::NoApiServer)?;
        let since_s = applied.undo().and_then(|undo| undo.since_s);
        // An upgrade with --no-backup must not get the backup of an earlier one.
        let saved = Rollback::backup_before_upgrade(&observed).filter(|(backup, version)| {
            *version <= running && since_s.is_none_or(|at_s| backup.at_s > at_s - CLOCK_SKEW_S)
        });
        let recorded = applied.load()?.spec.version;
        let is_prepared = applied.is_outdated && file.spec.version > recorded;
        // Only the backup shows the last version of --via, or the origin of an unrecorded upgrade.
        let other = saved.map(|(_, version)| version).filter(|version| match applied.undo() {
            Some(_) => *version > session.loaded.spec.version,
            None => {
                *version == running || *version > recorded || (running == recorded && !is_prepared)
            }
        });
        // An external etcd changes first, so a later backup of the same upgrade has its newer data.
        let keeps_etcd =
            saved.is_some_and(|(backup, _)| has_newer_etcd(backup, &session.loaded.spec));
        if other.is_some() || keeps_etcd {
            session = present.with(applied.before_upgrade(file, other, keeps_etcd)?)?;
        }
        let spec = &session.loaded.spec;
        let is_unknown =
            applied.undo().is_none() && spec.version == running && file.spec.version <= running;
        if is_unknown || spec.version > running {
            return Err(refused("neither the record nor a backup shows an upgrade"));
        }
        if file.spec.version > recorded && !applied.is_outdated && spec.version < recorded {
            let message = format!("the upgrade to {} has not begun", file.spec.version);
            let hint = format!(
                "set spec.kubernetes.version back to {recorded}; the same command then rolls back \
                 the upgrade before it"
            );
            return Err(Problem::blocked(message).unchanged().hint(hint).into());
        }
        let saved = saved.filter(|(_, version)| version.minor == spec.version.minor);
        let saved = saved.map(|(backup, _)| backup.clone());
        check_cluster(spec, &observed, running, saved.as_ref().map(|it| it.at_s).or(since_s))?;
        let stage = if Rollback::is_restoring(saved.as_ref(), spec, &observed)? {
            if Rollback::still_takes_writes(&observed) { Stage::Stopping } else { Stage::Restoring }
        } else if Rollback::needs_restore(spec, &observed) {
            Stage::BeforeRestore
        } else {
            Stage::Rolling
        };
        let course = Self { session, saved, stage };
        if stage != Stage::Rolling {
            course.check_restore(&observed)?;
        }
        Ok(course)
    }

    fn check_restore(&self, observed: &Observed) -> Result<(), WorkflowError> {
        let spec = &self.session.loaded.spec;
        let Some(backup) = &self.saved else {
            return Err(refused(&format!(
                "no node has a backup of {} from before the upgrade",
                spec.version
            )));
        };
        if has_newer_etcd(backup, spec) {
            let message = format!("backup {} is of a newer etcd than cluster.yaml has", backup.id);
            let hint =
                "set spec.etcd.external to the release that `quorate backup list` shows for it";
            return Err(Problem::blocked(message).unchanged().hint(hint).into());
        }
        self.session.require_role(Role::Admin)?;
        // Its kubelet would be newer than the API servers.
        let mut nodes = spec.kubernetes_nodes().filter(|_| self.stage == Stage::BeforeRestore);
        if let Some(node) = nodes.find(|node| !observed.has_joined(&node.name)) {
            let message = format!("{} is unreachable, or has not joined", node.name);
            let hint = "start its machine, or remove it with `quorate node remove NODE`";
            return Err(Problem::blocked(message).unchanged().hint(hint).into());
        }
        self.restore(backup, true).desired_steps(spec, observed)?;
        Ok(())
    }

    /// Returns the backup that replaces the data of etcd.
    pub(crate) fn restored(&self) -> Option<&Backup> {
        self.saved.as_ref().filter(|_| self.stage != Stage::Rolling)
    }

    /// Returns the same while etcd still has the later changes.
    pub(crate) fn discards_since(&self) -> Option<&Backup> {
        self.saved.as_ref().filter(|_| matches!(self.stage, Stage::BeforeRestore | Stage::Stopping))
    }

    /// Returns the procedure of the next run.
    pub(crate) fn first(&self, request: &RollbackRequest) -> Procedure {
        match self
            .saved
            .as_ref()
            .filter(|_| matches!(self.stage, Stage::Stopping | Stage::Restoring))
        {
            Some(backup) => self.restore(backup, request.backup),
            None => self.rollback(request, self.stage == Stage::BeforeRestore),
        }
    }

    fn rollback(&self, request: &RollbackRequest, only_kubelets: bool) -> Procedure {
        let RollbackRequest { evictions, backup, .. } = *request;
        let to = self.session.loaded.spec.version;
        Procedure::Rollback(Rollback { to, only_kubelets, evictions, backup })
            .with_drained_pods(request.pods.clone())
    }

    fn restore(&self, saved: &Backup, backup: bool) -> Procedure {
        let from = RestoreFrom::Backup(Some(saved.id.clone()));
        RestoreRequest::Restore { from, replace: true, backup }.procedure(&self.session)
    }

    /// Tells a person how cluster.yaml and the lost objects follow.
    fn advise(&self, flow: &Flow<'_, ()>) {
        for edit in Applied::edits_towards(&flow.session.loaded, &self.session.loaded) {
            flow.notify(Notice::Result(&format!("next: in cluster.yaml, {edit}")));
        }
        if self.restored().is_some() {
            flow.notify(Notice::Note(UNSAVED));
            if self.session.loaded.spec.external_etcd.is_some() {
                flow.notify(Notice::Note(UNSAVED_LAST));
            }
        }
        let file = self.saved.as_ref().map(|backup| objects::file(backup, &self.session));
        if let Some(file) = file.filter(|file| file.exists()) {
            flow.notify(Notice::Result(&format!(
                "next: review the objects that were created or changed since the backup, then run \
                 `kubectl apply --server-side --force-conflicts --filename {}`",
                file.display()
            )));
        }
    }
}

/// Checks the conditions of all rollbacks. `since_s` is the time of the upgrade.
fn check_cluster(
    spec: &ClusterSpec,
    observed: &Observed,
    running: Version,
    since_s: Option<i64>,
) -> Result<(), WorkflowError> {
    let to = spec.version;
    if running.minor > to.minor + 1 {
        return Err(refused(&format!("{to} is more than one minor version before {running}")));
    }
    let mut rotations = observed.all_facts().map(|facts| &facts.kubernetes.ca_rotation);
    if rotations.any(|ca| ca.next.is_some() || since_s.is_some_and(|at_s| ca.created_s > at_s)) {
        return Err(refused("the certificate authority was rotated since the upgrade"));
    }
    let newer = observed
        .unspecified()
        .filter(|node| node.kubelet_version.is_some_and(|found| found.minor > to.minor));
    let newer = Vec::from_iter(newer.map(|node| node.name.clone()));
    if newer.is_empty() {
        return Ok(());
    }
    let message = format!(
        "the kubelets of {} are newer than {to}, and not in the applied specification",
        first_few(&newer, 8)
    );
    let hint = "remove these nodes from the cluster, then run the same command again";
    Err(Problem::blocked(message).unchanged().hint(hint).into())
}

/// Returns whether the external etcd of a specification is too old for the data of a backup.
fn has_newer_etcd(backup: &Backup, spec: &ClusterSpec) -> bool {
    let versions = backup.etcd.zip(spec.external_etcd.as_ref());
    versions.is_some_and(|(saved, release)| saved.version.minor > release.version.minor)
}

fn refused(why: &str) -> WorkflowError {
    Problem::blocked("the upgrade cannot be rolled back")
        .unchanged()
        .because(why)
        .hint(CONTINUE)
        .into()
}

#[async_trait]
impl Workflow for RollbackRequest {
    const KIND: &str = "rollback";
    const COMMAND: &str = Rollback::COMMAND;
    type Progress = ();
    type Course = RollbackCourse;

    fn least_role(&self) -> Role {
        if self.restores.is_some() { Role::Admin } else { Role::Operator }
    }

    fn continues(&self, _: &Self) -> bool {
        true
    }

    async fn judge(
        &self,
        session: &Session,
        (): &mut (),
        _: &dyn Observer,
    ) -> Result<Self::Course, WorkflowError> {
        let course = Box::pin(RollbackCourse::of(session)).await?;
        // The last operation of a killed upgrade may have ended during the question.
        let unconfirmed = course.restored().filter(|it| self.restores.as_ref() != Some(&it.id));
        if let Some(backup) = unconfirmed {
            let message = format!("the rollback now needs a restore of backup {}", backup.id);
            let hint = "run the same command again, which lists what that undoes";
            return Err(Problem::blocked(message).unchanged().hint(hint).into());
        }
        Ok(course)
    }

    async fn run(
        &self,
        course: Self::Course,
        flow: &mut Flow<'_, ()>,
    ) -> Result<Outcome, WorkflowError> {
        let session = &course.session;
        flow.expect_runs(match course.stage {
            Stage::Rolling => 1,
            Stage::Stopping | Stage::Restoring => 3,
            Stage::BeforeRestore => 4,
        });
        if course.stage == Stage::BeforeRestore {
            let outcome = flow.run_in(session, course.rollback(self, true)).await?;
            if outcome != Outcome::Satisfied {
                return Ok(outcome);
            }
        }
        // Only now, because clients write during the drains.
        if let Some(backup) = course.discards_since()
            && Box::pin(self.save_objects(backup, flow)).await?.is_none()
        {
            return Ok(flow.interrupted());
        }
        if let Some(backup) = course.restored() {
            let restoration = course.restore(backup, self.backup);
            let outcome = Box::pin(restore::carry_out(restoration, session, flow)).await?;
            if outcome != Outcome::Satisfied {
                return Ok(outcome);
            }
        }
        let outcome = flow.run_in(session, course.rollback(self, false)).await?;
        if outcome != Outcome::Satisfied {
            return Ok(outcome);
        }
        // Also after an interruption that has left nothing to restore.
        if let Some(backup) = &course.saved
            && objects::is_incomplete(backup, session)
            && Box::pin(save_last_writes(backup, session, flow)).await?.is_none()
        {
            return Ok(flow.interrupted());
        }
        flow.complete()?;
        course.advise(flow);
        flow.probe_changed(session).await
    }
}

impl RollbackRequest {
    /// Saves the objects that the restore will delete or revert; `None` after an interruption.
    async fn save_objects(
        &self,
        backup: &Backup,
        flow: &Flow<'_, ()>,
    ) -> Result<Option<()>, WorkflowError> {
        flow.doing("saving the objects that were created or changed since the backup");
        // The drains may have taken longer than credentials are valid.
        let session = flow.session.reopened()?;
        match flow.caller.unless_interrupted(Box::pin(Undone::since(backup, &session))).await {
            None => return Ok(None),
            Some(Ok(undone)) => {
                undone.save(backup, &session)?;
                undone.warnings.iter().for_each(|warning| flow.notify(Notice::Warning(warning)));
            }
            Some(Err(problem)) if self.backup => return Err(problem.into()),
            Some(Err(problem)) => flow.notify(Notice::Note(&format!("warning: {problem}"))),
        }
        Ok(Some(()))
    }
}

/// Saves the writes between the first export and the restore; `None` after an interruption.
async fn save_last_writes(
    backup: &Backup,
    session: &Session,
    flow: &Flow<'_, ()>,
) -> Result<Option<()>, WorkflowError> {
    flow.doing("saving the objects that were written until the API stopped");
    // The restore may have taken longer than credentials are valid.
    let session = session.reopened()?;
    let saving = Box::pin(objects::complete(backup, &session));
    let Some(warnings) = flow.caller.unless_interrupted(saving).await else { return Ok(None) };
    for warning in warnings? {
        flow.notify(Notice::Warning(&warning));
    }
    Ok(Some(()))
}

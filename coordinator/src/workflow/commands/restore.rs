//! Restores etcd, and ends with a cluster that serves its API, whatever else was under way.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use jiff::Timestamp;
use quorate_proto::{Backup, Diagnostic, NodeName, Role};
use serde::{Deserialize, Serialize};

use crate::plan::{Blocked, Observed, Plan};
use crate::procedure::{
    AbortRestore, Exclusion, Outside, Procedure, Recovery, Restoration, RestoreFrom,
};
use crate::run::Outcome;
use crate::run::driver::Assessment;
use crate::workflow::{Flow, Notice, Observer, Session, Workflow, WorkflowError};

/// Checks can time out while the controllers of a restored cluster start.
const SETTLING: Duration = Duration::from_secs(3);

/// A request of `quorate restore`. The nodes record all its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestoreRequest {
    /// Has the fields of [`Restoration`].
    Restore { from: RestoreFrom, replace: bool, backup: bool },
    /// Gives etcd its former data again.
    Abort,
}

impl RestoreRequest {
    /// Returns a warning if no machine has the cluster's keys, so that those of a backup return.
    pub(crate) fn returning_keys(&self, observed: &Observed) -> Option<Diagnostic> {
        if *self == Self::Abort || observed.all_facts().any(|facts| facts.kubernetes.ca_key) {
            return None;
        }
        let message = "the machines get the cluster's keys from the repository: a key that was \
                       rotated after its newest readable backup is trusted again";
        let hint = "in that case, follow docs/runbooks/backup-leaked.md after the restore";
        Some(Diagnostic::new("keys-of-backup", message).hint(hint))
    }

    /// Returns the procedure of the first run.
    pub(crate) fn procedure(&self, session: &Session) -> Procedure {
        match self.clone() {
            Self::Abort => Procedure::AbortRestore(AbortRestore),
            Self::Restore { from, replace, backup } => {
                let id = Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
                let outside = match &from {
                    RestoreFrom::Backup(named) => session.outside(named.as_deref()),
                    RestoreFrom::Survivor(_) => Outside::default(),
                };
                Procedure::Restore(Restoration { id, from, replace, backup, outside })
            }
        }
    }
}

#[async_trait]
impl Workflow for RestoreRequest {
    const KIND: &str = "restore";
    const COMMAND: &str = "quorate restore";
    type Progress = ();
    /// The first run. Its plan has all checks and downloads that the first API server needs.
    type Course = (Procedure, Assessment);

    fn least_role(&self) -> Role {
        Role::Admin
    }

    fn continues(&self, former: &Self) -> bool {
        self == former
    }

    async fn judge(
        &self,
        session: &Session,
        (): &mut (),
        observer: &dyn Observer,
    ) -> Result<Self::Course, WorkflowError> {
        let procedure = self.procedure(session);
        let assessment = session.assess(&procedure).await?;
        if let Some(warning) = self.returning_keys(&assessment.observed) {
            observer.notify(Notice::Warning(&warning));
        }
        Ok((procedure, assessment))
    }

    async fn run(
        &self,
        (procedure, _): Self::Course,
        flow: &mut Flow<'_, ()>,
    ) -> Result<Outcome, WorkflowError> {
        let session = flow.session;
        Box::pin(carry_out(procedure, session, flow)).await
    }
}

/// Runs a restore or its abort, and then the runs that complete it.
pub(super) async fn carry_out(
    procedure: Procedure,
    given: &Session,
    flow: &mut Flow<'_, ()>,
) -> Result<Outcome, WorkflowError> {
    // The restored cluster has an older record.
    let removed = Box::pin(given.removed_nodes()).await;
    let outcome = flow.run_in(given, procedure.clone()).await?;
    if outcome != Outcome::Satisfied {
        return Ok(outcome);
    }
    let observed = given.observe().await;
    let session = &given.with_defaults_of(origin(&procedure, given, &observed))?;
    let spec = &session.loaded.spec;
    let whole = Procedure::BringUp.desired_steps(spec, &observed);
    let Procedure::Restore(restoration) = procedure else {
        if matches!(whole, Err(Blocked::Edited(_))) {
            flow.notify(Notice::Result("next: run `quorate status`"));
            return Ok(outcome);
        }
        return flow.run_in(given, Procedure::BringUp).await;
    };
    let plan = if whole.is_ok() { plan_of_specification(session).await? } else { None };
    let runs = Recovery::runs(spec, &observed, plan.as_ref());
    let outcome = recover(runs, removed, session, flow).await;
    if let Some(backup) = restoration.source(spec, &observed) {
        flow.notify(Notice::Restored(backup));
    }
    if !matches!(outcome, Ok(Outcome::Satisfied)) {
        return outcome;
    }
    if let Some(warning) = Box::pin(super::key_risks::after_restore(session, &observed)).await {
        flow.notify(Notice::Warning(&warning));
    }
    if runs.last() != Some(&Recovery::Specification) {
        flow.notify(Notice::Note("probe: skipped, because cluster.yaml is not applied yet"));
        return outcome;
    }
    flow.complete()?;
    if let Some(ended) = Box::pin(pull_addon_images(given, flow)).await {
        return Ok(ended);
    }
    // Other data concern every node.
    flow.probe(session, &spec.nodes.iter().map(|node| node.name.clone()).collect(), None).await
}

/// Returns the restored backup. If etcd has kept its data, its members' newest one describes them.
fn origin<'a>(
    procedure: &'a Procedure,
    session: &Session,
    observed: &'a Observed,
) -> Option<&'a Backup> {
    let Procedure::Restore(restoration) = procedure else { return None };
    let records = observed.nodes.keys().filter_map(|node| observed.backups(node));
    let newest = || Backup::select(records.flat_map(|record| &record.backups), None);
    restoration.source(&session.loaded.spec, observed).or_else(newest)
}

/// Pulls the images that the restore has left out. A failure is only a warning, so it returns an
/// outcome only if the command has to end.
async fn pull_addon_images(session: &Session, flow: &mut Flow<'_, ()>) -> Option<Outcome> {
    let procedure = Procedure::Recover(Recovery::Images);
    if session.loaded.spec.addons.images.is_empty()
        || session.assess(&procedure).await.is_ok_and(|found| found.plan.is_complete())
    {
        return None;
    }
    match flow.run_in(session, procedure).await {
        Ok(Outcome::Satisfied) => return None,
        Ok(ended @ (Outcome::Interrupted { .. } | Outcome::Superseded { .. })) => {
            return Some(ended);
        }
        Ok(_) => {}
        Err(error) => flow.notify(Notice::Error(&error)),
    }
    let message = "the cluster is restored, but some nodes lack images of add-ons";
    let warning = Diagnostic::new("addon-images-missing", message)
        .hint("run `quorate apply` when their registry works again");
    flow.notify(Notice::Warning(&warning));
    None
}

/// Returns the plan that applies the specification; `None` if it is blocked.
async fn plan_of_specification(session: &Session) -> Result<Option<Plan>, WorkflowError> {
    for pause in [Duration::ZERO, SETTLING] {
        tokio::time::sleep(pause).await;
        match session.assess(&Procedure::Recover(Recovery::Specification)).await {
            Err(WorkflowError::Blocked(_)) => {}
            assessed => return Ok(Some(assessed?.plan)),
        }
    }
    Ok(None)
}

async fn recover(
    runs: &[Recovery],
    removed: BTreeSet<NodeName>,
    session: &Session,
    flow: &mut Flow<'_, ()>,
) -> Result<Outcome, WorkflowError> {
    let exclusion = (!removed.is_empty()).then_some(Procedure::Exclude(Exclusion(removed)));
    for procedure in runs.iter().copied().map(Procedure::Recover).chain(exclusion) {
        let outcome = flow.run_in(session, procedure).await?;
        if outcome != Outcome::Satisfied {
            return Ok(outcome);
        }
    }
    let (spec, observed) = (&session.loaded.spec, session.observe().await);
    for next in runs.last().into_iter().flat_map(|last| last.next(spec, &observed)) {
        flow.notify(Notice::Result(&format!("next: {next}")));
    }
    Ok(Outcome::Satisfied)
}

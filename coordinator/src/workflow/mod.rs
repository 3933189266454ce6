//! Workflows: the commands that consist of several runs, as a library.
//!
//! A request is plain data that implements [`Workflow`]. [`judge`] decides what it would do, and
//! changes nothing. [`run`] takes the lock of the state folder, judges the request, stores it, and
//! carries out its runs with the specification of one [`Session`]. After an interruption the same
//! request continues. Nothing here prints or handles signals: a [`Caller`] does.

mod commands;
mod framework;
mod storage;

use std::time::Duration;

pub use applied::Applied;
use async_trait::async_trait;
pub use auto_join::AutoJoin;
pub use drill::{DrillCourse, DrillRequest};
pub use error::{Problem, ProblemKind, WorkflowError};
pub use flow::{Caller, Flow};
pub use hand_over::{HandOverProgress, HandOverRequest};
pub use journal::{Journal, StoredRequest};
pub(crate) use losses::drained_by;
pub(crate) use maintain::FORMER as FORMER_BOOT;
pub use maintain::{MaintainProgress, MaintainRequest};
pub use moving::{MoveCourse, MoveRequest};
pub use notice::{Notice, Observer};
pub(crate) use other_copy::catch_up;
pub(crate) use precedence::ServiceTurn;
use quorate_trust::Role;
pub use remove::RemoveRequest;
pub use replace::{ReplaceCourse, ReplaceProgress, ReplaceRequest};
pub use restore::RestoreRequest;
pub(crate) use rollback::Undone;
pub use rollback::{RollbackCourse, RollbackRequest};
pub use rotate_roots::RotateRootsRequest;
pub(crate) use saved_plan::SavedPlan;
pub use selection::Selection;
use serde::Serialize;
use serde::de::DeserializeOwned;
pub use session::{Paths, Session};
pub(crate) use session::{REISSUE_S, load};
use tracing::{Instrument as _, info_span};
pub(crate) use update::UpdateRequest;
pub use upgrade::UpgradeRequest;

pub use self::commands::{agent_upgrade, destroy, install, up};
use self::commands::{
    auto_join, drill, hand_over, maintain, moving, remove, replace, restore, rollback,
    rotate_roots, update, upgrade,
};
pub(crate) use self::commands::{bmc_test, key_risks, repair, rollout, shutdown, upgrade_check};
pub(crate) use self::framework::judging;
use self::framework::{
    baseline, error, flow, losses, notice, own_run, precedence, preview, roles, selection, session,
};
pub(crate) use self::storage::team;
use self::storage::{applied, journal, other_copy, saved_plan};
use crate::procedure::{Procedure, Source};
use crate::run::Outcome;

/// A request for several runs.
#[async_trait]
pub trait Workflow: Serialize + DeserializeOwned + Sync {
    /// The name under which such requests are stored.
    const KIND: &str;
    /// The command that starts it, without arguments. It is the title of all its runs.
    const COMMAND: &str;
    /// What the nodes cannot report after an interruption. It is stored with the request.
    type Progress: Default + Serialize + DeserializeOwned + Send + Sync;
    /// What [`Self::judge`] has decided.
    type Course: Send;

    /// The least role of an operator who may start all its runs.
    fn least_role(&self) -> Role;

    /// Returns whether this request takes over the progress of an unfinished one.
    fn continues(&self, former: &Self) -> bool;

    /// How long after its last run an unfinished request is continued.
    fn continued_within(&self) -> Duration {
        Duration::from_hours(24)
    }

    /// Decides the course, and rejects the request if a later run is known to be blocked. Changes
    /// nothing.
    async fn judge(
        &self,
        session: &Session,
        progress: &mut Self::Progress,
        observer: &dyn Observer,
    ) -> Result<Self::Course, WorkflowError>;

    /// Carries out the runs. The request is complete if the result is [`Outcome::Satisfied`].
    async fn run(
        &self,
        course: Self::Course,
        flow: &mut Flow<'_, Self::Progress>,
    ) -> Result<Outcome, WorkflowError>;
}

/// Returns what a request would do, without a lock or a change.
pub async fn judge<W: Workflow>(
    request: &W,
    session: &Session,
    observer: &dyn Observer,
) -> Result<W::Course, WorkflowError> {
    let mut journal = Journal::read(&session.paths.state, W::KIND)?;
    let mut progress = journal.begin(request, &session.loaded)?;
    request.judge(session, &mut progress, observer).await
}

/// Carries out a request, or continues it.
pub async fn run<W: Workflow>(
    request: &W,
    session: &Session,
    caller: Caller<'_>,
) -> Result<Outcome, WorkflowError> {
    session.require_role(request.least_role())?;
    let mut flow = Flow::of_request(request, session, caller.clone()).await?;
    let whole = async {
        if !flow.take_lease().await {
            return Ok(flow.interrupted());
        }
        let judged = request.judge(session, &mut flow.progress, caller.observer);
        let Some(course) = caller.unless_interrupted(judged).await else {
            return Ok(flow.interrupted());
        };
        let outcome = request.run(course?, &mut flow).await?;
        if outcome == Outcome::Satisfied {
            flow.complete()?;
        }
        Ok(outcome)
    };
    let outcome = whole.instrument(info_span!("workflow", kind = %W::KIND)).await;
    let outcome = flow.then_purge(outcome).await;
    flow.release().await;
    flow.copy_new_backups().await;
    flow.report(&outcome);
    outcome
}

/// Carries out a single run. No request is stored: the nodes report all its progress.
///
/// A procedure whose purpose is not to carry out edits works from the applied specification.
pub async fn run_procedure(
    procedure: Procedure,
    session: &Session,
    caller: Caller<'_>,
) -> Result<Outcome, WorkflowError> {
    session.require_role(procedure.least_role())?;
    let mut flow = Flow::<()>::new(session, caller).await?;
    flow.name(&procedure.title(&session.loaded.spec.name).command, Some(1));
    if !flow.take_lease().await {
        return Ok(flow.interrupted());
    }
    let is_backup = matches!(&procedure, Procedure::BackUp(request) if request.makes_backup());
    let outcome = async {
        let source = procedure.traits().source;
        if source == Source::Given {
            return flow.run(procedure).await;
        }
        // Only now, because another operator may have applied an edit while this command waited.
        let Some(applied) =
            flow.caller.unless_interrupted(Box::pin(session.as_applied(source))).await
        else {
            return Ok(flow.interrupted());
        };
        flow.run_in(&applied?, procedure).await
    };
    let outcome = Box::pin(outcome).await;
    let outcome = flow.then_purge(outcome).await;
    flow.release().await;
    if is_backup && matches!(outcome, Ok(Outcome::Satisfied)) {
        return flow.require_copy().await;
    }
    flow.copy_new_backups().await;
    flow.report(&outcome);
    outcome
}

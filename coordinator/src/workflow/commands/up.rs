//! From machines with SSH to a cluster: agents, a survey, the plan, a confirmation, and the run.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::doctor::{Preflight, preflight};
use crate::plan::Plan;
use crate::procedure::Procedure;
use crate::run::Outcome;
use crate::spec::first_few;
use crate::workflow::flow::INTERRUPTED;
use crate::workflow::install::Installation;
use crate::workflow::{Caller, Flow, Notice, Observer, Session, WorkflowError};

/// What the survey of new machines may add to the command.
const SURVEY_TIME: Duration = Duration::from_secs(5);

/// Installs the missing agents, surveys new machines, and applies the specification under the same
/// lock. `confirm` gets the plan first, and stops the workflow by an error.
pub async fn run<E: From<WorkflowError>>(
    installation: Installation,
    session: &Session,
    caller: Caller<'_>,
    confirm: Option<impl AsyncFnOnce(&Plan) -> Result<(), E>>,
) -> Result<Outcome, E> {
    run_with(installation, session, caller, confirm, true).await
}

/// Like [`run`], with or without the survey.
pub(crate) async fn run_with<E: From<WorkflowError>>(
    installation: Installation,
    session: &Session,
    caller: Caller<'_>,
    confirm: Option<impl AsyncFnOnce(&Plan) -> Result<(), E>>,
    surveys: bool,
) -> Result<Outcome, E> {
    let surveys = surveys && installation.has_new_machines();
    session.require_role(Procedure::BringUp.least_role())?;
    let mut flow = Flow::<()>::new(session, caller).await?;
    flow.name("quorate up", Some(1));
    flow.publish("checking and installing the agents");
    if !installation.run_locked(&flow).await? {
        return Ok(INTERRUPTED);
    }
    if surveys {
        flow.publish("surveying the new machines");
        let surveyed = survey(session, flow.caller.observer);
        if flow.caller.unless_interrupted(surveyed).await.transpose()?.is_none() {
            return Ok(flow.interrupted());
        }
    }
    if let Some(confirm) = confirm {
        flow.publish("waiting for the confirmation of the plan");
        let confirmed = async { confirm(&session.assess(&Procedure::BringUp).await?.plan).await };
        if flow.caller.unless_interrupted(confirmed).await.transpose()?.is_none() {
            return Ok(flow.interrupted());
        }
    }
    if !flow.take_lease().await {
        return Ok(flow.interrupted());
    }
    // The times of the run do not include the installation and the answer.
    flow.caller.began = Instant::now();
    let outcome = flow.run(Procedure::BringUp).await;
    let outcome = flow.then_purge(outcome).await;
    if !matches!(outcome, Ok(Outcome::Satisfied)) {
        flow.release_lease().await;
        let outcome = outcome?;
        flow.copy_new_backups().await;
        return Ok(outcome);
    }
    let probed = flow.probe_changed(session).await;
    flow.release().await;
    flow.copy_backups().await;
    flow.report(&probed);
    Ok(probed?)
}

async fn survey(session: &Session, observer: &dyn Observer) -> Result<(), WorkflowError> {
    let note = |text: &str| observer.notify(Notice::Note(text));
    note("surveying the new machines: ports, path MTU, source addresses, disks");
    let deadline = Instant::now() + SURVEY_TIME;
    let Preflight { mut blocking, warnings, unmeasured } =
        match timeout_at(deadline, session.observe()).await {
            Ok(observed) => {
                preflight(&*session.fleet, &session.loaded.spec, &observed, deadline).await
            }
            Err(_late) => Preflight {
                unmeasured: vec!["a node answers late".to_owned()],
                ..Preflight::default()
            },
        };
    warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
    if !unmeasured.is_empty() {
        let why = first_few(&unmeasured, 2);
        note(&format!("the survey is incomplete ({why}); `quorate doctor` takes more time for it"));
    }
    let Some(last) = blocking.last_mut() else { return Ok(()) };
    let hint = "if a hook or the installation resolves this, add --no-survey";
    *last = last.clone().hint(hint);
    Err(WorkflowError::Blocked(blocking))
}

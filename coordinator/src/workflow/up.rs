//! From machines with SSH to a cluster: agents, the plan, a confirmation, and the run.

use super::flow::INTERRUPTED;
use super::install::Installation;
use super::{Caller, Flow, Session, WorkflowError};
use crate::plan::Plan;
use crate::procedure::Procedure;
use crate::run::Outcome;

/// Installs the missing agents, and applies the specification under the same lock. `confirm` gets a
/// plan with pending steps, and stops the workflow by an error.
pub async fn run<E: From<WorkflowError>>(
    installation: Installation,
    session: &Session,
    caller: Caller<'_>,
    confirm: impl AsyncFnOnce(&Plan) -> Result<(), E>,
) -> Result<Outcome, E> {
    session.require_role(Procedure::BringUp.least_role())?;
    let mut flow = Flow::<()>::new(session, caller)?;
    if !installation.run_in(&flow).await? {
        return Ok(INTERRUPTED);
    }
    let confirmed = flow.caller.unless_interrupted(async {
        let plan = session.assess(&Procedure::BringUp).await?.plan;
        if plan.is_complete() { Ok(()) } else { confirm(&plan).await }
    });
    if confirmed.await.transpose()?.is_none() {
        return Ok(flow.interrupted());
    }
    // The times of the run do not include the installation and the answer.
    flow.caller.began = tokio::time::Instant::now();
    Ok(flow.run(Procedure::BringUp).await?)
}

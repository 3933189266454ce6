//! From machines with SSH to a cluster: agents, the plan, a confirmation, and the run.

use super::flow::INTERRUPTED;
use super::install::Installation;
use super::{Caller, Flow, Session, WorkflowError};
use crate::plan::Plan;
use crate::procedure::Procedure;
use crate::run::Outcome;

/// Installs the missing agents, and applies the specification under the same lock. `confirm` gets
/// the plan first, and stops the workflow by an error.
pub async fn run<E: From<WorkflowError>>(
    installation: Installation,
    session: &Session,
    caller: Caller<'_>,
    confirm: Option<impl AsyncFnOnce(&Plan) -> Result<(), E>>,
) -> Result<Outcome, E> {
    session.require_role(Procedure::BringUp.least_role())?;
    let mut flow = Flow::<()>::new(session, caller).await?;
    if !installation.run_in(&flow).await? {
        return Ok(INTERRUPTED);
    }
    if let Some(confirm) = confirm {
        let confirmed = async { confirm(&session.assess(&Procedure::BringUp).await?.plan).await };
        if flow.caller.unless_interrupted(confirmed).await.transpose()?.is_none() {
            return Ok(flow.interrupted());
        }
    }
    // The times of the run do not include the installation and the answer.
    flow.caller.began = tokio::time::Instant::now();
    Ok(flow.run(Procedure::BringUp).await?)
}

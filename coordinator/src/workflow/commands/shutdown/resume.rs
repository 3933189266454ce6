//! Waits for the machines and the quorum of etcd, and lets the applications return.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::{NodeName, Role as OperatorRole};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{ShutdownRequest, clock_ms, listed, missing, repeated, require_known};
use crate::plan::Observed;
use crate::procedure::{Procedure, Shutdown, ShutdownStage};
use crate::run::Outcome;
use crate::workflow::{Flow, Journal, Observer, Problem, Session, Workflow, WorkflowError};

const INTERVAL: Duration = Duration::from_secs(2);

/// A request to resume a cluster after its shutdown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResumeRequest {
    /// The nodes for which it does not wait.
    pub(crate) without: BTreeSet<NodeName>,
    /// How long it waits for the machines and the API, in seconds.
    pub(crate) timeout_s: u64,
    pub(crate) waits_for_storage: bool,
}

#[async_trait]
impl Workflow for ResumeRequest {
    const KIND: &str = "resume";
    const COMMAND: &str = "quorate cluster resume";
    /// The start of the first attempt, by the clock of a control plane.
    type Progress = Option<u64>;
    type Course = ();

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Operator
    }

    fn continues(&self, _: &Self) -> bool {
        true
    }

    async fn judge(
        &self,
        session: &Session,
        _: &mut Option<u64>,
        _: &dyn Observer,
    ) -> Result<(), WorkflowError> {
        Ok(require_known(&self.without, &session.loaded.spec)?)
    }

    async fn run(
        &self,
        (): (),
        flow: &mut Flow<'_, Option<u64>>,
    ) -> Result<Outcome, WorkflowError> {
        let session = flow.session;
        let spec = &session.loaded.spec;
        flow.expect_runs(1);
        let waited = self.await_cluster(flow);
        let Some(observed) = flow.caller.unless_interrupted(Box::pin(waited)).await else {
            return Ok(flow.interrupted());
        };
        let observed = observed?;
        // No API could grant it before.
        if !flow.holds_lease() && !flow.take_lease().await {
            return Ok(flow.interrupted());
        }
        Journal::end_all(session.state(), ShutdownRequest::KIND, &spec.name)?;
        let is_shut_down = session.is_shut_down(&observed);
        let nodes = spec.nodes.iter().map(|node| node.name.clone());
        // A machine that was added to cluster.yaml may not have joined yet.
        let serves = |node: &NodeName| {
            let facts = observed.facts(node);
            !self.without.contains(node) && facts.is_some_and(|facts| !facts.kubernetes.is_bare())
        };
        let stage = ShutdownStage::Resume {
            since_ms: *flow.progress.get_or_insert_with(|| clock_ms(spec, &observed)),
            nodes: nodes.filter(|node| is_shut_down && serves(node)).collect(),
            waits_for_storage: self.waits_for_storage,
        };
        let command = format!("quorate cluster resume{}", repeated("--without", &self.without));
        let resume = Procedure::Shutdown(Shutdown { command, stage });
        let outcome = flow.run_in(&session.reopened()?, resume).await?;
        if outcome == Outcome::Satisfied {
            session.note_shutdown(false)?;
        }
        Ok(outcome)
    }
}

impl ResumeRequest {
    async fn await_cluster(&self, flow: &Flow<'_, Option<u64>>) -> Result<Observed, WorkflowError> {
        let session = flow.session;
        let (began, mut shown) = (Instant::now(), String::new());
        loop {
            let observed = session.reopened()?.observe().await;
            let is_in_service = observed.is_shut_down(&session.loaded.spec) == Some(false);
            let missing = missing(&observed, &self.without);
            let (awaited, hint) = if !missing.is_empty() && !is_in_service {
                let hint = format!(
                    "switch these machines on or, to continue without them, add{}",
                    repeated("--without", missing.iter().take(6))
                );
                (format!("the agents of {}", listed(missing)), hint)
            } else if observed.node_list().is_err() {
                let hint = "run `quorate doctor`, which names the cause".to_owned();
                ("the quorum of etcd and an API server".to_owned(), hint)
            } else {
                return Ok(observed);
            };
            if began.elapsed().as_secs() >= self.timeout_s {
                let late = format!("waited {} s for {awaited}", self.timeout_s);
                return Err(Problem::failed(late).unchanged().hint(hint).into());
            }
            if awaited != shown {
                flow.doing(&format!("waiting for {awaited}"));
                shown = awaited;
            }
            sleep(INTERVAL).await;
        }
    }
}

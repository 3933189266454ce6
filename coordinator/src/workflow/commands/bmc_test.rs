//! Shows that a BMC belongs to a worker: it has to see the machine power off, and to start it again.
//!
//! The worker's agent powers it off, not the BMC, so a wrong address switches off no other machine.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::goal::{DrainedPods, Evictions};
use quorate_proto::inquiry::NodeMachine;
use quorate_proto::{NodeName, Role as OperatorRole};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::bmc::{self, BmcError, Controller, Inventory, Power, tested};
use crate::procedure::{HandOver, Procedure};
use crate::run::Outcome;
use crate::spec::Bmc;
use crate::workflow::shutdown::power_off;
use crate::workflow::{Flow, Notice, Observer, Problem, Session, Workflow, WorkflowError};

/// From the end of its network until its power is off.
const OFF: Duration = Duration::from_mins(5);
const BOOT: Duration = Duration::from_mins(30);
const INTERVAL: Duration = Duration::from_secs(2);

/// A request to test the BMC of a worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BmcTestRequest {
    pub(crate) node: NodeName,
    pub(crate) evictions: Evictions,
    pub(crate) pods: DrainedPods,
}

#[async_trait]
impl Workflow for BmcTestRequest {
    const KIND: &str = "test-bmc";
    const COMMAND: &str = "quorate node test-bmc";
    /// Whether an earlier attempt has begun to drain the node.
    type Progress = bool;
    type Course = (Controller, Vec<NodeMachine>);

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Admin
    }

    fn continues(&self, former: &Self) -> bool {
        self.node == former.node
    }

    async fn judge(
        &self,
        session: &Session,
        has_drained: &mut bool,
        _: &dyn Observer,
    ) -> Result<Self::Course, WorkflowError> {
        let Self { node, .. } = self;
        session.site()?;
        let bmc = self.bmc(session)?;
        let observed = session.observe().await;
        observed.require(node)?;
        if observed.node_list()?.get(node).is_some_and(|object| object.unschedulable)
            && !*has_drained
        {
            let hint = format!(
                "the test ends by uncordoning it, so first run `quorate node uncordon {node}`"
            );
            return Err(Problem::blocked(format!("{node} is cordoned"))
                .unchanged()
                .hint(hint)
                .into());
        }
        let machines = bmc::machines(&*session.fleet, &observed).await;
        let machines = machines.map_err(|why| Problem::blocked(why).unchanged())?;
        let identified = inventory(session, &machines).identified(node, bmc).await;
        let (controller, _) = identified.map_err(|error| self.unusable(&error))?;
        if controller.power().await.map_err(|error| self.unusable(&error))? == Power::Off {
            let why = BmcError::Unverified(format!(
                "it reports that its machine is off, but {node} is running"
            ));
            return Err(self.unusable(&why).into());
        }
        Ok((controller, machines))
    }

    async fn run(
        &self,
        (controller, machines): Self::Course,
        flow: &mut Flow<'_, bool>,
    ) -> Result<Outcome, WorkflowError> {
        let (session, node) = (flow.session, &self.node);
        flow.progress = true;
        flow.expect_runs(3);
        let mut outcome = flow.run(self.hand_over(false)).await?;
        if outcome == Outcome::Satisfied {
            let nodes = BTreeSet::from([node.clone()]);
            outcome = Box::pin(power_off(flow, session, &nodes, self.command())).await?;
        }
        if outcome != Outcome::Satisfied {
            return Ok(outcome);
        }
        let restarted = Box::pin(self.restart(&controller, session, flow.caller.observer));
        let Some(restarted) = flow.caller.unless_interrupted(restarted).await else {
            flow.notify(Notice::Note(&format!(
                "{node} is drained, and may be off: {}",
                self.way_back()
            )));
            return Ok(flow.interrupted());
        };
        tested::record(inventory(session, &machines), node, self.bmc(session)?, restarted.is_ok())?;
        restarted?;
        flow.notify(Notice::Result(&format!(
            "the BMC belongs to {node}, so the daemon can fence that node"
        )));
        flow.run_in(&session.reopened()?, self.hand_over(true)).await
    }
}

fn inventory<'a>(session: &'a Session, machines: &'a [NodeMachine]) -> Inventory<'a> {
    Inventory { state: session.state(), cluster: &session.loaded.spec.name, machines }
}

impl BmcTestRequest {
    fn command(&self) -> String {
        self.evictions.added_to(&format!("quorate node test-bmc {}", self.node))
    }

    fn bmc<'a>(&self, session: &'a Session) -> Result<&'a Bmc, Problem> {
        let fencing = session.loaded.spec.custom.upkeep.fencing.as_ref();
        fencing.and_then(|fencing| fencing.bmcs.get(&self.node)).ok_or_else(|| {
            let hint = "give the worker a `bmc`, set spec.fencing, and run `quorate apply`";
            let message = format!("the applied specification has no BMC for {}", self.node);
            Problem::invalid(message).unchanged().hint(hint)
        })
    }

    fn hand_over(&self, returned: bool) -> Procedure {
        let Self { node, evictions, pods } = self.clone();
        Procedure::HandOver(HandOver { node, evictions, returned, command: self.command() })
            .with_drained_pods(pods)
    }

    async fn restart(
        &self,
        controller: &Controller,
        session: &Session,
        observer: &dyn Observer,
    ) -> Result<(), WorkflowError> {
        let node = &self.node;
        let failed = |why: String| {
            let problem = Problem::failed(format!("the BMC of {node} has failed the test"));
            problem.because(why).hint(self.way_back())
        };
        observer.notify(Notice::Note(&format!("waiting until the BMC reports that {node} is off")));
        let began = Instant::now();
        // A BMC that shares the machine's network port is unreachable for a moment.
        while controller.power().await != Ok(Power::Off) {
            if began.elapsed() > OFF {
                let why = format!(
                    "it does not report that {node} is off, so it may belong to another machine"
                );
                return Err(failed(why).into());
            }
            sleep(INTERVAL).await;
        }
        observer.notify(Notice::Note(&format!(
            "switching {node} on through its BMC, and waiting for its agent"
        )));
        controller.switch(Power::On).await.map_err(|error| failed(error.to_string()))?;
        let began = Instant::now();
        while session.with_nodes(|other| other.name == *node)?.observe().await.facts(node).is_none()
        {
            if began.elapsed() > BOOT {
                return Err(failed(format!("the agent of {node} has not returned")).into());
            }
            sleep(INTERVAL).await;
        }
        Ok(())
    }

    fn way_back(&self) -> String {
        format!(
            "switch the machine on, then run `{}` or `quorate node uncordon {}`",
            self.command(),
            self.node
        )
    }

    fn unusable(&self, error: &BmcError) -> Problem {
        let problem = Problem::failed(format!("the BMC of {} cannot be tested", self.node));
        let hint = "correct its settings, and run the test on the daemon's machine: see docs/tasks/fencing.md";
        problem.unchanged().because(error.to_string()).hint(hint)
    }
}

//! Drains one node after the other, and waits for each until a person has uncordoned it.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::goal::{DrainedPods, Evictions};
use quorate_proto::{NodeFacts, NodeName, Role as OperatorRole};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::plan::Observed;
use crate::procedure::{HandOver, Procedure};
use crate::run::Outcome;
use crate::run::driver::{check, survey};
use crate::spec::{ClusterSpec, NodeSpec, Role};
use crate::workflow::flow::INTERRUPTED;
use crate::workflow::{
    Flow, Notice, Observer, Problem, Selection, Session, Workflow, WorkflowError,
};

/// A person works for minutes or days.
const INTERVAL: Duration = Duration::from_secs(5);

/// A request to drain nodes for work on their machines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOverRequest {
    pub nodes: Selection,
    pub evictions: Evictions,
    #[serde(default, skip_serializing_if = "DrainedPods::is_default")]
    pub pods: DrainedPods,
}

/// The nodes on which the person has worked. Nothing in the cluster distinguishes them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOverProgress {
    /// Those that serve again.
    pub done: BTreeSet<NodeName>,
    /// The one that is uncordoned, and has to be checked.
    pub returning: Option<NodeName>,
}

#[async_trait]
impl Workflow for HandOverRequest {
    const KIND: &str = "hand-over";
    const COMMAND: &str = "quorate node maintain";
    type Progress = HandOverProgress;
    /// The remaining nodes, in their order.
    type Course = Vec<NodeName>;

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Operator
    }

    fn continues(&self, former: &Self) -> bool {
        // The command that is printed to continue names only the remaining nodes.
        self.nodes.is_within(&former.nodes)
    }

    fn continued_within(&self) -> Duration {
        Duration::from_hours(7 * 24)
    }

    async fn judge(
        &self,
        session: &Session,
        progress: &mut HandOverProgress,
        observer: &dyn Observer,
    ) -> Result<Vec<NodeName>, WorkflowError> {
        let (fleet, spec) = (&session.fleet, &session.loaded.spec);
        let mut nodes = self.names(spec)?;
        // A request for finished nodes alone is a new one.
        if nodes.iter().all(|node| progress.done.contains(node)) {
            *progress = HandOverProgress::default();
        }
        for node in nodes.extract_if(.., |node| progress.done.contains(node)) {
            let text = format!("continuing an interrupted run: {node} is not drained again");
            observer.notify(Notice::Note(&text));
        }
        let survey = survey(fleet, spec, None).await;
        let objects = survey.observed.node_list()?;
        // While a node is away, budgets and the quorum say nothing about the drains after it.
        if !nodes.iter().any(|node| objects.get(node).is_some_and(|it| it.handed_over)) {
            // The run of the first node begins with the same check.
            for node in nodes.iter().skip(1) {
                let drain = self.procedure(node, &nodes, false);
                check(fleet, spec, &drain, survey.clone()).await?.assess(&drain)?;
            }
        }
        Ok(nodes)
    }

    async fn run(
        &self,
        nodes: Vec<NodeName>,
        flow: &mut Flow<'_, HandOverProgress>,
    ) -> Result<Outcome, WorkflowError> {
        let mut remaining = nodes.as_slice();
        while let [node, later @ ..] = remaining {
            let outcome = self.hand_over(node, remaining, flow).await?;
            if outcome != Outcome::Satisfied {
                return Ok(outcome);
            }
            flow.progress.done.extend(flow.progress.returning.take());
            remaining = later;
        }
        Ok(Outcome::Satisfied)
    }
}

impl HandOverRequest {
    /// Returns the request without options.
    pub fn of(nodes: Selection) -> Self {
        Self { nodes, evictions: Evictions::DEFAULT, pods: DrainedPods::default() }
    }

    /// Returns the drain with which a course begins.
    pub(crate) fn first_drain(&self, course: &[NodeName]) -> Option<Procedure> {
        course.first().map(|node| self.procedure(node, course, false))
    }

    pub(in crate::workflow) fn names(&self, spec: &ClusterSpec) -> Result<Vec<NodeName>, Problem> {
        let nodes = self.nodes.of(spec, NodeSpec::has_kubelet)?;
        if let Some(node) = nodes.iter().find(|node| !node.has_kubelet()) {
            let message = format!("{} has no kubelet, and cannot be drained", node.name);
            return Err(Problem::invalid(message).unchanged().hint("`--reboot` reboots it"));
        }
        Ok(nodes.into_iter().map(|node| node.name.clone()).collect())
    }

    async fn hand_over(
        &self,
        node: &NodeName,
        remaining: &[NodeName],
        flow: &mut Flow<'_, HandOverProgress>,
    ) -> Result<Outcome, WorkflowError> {
        let session = flow.session;
        let observed = look(&session.reopened()?, node).await;
        let object = observed.node_list()?.get(node);
        let is_away = object.is_some_and(NodeFacts::in_maintenance);
        // After an interruption, the person may have switched it off or uncordoned it.
        let is_off = is_away && observed.facts(node).is_none();
        let was_drained = object.is_some_and(|it| it.handed_over)
            || flow.progress.returning.as_ref() == Some(node);
        let is_back = was_drained && !is_away;
        let drain = self.procedure(node, remaining, false);
        let command = drain.title(&session.loaded.spec.name).command;
        if !is_off && !is_back {
            let outcome = flow.run(drain).await?;
            if outcome != Outcome::Satisfied {
                return Ok(outcome);
            }
        }
        let observer = flow.caller.observer;
        let work = async {
            if !is_back {
                observer.notify(Notice::Note(&format!(
                    "{node} is drained: work on its machine, then run `kubectl uncordon {node}`"
                )));
            }
            until_uncordoned(session, node).await
        };
        if flow.wait_for_person(Box::pin(work)).await?.is_none() {
            flow.notify(Notice::Note(&format!("{node} stays drained; `{command}` continues")));
            return Ok(INTERRUPTED);
        }
        flow.progress.returning = Some(node.clone());
        flow.run_in(&session.reopened()?, self.procedure(node, remaining, true)).await
    }

    fn procedure(&self, node: &NodeName, remaining: &[NodeName], returned: bool) -> Procedure {
        let (node, evictions) = (node.clone(), self.evictions);
        let command = command(remaining, evictions);
        Procedure::HandOver(HandOver { node, evictions, returned, command })
            .with_drained_pods(self.pods.clone())
    }
}

/// Returns the command for the remaining nodes.
fn command(nodes: &[NodeName], evictions: Evictions) -> String {
    let names: Vec<&str> = nodes.iter().map(NodeName::as_str).collect();
    let command = format!("quorate node maintain {} --until-uncordoned", names.join(" "));
    evictions.added_to(&command)
}

/// Asks the control planes and the node itself.
async fn look(session: &Session, node: &NodeName) -> Observed {
    let mut spec = session.loaded.spec.clone();
    spec.nodes.retain(|it| it.main_role() == Role::ControlPlane || it.name == *node);
    survey(&session.fleet, &spec, None).await.observed
}

/// Waits until the node is uncordoned and its agent answers.
async fn until_uncordoned(session: &Session, node: &NodeName) -> Result<(), WorkflowError> {
    loop {
        let observed = look(&session.reopened()?, node).await;
        if let Ok(objects) = observed.node_list()
            && observed.facts(node).is_some()
            && !objects.get(node).is_some_and(NodeFacts::in_maintenance)
        {
            return Ok(());
        }
        sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_names_the_remaining_nodes() {
        let nodes = ["cp-1", "worker-1"].map(|name| NodeName::try_from(name).unwrap());
        let evictions = Evictions { force: true, ..Evictions::DEFAULT };
        let expected = "quorate node maintain worker-1 --until-uncordoned --force";
        assert_eq!(command(&nodes[1..], evictions), expected);
    }
}

//! Installs the updates of the operating system. Each request lists them again, so after a failure
//! it takes a corrected package, on the node where that failed.

use async_trait::async_trait;
use quorate_proto::Role;
use quorate_proto::goal::{DrainedPods, Evictions};
use serde::{Deserialize, Serialize};

use crate::procedure::Procedure;
use crate::run::Outcome;
use crate::spec::{UpdateClass, first_few, plural};
use crate::workflow::rollout::Rollout;
use crate::workflow::{
    Flow, MaintainRequest, Notice, Observer, Problem, Selection, Session, Workflow, WorkflowError,
};

/// A request to update nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UpdateRequest {
    pub nodes: Selection,
    pub class: UpdateClass,
    pub evictions: Evictions,
    pub pods: DrainedPods,
}

impl UpdateRequest {
    pub(crate) fn command(&self) -> String {
        let Self { nodes, class, evictions, .. } = self;
        evictions.added_to(&format!("quorate node maintain {nodes} --update {}", class.as_str()))
    }
}

#[async_trait]
impl Workflow for UpdateRequest {
    const KIND: &str = "update";
    const COMMAND: &str = "quorate node maintain";
    type Progress = ();
    /// The runs, and the nodes that they leave out.
    type Course = (Vec<Procedure>, Option<Problem>);

    fn least_role(&self) -> Role {
        Role::Operator
    }

    fn continues(&self, former: &Self) -> bool {
        (&self.nodes, self.class) == (&former.nodes, former.class)
    }

    async fn judge(
        &self,
        session: &Session,
        _: &mut (),
        observer: &dyn Observer,
    ) -> Result<Self::Course, WorkflowError> {
        let observed = session.observe().await;
        let machines =
            MaintainRequest::of(self.nodes.clone()).machines(&session.loaded.spec, &observed)?;
        let nodes = Vec::from_iter(machines.into_iter().map(|(node, _)| node.clone()));
        observer.notify(Notice::Note(&format!(
            "fetching the package lists of {}",
            plural(nodes.len(), "node")
        )));
        let rollout = Rollout::of(session, &observed, nodes, self.class).await?;
        for (node, why) in &rollout.unlisted {
            observer.notify(Notice::Note(&format!("leaving out {node}: {why}")));
        }
        let mut course = Vec::new();
        for turns in rollout.runs() {
            let nodes = first_few(&Vec::from_iter(turns.iter().map(|it| it.node.to_string())), 8);
            let text = match turns.as_slice() {
                [turn] if turn.is_first => {
                    let packages = first_few(&Vec::from_iter(turn.packages.iter().cloned()), 8);
                    format!("{nodes} goes first, with {packages}")
                }
                _ if course.is_empty() => {
                    format!("no updates are pending, but a reboot or the end of a drain: {nodes}")
                }
                _ => format!("then the same versions for {nodes}"),
            };
            observer.notify(Notice::Note(&text));
            let procedure = rollout.procedure(&turns, self.evictions, self.command());
            course.push(procedure.with_drained_pods(self.pods.clone()));
        }
        if course.is_empty() && rollout.unlisted.is_empty() {
            observer.notify(Notice::Result("no node has such updates, or needs a reboot"));
        }
        Ok((course, rollout.omission()))
    }

    async fn run(
        &self,
        (course, omission): Self::Course,
        flow: &mut Flow<'_, ()>,
    ) -> Result<Outcome, WorkflowError> {
        flow.expect_runs(course.len());
        for procedure in course {
            let outcome = flow.run(procedure).await?;
            if outcome != Outcome::Satisfied {
                return Ok(outcome);
            }
        }
        omission.map_or(Ok(Outcome::Satisfied), |problem| Err(problem.into()))
    }
}

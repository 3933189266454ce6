//! Ends a workflow with the proof that the nodes which it has changed start pods.

use std::collections::BTreeSet;

use quorate_proto::diagnosis::Cause;
use quorate_proto::{Diagnostic, NodeName, plain};
use serde::Serialize;

use crate::doctor::pod_probe::PodProbe;
use crate::plan::Observed;
use crate::run::Outcome;
use crate::spec::first_few;
use crate::workflow::storage::unprobed;
use crate::workflow::{Flow, Notice, Problem, Session, WorkflowError};

impl<P: Default + Serialize + Send + Sync> Flow<'_, P> {
    /// Probes the nodes that the runs of this workflow have changed, and those that an earlier one
    /// has left without a pod.
    ///
    /// # Errors
    /// If a pod does not start. One that is skipped or rejected is only reported.
    pub(crate) async fn probe_changed(&self, session: &Session) -> Result<Outcome, WorkflowError> {
        self.probe_changed_except(session, None, None, &BTreeSet::new()).await
    }

    /// Does the same, except for the nodes on which a pod has `started` since the last change. Of
    /// those of an earlier workflow, a `scope` selects some. `observed` has the facts, if they were
    /// read after the last run.
    pub(crate) async fn probe_changed_except(
        &self,
        session: &Session,
        scope: Option<&BTreeSet<NodeName>>,
        observed: Option<&Observed>,
        started: &BTreeSet<NodeName>,
    ) -> Result<Outcome, WorkflowError> {
        let mut nodes = unprobed::read(session)?;
        if !nodes.is_disjoint(started) {
            unprobed::write(session, &(&nodes - started))?;
        }
        nodes.retain(|node| scope.is_none_or(|scope| scope.contains(node)));
        nodes.extend(self.changed_nodes()?);
        self.probe(session, &(&nodes - started), observed).await
    }

    /// Does the same for these nodes.
    pub(crate) async fn probe(
        &self,
        session: &Session,
        nodes: &BTreeSet<NodeName>,
        observed: Option<&Observed>,
    ) -> Result<Outcome, WorkflowError> {
        let spec = &session.loaded.spec;
        let nodes = nodes & &spec.kubernetes_nodes().map(|node| node.name.clone()).collect();
        if nodes.is_empty() {
            return Ok(Outcome::Satisfied);
        }
        let mut left = unprobed::read(session)?;
        unprobed::write(session, &(&left | &nodes))?;
        self.doing(&format!(
            "probe: starting short-lived pods, for up to {} s",
            PodProbe::PATIENT_S
        ));
        // The runs may have taken longer than credentials are valid.
        let session = session.reopened()?;
        let probed = Box::pin(async {
            // The probe would skip a node that has become Ready since.
            let are_ready = |known: &&Observed| {
                known.node_list().is_ok_and(|list| nodes.iter().all(|node| list.is_ready(node)))
            };
            let observed = match observed.filter(are_ready) {
                Some(known) => known,
                None => &session.observe().await,
            };
            PodProbe::of(&*session.fleet, observed, spec, &nodes, PodProbe::PATIENT_S).await
        });
        let Some(probe) = self.caller.unless_interrupted(probed).await else {
            self.notify(Notice::Note(
                "interrupted; the changes are complete, and `quorate doctor --probe` checks them",
            ));
            return Ok(super::flow::INTERRUPTED);
        };
        probe.lines().iter().for_each(|line| self.notify(Notice::Note(line)));
        // The probe skips a node that has failed after the last step.
        if nodes.iter().any(|node| !probe.has_started(node)) {
            let is_left = |node: &NodeName| nodes.contains(node) && !probe.has_started(node);
            let others = session.with_nodes(|node| is_left(&node.name))?;
            if let Some(warning) = unreachable(&Box::pin(others.observe()).await) {
                self.notify(Notice::Warning(&warning));
            }
        }
        left.retain(|node| !probe.has_started(node));
        left.extend(probe.failures().map(|(node, _)| node.clone()));
        unprobed::write(&session, &left)?;
        let Some((_, first)) = probe.failures().next() else { return Ok(Outcome::Satisfied) };
        let failed = Vec::from_iter(probe.failures().map(|(node, _)| node.to_string()));
        let cause = Cause::of(&first.cause).map_or("", |cause| cause.row().text);
        let problem = Problem::failed(format!("the changes are complete, but no pod starts on {}", first_few(&failed, 4)))
            .because(format!("{}: {}", cause.replace("{}", &first.subject), plain(&first.message)))
            .hint("run `quorate doctor --probe`, which names the cause; this command need not be repeated");
        Err(problem.into())
    }
}

fn unreachable(observed: &Observed) -> Option<Diagnostic> {
    let (_, why) = observed.unreachable().next()?;
    let nodes = Vec::from_iter(observed.unreachable().map(|(node, _)| node.to_string()));
    let nodes = first_few(&nodes, 4);
    let message = format!("the changes are complete, but quorate cannot reach {nodes} ({why})");
    Some(Diagnostic::new("unreachable", message).hint("run `quorate status`"))
}

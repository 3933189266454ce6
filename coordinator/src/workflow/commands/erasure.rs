//! Resets a machine that has left, and deletes the cluster's data on it once those are elsewhere.

use std::collections::BTreeMap;

use quorate_proto::goal::{Backups, Reset};
use quorate_proto::{Diagnostic, NodeName};
use serde::Serialize;

use crate::fetch::{default_folder, snapshots};
use crate::plan::Observed;
use crate::procedure::{Erasure, Procedure};
use crate::run::Outcome;
use crate::spec::ClusterSpec;
use crate::workflow::{Flow, Notice, Session, WorkflowError};

impl<P: Default + Serialize + Send + Sync> Flow<'_, P> {
    /// Resets the machine of a removed node, which `session` reaches too.
    pub(super) async fn reset_machine(
        &mut self,
        session: &Session,
        reset: Reset,
    ) -> Result<Outcome, WorkflowError> {
        let (observed, node) = (session.observe().await, reset.node.clone());
        let erase = is_backed_up_elsewhere(&node, &session.loaded.spec, &observed);
        let has_data = observed.facts(&node).is_some_and(|facts| facts.kubernetes.etcd_data);
        if has_data && !erase {
            let message = format!(
                "{node} keeps a copy of etcd's data, because no other node has a verified backup"
            );
            let hint = "run `quorate backup now` and the same command again, or delete the directories before-* in \
                        etcd's directory on that machine";
            self.notify(Notice::Warning(&Diagnostic::new("data-kept", message).hint(hint)));
        }
        // Only until its reset does the node know where its repository is.
        let (observer, own) =
            (self.caller.observer, session.with_nodes(|other| other.name == node)?);
        let copied = Box::pin(own.copy_own_backups(&node, observer));
        if self.caller.unless_interrupted(copied).await.is_none() {
            return Ok(self.interrupted());
        }
        self.add_run();
        let outcome = self.run_in(session, Procedure::Reset(Reset { erase, ..reset })).await?;
        if outcome != Outcome::Satisfied {
            return Ok(outcome);
        }
        self.erase_repositories(session, &[node], &observed).await
    }

    /// Deletes the default repository on reset machines. One that has to stay is a warning.
    /// `before` is from before their reset.
    pub(super) async fn erase_repositories(
        &mut self,
        session: &Session,
        nodes: &[NodeName],
        before: &Observed,
    ) -> Result<Outcome, WorkflowError> {
        let spec = &session.loaded.spec;
        let is_default = |repository: &str| repository == Backups::DEFAULT_REPOSITORY;
        if !spec.backups.as_ref().is_some_and(|backups| is_default(&backups.repository)) {
            return Ok(Outcome::Satisfied);
        }
        let (folder, mut erased) = (default_folder(session.state(), &spec.name), BTreeMap::new());
        for node in nodes {
            let copied = snapshots(&folder.join(node.as_str()));
            if copied.is_empty() && before.backups(node).is_none() {
                continue;
            }
            let erasure = Erasure([(node.clone(), copied)].into());
            match session.assess(&Procedure::Erase(erasure.clone())).await {
                Ok(found) if found.plan.is_complete() => {}
                Ok(_) => erased.extend(erasure.0),
                Err(WorkflowError::Blocked(reasons)) => {
                    let why = reasons.first().map(Diagnostic::in_one_line).unwrap_or_default();
                    let warning = Diagnostic::new(
                        "repository-kept",
                        format!("{node} keeps its encrypted backups"),
                    );
                    let hint = "delete that directory before you give the machine away";
                    self.notify(Notice::Warning(&warning.because(why).hint(hint)));
                }
                Err(error) => return Err(error),
            }
        }
        if erased.is_empty() {
            return Ok(Outcome::Satisfied);
        }
        self.add_run();
        self.run_in(session, Procedure::Erase(Erasure(erased))).await
    }
}

/// A machine without a member has no data of etcd, and only its other files are in question.
fn is_backed_up_elsewhere(node: &NodeName, spec: &ClusterSpec, observed: &Observed) -> bool {
    let others = observed.nodes.keys().filter(|other| *other != node);
    let mut backups =
        others.filter_map(|other| observed.backups(other)).flat_map(|record| &record.backups);
    !spec.manages_etcd() || backups.any(|backup| backup.etcd.is_some())
}

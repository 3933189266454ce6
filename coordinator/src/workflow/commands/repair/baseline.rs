//! The specification that a repair restores.

use futures_util::future::join_all;
use quorate_proto::NodeName;
use quorate_proto::inquiry::{Inquiry, Item};

use crate::plan::{Observed, VERSIONS, check_immutable};
use crate::spec::ClusterSpec;
use crate::workflow::team::Shared;
use crate::workflow::{Applied, Problem, Session, WorkflowError};

/// The cluster as it was applied last, whatever cluster.yaml has now.
pub(crate) struct Baseline {
    pub(crate) session: Session,
    /// False if no complete run is recorded, or a later one is unfinished. The specification is then
    /// that of cluster.yaml, and nodes may rightly differ from it.
    pub(super) is_applied: bool,
    /// Whether cluster.yaml has no pending edit.
    pub(super) is_file: bool,
    pub(super) shared: Shared,
}

impl Baseline {
    pub(super) async fn of(file: &Session) -> Result<Self, WorkflowError> {
        let shared = Box::pin(file.shared(None)).await;
        // With the API down, the receipts still show whether this copy or the file is the newest.
        let applied = match shared.is_current() {
            Some(false) => {
                Some(Applied::of(&file.loaded)).filter(|it| shared.confirms(it) == Some(true))
            }
            Some(true) | None => shared.applied.clone(),
        };
        let applied = applied
            .filter(|it| !it.is_outdated && (it.lacks(true).is_none() || it.is_of(&file.loaded)));
        let (is_applied, mut loaded) = (applied.is_some(), file.loaded.clone());
        let edited = applied.filter(|it| !it.is_of(&file.loaded));
        if let Some(applied) = &edited {
            loaded = applied.load()?;
            loaded.spec.registries.credentials.clone_from(&file.loaded.spec.registries.credentials);
            loaded.spec.custom.upkeep.files.clone_from(&file.loaded.spec.custom.upkeep.files);
            // Another operator's keys are not on this machine.
            for node in &mut loaded.spec.nodes {
                if let Some(own) = file.loaded.spec.node(&node.name) {
                    node.ssh.identity_file.clone_from(&own.ssh.identity_file);
                }
            }
        }
        Ok(Self { session: file.with(loaded)?, is_applied, is_file: edited.is_none(), shared })
    }

    /// Takes the `files` of each node from that node, because the applied specification has none.
    /// Their contents still come from this machine, by their digests.
    pub(super) async fn with_applied_files(
        mut self,
        file: &Session,
    ) -> Result<Self, WorkflowError> {
        let mut loaded = self.session.loaded.clone();
        let Some(files) = &mut loaded.spec.custom.upkeep.files else { return Ok(self) };
        if !self.is_applied || (self.is_file && files.contents.files.is_empty()) {
            return Ok(self);
        }
        let observed = self.session.observe().await;
        let nodes = Vec::from_iter(observed.all_facts().map(|facts| &facts.node));
        let mut calls = Vec::new();
        for node in &nodes {
            calls.push(file.fleet.inquire(node, Inquiry::AppliedFiles));
        }
        // The files of a node that does not answer are left to `quorate apply`.
        for (node, answer) in nodes.iter().zip(join_all(calls).await) {
            if let Some(Item::AppliedFiles(applied)) = answer.into_iter().flatten().next() {
                files.applied.insert((*node).clone(), applied);
            }
        }
        self.session = file.with(loaded)?;
        Ok(self)
    }

    /// Takes the addresses and the login of a node from cluster.yaml. Returns whether it has moved.
    pub(super) fn follow(
        &mut self,
        file: &Session,
        name: &NodeName,
    ) -> Result<bool, WorkflowError> {
        let mut loaded = self.session.loaded.clone();
        let applied = loaded.spec.nodes.iter_mut().find(|node| node.name == *name);
        let Some((applied, specified)) = applied.zip(file.loaded.spec.node(name)) else {
            let message = format!("{name} is not a node of both cluster.yaml and the cluster");
            let hint = "`quorate status` lists the nodes, and `quorate apply` joins a new one";
            return Err(Problem::invalid(message).unchanged().hint(hint).into());
        };
        let has_moved = !applied.addresses().eq(specified.addresses());
        (applied.address, applied.second_address) = (specified.address, specified.second_address);
        applied.agent_address.clone_from(&specified.agent_address);
        applied.ssh.clone_from(&specified.ssh);
        self.session = file.with(loaded)?;
        Ok(has_moved)
    }
}

/// Returns whether nodes run other versions than those of a specification, and differ in nothing else
/// that blocks `quorate apply`.
pub(super) fn is_upgrading(spec: &ClusterSpec, observed: &Observed) -> bool {
    let differs = |except: &[&str]| check_immutable(spec, observed, except).is_err();
    differs(&[]) && !differs(&VERSIONS)
}

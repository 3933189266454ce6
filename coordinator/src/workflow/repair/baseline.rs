//! The specification that a repair restores.

use quorate_proto::NodeName;

use crate::workflow::{Applied, Problem, Session, WorkflowError};

/// The cluster as it was applied last, whatever cluster.yaml has now.
pub(crate) struct Baseline {
    pub(crate) session: Session,
    /// False if no complete run is recorded, or a later one is unfinished. The specification is then
    /// that of cluster.yaml, and nodes may rightly differ from it.
    pub(super) is_applied: bool,
    /// Whether cluster.yaml has no pending edit.
    pub(super) is_file: bool,
}

impl Baseline {
    pub(super) fn of(file: &Session) -> Result<Self, WorkflowError> {
        let applied = Applied::read(&file.paths.state, &file.loaded.spec.name)?;
        let applied = applied.filter(|it| !it.is_outdated);
        let (is_applied, mut loaded) = (applied.is_some(), file.loaded.clone());
        let edited = applied.filter(|it| !it.is_of(&file.loaded));
        if let Some(applied) = &edited {
            loaded = applied.load()?;
            loaded.spec.registries.credentials.clone_from(&file.loaded.spec.registries.credentials);
        }
        Ok(Self { session: file.with(loaded)?, is_applied, is_file: edited.is_none() })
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

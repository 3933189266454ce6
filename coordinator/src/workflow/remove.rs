//! Removes a node from its cluster and then, on request, Kubernetes from its machine.

use std::collections::BTreeSet;
use std::net::IpAddr;

use async_trait::async_trait;
use quorate_proto::goal::{DrainedPods, Evictions, NodeLabels, Reset};
use quorate_proto::{AGENT_PORT, EtcdMember, Machine, NodeName, Role as OperatorRole};
use serde::{Deserialize, Serialize};

use super::{Flow, Observer, Problem, Session, Workflow, WorkflowError};
use crate::plan::Blocked;
use crate::procedure::{Procedure, Removal, Then};
use crate::run::Outcome;
use crate::spec::{ClusterSpec, NodeSpec, Role};
use crate::store::{Store, StoreError};

/// A request to remove a node that is not in the specification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveRequest {
    pub node: NodeName,
    /// Replaces the addresses that the node reported when it enrolled.
    pub address: Option<IpAddr>,
    /// Whether to remove it even if it is running.
    pub alive: bool,
    /// Whether to reset its machine afterwards. Implies `alive`.
    pub reset: bool,
    pub evictions: Evictions,
    #[serde(default, skip_serializing_if = "DrainedPods::is_default")]
    pub pods: DrainedPods,
    /// Whether a backup comes first.
    pub backup: bool,
}

#[async_trait]
impl Workflow for RemoveRequest {
    const KIND: &str = "remove";
    type Progress = ();
    type Course = Removal;

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Admin
    }

    fn continues(&self, former: &Self) -> bool {
        self.node == former.node
    }

    /// A machine that cannot be reset is no obstacle: the cluster is safer without a failed member.
    async fn judge(
        &self,
        session: &Session,
        _: &mut (),
        _: &dyn Observer,
    ) -> Result<Removal, WorkflowError> {
        if session.loaded.spec.node(&self.node).is_some() {
            return Err(Blocked::StillSpecified { node: self.node.clone() }.into());
        }
        let removal = self.removal(&session.site()?.store()?)?;
        if removal.alive
            && let Some((with_node, _)) =
                find_machine(session, &self.node, &removal.addresses).await?
        {
            let observed = with_node.observe().await;
            if let Some(leaving) = observed.facts(&self.node) {
                Removal::keep_static_pods(leaving, &session.loaded.spec, &observed)?;
            }
        }
        Ok(removal)
    }

    async fn run(
        &self,
        removal: Removal,
        flow: &mut Flow<'_, ()>,
    ) -> Result<Outcome, WorkflowError> {
        let Self { node, .. } = self;
        let addresses = removal.addresses.clone();
        let outcome =
            flow.run(Procedure::Remove(removal).with_drained_pods(self.pods.clone())).await?;
        if !self.reset || outcome != Outcome::Satisfied {
            return Ok(outcome);
        }
        let Some((session, reset)) = find_machine(flow.session, node, &addresses).await? else {
            let message = format!("the agent of {node} is unreachable, its machine was not reset");
            let hint = "run the same command again when the machine has started, with --address \
                        if it has a new address";
            return Err(Problem::failed(message).hint(hint).into());
        };
        flow.run_in(&session, reset).await
    }
}

impl RemoveRequest {
    pub(crate) fn removal(&self, store: &Store) -> Result<Removal, StoreError> {
        let addresses = match self.address {
            Some(address) => vec![address],
            None => enrolled_at(store, &self.node)?,
        };
        Ok(Removal {
            node: self.node.clone(),
            addresses,
            alive: self.alive || self.reset,
            evictions: self.evictions,
            backup: self.backup,
            then: if self.reset { Then::Reset } else { Then::Nothing },
        })
    }
}

/// Returns the addresses that a node reported when it enrolled.
pub(super) fn enrolled_at(store: &Store, node: &NodeName) -> Result<Vec<IpAddr>, StoreError> {
    let facts = store.enrolment_facts(node)?;
    let machine = facts.and_then(|facts| serde_json::from_str::<Machine>(&facts).ok());
    Ok(machine.map(|machine| machine.addresses).unwrap_or_default())
}

/// Returns a session that also reaches the machine of a removed node, and the procedure that resets
/// it; `None` if its agent answers at none of these addresses.
pub(super) async fn find_machine(
    cluster: &Session,
    name: &NodeName,
    addresses: &[IpAddr],
) -> Result<Option<(Session, Procedure)>, WorkflowError> {
    let specified = &cluster.loaded;
    let agent_port = specified.spec.nodes.first().map_or(AGENT_PORT, |node| node.agent_port);
    for address in addresses.iter().copied().filter(|address| !address.is_loopback()) {
        let mut loaded = specified.clone();
        // Without goals of Kubernetes its role does not matter.
        loaded.spec.nodes.push(NodeSpec {
            name: name.clone(),
            address,
            second_address: None,
            agent_port,
            agent_address: None,
            roles: BTreeSet::from([Role::Worker]),
            labels: NodeLabels::default(),
            ssh: Default::default(),
            pool: Default::default(),
        });
        let session = cluster.with(loaded)?;
        // The machine may have addresses that lead to another one from here.
        if session.fleet.describe(name, None).await.is_ok() {
            let procedure = Procedure::Reset(goal(&specified.spec, name, address));
            return Ok(Some((session, procedure)));
        }
    }
    Ok(None)
}

/// Returns what the machine needs to check that its cluster no longer has the node.
fn goal(spec: &ClusterSpec, node: &NodeName, address: IpAddr) -> Reset {
    let members = spec.etcd_members().map(|member| EtcdMember::client_url(member.address));
    Reset {
        node: node.clone(),
        address,
        endpoint: spec.endpoint.to_string(),
        etcd: members.collect(),
    }
}

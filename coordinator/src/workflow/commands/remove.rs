//! Removes a node from its cluster, on request Kubernetes from its machine, and then the node from
//! the load balancers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use async_trait::async_trait;
use quorate_proto::goal::{DrainedPods, Evictions, NodeLabels, Reset};
use quorate_proto::{AGENT_PORT, Diagnostic, EtcdMember, Machine, NodeName, Role as OperatorRole};
use serde::{Deserialize, Serialize};

use super::local_volumes;
use crate::plan::Blocked;
use crate::procedure::{BackUp, Forget, Procedure, Removal, Then};
use crate::run::Outcome;
use crate::run::driver::Assessment;
use crate::spec::{ClusterSpec, NodeSpec, Role, first_few};
use crate::store::{Store, StoreError};
use crate::workflow::baseline::Baseline;
use crate::workflow::{Flow, Notice, Observer, Problem, Session, Workflow, WorkflowError};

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
    /// Whether the data of the node's local volumes is given up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub abandons_volumes: bool,
}

#[async_trait]
impl Workflow for RemoveRequest {
    const KIND: &str = "remove";
    const COMMAND: &str = "quorate node remove";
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
        let removal = self.removal(session).await?;
        if !self.abandons_volumes {
            local_volumes::require_none(session, &session.observe().await, &removal).await?;
        }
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
        let session = Box::pin(self.with_applied_backups(flow.session)).await?;
        let procedure = Procedure::Remove(removal).with_drained_pods(self.pods.clone());
        let outcome = flow.run_in(&session, procedure).await?;
        if outcome != Outcome::Satisfied {
            return Ok(outcome);
        }
        // The reset comes first, since the machine may have the virtual IP address.
        let reset = if self.reset { reset(flow, node, &addresses).await } else { Ok(outcome) };
        if matches!(reset, Ok(Outcome::Interrupted { .. } | Outcome::Superseded { .. })) {
            return reset;
        }
        let updated = Box::pin(update_balancers(flow, node, &addresses)).await;
        if matches!(reset, Ok(Outcome::Satisfied)) { updated } else { reset }
    }
}

async fn reset(
    flow: &mut Flow<'_, ()>,
    node: &NodeName,
    addresses: &[IpAddr],
) -> Result<Outcome, WorkflowError> {
    let Some((session, reset)) = find_machine(flow.session, node, addresses).await? else {
        let message = format!("the agent of {node} is unreachable, its machine was not reset");
        let hint = "run the same command again when the machine has started, with --address \
                    if it has a new address";
        return Err(Problem::failed(message).hint(hint).into());
    };
    Box::pin(flow.reset_machine(&session, reset)).await
}

/// Takes the node out of the load balancers. What has to wait for `quorate apply` is a warning.
async fn update_balancers(
    flow: &mut Flow<'_, ()>,
    node: &NodeName,
    addresses: &[IpAddr],
) -> Result<Outcome, WorkflowError> {
    let (session, observer) = (flow.session, flow.caller.observer);
    let spec = &session.loaded.spec;
    if spec.load_balancer.is_none() {
        return Ok(Outcome::Satisfied);
    }
    let warn = |text: String| observer.notify(Notice::Note(&format!("warning: {text}")));
    let planned = flow.caller.unless_interrupted(async {
        let has_keepalived =
            spec.virtual_ip().is_some() && has_keepalived(session, node, addresses).await?;
        let forget = Forget::new(node.clone(), has_keepalived, spec, &session.observe().await);
        let assessed = session.assess(&Procedure::Forget(forget.clone())).await?;
        Ok::<_, WorkflowError>((forget, has_keepalived, assessed))
    });
    let (forget, has_keepalived, Assessment { observed, plan }) = match planned.await {
        None => return Ok(flow.interrupted()),
        Some(Err(WorkflowError::Blocked(reasons))) => {
            let why = reasons.first().map(Diagnostic::in_one_line).unwrap_or_default();
            let kept = format!("the load balancers still have {node}: {why}");
            let kept = Diagnostic::new("balancers-not-updated", kept);
            observer
                .notify(Notice::Warning(&kept.hint("settle that, and run the same command again")));
            return Ok(Outcome::Satisfied);
        }
        Some(planned) => planned?,
    };
    let absent =
        spec.nodes.iter().filter(|it| spec.runs_balancer(it) && observed.facts(&it.name).is_none());
    let absent = Vec::from_iter(absent.map(|it| it.name.to_string()));
    if !absent.is_empty() {
        let absent = first_few(&absent, 3);
        warn(format!("unreachable load balancers are not updated until `quorate apply`: {absent}"));
    }
    if has_keepalived {
        warn(format!(
            "the machine of {node} is running, and stays a peer of keepalived until `quorate node remove \
             {node} --reset`"
        ));
    }
    let was_balancer = session.departed(node).await?.was_balancer;
    if forget.is_needed(&plan, was_balancer && spec.virtual_ip().is_some()) {
        flow.run(Procedure::Forget(forget)).await
    } else {
        Ok(Outcome::Satisfied)
    }
}

/// Returns whether the machine of a removed node answers, and has a configuration of keepalived.
async fn has_keepalived(
    cluster: &Session,
    node: &NodeName,
    addresses: &[IpAddr],
) -> Result<bool, WorkflowError> {
    let Some((session, _)) = find_machine(cluster, node, addresses).await? else {
        return Ok(false);
    };
    let facts = session.fleet.describe(node, None).await;
    Ok(facts.is_ok_and(|facts| facts.kubernetes.in_force.virtual_ip.is_some()))
}

impl RemoveRequest {
    /// Returns the session whose backup before the removal carries out no edit, which the removal
    /// would not record.
    async fn with_applied_backups(&self, file: &Session) -> Result<Session, WorkflowError> {
        let Baseline { session, is_applied, .. } = Baseline::of(file).await?;
        if self.backup && !is_applied {
            let observed = session.observe().await;
            let backup = Procedure::BackUp(BackUp::now(&observed));
            if session.require_basis(&backup, &observed).await.is_err() {
                let message =
                    "the backup before the removal would write settings that are not applied";
                let hint = "complete the change that `quorate status` names, or add --no-backup";
                return Err(Problem::blocked(message).unchanged().hint(hint).into());
            }
        }
        let mut loaded = file.loaded.clone();
        loaded.spec.backups = session.loaded.spec.backups;
        Ok(file.with(loaded)?)
    }

    pub(crate) async fn removal(&self, session: &Session) -> Result<Removal, WorkflowError> {
        let addresses = match self.address {
            Some(address) => vec![address],
            None => session.departed(&self.node).await?.addresses,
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
pub(in crate::workflow) fn enrolled_at(
    store: &Store,
    node: &NodeName,
) -> Result<Vec<IpAddr>, StoreError> {
    let facts = store.enrolment_facts(node)?;
    let machine = facts.and_then(|facts| serde_json::from_str::<Machine>(&facts).ok());
    Ok(machine.map(|machine| machine.addresses).unwrap_or_default())
}

/// Returns a session that also reaches the machine of a removed node, and the goal that resets
/// it; `None` if its agent answers at none of these addresses.
pub(in crate::workflow) async fn find_machine(
    cluster: &Session,
    name: &NodeName,
    addresses: &[IpAddr],
) -> Result<Option<(Session, Reset)>, WorkflowError> {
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
            return Ok(Some((session, goal(&specified.spec, name, address))));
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
        erase: false,
    }
}

//! Replaces a node: joins the new one if the old one still serves, removes the old one, resets its
//! machine, and applies the specification without it.

use std::net::IpAddr;

use async_trait::async_trait;
use quorate_proto::goal::{Drain, DrainPurpose, DrainedPods, Evictions};
use quorate_proto::{NodeName, Role as OperatorRole};
use serde::{Deserialize, Serialize};

use crate::plan::Observed;
use crate::procedure::{Procedure, Removal, Replacement, Then};
use crate::run::Outcome;
use crate::spec::{ClusterSpec, NodeSpec, Role};
use crate::workflow::remove::find_machine;
use crate::workflow::{Flow, Notice, Observer, Problem, Session, Workflow, WorkflowError};

/// A request to replace a node. The specification has both.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplaceRequest {
    pub old: NodeName,
    pub new: NodeName,
    pub evictions: Evictions,
    #[serde(default, skip_serializing_if = "DrainedPods::is_default")]
    pub pods: DrainedPods,
    /// Whether a backup comes before the removal.
    pub backup: bool,
    /// Whether the data of the node's local volumes is given up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub abandons_volumes: bool,
}

/// How far a replacement has come.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplaceProgress {
    /// Whether the removal has begun. The old node may still seem to serve then, and a run with
    /// both nodes would join it again.
    pub removing: bool,
}

/// The first runs of a replacement.
pub struct ReplaceCourse {
    /// The join, if it comes before the removal.
    pub join: Option<Replacement>,
    pub removal: Removal,
    /// The cluster without the old node.
    pub remaining: Session,
}

#[async_trait]
impl Workflow for ReplaceRequest {
    const KIND: &str = "replace";
    const COMMAND: &str = "quorate node replace";
    type Progress = ReplaceProgress;
    type Course = ReplaceCourse;

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Admin
    }

    fn continues(&self, former: &Self) -> bool {
        self.old == former.old && self.new == former.new
    }

    async fn judge(
        &self,
        session: &Session,
        progress: &mut ReplaceProgress,
        _: &dyn Observer,
    ) -> Result<ReplaceCourse, WorkflowError> {
        let Self { old, new, evictions, .. } = self;
        let both = &session.loaded.spec;
        let mut addresses = self.addresses_of_old(both)?;
        addresses.extend(session.departed(old).await?.addresses);
        let mut remaining = session.loaded.clone();
        remaining.spec.nodes.retain(|node| node.name != *old);

        let observed = session.observe().await;
        let join = self.join(false);
        let old_serves = join.joins_first(both, &observed)?;
        self.check_reachable(&observed, old_serves)?;
        let removal = Removal {
            node: old.clone(),
            addresses,
            alive: observed.facts(old).is_some(),
            evictions: *evictions,
            backup: self.backup,
            then: Then::Join(new.clone()),
        };
        removal.keep_endpoint(&remaining.spec)?;
        if !self.abandons_volumes {
            super::local_volumes::require_none(session, &observed, &removal).await?;
        }
        let joins_first = old_serves && !(progress.removing && join.has_joined(both, &observed));
        if joins_first && observed.node_list()?.is_ready(old) {
            // A pod that cannot be evicted would stop the removal.
            let drain = Drain {
                node: old.clone(),
                purpose: DrainPurpose::Request,
                evictions: *evictions,
                pods: self.pods.clone(),
            };
            session.assess(&Procedure::Drain(drain)).await?;
        } else if !joins_first {
            // An edit that `quorate apply` rejects would stop the join.
            let last = self.with_pods(Procedure::Replace(self.join(true)));
            last.desired_steps(&remaining.spec, &after(&removal, observed))?;
        }
        Ok(ReplaceCourse {
            join: joins_first.then_some(join),
            removal,
            remaining: session.with(remaining)?,
        })
    }

    async fn run(
        &self,
        course: ReplaceCourse,
        flow: &mut Flow<'_, ReplaceProgress>,
    ) -> Result<Outcome, WorkflowError> {
        let ReplaceCourse { join, removal, remaining } = course;
        flow.expect_runs(2 + usize::from(join.is_some()));
        if let Some(join) = join {
            let outcome = flow.run(self.with_pods(Procedure::Replace(join.clone()))).await?;
            // Steps of other nodes may have failed.
            let is_enough = outcome == Outcome::Satisfied
                || (matches!(outcome, Outcome::Failed { .. })
                    && join.has_joined(&flow.session.loaded.spec, &flow.session.observe().await));
            if !is_enough {
                return Ok(outcome);
            }
        }
        flow.progress.removing = true;
        let addresses = removal.addresses.clone();
        let removed = flow.run_in(&remaining, self.with_pods(Procedure::Remove(removal))).await?;
        if removed != Outcome::Satisfied {
            return Ok(removed);
        }
        // Before the load balancers forget it: it may have their virtual IP address.
        let reset = self.reset_old(flow, &remaining, &addresses).await.unwrap_or_else(|error| {
            // The replacement joins nevertheless.
            flow.notify(Notice::Error(&error));
            Outcome::Failed { pending: Vec::new() }
        });
        if matches!(reset, Outcome::Interrupted { .. } | Outcome::Superseded { .. }) {
            return Ok(reset);
        }
        let applied =
            flow.run_in(&remaining, self.with_pods(Procedure::Replace(self.join(true)))).await?;
        Ok(if applied == Outcome::Satisfied { reset } else { applied })
    }
}

impl ReplaceRequest {
    fn with_pods(&self, procedure: Procedure) -> Procedure {
        procedure.with_drained_pods(self.pods.clone())
    }

    fn join(&self, is_last: bool) -> Replacement {
        Replacement {
            old: self.old.clone(),
            new: self.new.clone(),
            evictions: self.evictions,
            is_last,
        }
    }

    async fn reset_old(
        &self,
        flow: &mut Flow<'_, ReplaceProgress>,
        remaining: &Session,
        addresses: &[IpAddr],
    ) -> Result<Outcome, WorkflowError> {
        let Self { old, .. } = self;
        if let Some((session, reset)) = find_machine(remaining, old, addresses).await? {
            return Box::pin(flow.reset_machine(&session, reset)).await;
        }
        flow.notify(Notice::Note(&format!(
            "the agent of {old} is unreachable, so its machine was not reset: if it starts again, \
             run `quorate node remove {old} --reset`"
        )));
        Ok(Outcome::Satisfied)
    }

    /// Returns the addresses of the node to replace, if both nodes are in the specification and
    /// have the same role.
    fn addresses_of_old(&self, spec: &ClusterSpec) -> Result<Vec<IpAddr>, Problem> {
        let Self { old, new, .. } = self;
        let failed =
            |message: String, hint: String| Err(Problem::invalid(message).unchanged().hint(hint));
        let (found, replacement) = (spec.node(old), spec.node(new));
        match (found.map(NodeSpec::main_role), replacement.map(NodeSpec::main_role)) {
            (_, None) => failed(
                format!("the specification has no node {new}"),
                format!("add {new} to it, beside {old}"),
            ),
            (None, _) => failed(
                format!("the specification has no node {old}"),
                format!(
                    "add {old} to it again or, if {old} has failed, run `quorate node remove {old}` and \
                     `quorate apply`"
                ),
            ),
            (Some(Role::LoadBalancer), _) => failed(
                format!("{old} is only a load balancer"),
                "see `Remove or replace a load balancer` in docs/tasks/endpoint.md".to_owned(),
            ),
            (Some(role), Some(other)) if role != other || old == new => failed(
                format!("{new} ({}) cannot replace {old} ({})", other.as_str(), role.as_str()),
                "a node is replaced by another one with the same role".to_owned(),
            ),
            (Some(_), Some(_)) => Ok(found.into_iter().flat_map(NodeSpec::addresses).collect()),
        }
    }

    /// Checks that the agents of the replacement, and of a running node to replace, are reachable.
    fn check_reachable(&self, observed: &Observed, old_serves: bool) -> Result<(), Problem> {
        let needed = [Some(&self.new), old_serves.then_some(&self.old)];
        for node in needed.into_iter().flatten() {
            let Some(why) = observed.why_unreachable(node) else { continue };
            let message = format!("{node} is unreachable ({why}), no changes were made");
            let mut hint =
                format!("enrol {node} or start its agent, then run the same command again");
            if *node == self.old {
                hint = format!(
                    "start the agent of {node}, which is part of the cluster; if its machine has just \
                     failed, run the same command again in a minute"
                );
            }
            return Err(Problem::failed(message).hint(hint));
        }
        Ok(())
    }
}

/// Returns the facts that the other nodes are expected to report after a removal.
fn after(removal: &Removal, mut observed: Observed) -> Observed {
    let Removal { node, addresses, .. } = removal;
    observed.nodes.remove(node);
    for observation in observed.nodes.values_mut().flatten() {
        if let Some(etcd) = &mut observation.facts.etcd {
            etcd.members.retain(|member| !addresses.iter().any(|at| member.is_of(node, *at)));
        }
        if let Some(objects) = &mut observation.facts.nodes {
            objects.retain(|object| object.name != node.as_str());
        }
    }
    observed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::SPEC;
    use crate::workflow::ProblemKind;

    #[test]
    fn replacement_needs_the_same_role() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("cluster.yaml");
        let others = "  - {name: cp-2, address: 10.0.0.12, roles: [control-plane]}\n  \
                      - {name: lb-1, address: 10.0.0.9, roles: [load-balancer]}\n  \
                      - {name: worker-1, address: 10.0.0.21, roles: [worker]}\n";
        let spec = SPEC.replace("{host: 10.0.0.11}", "{host: 10.0.0.9}");
        std::fs::write(&file, format!("{spec}{others}")).unwrap();
        let spec = crate::spec::load(&file).unwrap().spec;
        let check = |old: &str, new: &str| {
            let (old, new) = (old.parse().unwrap(), new.parse().unwrap());
            let request = ReplaceRequest {
                abandons_volumes: false,
                old,
                new,
                evictions: Evictions::DEFAULT,
                pods: DrainedPods::default(),
                backup: true,
            };
            request.addresses_of_old(&spec).map(drop).map_err(|error| error.kind)
        };
        assert_eq!(check("cp-1", "cp-2"), Ok(()));
        for (old, new) in [
            ("cp-1", "worker-1"),
            ("cp-1", "cp-1"),
            ("cp-1", "cp-9"),
            ("cp-9", "cp-1"),
            ("lb-1", "cp-1"),
        ] {
            assert_eq!(check(old, new), Err(ProblemKind::Invalid), "{old} {new}");
        }
    }
}

//! Restricts a plan to the disruptions of some nodes: a person checks them before the others
//! follow, or the pods of a node do not move.

use std::collections::{BTreeSet, HashSet};

use quorate_proto::{Finding, Goal, NodeName, StepId};
use serde::{Deserialize, Serialize};

use super::{
    Blocked, DesiredSteps, Findings, Observed, rolling, runs_control_plane, runs_external_etcd,
};

/// The nodes that a run may interrupt. By default these are all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The node after which the run ends.
    pub last: Option<NodeName>,
    /// The nodes that change before it. A canary has none.
    pub before: BTreeSet<NodeName>,
    /// Nodes that are not drained, and keep the components whose change needs that.
    pub skipped: BTreeSet<NodeName>,
}

impl Scope {
    /// Returns the scope of a single node.
    pub fn canary(node: NodeName) -> Self {
        Self { last: Some(node), ..Self::default() }
    }

    fn includes(&self, node: &NodeName) -> bool {
        self.last.as_ref().is_none_or(|last| last == node) || self.before.contains(node)
    }

    /// Returns the only node that changes.
    fn only(&self) -> Option<&NodeName> {
        self.last.as_ref().filter(|_| self.before.is_empty() && self.skipped.is_empty())
    }
}

/// Returns the findings as if the disruptions outside of the scope, and the steps that follow them,
/// were satisfied.
///
/// # Errors
/// If the last node is unreachable, or a canary changes only after the others.
pub(super) fn restrict(
    desired: &DesiredSteps,
    findings: &Findings,
    observed: &Observed,
) -> Result<Findings, Blocked> {
    let scope = &desired.scope;
    if let Some(last) = &scope.last {
        observed.require(last)?;
    }
    let is_member = |node: &NodeName| observed.facts(node).is_some_and(runs_external_etcd);
    let changes_etcd = desired.steps.iter().any(|step| {
        is_member(&step.id.node) && findings.get(&step.id).is_some_and(Finding::is_in_use)
    });
    let canary = scope.only();
    let mut findings = findings.clone();
    let mut later: HashSet<&StepId> = HashSet::new();
    let (mut changes, mut follows) = (false, false);
    for step in &desired.steps {
        let Some(finding) = findings.get_mut(&step.id).filter(|it| !it.is_satisfied()) else {
            continue;
        };
        // What only waits still shows whether the changed nodes serve.
        let may_wait = step.clears() || step.goal.traits().awaited;
        let is_after = !may_wait && step.after.iter().any(|id| later.contains(id));
        let disrupts = rolling::interrupts(step, finding, observed);
        // Add-ons restart on all nodes.
        let is_everywhere =
            disrupts && matches!(step.goal, Goal::Cluster(_)) && scope.last.is_some();
        let is_skipped = step.drained_node().is_some_and(|node| scope.skipped.contains(node));
        let own = disrupts.then_some(&step.id.node);
        let node = step.drained_node().or(own);
        if is_after || is_everywhere || is_skipped || node.is_some_and(|it| !scope.includes(it)) {
            later.insert(&step.id);
            *finding = Finding::Satisfied;
            follows |= node == canary && !is_everywhere;
        } else {
            changes |= node == canary;
        }
    }
    let Some(canary) = canary else { return Ok(findings) };
    // The kubelet of a control plane may follow later than its other components.
    let is_plane = observed.facts(canary).is_some_and(runs_control_plane);
    let follows = (follows && !changes && !is_plane) || (changes_etcd && !is_member(canary));
    if follows || !observed.has_joined(canary) {
        return Err(Blocked::CanaryFollows { node: canary.clone() });
    }
    Ok(findings)
}

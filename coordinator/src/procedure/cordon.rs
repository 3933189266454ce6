//! Marks a node as unschedulable or schedulable.

use quorate_proto::goal::{BalancerGoal, ClusterGoal, Scheduling};
use quorate_proto::{Goal, NodeFacts, NodeName, Role};

use super::{Steps, Title};
use crate::plan::{Blocked, ClusterState, DesiredSteps, Observed, StepsBuilder};
use crate::spec::ClusterSpec;

impl Steps for Scheduling {
    fn title(&self, cluster: &str) -> Title {
        let (verb, done) =
            if self.unschedulable { ("cordon", "cordoned") } else { ("uncordon", "uncordoned") };
        Title::of_node(cluster, &self.node, verb, done)
    }

    fn least_role(&self) -> Role {
        Role::Operator
    }

    /// The check of the goal rejects a node that does not exist.
    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        let state = ClusterState::of(spec, observed)?;
        let mut builder = StepsBuilder::new(spec, &state);
        // It does not wait for the backends: a person may keep one in HAProxy's own maintenance.
        let scheduling = Goal::Cluster(ClusterGoal::NodeScheduling(self.clone()));
        builder.add(&state.primary(spec)?.name, scheduling, &[]);
        if !self.unschedulable && returns_from_maintenance(&self.node, observed) {
            // The command that has drained its backends may not be running any more.
            for balancer in spec.balancers_that_drain() {
                let facts = observed.facts(&balancer.name);
                if facts.is_some_and(|facts| facts.kubernetes.stopped.is_empty()) {
                    let up = Goal::Balancer(BalancerGoal::BackendUp(self.node.clone()));
                    builder.add(&balancer.name, up, &[]);
                }
            }
        }
        Ok(builder.finish())
    }
}

/// Returns whether a node is a control plane in maintenance whose API server answers.
fn returns_from_maintenance(node: &NodeName, observed: &Observed) -> bool {
    let objects = observed.node_list();
    let object = objects.as_ref().ok().and_then(|objects| objects.get(node));
    object.is_some_and(NodeFacts::in_maintenance)
        && observed.facts(node).is_some_and(|facts| facts.nodes.is_some())
}

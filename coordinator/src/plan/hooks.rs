//! Steps for the programs that an administrator has put into /etc/quorate/hooks of a node.

use quorate_proto::goal::{ClusterGoal, Hook, HookPoint, HostGoal};
use quorate_proto::{Drift, Finding, Goal, NodeName};

use super::{Observed, PendingStep, Step};

/// Returns the goal for a hook of a join; `None` if the node has no such program. It runs once,
/// until the node is reset.
pub(crate) fn of_join(observed: &Observed, node: &NodeName, point: HookPoint) -> Option<Goal> {
    goal(observed, node, Hook { point, since_ms: 0 })
}

fn goal(observed: &Observed, node: &NodeName, hook: Hook) -> Option<Goal> {
    let exists = observed.facts(node)?.kubernetes.hooks.iter().any(|it| it == hook.point.as_str());
    exists.then_some(Goal::Host(HostGoal::HookRun(hook)))
}

/// Adds a hook before each step that drains a node, or ends its drain. The disruptions have to be
/// ordered, so that a hook runs when it is the turn of its node.
pub(super) fn around_drains(steps: &mut Vec<PendingStep>, observed: &Observed) {
    let mut hooks = Vec::new();
    for PendingStep { step, .. } in steps.iter_mut() {
        let (node, point) = match (step.drained_node(), &step.goal) {
            (Some(node), _) => (node.clone(), HookPoint::BeforeDrain),
            (None, Goal::Cluster(ClusterGoal::NodeReturned(node))) => {
                (node.clone(), HookPoint::BeforeUncordon)
            }
            (None, _) => continue,
        };
        let since_ms = observed.facts(&node).map_or(0, |facts| facts.machine.clock_ms);
        let Some(goal) = goal(observed, &node, Hook { point, since_ms }) else { continue };
        let hook = Step { after: step.after.clone(), ..Step::new(&node, goal) };
        step.after.push(hook.id.clone());
        // The node stays drained unless its hook has succeeded.
        step.restores = false;
        let drift = Drift::new(format!("hook {}", point.as_str()), "not run", "succeeded");
        hooks.push(PendingStep { step: hook, finding: Finding::Drifted(vec![drift]) });
    }
    steps.extend(hooks);
}

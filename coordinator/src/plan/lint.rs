//! Judges the output of the planner. It shares no code with the arbiter of interruptions: it plays
//! a plan as an unlucky run would, and counts the nodes that are out of service.
//!
//! The simulation and the tests of procedures pass every plan through it.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use quorate_proto::goal::Interruption;
use quorate_proto::{Finding, NodeName, StepId};

use super::{DesiredSteps, Observed, PendingStep, Plan};

/// A mistake of a procedure or of the planner.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Defect {
    #[error("{0} is listed twice")]
    Duplicate(StepId),
    #[error("{step} waits for {needed}, which is no step, or is listed after it")]
    UnknownStep { step: StepId, needed: StepId },
    #[error("{0} never starts: its dependencies have a cycle")]
    Cycle(StepId),
    #[error("{step} can interrupt its node while {other} is interrupted")]
    Unordered { step: StepId, other: NodeName },
}

/// Checks that each step of a procedure is listed once, and after those that it needs.
pub fn check_steps(desired: &DesiredSteps) -> Result<(), Defect> {
    let mut listed = HashSet::new();
    for step in &desired.steps {
        if let Some(needed) = step.after.iter().find(|id| !listed.contains(id)) {
            return Err(Defect::UnknownStep { step: step.id.clone(), needed: needed.clone() });
        }
        if !listed.insert(&step.id) {
            return Err(Defect::Duplicate(step.id.clone()));
        }
    }
    Ok(())
}

/// Checks that all steps of a plan can start, that a control plane is only interrupted alone, and
/// that no more workers are interrupted together than the procedure permits.
pub fn check_plan(plan: &Plan, desired: &DesiredSteps, observed: &Observed) -> Result<(), Defect> {
    let mut next: HashMap<&StepId, Vec<&PendingStep>> = HashMap::new();
    for PendingStep { step, .. } in &plan.steps {
        if next.insert(&step.id, Vec::new()).is_some() {
            return Err(Defect::Duplicate(step.id.clone()));
        }
    }
    for pending @ PendingStep { step, .. } in &plan.steps {
        for needed in &step.after {
            let unknown = || Defect::UnknownStep { step: step.id.clone(), needed: needed.clone() };
            next.get_mut(needed).ok_or_else(unknown)?.push(pending);
        }
    }
    let workers = desired.max_unavailable.max(1);
    play(plan, &next, observed, workers, VecDeque::pop_front)?;
    play(plan, &next, observed, workers, VecDeque::pop_back)
}

/// Ends all other steps immediately, and an interruption only when nothing else can start.
fn play<'a>(
    plan: &'a Plan,
    next: &HashMap<&StepId, Vec<&'a PendingStep>>,
    observed: &Observed,
    workers: usize,
    end_one: fn(&mut VecDeque<&'a PendingStep>) -> Option<&'a PendingStep>,
) -> Result<(), Defect> {
    let mut unmet: HashMap<&StepId, usize> =
        plan.steps.iter().map(|it| (&it.step.id, it.step.after.len())).collect();
    let mut ready: Vec<_> = plan.steps.iter().filter(|it| it.step.after.is_empty()).collect();
    let mut running = VecDeque::new();
    let mut out: BTreeMap<&NodeName, usize> = BTreeMap::new();
    loop {
        let ended = if let Some(pending) = ready.pop() {
            if let Some(node) = interrupted(pending, observed) {
                *out.entry(node).or_default() += 1;
                if let Some(other) = out.keys().copied().find(|other| *other != node)
                    && (out.len() > workers || [node, other].iter().any(|it| serves(it, observed)))
                {
                    let step = pending.step.id.clone();
                    return Err(Defect::Unordered { step, other: other.clone() });
                }
                running.push_back(pending);
                continue;
            }
            pending
        } else if let Some(pending) = end_one(&mut running) {
            let steps = interrupted(pending, observed).and_then(|node| out.remove_entry(node));
            out.extend(steps.filter(|it| it.1 > 1).map(|(node, steps)| (node, steps - 1)));
            pending
        } else {
            break;
        };
        for pending in next.get(&ended.step.id).into_iter().flatten() {
            let left = unmet.entry(&pending.step.id).and_modify(|left| *left -= 1).or_default();
            ready.extend((*left == 0).then_some(*pending));
        }
    }
    let stuck = plan.steps.iter().find(|it| unmet.get(&it.step.id) != Some(&0));
    stuck.map_or(Ok(()), |it| Err(Defect::Cycle(it.step.id.clone())))
}

/// Returns the running node that a step may take out of service.
fn interrupted<'a>(pending: &'a PendingStep, observed: &Observed) -> Option<&'a NodeName> {
    let PendingStep { step, finding } = pending;
    if let Some(node) = step.drained_node() {
        return Some(node);
    }
    let node = &step.id.node;
    let held = &observed.facts(node)?.kubernetes;
    let is_unchecked = matches!(finding, Finding::Unknown { .. })
        && match step.goal.traits().interrupts {
            None | Some(Interruption::Balancer) => false,
            Some(Interruption::Etcd) => held.etcd_data,
            Some(Interruption::ControlPlane | Interruption::Controllers) => {
                held.in_force.version.is_some()
            }
            Some(_) => held.in_force.kubelet_node.is_some(),
        };
    (observed.has_joined(node) && (finding.is_in_use() || is_unchecked)).then_some(node)
}

/// Returns whether a node has an API server or a member of etcd.
fn serves(node: &NodeName, observed: &Observed) -> bool {
    let held = observed.facts(node).map(|facts| &facts.kubernetes);
    held.is_some_and(|held| held.etcd_data || held.in_force.version.is_some())
}

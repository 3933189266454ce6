//! Keeps the dependencies that lead through satisfied steps, and sorts a plan.
//!
//! A step that needs a satisfied one inherits what that one needs. Such an edge yields only to the
//! order of interruptions: all images are fetched before containerd restarts, although they need
//! containerd.

use std::collections::{BTreeSet, HashMap, HashSet};

use quorate_proto::StepId;

use super::{DesiredSteps, PendingStep, Plan, Step};

/// Returns for each step the positions of the steps that it depends on.
pub(super) fn positions<'a>(steps: impl Iterator<Item = &'a Step> + Clone) -> Vec<Vec<usize>> {
    let places: HashMap<&StepId, usize> = steps.clone().map(|step| &step.id).zip(0..).collect();
    steps.map(|step| step.after.iter().filter_map(|id| places.get(id).copied()).collect()).collect()
}

/// Returns the steps that these depend on, directly or indirectly.
pub(super) fn ancestors(before: &[Vec<usize>], steps: &[usize]) -> BTreeSet<usize> {
    let (mut found, mut open) = (BTreeSet::new(), steps.to_vec());
    while let Some(next) = open.pop() {
        open.extend(before.get(next).into_iter().flatten().filter(|it| found.insert(**it)));
    }
    found
}

/// Returns for each step the greatest mark among the steps that it depends on, directly or
/// indirectly. `marked` has steps with their marks, the greatest first.
pub(super) fn greatest_before(
    before: &[Vec<usize>],
    marked: impl Iterator<Item = (usize, usize)>,
) -> HashMap<usize, usize> {
    let mut next: HashMap<usize, Vec<usize>> = HashMap::new();
    for (at, all) in before.iter().enumerate() {
        all.iter().for_each(|needed| next.entry(*needed).or_default().push(at));
    }
    let mut found = HashMap::new();
    for (first, mark) in marked {
        let mut open = vec![first];
        while let Some(at) = open.pop() {
            // Each edge is followed once, for the greatest mark that reaches it.
            for later in next.remove(&at).unwrap_or_default() {
                found.entry(later).or_insert(mark);
                open.push(later);
            }
        }
    }
    found
}

/// Adds the inherited edges, and sorts the steps topologically, keeping their order where possible.
/// `listed` has the edges of the desired steps.
pub(super) fn complete(plan: &mut Plan, desired: &DesiredSteps, listed: &[Vec<usize>]) {
    let before = positions(plan.steps.iter().map(|pending| &pending.step));
    let inherited = inherited(plan, desired, listed);
    let mut rest: Vec<Option<PendingStep>> = plan.steps.drain(..).map(Some).collect();
    let mut placed: HashMap<usize, StepId> = HashMap::new();
    for at in sorted(&before, &inherited) {
        let Some(mut next) = rest.get_mut(at).and_then(Option::take) else { continue };
        if let Some(inherited) = inherited.get(&at) {
            let known: HashSet<&usize> = before.get(at).into_iter().flatten().collect();
            let further = inherited.iter().filter(|it| !known.contains(it));
            next.step.after.extend(further.filter_map(|it| placed.get(it)).cloned());
        }
        placed.insert(at, next.step.id.clone());
        plan.steps.push(next);
    }
    // Steps in a cycle remain: the engine reports them as not started.
    plan.steps.extend(rest.into_iter().flatten());
}

/// Returns the nearest steps of the plan behind the satisfied dependencies of each of its steps, as
/// positions in the plan.
fn inherited(
    plan: &Plan,
    desired: &DesiredSteps,
    listed: &[Vec<usize>],
) -> HashMap<usize, Vec<usize>> {
    let planned: HashMap<&StepId, usize> =
        plan.steps.iter().map(|pending| &pending.step.id).zip(0..).collect();
    let satisfied: HashSet<&StepId> = plan.satisfied.iter().collect();
    let mut inherited = HashMap::new();
    for (step, before) in desired.steps.iter().zip(listed) {
        // A cleanup runs whatever has failed, and must not wait for more than it reverts.
        let inherits = |at: &&usize| plan.steps.get(**at).is_some_and(|it| !it.step.clears());
        let Some(heir) = planned.get(&step.id).filter(inherits) else { continue };
        let (mut open, mut seen, mut found) = (before.clone(), HashSet::new(), Vec::new());
        while let Some(at) = open.pop() {
            // Only the steps that name a token, a drain or a backup need it.
            let other = desired.steps.get(at).filter(|it| !it.transient && seen.insert(at));
            let Some(other) = other else { continue };
            if let Some(place) = planned.get(&other.id) {
                found.push(*place);
            } else if satisfied.contains(&other.id) {
                open.extend(listed.get(at).into_iter().flatten());
            }
        }
        found.sort_unstable();
        inherited.insert(*heir, found);
    }
    inherited
}

/// A step while the plan is sorted.
#[derive(Clone, Default)]
struct Vertex {
    /// The numbers of own and inherited dependencies that are not placed yet.
    own: usize,
    inherited: usize,
    /// The steps that depend on it, each with whether it has inherited that.
    next: Vec<(usize, bool)>,
    is_placed: bool,
}

/// Returns an order that respects all own edges, and the inherited ones unless they form a cycle.
fn sorted(before: &[Vec<usize>], inherited: &HashMap<usize, Vec<usize>>) -> Vec<usize> {
    let own = before.iter().enumerate().flat_map(|(at, all)| all.iter().map(move |it| (at, *it)));
    let further = inherited.iter().flat_map(|(at, all)| all.iter().map(move |it| (*at, *it)));
    let mut vertices = vec![Vertex::default(); before.len()];
    let edges = own.clone().map(|edge| (edge, false)).chain(further.map(|edge| (edge, true)));
    for ((at, needed), is_inherited) in edges {
        vertices.get_mut(needed).into_iter().for_each(|it| it.next.push((at, is_inherited)));
        if let Some(step) = vertices.get_mut(at) {
            *(if is_inherited { &mut step.inherited } else { &mut step.own }) += 1;
        }
    }
    // Every cycle has an edge to a step that is listed later, which the arbiter has moved forward.
    let moved: Vec<usize> = own.filter(|(at, needed)| needed > at).map(|edge| edge.1).collect();
    let mut advanced = ancestors(before, &moved);
    advanced.extend(moved);
    let rank = |at: usize, step: &Vertex| {
        let waits = step.inherited > 0;
        (step.own == 0).then(|| (waits, waits && !advanced.contains(&at), at))
    };
    let mut ready: BTreeSet<_> =
        vertices.iter().enumerate().filter_map(|(at, step)| rank(at, step)).collect();
    let mut order = Vec::new();
    while let Some((.., at)) = ready.pop_first() {
        let Some(step) = vertices.get_mut(at).filter(|it| !it.is_placed) else { continue };
        step.is_placed = true;
        order.push(at);
        for (at, is_inherited) in std::mem::take(&mut step.next) {
            let Some(step) = vertices.get_mut(at) else { continue };
            *(if is_inherited { &mut step.inherited } else { &mut step.own }) -= 1;
            ready.extend(rank(at, step));
        }
    }
    order
}

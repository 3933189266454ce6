//! Schedules the steps of a plan: takes events, returns what to do next. A value: no clock, no
//! task, no I/O.
//!
//! Of all steps that can start, the first in the plan does. The cost of an event depends on what it
//! changes, not on the size of the plan.

mod graph;
mod ready;

use std::sync::Arc;

use quorate_proto::{Finding, GoalId, NodeName, OperationId, StepId};

use self::graph::Graph;
use self::ready::{Availability, Ready};
use crate::plan::{ConcurrencyGroup, Plan, SlotHolder};

/// The progress of a plan.
#[derive(Debug, Clone)]
pub struct Engine {
    graph: Arc<Graph>,
    steps: Vec<Tracked>,
    ready: Ready,
    /// The number of running steps.
    running: usize,
    cancelled: bool,
}

/// An instruction for the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dispatch {
    /// Start an operation for this step; report `Ended`, `Busy`, `Lost` or `TimedOut`.
    Ensure { step: StepId },
    /// The node is already running this step: attach to the operation with this id, and follow it.
    Attach { step: StepId, operation: OperationId },
    /// The node is running an operation that is not in this plan: report `Freed` once it has ended,
    /// or `Lost`.
    Await { node: NodeName, operation: OperationId },
}

/// An event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// The operation has ended, and the node has checked the goal.
    Ended { step: StepId, finding: Finding },
    /// The node rejected the operation: it is running another one, for the goal with this id.
    Busy { step: StepId, operation: OperationId, goal: GoalId },
    /// The awaited operation has ended.
    Freed { node: NodeName },
    /// The node is unreachable, and may still be running its step.
    Lost { node: NodeName },
    /// The step exceeded its time limit, and may still end.
    TimedOut { step: StepId },
    /// No further operation may start.
    Cancel,
}

/// The result of a plan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outcome {
    pub done: Vec<StepId>,
    /// With the finding after the attempt.
    pub failed: Vec<(StepId, Finding)>,
    /// Started, but their node was lost or they timed out: they may still be running.
    pub unconfirmed: Vec<StepId>,
    /// Not started, because of a failed step, a slot that was never free, or a lost node.
    pub unstarted: Vec<StepId>,
    pub cancelled: bool,
}

impl Outcome {
    /// Whether every step is satisfied.
    pub fn is_complete(&self) -> bool {
        self.failed.is_empty() && self.unconfirmed.is_empty() && self.unstarted.is_empty()
    }
}

/// The state of a step.
#[derive(Debug, Clone)]
struct Tracked {
    state: State,
    /// The number of dependencies that have not ended.
    unmet: usize,
    /// It will not start in this run, because a dependency failed.
    skipped: bool,
    /// The operation was started by another run.
    attached: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    Waiting,
    Running,
    Unconfirmed,
    Done,
    Failed(Finding),
}

impl Engine {
    /// Starts a plan, beginning with the operations that are already running.
    pub fn start(plan: &Plan) -> (Self, Vec<Dispatch>) {
        let graph = Graph::of(plan);
        let tracked =
            |unmet| Tracked { state: State::Waiting, unmet, skipped: false, attached: false };
        let steps: Vec<_> = graph.steps.iter().map(|step| tracked(step.after.len())).collect();
        let ready = Ready::of(&graph);
        let mut engine =
            Self { graph: Arc::new(graph), steps, ready, running: 0, cancelled: false };
        let mut orders = Vec::new();
        for (node, operation) in &plan.under_way {
            let step = StepId::new(node, operation.goal.clone());
            let operation = operation.operation.clone();
            // A bootstrap token of another run does not match the join material of this run.
            let of_use = |at: &usize| engine.graph.step(*at).is_some_and(|step| !step.single_run);
            orders.push(match engine.find(&step).filter(of_use) {
                Some(at) => {
                    engine.begin(at);
                    engine.steps.get_mut(at).into_iter().for_each(|step| step.attached = true);
                    Dispatch::Attach { step, operation }
                }
                None => {
                    engine.mark(node, Availability::Awaited);
                    Dispatch::Await { node: node.clone(), operation }
                }
            });
        }
        for slot in &plan.taken_slots {
            let Some(node) = engine.graph.node(&slot.node) else { continue };
            // An attached step takes its own slot.
            let counted =
                slot.by == SlotHolder::Operation && engine.ready.is(node, Availability::Busy);
            if let Some(group) = engine.graph.group(&slot.group).filter(|_| !counted) {
                engine.ready.hold(node, group);
            }
        }
        for at in 0..engine.steps.len() {
            engine.enqueue_if_ready(at);
        }
        orders.extend(engine.dispatch());
        (engine, orders)
    }

    /// Handles an event, and returns what to do next.
    pub fn handle(&mut self, input: Input) -> Vec<Dispatch> {
        let mut orders = Vec::new();
        match input {
            Input::Ended { step, finding } => orders.extend(self.ended(&step, finding)),
            Input::Busy { step, operation, goal } => {
                orders.extend(self.busy(&step, operation, goal));
            }
            Input::Freed { node } => self.freed(&node),
            Input::Lost { node } => self.lost(&node),
            Input::TimedOut { step } => {
                if self.find(&step).is_some_and(|at| self.is(at, &State::Running)) {
                    self.lost(&step.node);
                }
            }
            Input::Cancel => self.cancel(),
        }
        orders.extend(self.dispatch());
        orders
    }

    /// Leaves waiting steps, and those that need them, to the next plan. Returns what to do next.
    pub(super) fn postpone(&mut self, steps: impl Iterator<Item = usize>) -> Vec<Dispatch> {
        let graph = Arc::clone(&self.graph);
        let over: Vec<usize> = steps.filter(|at| self.skip(*at)).collect();
        for (step, at) in over.iter().filter_map(|at| Some((graph.step(*at)?, *at))) {
            self.ready.remove(step, at);
        }
        self.propagate(over);
        self.dispatch()
    }

    /// Returns the result of the plan; `None` while an operation is running or awaited.
    pub fn outcome(&self) -> Option<Outcome> {
        let awaited = !self.cancelled && self.ready.awaits();
        if self.running > 0 || awaited {
            return None;
        }
        let mut outcome = Outcome { cancelled: self.cancelled, ..Outcome::default() };
        for (step, tracked) in self.graph.steps.iter().zip(&self.steps) {
            let id = step.id.clone();
            match &tracked.state {
                State::Done => outcome.done.push(id),
                State::Failed(finding) => outcome.failed.push((id, finding.clone())),
                State::Running | State::Unconfirmed => outcome.unconfirmed.push(id),
                State::Waiting => outcome.unstarted.push(id),
            }
        }
        Some(outcome)
    }

    /// Returns the position of a step in the plan.
    pub fn find(&self, step: &StepId) -> Option<usize> {
        self.graph.places.get(step).copied()
    }

    /// If an attempt of another run failed, for example because its token was deleted, this run
    /// starts its own.
    fn ended(&mut self, step: &StepId, finding: Finding) -> Option<Dispatch> {
        let at = self.find(step)?;
        let running = self.is(at, &State::Running);
        if !running && !self.is(at, &State::Unconfirmed) {
            return None;
        }
        let done = finding.is_satisfied();
        let attached = std::mem::take(&mut self.steps.get_mut(at)?.attached);
        if attached && running && !self.cancelled && !done {
            return Some(Dispatch::Ensure { step: step.clone() });
        }
        self.stop(at, if done { State::Done } else { State::Failed(finding) });
        self.mark(&step.node, Availability::Free);
        if done {
            let graph = Arc::clone(&self.graph);
            graph.next(at).iter().for_each(|next| self.dependency_over(*next));
        } else {
            self.failed(at);
        }
        None
    }

    fn busy(&mut self, step: &StepId, operation: OperationId, goal: GoalId) -> Option<Dispatch> {
        let at = self.find(step).filter(|at| self.is(*at, &State::Running))?;
        self.stop(at, State::Waiting);
        let node = step.node.clone();
        self.mark(&node, Availability::Awaited);
        self.reconsider(at);
        let other = self.find(&StepId { node: node.clone(), goal });
        if let Some(other) = other.and_then(|other| self.graph.step(other)) {
            self.ready.hold(other.node, other.group);
        }
        Some(Dispatch::Await { node, operation })
    }

    fn freed(&mut self, node: &NodeName) {
        if let Some(at) =
            self.graph.node(node).filter(|at| self.ready.is(*at, Availability::Awaited))
        {
            self.ready.release(at);
            self.ready.mark(at, Availability::Free);
        }
    }

    /// Only steps that revert a temporary change still start.
    fn cancel(&mut self) {
        self.cancelled = true;
        let over = (0..self.steps.len()).filter(|at| self.skip(*at)).collect();
        self.propagate(over);
    }

    /// Its running step keeps its slot, as it may still be running.
    fn lost(&mut self, node: &NodeName) {
        let Some(of) = self.graph.node(node) else { return };
        if !self.ready.is(of, Availability::Lost) {
            self.restore_after(of);
        }
        self.ready.mark(of, Availability::Lost);
        if let Some(at) = self.ready.begun(of)
            && let Some(tracked) = self.steps.get_mut(at)
            && tracked.state == State::Running
        {
            tracked.state = State::Unconfirmed;
            self.running -= 1;
        }
    }

    /// Reverts those temporary changes for a lost node that need not wait for it.
    fn restore_after(&mut self, node: usize) {
        let graph = Arc::clone(&self.graph);
        let of_node = graph.steps.iter().enumerate().filter(|(_, step)| step.node == node);
        for (at, _) in of_node {
            let is_over = |step: &Tracked| matches!(step.state, State::Done | State::Failed(_));
            if self.steps.get(at).is_some_and(|step| !is_over(step) && !step.skipped) {
                let next = graph.next(at).iter().copied();
                let restoring = |at: &usize| graph.step(*at).is_some_and(|step| step.restores_lost);
                next.filter(restoring).for_each(|at| self.dependency_over(at));
            }
        }
    }

    /// Returns the next step to start.
    fn next(&self) -> Option<usize> {
        if !self.cancelled {
            return self.ready.first();
        }
        let restores = |(at, step): &(usize, &graph::Vertex)| {
            step.restores
                && self.steps.get(*at).is_some_and(|it| it.state == State::Waiting && it.unmet == 0)
                && self.ready.is(step.node, Availability::Free)
        };
        self.graph.steps.iter().enumerate().find(restores).map(|(at, _)| at)
    }

    fn dispatch(&mut self) -> Vec<Dispatch> {
        let mut orders = Vec::new();
        while let Some(at) = self.next() {
            let Some(step) = self.graph.step(at) else { break };
            orders.push(Dispatch::Ensure { step: step.id.clone() });
            self.begin(at);
        }
        orders
    }

    fn begin(&mut self, at: usize) {
        let graph = Arc::clone(&self.graph);
        let (Some(step), Some(tracked)) = (graph.step(at), self.steps.get_mut(at)) else { return };
        tracked.state = State::Running;
        self.running += 1;
        self.ready.begin(step, at);
    }

    /// Ends a running step.
    fn stop(&mut self, at: usize, to: State) {
        let graph = Arc::clone(&self.graph);
        let (Some(step), Some(tracked)) = (graph.step(at), self.steps.get_mut(at)) else { return };
        self.running -= usize::from(tracked.state == State::Running);
        tracked.state = to;
        self.ready.end(step);
    }

    fn mark(&mut self, node: &NodeName, availability: Availability) {
        if let Some(at) = self.graph.node(node) {
            self.ready.mark(at, availability);
        }
    }

    /// Steps that depend on a failed one do not start, unless they clean up. A failed change of the
    /// membership may leave an incomplete member: no other change may start before the next round.
    fn failed(&mut self, at: usize) {
        let graph = Arc::clone(&self.graph);
        let mut over = vec![at];
        let membership = graph.group(&ConcurrencyGroup::Membership);
        if let Some(group) =
            membership.filter(|group| graph.step(at).is_some_and(|it| it.group == *group))
        {
            self.ready.close(group);
            over.extend(graph.in_group(group).filter(|at| self.skip(*at)));
        }
        self.propagate(over);
    }

    /// Skips the steps that depend on failed or skipped steps; steps that clean up no longer wait
    /// for them.
    fn propagate(&mut self, mut over: Vec<usize>) {
        let graph = Arc::clone(&self.graph);
        while let Some(at) = over.pop() {
            for next in graph.next(at) {
                if graph.step(*next).is_some_and(|step| step.clears) {
                    self.dependency_over(*next);
                } else if self.skip(*next) {
                    over.push(*next);
                }
            }
        }
    }

    /// Skips a step, and returns whether it was not skipped before.
    fn skip(&mut self, at: usize) -> bool {
        let clears = self.graph.step(at).is_none_or(|step| step.clears);
        let waiting = |step: &&mut Tracked| step.state == State::Waiting && !step.skipped;
        let Some(step) = self.steps.get_mut(at).filter(waiting).filter(|_| !clears) else {
            return false;
        };
        step.skipped = true;
        true
    }

    /// Applies failures of dependencies that happened while the step was running.
    fn reconsider(&mut self, at: usize) {
        let graph = Arc::clone(&self.graph);
        let Some(step) = graph.step(at) else { return };
        let lost = step.after.iter().filter_map(|before| self.steps.get(*before));
        let lost = lost.into_iter().any(|it| it.skipped || matches!(it.state, State::Failed(_)));
        if (lost || self.cancelled || self.ready.is_closed(step.group)) && self.skip(at) {
            self.propagate(vec![at]);
        }
        self.enqueue_if_ready(at);
    }

    fn dependency_over(&mut self, at: usize) {
        if let Some(step) = self.steps.get_mut(at) {
            step.unmet = step.unmet.saturating_sub(1);
        }
        self.enqueue_if_ready(at);
    }

    /// Queues the step if all its dependencies have ended.
    fn enqueue_if_ready(&mut self, at: usize) {
        let waits =
            |step: &Tracked| step.state == State::Waiting && step.unmet == 0 && !step.skipped;
        if let Some(step) = self.graph.step(at)
            && self.steps.get(at).is_some_and(waits)
        {
            self.ready.add(step, at);
        }
    }

    fn is(&self, at: usize, state: &State) -> bool {
        self.steps.get(at).is_some_and(|step| step.state == *state)
    }
}

#[cfg(test)]
pub(super) mod tests;

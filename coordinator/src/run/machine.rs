//! A run of a procedure as a value: takes inputs with their time, returns what to do next. No
//! clock, no task, no I/O: the driver and the simulation perform the effects of the same machine.
//!
//! `refresh` determines what is pending, `round` executes one plan, `attempt` follows one
//! operation, `survey` combines answers, `bystanders` are left alone,
//! `effect` has the inputs and effects.

mod attempt;
mod bystanders;
mod effect;
mod refresh;
mod round;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use bystanders::Predecessor;
pub use effect::{Call, Effect, Goals, Input, OperationRequest, Turn};
use quorate_proto::{Diagnostic, NodeName, OperationId, RunId, StepId, Term};
pub use refresh::{Planner, Refresh, RefreshResult, Target};
pub use survey::{Assessment, Checks, Survey};

use self::bystanders::Bystanders;
use self::round::{Round, RoundEnd};
use crate::event::Outlook;
use crate::plan::{Blocked, Observed, Plan, Warning, stop_each_once};
use crate::run::engine;
use crate::run::{Outcome, PlannedStep, RunEvent};

/// A run with its term.
#[derive(Debug, Clone)]
pub struct Machine {
    target: Arc<Target>,
    term: Term,
    phase: Phase,
    progress: Progress,
    interrupted: bool,
    /// The number of calls so far.
    calls: u64,
    /// The nodes that reject a signed claim for their clock. Their facts, which show that reason,
    /// are only in the first assessment.
    unclaimable: BTreeMap<NodeName, Diagnostic>,
    bystanders: Option<Arc<Bystanders>>,
    /// The facts with which every step was satisfied.
    last_observed: Option<Observed>,
}

#[derive(Debug, Clone)]
enum Phase {
    Refreshing(Box<Refresh>),
    Executing(Box<Round>),
    Finished(RunEnd),
}

/// How a run ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunEnd {
    /// Every step is satisfied.
    Satisfied,
    /// Steps failed.
    Failed { ended: engine::Outcome, blocked: Vec<StepId> },
    /// Further rounds make no progress.
    Stalled { pending: Vec<StepId>, blocked: Vec<StepId> },
    /// The pending steps are blocked.
    Blocked(Blocked),
    /// A newer run controls a node.
    Superseded { node: NodeName, by: Term },
    /// Ctrl-C was pressed. `running` continues on the nodes.
    Interrupted { pending: usize, running: Vec<StepId> },
}

impl RunEnd {
    /// Returns the result as it is stored.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Satisfied => Outcome::Satisfied,
            Self::Failed { ended, blocked } => {
                let failed = ended.failed.iter().map(|(step, _)| step);
                let pending = failed.chain(&ended.unconfirmed).chain(&ended.unstarted);
                Outcome::Failed { pending: pending.chain(blocked).cloned().collect() }
            }
            Self::Stalled { pending, blocked } => {
                Outcome::Failed { pending: pending.iter().chain(blocked).cloned().collect() }
            }
            Self::Blocked(error) => Outcome::Blocked { reasons: error.reasons() },
            Self::Superseded { node, by } => {
                Outcome::Superseded { node: node.clone(), by: by.clone() }
            }
            Self::Interrupted { pending, running } => {
                Outcome::Interrupted { pending: *pending, running: running.clone() }
            }
        }
    }
}

impl Machine {
    /// Starts a run with an assessment that claimed no node. If there is anything to do, all nodes
    /// are checked again with a claim first, since operations of an earlier run may still be on
    /// their way. After a complete predecessor, that may leave out the workers without a step.
    pub fn start(
        predecessor: Predecessor,
        target: Arc<Target>,
        term: Term,
        first: Assessment,
        now_ms: u64,
    ) -> (Self, Vec<Effect>) {
        // A refresh starts no operation.
        let mut no_operation = || OperationId(String::new());
        let mut turn = Turn::new(now_ms, 0, &mut no_operation);
        let (progress, interrupted) = (Progress::default(), false);
        let phase = Phase::Finished(RunEnd::Satisfied);
        let unclaimable = first
            .plan
            .warnings
            .iter()
            .filter_map(Warning::withheld)
            .filter(|(_, why)| why.kind == Blocked::CLOCK_OF_NODE);
        let unclaimable = unclaimable.map(|(node, why)| (node.clone(), why.clone())).collect();
        let mut machine = Self {
            target,
            term,
            phase,
            progress,
            interrupted,
            calls: 0,
            unclaimable,
            bystanders: None,
            last_observed: None,
        };
        if first.plan.is_complete() {
            machine.assessed(first, BTreeSet::new(), &mut turn);
        } else {
            let mut expected = survey::answering(&first.observed);
            expected.retain(|node| !machine.unclaimable.contains_key(node));
            // The old facts of a bystander would look as if it had accepted the claim.
            if predecessor == Predecessor::Complete && machine.unclaimable.is_empty() {
                machine.bystanders = Bystanders::of(&machine.target, first).map(Arc::new);
            }
            machine.refresh(expected, &mut turn);
        }
        machine.calls = turn.calls;
        (machine, turn.effects)
    }

    /// Handles an input, and returns what to do next, in this order. `now_ms` is the time since the
    /// run started; `new_operation` returns unique ids.
    pub fn handle(
        &mut self,
        now_ms: u64,
        input: Input,
        new_operation: &mut dyn FnMut() -> OperationId,
    ) -> Vec<Effect> {
        let is_interrupt = matches!(input, Input::Interrupted);
        let was_interrupted = self.interrupted;
        self.interrupted |= is_interrupt;
        let mut turn = Turn::new(now_ms, self.calls, new_operation);
        match &mut self.phase {
            Phase::Refreshing(_) if is_interrupt && was_interrupted => {
                let pending = self.progress.before.as_ref().map_or(0, Vec::len);
                let running = Vec::new();
                self.phase = Phase::Finished(RunEnd::Interrupted { pending, running });
            }
            Phase::Refreshing(refresh) => {
                if is_interrupt {
                    turn.record(RunEvent::Interrupted);
                }
                if let Some(result) = refresh.handle(input, self.interrupted, &mut turn) {
                    let answering = refresh.take_answering();
                    self.refreshed(result, answering, &mut turn);
                }
            }
            Phase::Executing(round) => {
                let end = round.handle(input, &mut turn);
                self.round_over(end, &mut turn);
            }
            Phase::Finished(_) => {}
        }
        self.calls = turn.calls;
        turn.effects
    }

    /// Returns the time, in milliseconds since the run started, at which it needs an
    /// `Input::TimePassed`.
    pub fn wake_at(&self) -> Option<u64> {
        match &self.phase {
            Phase::Refreshing(refresh) => refresh.wake_at(),
            Phase::Executing(round) => round.wake_at(),
            Phase::Finished(_) => None,
        }
    }

    /// Returns how the run ended; `None` while it is active.
    pub fn end(&self) -> Option<&RunEnd> {
        match &self.phase {
            Phase::Finished(end) => Some(end),
            Phase::Refreshing(_) | Phase::Executing(_) => None,
        }
    }

    /// Returns the newest facts of a run that has satisfied every step.
    pub(crate) fn into_observed(self) -> Option<Observed> {
        self.last_observed
    }

    fn refreshed(
        &mut self,
        result: RefreshResult,
        answering: BTreeSet<NodeName>,
        turn: &mut Turn<'_>,
    ) {
        let needs_all = self.bystanders.as_ref().is_some_and(|bystanders| match &result {
            RefreshResult::Assessed(now) => !bystanders.permit(&self.target.spec, now),
            // Their outdated facts may be the reason.
            RefreshResult::Blocked(_) => true,
            RefreshResult::Superseded { .. } => false,
        });
        if needs_all {
            tracing::debug!("claiming all nodes: the plan may concern the other workers now");
            self.bystanders = None;
            return self.refresh(answering, turn);
        }
        match result {
            RefreshResult::Superseded { node, by } => {
                self.phase = Phase::Finished(RunEnd::Superseded { node, by });
            }
            RefreshResult::Blocked(error) => self.phase = Phase::Finished(RunEnd::Blocked(error)),
            RefreshResult::Assessed(assessment) => self.assessed(*assessment, answering, turn),
        }
    }

    fn assessed(
        &mut self,
        assessment: Assessment,
        answering: BTreeSet<NodeName>,
        turn: &mut Turn<'_>,
    ) {
        let Assessment { observed, mut plan } = assessment;
        let of_later_rounds = self.target.planner.later_steps(&self.target.spec, &observed, &plan);
        let later_steps = stop_each_once(&mut plan) + of_later_rounds;
        let stage = self.target.planner.stage(&self.target.spec, &observed);
        let outlook = Outlook { later_steps, stage };
        let unreachable = survey::unreachable(&observed, |_| true);
        let (pending, blocked) = (planned(&plan), blocked_steps(&plan));
        turn.record(RunEvent::Planned { pending, blocked: blocked.clone(), unreachable });
        if outlook != Outlook::default() && !plan.is_complete() {
            turn.record(RunEvent::Outlook(outlook));
        }
        self.unclaimable.retain(|node, _| observed.facts(node).is_none());
        let is_idle = plan.steps.is_empty() && plan.under_way.is_empty();
        let end = if plan.is_complete() {
            self.last_observed = Some(observed);
            Some(RunEnd::Satisfied)
        } else if is_idle && !self.unclaimable.is_empty() {
            Some(RunEnd::Blocked(Blocked::Withheld(self.unclaimable.values().cloned().collect())))
        } else if !self.progress.is_made(&plan) {
            let pending = plan.steps.iter().map(|pending| pending.step.id.clone()).collect();
            Some(RunEnd::Stalled { pending, blocked })
        } else if self.interrupted {
            Some(RunEnd::Interrupted { pending: plan.steps.len(), running: Vec::new() })
        } else {
            None
        };
        if let Some(end) = end {
            self.phase = Phase::Finished(end);
            return;
        }
        let (round, end) = Round::start(Arc::new(plan), self.term.clone(), answering, turn);
        self.phase = Phase::Executing(Box::new(round));
        self.round_over(end, turn);
    }

    /// Checks all nodes again after a round, unless a step failed.
    fn round_over(&mut self, end: Option<RoundEnd>, turn: &mut Turn<'_>) {
        let (Some(end), Phase::Executing(round)) = (end, &mut self.phase) else { return };
        round.hang_up(turn);
        self.phase = match end {
            RoundEnd::Run(end) => Phase::Finished(end),
            RoundEnd::Idle(ended) if ended.failed.is_empty() => {
                let expected = std::mem::take(&mut round.answering);
                return self.refresh(expected, turn);
            }
            RoundEnd::Idle(ended) => {
                Phase::Finished(RunEnd::Failed { ended, blocked: blocked_steps(round.plan()) })
            }
        };
    }

    /// Checks all nodes, and waits for those of `expected` that are unreachable.
    fn refresh(&mut self, expected: BTreeSet<NodeName>, turn: &mut Turn<'_>) {
        let (target, claim) = (Arc::clone(&self.target), Some(self.term.clone()));
        let refresh = Refresh::without(self.bystanders.clone(), target, claim, expected, turn);
        self.phase = Phase::Refreshing(Box::new(refresh));
    }
}

/// Detects that further rounds make no progress.
#[derive(Debug, Clone, Default)]
struct Progress {
    before: Option<Vec<StepId>>,
    stalled: u32,
}

impl Progress {
    /// One round may change nothing, because a lost node came back or its operation ended; a second
    /// one may not.
    fn is_made(&mut self, plan: &Plan) -> bool {
        if plan.steps.is_empty() && plan.under_way.is_empty() {
            return false;
        }
        let pending: Vec<StepId> =
            plan.steps.iter().map(|pending| pending.step.id.clone()).collect();
        let same = self.before.as_ref() == Some(&pending);
        self.stalled = if same { self.stalled + 1 } else { 0 };
        self.before = Some(pending);
        self.stalled < 2
    }
}

/// Returns a term higher than `ours`, the newest of the state folder, and than that of any node.
///
/// After the highest number, runs are ordered by their ids, which grow with time.
pub fn next_term(ours: u64, observed: &Observed, run: &RunId) -> Term {
    let newest = observed.all_facts().map(|facts| facts.term.number).fold(ours, u64::max);
    Term { number: newest.saturating_add(1), run: run.clone() }
}

fn planned(plan: &Plan) -> Vec<PlannedStep> {
    let planned = plan.steps.iter().map(|pending| PlannedStep {
        step: pending.step.id.clone(),
        doing: pending.step.goal.doing(),
        after: pending.step.after.clone(),
        group: pending.step.group.clone(),
    });
    planned.collect()
}

fn blocked_steps(plan: &Plan) -> Vec<StepId> {
    plan.blocked.iter().map(|blocked| blocked.step.clone()).collect()
}

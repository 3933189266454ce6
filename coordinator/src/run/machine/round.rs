//! Carries out one plan: performs what the engine dispatches, follows each operation, and reports
//! its result. Time limits, retries and Ctrl-C are handled here.

mod alarms;
mod awaited;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_proto::goal::Kind;
use quorate_proto::{Event, Finding, JoinMaterial, NodeName, OperationId, StepId, Term};

use self::alarms::{Alarm, Alarms};
use self::awaited::Awaited;
use super::RunEnd;
use super::attempt::{Attempt, Next, retry_reason};
use super::effect::{Call, Goals, Input, OperationRequest, Turn};
use crate::plan::{ConcurrencyGroup, DesiredSteps, Plan, Step};
use crate::run::RunEvent;
use crate::run::engine::{self, Dispatch, Engine};

/// Attempts at a step with transient failures: enough for a package database that is locked for
/// half a minute.
const ATTEMPTS: u32 = 3;
/// The pause before the second attempt; each further one is longer by the same amount.
const PAUSE_MS: u64 = 10_000;
/// A step is abandoned after this many times its expected duration.
const GRACE: u64 = 3;
/// Joins that would start later than this in a round get the bootstrap token of the next one.
const LAST_JOIN_MS: u64 = JoinMaterial::JOINS_START_WITHIN_MIN * 60_000;

/// How a round ended.
#[derive(Debug)]
pub(super) enum RoundEnd {
    /// The engine has no more to do.
    Idle(engine::Outcome),
    /// The run ends here.
    Run(RunEnd),
}

/// The execution of one plan. Steps are identified by their positions in it.
#[derive(Debug, Clone)]
pub(super) struct Round {
    plan: Arc<Plan>,
    term: Term,
    engine: Engine,
    attempts: BTreeMap<usize, Attempt>,
    retries: BTreeMap<usize, Retry>,
    awaited: BTreeMap<NodeName, Awaited>,
    /// The purpose of each pending call.
    callers: BTreeMap<Call, Caller>,
    alarms: Alarms,
    interrupted: bool,
    /// Why the run ends with this round, as soon as it does.
    end: Option<RunEnd>,
    /// The number of pending steps.
    pending: usize,
    /// Nodes that were reachable at the last refresh, and were not lost since.
    pub(super) answering: BTreeSet<NodeName>,
}

/// A step that is retried.
#[derive(Debug, Clone)]
struct Retry {
    number: u32,
    /// The result if there is no further attempt.
    ended: Event,
}

#[derive(Debug, Clone)]
enum Caller {
    Attempt(usize),
    Awaited(NodeName),
}

impl Round {
    /// Starts the first operations. `answering` are the reachable nodes.
    pub(super) fn start(
        plan: Arc<Plan>,
        term: Term,
        answering: BTreeSet<NodeName>,
        turn: &mut Turn<'_>,
    ) -> (Self, Option<RoundEnd>) {
        let (engine, dispatches) = Engine::start(&plan);
        let mut round = Self {
            pending: plan.steps.len(),
            plan,
            term,
            engine,
            attempts: BTreeMap::new(),
            retries: BTreeMap::new(),
            awaited: BTreeMap::new(),
            callers: BTreeMap::new(),
            alarms: Alarms::default(),
            interrupted: false,
            end: None,
            answering,
        };
        if round.plan.steps.iter().any(|it| it.step.goal.creates_token()) {
            round.alarms.insert(Alarm::TokenExpires, turn.now_ms + LAST_JOIN_MS);
        }
        round.dispatch(dispatches, turn);
        let end = round.end();
        (round, end)
    }

    /// Handles an input; returns how the round ended, once it has.
    pub(super) fn handle(&mut self, input: Input, turn: &mut Turn<'_>) -> Option<RoundEnd> {
        match input {
            Input::Interrupted => self.interrupt(turn),
            Input::TimePassed => {
                while let Some(alarm) = self.alarms.take_due(turn.now_ms) {
                    self.due(alarm, turn);
                }
            }
            Input::Event { call, event } => self.event(call, event, turn),
            Input::Described { call, answer } => match self.callers.remove(&call)? {
                Caller::Awaited(node) => self.polled(node, answer, turn),
                Caller::Attempt(at) => {
                    let attempt = self.attempts.get_mut(&at)?;
                    let next = match answer {
                        Ok(described) => attempt.described(*described.facts),
                        Err(error) => attempt.failed(error),
                    };
                    self.proceed(at, next, turn);
                }
            },
            Input::Checked { call, answer } => {
                let Caller::Attempt(at) = self.callers.remove(&call)? else { return None };
                let attempt = self.attempts.get_mut(&at)?;
                let next = match answer {
                    Ok(findings) => attempt.checked(&findings),
                    Err(error) => attempt.failed(error),
                };
                self.proceed(at, next, turn);
            }
            Input::Closed { call, result } => {
                let Caller::Attempt(at) = self.callers.remove(&call)? else { return None };
                let next = self.attempts.get_mut(&at)?.closed(result);
                self.proceed(at, next, turn);
            }
        }
        self.end()
    }

    pub(super) fn wake_at(&self) -> Option<u64> {
        self.alarms.next_ms()
    }

    pub(super) fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Closes all event streams.
    pub(super) fn hang_up(&self, turn: &mut Turn<'_>) {
        self.callers.keys().for_each(|call| turn.hang_up(*call));
    }

    fn end(&mut self) -> Option<RoundEnd> {
        if let Some(end) = self.end.take() {
            return Some(RoundEnd::Run(end));
        }
        let outcome = self.engine.outcome()?;
        Some(if outcome.cancelled {
            RoundEnd::Run(self.interrupted_end())
        } else {
            RoundEnd::Idle(outcome)
        })
    }

    /// Returns the result after Ctrl-C: running operations continue on their nodes.
    fn interrupted_end(&self) -> RunEnd {
        let running = self.attempts.keys().filter_map(|at| self.step(*at));
        let mut running: Vec<StepId> = running.map(|step| step.id.clone()).collect();
        running.sort();
        RunEnd::Interrupted { pending: self.pending, running }
    }

    fn feed(&mut self, input: engine::Input, turn: &mut Turn<'_>) {
        let dispatches = self.engine.handle(input);
        self.dispatch(dispatches, turn);
    }

    /// Records all operations, then sends them.
    fn dispatch(&mut self, dispatches: Vec<Dispatch>, turn: &mut Turn<'_>) {
        let mut begun = Vec::new();
        for dispatch in dispatches {
            match dispatch {
                Dispatch::Ensure { step } => {
                    let at = self.engine.find(&step);
                    begun.extend(at.filter(|at| self.begin(*at, 1, turn)));
                }
                Dispatch::Attach { step, operation } => {
                    begun.extend(self.attach(&step, operation, turn));
                }
                Dispatch::Await { node, operation } => self.wait(node, operation, turn),
            }
        }
        for at in begun {
            self.proceed(at, Next::Send, turn);
        }
    }

    /// Starts a new attempt; returns `false` if the step is unknown.
    fn begin(&mut self, at: usize, number: u32, turn: &mut Turn<'_>) -> bool {
        let Some(step) = self.step(at) else { return false };
        let goal = step.goal.kind();
        let operation = turn.new_operation();
        turn.record(RunEvent::Dispatched {
            step: step.id.clone(),
            operation: operation.clone(),
            doing: step.goal.doing(),
            done: step.goal.done(),
        });
        self.follow(at, Attempt::new(operation, goal, number, turn.now_ms));
        true
    }

    fn attach(
        &mut self,
        id: &StepId,
        operation: OperationId,
        turn: &mut Turn<'_>,
    ) -> Option<usize> {
        let at = self.engine.find(id)?;
        let (goal, doing) = self.step(at).map(|step| (step.goal.kind(), step.goal.doing()))?;
        let by = self.plan.under_way.get(&id.node).map(|known| known.term.clone());
        let (step, followed) = (id.clone(), operation.clone());
        turn.record(RunEvent::Followed { step, operation: followed, by, doing });
        let mut attempt = Attempt::new(operation, goal, 1, turn.now_ms);
        attempt.foreign = true;
        self.follow(at, attempt);
        Some(at)
    }

    fn follow(&mut self, at: usize, attempt: Attempt) {
        let overdue_ms = attempt.since_ms.saturating_add(self.deadline_ms(at));
        self.attempts.insert(at, attempt);
        self.alarms.insert(Alarm::Overdue(at), overdue_ms);
    }

    fn deadline_ms(&self, at: usize) -> u64 {
        self.step(at).map_or(0, |step| step.deadline_s.saturating_mul(1_000))
    }

    fn event(&mut self, call: Call, event: Event, turn: &mut Turn<'_>) {
        let Some(Caller::Attempt(at)) = self.callers.get(&call) else { return };
        let at = *at;
        if let Event::Ended { .. } = event {
            self.callers.remove(&call);
            self.proceed(at, Next::Ended(event), turn);
        } else if let Some(step) = self.step(at) {
            let advances = matches!(event, Event::Activity(_)) && step.goal.grows_with_cluster();
            turn.record(RunEvent::Progress { step: step.id.clone(), event });
            if advances && let Some(mut attempt) = self.attempts.remove(&at) {
                attempt.since_ms = turn.now_ms;
                attempt.overdue = false;
                self.follow(at, attempt);
            }
        }
    }

    fn proceed(&mut self, at: usize, next: Next, turn: &mut Turn<'_>) {
        let (Some(step), Some(attempt)) = (self.step(at), self.attempts.get(&at)) else { return };
        let id = step.id.clone();
        let call = match next {
            Next::Send => turn.send(OperationRequest {
                step: id,
                goal: step.goal.clone(),
                operation: attempt.operation.clone(),
                term: self.term.clone(),
            }),
            Next::Restart => {
                let number = attempt.number;
                if self.begin(at, number, turn) {
                    self.proceed(at, Next::Send, turn);
                }
                return;
            }
            Next::Describe => turn.describe(id.node, None),
            Next::Check => {
                let only = DesiredSteps { steps: vec![step.clone()], ..DesiredSteps::default() };
                turn.check(id.node, Goals::new(Arc::new(only), Arc::new([0])))
            }
            Next::Pause { ms, why } => {
                if attempt.is_news() {
                    turn.record(RunEvent::Disconnected { step: id, why });
                }
                self.alarms.insert(Alarm::Ask(at), turn.now_ms + ms);
                return;
            }
            Next::Ended(event) => return self.ended(at, event, turn),
            Next::Lost(why) => {
                self.close(at);
                return self.lost(id, why, turn);
            }
            Next::Busy { operation, goal } => {
                self.close(at);
                let why = format!("the node is running {goal}");
                turn.record(RunEvent::Postponed { step: id.clone(), why });
                return self.feed(engine::Input::Busy { step: id, operation, goal }, turn);
            }
            Next::Superseded(by) => {
                self.end = Some(RunEnd::Superseded { node: id.node, by });
                return;
            }
        };
        self.callers.insert(call, Caller::Attempt(at));
    }

    fn close(&mut self, at: usize) -> Option<Attempt> {
        self.alarms.remove(&Alarm::Overdue(at));
        self.attempts.remove(&at)
    }

    fn lost(&mut self, step: StepId, why: String, turn: &mut Turn<'_>) {
        let node = step.node.clone();
        self.answering.remove(&node);
        turn.record(RunEvent::Lost { step, why });
        self.feed(engine::Input::Lost { node }, turn);
    }

    /// Retries, or reports the last attempt to the engine.
    fn ended(&mut self, at: usize, ended: Event, turn: &mut Turn<'_>) {
        let number = self.close(at).map_or(1, |attempt| attempt.number);
        let again = retry_reason(&ended).filter(|_| number < ATTEMPTS && !self.interrupted);
        if let (Some(why), Some(step)) = (again, self.step(at)) {
            let step = step.id.clone();
            self.retries.insert(at, Retry { number: number + 1, ended });
            self.alarms.insert(Alarm::Retry(at), turn.now_ms + PAUSE_MS * u64::from(number));
            return turn.record(RunEvent::Retrying { step, attempt: number + 1, why });
        }
        self.finish(at, ended, turn);
    }

    fn finish(&mut self, at: usize, ended: Event, turn: &mut Turn<'_>) {
        let Some(step) = self.step(at).map(|step| step.id.clone()) else { return };
        let finding = match &ended {
            Event::Ended { finding, .. } => finding.clone(),
            Event::Started { .. } | Event::Activity(_) | Event::Output { .. } => {
                Finding::Unknown { why: "the operation did not end".to_owned() }
            }
        };
        self.pending -= usize::from(finding.is_satisfied());
        turn.record(RunEvent::Progress { step: step.clone(), event: ended });
        self.feed(engine::Input::Ended { step, finding }, turn);
    }

    fn interrupt(&mut self, turn: &mut Turn<'_>) {
        if std::mem::replace(&mut self.interrupted, true) {
            self.end = Some(self.interrupted_end());
            return;
        }
        turn.record(RunEvent::Interrupted);
        self.feed(engine::Input::Cancel, turn);
        for (at, retry) in std::mem::take(&mut self.retries) {
            self.alarms.remove(&Alarm::Retry(at));
            self.finish(at, retry.ended, turn);
        }
    }

    fn due(&mut self, alarm: Alarm, turn: &mut Turn<'_>) {
        match alarm {
            Alarm::Overdue(at) => self.overdue(at, turn),
            Alarm::Ask(at) => self.proceed(at, Next::Describe, turn),
            Alarm::Retry(at) => {
                let number = self.retries.remove(&at).map(|retry| retry.number);
                if number.is_some_and(|number| self.begin(at, number, turn)) {
                    // The goal may be satisfied by now.
                    self.proceed(at, Next::Describe, turn);
                }
            }
            Alarm::Poll(node) => self.poll(node, turn),
            Alarm::TokenExpires => {
                let steps = self.plan.steps.iter().enumerate();
                let joins = steps.filter(|(_, it)| presents_token(&it.step)).map(|(at, _)| at);
                let dispatches = self.engine.postpone(joins);
                self.dispatch(dispatches, turn);
            }
        }
    }

    fn overdue(&mut self, at: usize, turn: &mut Turn<'_>) {
        let deadline_ms = self.deadline_ms(at);
        let Some(step) = self.step(at).map(|step| step.id.clone()) else { return };
        let Some(attempt) = self.attempts.get_mut(&at) else { return };
        if std::mem::replace(&mut attempt.overdue, true) {
            return self.feed(engine::Input::TimedOut { step }, turn);
        }
        let last_ms = attempt.since_ms.saturating_add(deadline_ms.saturating_mul(GRACE));
        self.alarms.insert(Alarm::Overdue(at), last_ms);
        turn.record(RunEvent::Overdue { step, seconds: deadline_ms / 1_000 });
    }

    fn step(&self, at: usize) -> Option<&Step> {
        self.plan.steps.get(at).map(|pending| &pending.step)
    }
}

/// Returns whether a step may present the bootstrap token to an API server, late in a round. The
/// restart of a kubelet that has its certificate does not.
fn presents_token(step: &Step) -> bool {
    step.goal.kind() == Kind::KubeletCertificate
        || matches!(step.group, ConcurrencyGroup::WorkerJoins { .. })
}

#[cfg(test)]
mod tests;

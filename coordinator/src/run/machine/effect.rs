//! Inputs and effects of a machine.

use std::sync::Arc;

use quorate_proto::{Event, Finding, Goal, NodeName, OperationId, StepId, Term};

use crate::fleet::FleetError;
use crate::plan::{DesiredSteps, Observation, Step};
use crate::run::RunEvent;

/// Identifies a call to a node; its answers carry the same id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Call(u64);

/// An input. Answers to calls that are no longer awaited are ignored.
#[derive(Debug, Clone)]
pub enum Input {
    /// The answer to `Effect::Describe`.
    Described { call: Call, answer: Result<Observation, FleetError> },
    /// The answer to `Effect::Check`.
    Checked { call: Call, answer: Result<Vec<Finding>, FleetError> },
    /// An event of the operation of `Effect::Send`, without secrets.
    Event { call: Call, event: Event },
    /// The event stream of `Effect::Send` has ended or failed.
    Closed { call: Call, result: Result<(), FleetError> },
    /// Ctrl-C.
    Interrupted,
    /// `Machine::wake_at` has passed.
    TimePassed,
}

/// What to do next.
#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "most effects are records")]
pub enum Effect {
    /// Request the facts of a node. After a claim the node rejects older terms.
    Describe { call: Call, node: NodeName, claim: Option<Term> },
    /// Check goals on a node.
    Check { call: Call, node: NodeName, goals: Goals },
    /// Start an operation, or attach to it. All previous records must be stored before.
    Send { call: Call, order: Box<OperationRequest> },
    /// Stop listening to a stream; the operation continues.
    HangUp { call: Call },
    /// Store and show this event. If that fails, the run must stop.
    Record(RunEvent),
}

/// An operation without its secrets.
#[derive(Debug, Clone)]
pub struct OperationRequest {
    pub step: StepId,
    pub goal: Goal,
    pub operation: OperationId,
    pub term: Term,
}

/// Goals of one node, by reference: each may contain all settings of a cluster.
#[derive(Debug, Clone)]
pub struct Goals {
    desired: Arc<DesiredSteps>,
    /// The positions of their steps.
    at: Arc<[usize]>,
}

impl Goals {
    pub(super) fn new(desired: Arc<DesiredSteps>, at: Arc<[usize]>) -> Self {
        Self { desired, at }
    }

    /// Returns the steps with these goals, in order.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.at.iter().filter_map(|at| self.desired.steps.get(*at))
    }
}

/// The time of an input, and the effects that it causes.
pub struct Turn<'a> {
    pub(super) now_ms: u64,
    /// The number of calls so far.
    pub calls: u64,
    new_operation: &'a mut dyn FnMut() -> OperationId,
    pub effects: Vec<Effect>,
}

impl<'a> Turn<'a> {
    /// Creates a turn after so many calls.
    pub fn new(now_ms: u64, calls: u64, new_operation: &'a mut dyn FnMut() -> OperationId) -> Self {
        Self { now_ms, calls, new_operation, effects: Vec::new() }
    }

    pub(super) fn new_operation(&mut self) -> OperationId {
        (self.new_operation)()
    }

    pub(super) fn record(&mut self, event: RunEvent) {
        self.effects.push(Effect::Record(event));
    }

    pub(super) fn describe(&mut self, node: NodeName, claim: Option<Term>) -> Call {
        let call = self.call();
        self.effects.push(Effect::Describe { call, node, claim });
        call
    }

    pub(super) fn check(&mut self, node: NodeName, goals: Goals) -> Call {
        let call = self.call();
        self.effects.push(Effect::Check { call, node, goals });
        call
    }

    pub(super) fn send(&mut self, order: OperationRequest) -> Call {
        let call = self.call();
        self.effects.push(Effect::Send { call, order: Box::new(order) });
        call
    }

    pub(super) fn hang_up(&mut self, call: Call) {
        self.effects.push(Effect::HangUp { call });
    }

    fn call(&mut self) -> Call {
        self.calls += 1;
        Call(self.calls)
    }
}

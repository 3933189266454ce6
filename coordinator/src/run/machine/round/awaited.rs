//! Operations of other runs: their nodes are polled until they have ended.

use quorate_proto::{NodeName, OperationId, StepId, UnderWay};

use super::{Alarm, Caller, Round};
use crate::fleet::FleetError;
use crate::plan::Observation;
use crate::run::RunEvent;
use crate::run::engine;
use crate::run::machine::attempt::Backoff;
use crate::run::machine::effect::Turn;

/// The pause between two polls of a node.
const POLL_MS: u64 = 1_000;

/// An operation of another run.
#[derive(Debug, Clone)]
pub(super) struct Awaited {
    step: StepId,
    operation: OperationId,
    backoff: Backoff,
}

impl Round {
    /// Follows an operation until it has ended.
    pub(super) fn wait(&mut self, node: NodeName, operation: OperationId, turn: &mut Turn<'_>) {
        let is_it = |known: &&UnderWay| known.operation == operation;
        let planned = self.plan.under_way.get(&node).filter(is_it);
        let goal = planned.map_or_else(|| "another operation".into(), |known| known.goal.clone());
        let doing = goal.doing();
        let by = planned.map(|known| known.term.clone());
        let step = StepId { node: node.clone(), goal };
        let (recorded, followed) = (step.clone(), operation.clone());
        turn.record(RunEvent::Followed { step: recorded, operation: followed, by, doing });
        let backoff = Backoff::during(step.goal.kind());
        let awaited = Awaited { step, operation, backoff };
        self.awaited.insert(node.clone(), awaited);
        self.poll(node, turn);
    }

    pub(super) fn poll(&mut self, node: NodeName, turn: &mut Turn<'_>) {
        let call = turn.describe(node.clone(), None);
        self.callers.insert(call, Caller::Awaited(node));
    }

    /// Handles the answer of a polled node.
    pub(super) fn polled(
        &mut self,
        node: NodeName,
        answer: Result<Observation, FleetError>,
        turn: &mut Turn<'_>,
    ) {
        let Some(awaited) = self.awaited.get_mut(&node) else { return };
        let pause_ms = match &answer {
            Ok(described) => {
                awaited.backoff.reset();
                let now = described.facts.under_way.as_ref();
                now.filter(|now| now.operation == awaited.operation).map(|_| POLL_MS)
            }
            Err(_) => awaited.backoff.next(),
        };
        if let Some(pause_ms) = pause_ms {
            self.alarms.insert(Alarm::Poll(node), turn.now_ms + pause_ms);
            return;
        }
        let step = awaited.step.clone();
        self.awaited.remove(&node);
        match answer {
            Ok(_) => {
                turn.record(RunEvent::Freed { step });
                self.feed(engine::Input::Freed { node }, turn);
            }
            Err(error) => self.lost(step, error.why(), turn),
        }
    }
}

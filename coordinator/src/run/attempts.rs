//! When each node worked on which step in a run, and which of these decided its duration.

use std::collections::BTreeMap;

use quorate_proto::{Event, NodeName, StepId};

use super::{RunEvent, Stamped};

/// The operations of a run, derived from its events.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// Oldest first.
    pub(crate) of_nodes: BTreeMap<NodeName, Vec<Attempt>>,
    last_ended: Option<Place>,
}

/// A node, and the position among its attempts.
type Place = (NodeName, usize);

/// One operation of a node. Times are milliseconds since the start of the run.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) step: StepId,
    pub(crate) doing: String,
    pub(crate) from_ms: u64,
    /// `None` while it is running.
    pub(crate) end: Option<End>,
    /// The attempt for whose end it has waited.
    after: Option<Place>,
}

#[derive(Debug)]
pub(crate) struct End {
    pub(crate) at_ms: u64,
    pub(crate) how: Ending,
    pub(crate) why: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    Done,
    Failed,
    Retried,
    Postponed,
    Lost,
    /// It belonged to another run.
    Freed,
    Unknown,
}

impl Attempts {
    /// Adds the next event.
    pub(crate) fn fold(&mut self, Stamped { at_ms, event, .. }: &Stamped) {
        if let Some((step, how, why)) = ending(event) {
            self.end(&step.node, End { at_ms: *at_ms, how, why: why.to_owned() });
        } else if let RunEvent::Dispatched { step, doing, .. }
        | RunEvent::Followed { step, doing, .. } = event
        {
            self.end(&step.node, End { at_ms: *at_ms, how: Ending::Unknown, why: String::new() });
            let own = self.of_nodes.entry(step.node.clone()).or_default();
            // The engine starts a step at the very event that has ended its last obstacle. Only a
            // repetition waits for a timer.
            let repeats = own.last().is_some_and(|it| it.step == *step);
            let after = if repeats {
                Some((step.node.clone(), own.len() - 1))
            } else {
                self.last_ended.clone()
            };
            let (step, doing) = (step.clone(), doing.clone());
            own.push(Attempt { step, doing, from_ms: *at_ms, end: None, after });
        }
    }

    fn end(&mut self, node: &NodeName, end: End) {
        let Some(own) = self.of_nodes.get_mut(node) else { return };
        if let Some(attempt) = own.last_mut().filter(|it| it.end.is_none()) {
            attempt.end = Some(end);
            self.last_ended = Some((node.clone(), own.len() - 1));
        }
    }

    /// Returns the chain of attempts of which each has waited for the one before, up to the last
    /// one that has ended. A run is only shorter if one of these is.
    pub(crate) fn critical_path(&self) -> Vec<&Attempt> {
        let at =
            |place: Option<&Place>| place.and_then(|(node, at)| self.of_nodes.get(node)?.get(*at));
        let path = std::iter::successors(at(self.last_ended.as_ref()), |it| at(it.after.as_ref()));
        let mut path = Vec::from_iter(path);
        path.reverse();
        path
    }
}

/// Returns the step whose attempt an event ends, with the reason.
fn ending(event: &RunEvent) -> Option<(&StepId, Ending, &str)> {
    if let RunEvent::Progress { step, event: Event::Ended { finding, failure } } = event {
        let why = failure.as_ref().and_then(|it| it.causes.last()).map_or("", String::as_str);
        Some(if finding.is_satisfied() {
            (step, Ending::Done, "")
        } else {
            (step, Ending::Failed, why)
        })
    } else if let RunEvent::Retrying { step, why, .. } = event {
        Some((step, Ending::Retried, why))
    } else if let RunEvent::Postponed { step, why } = event {
        Some((step, Ending::Postponed, why))
    } else if let RunEvent::Lost { step, why } = event {
        Some((step, Ending::Lost, why))
    } else if let RunEvent::Freed { step } = event {
        Some((step, Ending::Freed, "it belonged to another run"))
    } else {
        None
    }
}

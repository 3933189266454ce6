//! The steps of each node in a run, derived from its events.

use std::collections::BTreeMap;

use quorate_proto::{NodeName, StepId};

use super::parts::{Badge, Tone, clean, share, wide};
use crate::procedure::Title;
use crate::run::attempts::{Attempts, Ending};
use crate::run::{Completion, Fate, Outcome, PastRun, RunEvent, RunState, short};
use crate::spec::first_few;
use crate::store::{StoredEvent, StoredRun};

pub(super) struct Timeline {
    pub(super) run: PastRun,
    /// The number of the last event that it contains.
    pub(super) seq: u64,
    pub(super) attempts: Attempts,
    /// The steps of each node in the newest plan, and whether an unreachable node blocks them.
    pub(super) planned: BTreeMap<NodeName, Vec<(StepId, bool)>>,
    pub(super) notes: Vec<String>,
}

/// A run in a list.
#[derive(Clone)]
pub(super) struct Summary {
    pub(super) id: String,
    pub(super) short: String,
    /// The command that a person has typed.
    pub(super) command: String,
    /// It identifies that command.
    pub(super) first_run: String,
    /// Whether the command is known to need a further run.
    pub(super) has_successor: bool,
    /// Such as "to remove cp-3"; empty if the command says all.
    pub(super) purpose: String,
    pub(super) result: Badge,
    pub(super) started_ms: u64,
    pub(super) took_ms: u64,
    pub(super) done: usize,
    pub(super) completion: Completion,
    pub(super) failed: usize,
    /// The running operations, each with its node.
    pub(super) doing: Vec<String>,
}

impl Summary {
    /// Returns the width of the command's progress bar.
    pub(super) fn meter(&self) -> String {
        meter(self.completion.percent)
    }

    /// Combines the runs of a command, newest first. `is_active` is whether it still holds the lock.
    pub(super) fn of_command(runs: &[Self], is_active: bool) -> Option<Self> {
        let (newest, oldest) = (runs.first()?, runs.last()?);
        let mut purposes = Vec::from_iter(runs.iter().rev().map(|run| run.purpose.clone()));
        purposes.retain(|purpose| !purpose.is_empty());
        purposes.dedup();
        let result = if is_active {
            Badge { tone: Tone::Busy, word: "Running" }
        } else if newest.has_successor && newest.result.tone == Tone::Good {
            Badge { tone: Tone::Warn, word: "Incomplete" }
        } else {
            newest.result
        };
        Some(Self {
            purpose: first_few(&purposes, 3),
            result,
            started_ms: oldest.started_ms,
            took_ms: newest.started_ms.saturating_sub(oldest.started_ms) + newest.took_ms,
            done: runs.iter().map(|run| run.done).sum(),
            failed: runs.iter().map(|run| run.failed).sum(),
            ..newest.clone()
        })
    }
}

/// Returns the width of a progress bar.
pub(super) fn meter(percent: usize) -> String {
    share(wide(percent), 100)
}

impl Timeline {
    pub(super) fn new(stored: StoredRun) -> Self {
        let run = PastRun { stored, state: RunState::default(), fate: Fate::Aborted };
        Self {
            run,
            seq: 0,
            attempts: Attempts::default(),
            planned: BTreeMap::new(),
            notes: Vec::new(),
        }
    }

    /// Adds the next events; those of another version are ignored.
    pub(super) fn extend(&mut self, events: &[StoredEvent]) {
        for stamped in events.iter().filter_map(StoredEvent::read) {
            self.run.state.fold(&stamped);
            self.attempts.fold(&stamped);
            self.fold(stamped.event);
        }
        self.seq = events.last().map_or(self.seq, |event| event.seq);
    }

    fn fold(&mut self, event: RunEvent) {
        if let RunEvent::Planned { pending, blocked, .. } = event {
            self.planned.clear();
            let pending = pending.into_iter().map(|planned| (planned.step, false));
            for (step, is_blocked) in pending.chain(blocked.into_iter().map(|step| (step, true))) {
                self.planned.entry(step.node.clone()).or_default().push((step, is_blocked));
            }
        } else if let RunEvent::Note { node, text } = event {
            self.notes.push(node.map(|node| format!("{node}: ")).unwrap_or_default() + &text);
        }
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(self.run.fate, Fate::Running { .. })
    }

    pub(super) fn summary(&self, now_ms: u64) -> Summary {
        let PastRun { stored, state, fate } = &self.run;
        let (tone, word) = match (fate, &stored.outcome) {
            (Fate::Running { .. }, _) => (Tone::Busy, "Running"),
            (Fate::Aborted, _) => (Tone::Warn, "Aborted"),
            (Fate::Ended, Some(Outcome::Satisfied)) => (Tone::Good, "Complete"),
            (Fate::Ended, Some(Outcome::Failed { .. })) => (Tone::Bad, "Failed"),
            (Fate::Ended, Some(Outcome::Blocked { .. })) => (Tone::Warn, "Blocked"),
            (Fate::Ended, Some(Outcome::Superseded { .. })) => (Tone::Warn, "Superseded"),
            (Fate::Ended, Some(Outcome::Interrupted { .. })) => (Tone::Warn, "Interrupted"),
            (Fate::Ended, None) => (Tone::Unknown, "Unknown"),
        };
        let doing = state.nodes.iter().filter(|_| self.is_running());
        let doing =
            doing.filter_map(|(node, it)| Some(format!("{node}: {}", it.doing.as_ref()?.doing)));
        let part = state.title.part.as_ref();
        Summary {
            id: stored.id.0.clone(),
            short: short(&stored.id).to_owned(),
            command: clean(state.title.whole_command()),
            first_run: part.map_or(&stored.id, |part| &part.first_run).0.clone(),
            has_successor: part.is_some_and(|part| part.of.is_some_and(|of| part.number < of)),
            purpose: clean(beside_command(&state.title)),
            result: Badge { tone, word },
            started_ms: stored.started_ms,
            took_ms: self.run.took_ms(now_ms),
            done: state.done,
            completion: state.completion(),
            failed: state.failed.len(),
            doing: doing.collect(),
        }
    }
}

/// Returns the purpose of a run without the words that its command has.
fn beside_command(title: &Title) -> &str {
    let purpose = title.description().unwrap_or_default();
    let action = purpose.strip_prefix("to ").unwrap_or(purpose);
    let (verb, rest) = action.split_once(' ').unwrap_or((action, ""));
    if title.command.ends_with(action) {
        ""
    } else if rest.starts_with("to ") && title.command.split(' ').any(|word| word == verb) {
        rest
    } else {
        purpose
    }
}

impl From<Ending> for Badge {
    fn from(ending: Ending) -> Self {
        let (tone, word) = match ending {
            Ending::Done => (Tone::Good, "Done"),
            Ending::Failed => (Tone::Bad, "Failed"),
            Ending::Retried => (Tone::Warn, "Retried"),
            Ending::Postponed => (Tone::Warn, "Postponed"),
            Ending::Lost => (Tone::Bad, "Lost"),
            Ending::Freed => (Tone::Unknown, "Ended"),
            Ending::Unknown => return Self::UNKNOWN,
        };
        Self { tone, word }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn purpose_does_not_repeat_the_command() {
        for (command, purpose, shown) in [
            ("quorate upgrade", "to upgrade to v1.35.4", "to v1.35.4"),
            ("quorate node drain w-1", "to drain w-1", ""),
            ("quorate apply", "to join w-1", "to join w-1"),
        ] {
            let (command, purpose) = (command.to_owned(), Some(purpose.to_owned()));
            assert_eq!(beside_command(&Title { command, purpose, ..Title::default() }), shown);
        }
    }
}

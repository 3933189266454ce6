//! How far a command has come, for the terminal and the dashboard.

use std::fmt;

use crate::procedure::Stage;
use crate::spec::plural;

/// The progress of the whole command, and the steps of the present run or stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Completion {
    /// It never decreases, and stays below 100.
    pub(crate) percent: usize,
    /// The run's number and that of all runs, if the command has several.
    pub(super) run: Option<(usize, Option<usize>)>,
    pub(super) stage: Option<Stage>,
    pub(super) done: usize,
    pub(super) all: usize,
}

impl Completion {
    /// Returns the completed part of the run as a numerator and a denominator. All stages weigh the
    /// same.
    pub(super) fn fraction(self) -> (usize, usize) {
        let Some(Stage { number, of }) = self.stage else { return (self.done, self.all) };
        let all = self.all.max(1);
        (number.saturating_sub(1) * all + self.done, of * all)
    }

    /// Returns the number of known steps that are left.
    pub(crate) fn pending(self) -> usize {
        self.all - self.done
    }
}

impl fmt::Display for Completion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.run {
            Some((number, Some(of))) => write!(formatter, "run {number} of {of}, ")?,
            Some((number, None)) => write!(formatter, "run {number}, ")?,
            None => {}
        }
        if let Some(Stage { number, of }) = self.stage {
            write!(formatter, "stage {number} of {of}, ")?;
        }
        if self.all == 0 {
            return formatter.write_str("no pending steps");
        }
        write!(formatter, "{} of {}", self.done, plural(self.all, "step"))
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::goal::Kind;
    use quorate_proto::{Event, Finding, StepId};

    use super::*;
    use crate::plan::ConcurrencyGroup;
    use crate::run::{Outlook, PlannedStep, RunEvent, RunState, Stamped};

    /// Plans a step on each of some workers, and completes the first ones.
    fn round(state: &mut RunState, (done, all): (usize, usize), outlook: Option<Outlook>) {
        let step = |at| StepId::new(&format!("worker-{at}").parse().unwrap(), Kind::KubeletStarted);
        let planned = |at| PlannedStep {
            step: step(at),
            doing: String::new(),
            after: Vec::new(),
            group: ConcurrencyGroup::Unlimited,
        };
        let pending = (0..all).map(planned).collect();
        let mut events = vec![RunEvent::Planned { pending, blocked: vec![], unreachable: vec![] }];
        events.extend(outlook.map(RunEvent::Outlook));
        let event = Event::Ended { finding: Finding::Satisfied, failure: None };
        events.extend(
            (0..done).map(|at| RunEvent::Progress { step: step(at), event: event.clone() }),
        );
        for event in events {
            state.fold(&Stamped { seq: 0, at_ms: 0, event });
        }
    }

    #[test]
    fn steps_of_the_next_round_count_from_the_start() {
        let mut state = RunState::default();
        round(&mut state, (45, 45), Some(Outlook { later_steps: 25, stage: None }));
        assert_eq!(state.completion().to_string(), "45 of 70 steps");
        round(&mut state, (5, 25), None);
        assert_eq!(state.completion().to_string(), "50 of 70 steps");
    }

    #[test]
    fn unexpected_round_keeps_the_percentage() {
        let mut state = RunState::default();
        round(&mut state, (3, 4), None);
        assert_eq!(state.completion().percent, 71);
        round(&mut state, (1, 20), None);
        assert_eq!(state.completion().percent, 71);
        round(&mut state, (19, 19), None);
        assert_eq!(state.completion().percent, 95);
    }

    #[test]
    fn each_stage_counts_its_own_steps() {
        let stage = |number| Some(Outlook { later_steps: 0, stage: Some(Stage { number, of: 4 }) });
        let mut state = RunState::default();
        round(&mut state, (6, 6), stage(1));
        round(&mut state, (2, 2), stage(2));
        round(&mut state, (1, 4), stage(2));
        assert_eq!(state.completion().to_string(), "stage 2 of 4, 3 of 6 steps");
        assert_eq!(state.completion().fraction(), (9, 24));
    }
}

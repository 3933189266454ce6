//! The command that a person has typed, and the share of each of its runs in its progress.

use crate::procedure::{Part, Title};
use crate::run::driver::{ActiveCommand, LockHolder};

/// A command, which numbers its runs as they start.
pub(super) struct Command {
    pub(super) active: ActiveCommand,
    /// The number of all its runs; `None` if each run decides whether another one follows.
    runs: Option<usize>,
    started: usize,
    /// The progress at the end of the newest run.
    pub(super) percent: usize,
}

impl Command {
    /// Returns a command whose first run is that of this holder.
    pub(super) fn new(name: &str, runs: Option<usize>, holder: &LockHolder) -> Self {
        let active = ActiveCommand {
            name: name.to_owned(),
            first_run: holder.run.clone(),
            since_ms: holder.since_ms,
            doing: String::new(),
        };
        Self { active, runs, started: 0, percent: 0 }
    }

    /// Sets the number of runs that have not started yet.
    pub(super) fn expect(&mut self, runs: usize) {
        self.runs = Some(self.started + runs);
    }

    /// Raises that number, if it is known.
    pub(super) fn expect_at_least(&mut self, runs: usize) {
        self.runs = self.runs.map(|all| all.max(self.started + runs));
    }

    /// Adds a run to that number, if it is known.
    pub(super) fn add_run(&mut self) {
        self.runs = self.runs.map(|all| all + 1);
    }

    /// Returns whether a report for the whole command replaces those of its runs.
    pub(super) fn has_one_report(&self) -> bool {
        self.started > 0 && self.runs != Some(1)
    }

    /// Counts a run that starts, and returns its part; `None` if the run is the whole command.
    ///
    /// A run gets a share of the progress that is left, so the progress never decreases, also if
    /// more runs follow than were expected.
    pub(super) fn next_part(&mut self, title: &Title) -> Option<Part> {
        if self.started == 0 && title.command.starts_with(&self.active.name) {
            // It also has the arguments, such as the node.
            self.active.name.clone_from(&title.command);
        }
        self.expect_at_least(1);
        let sharing = self.runs.map_or(2, |all| all - self.started);
        let from_percent = self.percent;
        self.percent += (Part::LAST_PERCENT - from_percent) / sharing;
        self.started += 1;
        let is_whole = self.runs == Some(1) && self.active.name == title.command;
        (!is_whole).then(|| Part {
            command: self.active.name.clone(),
            first_run: self.active.first_run.clone(),
            number: self.started,
            of: self.runs,
            from_percent,
            to_percent: self.percent,
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::RunId;

    use super::*;

    #[test]
    fn unexpected_run_keeps_progress_increasing() {
        let holder = LockHolder { pid: 1, run: RunId("run-1".to_owned()), since_ms: 0 };
        let title = Title { command: "quorate backup now".to_owned(), ..Title::default() };
        for (runs, expected) in [(Some(2), [47, 95, 95]), (None, [47, 71, 83])] {
            let mut command = Command::new("quorate cluster shutdown", runs, &holder);
            let parts = [(); 3].map(|()| command.next_part(&title).unwrap());
            assert_eq!(parts.each_ref().map(|part| part.to_percent), expected);
            assert_eq!(parts[1].from_percent, parts[0].to_percent);
            assert!(parts.iter().all(|part| part.command == "quorate cluster shutdown"));
        }
    }
}

//! Stores and shows all events of a run, in order.
//!
//! An event is shown after it was stored, so everything on the screen survives a kill of this
//! process. Only records of operations wait for the disk: a commit takes 30 µs, a sync of the disk
//! milliseconds, and there are hundreds of events.

use quorate_proto::RunId;
use tokio::time::Instant;
use tracing::info;

use super::waits::Waits;
use crate::run::{Outcome, RunEvent, RunState, Stamped, View};
use crate::store::{Durability, Store, StoreError};

/// Records the events of one run.
pub(crate) struct Record<'a> {
    run: RunId,
    began: Instant,
    store: &'a mut Store,
    view: Box<dyn View>,
    state: RunState,
    next: u64,
    /// Events that are not stored yet.
    waiting: Vec<Stamped>,
    waits: Waits,
}

impl<'a> Record<'a> {
    /// Creates a record without events.
    pub(crate) fn new(
        run: RunId,
        began: Instant,
        store: &'a mut Store,
        view: Box<dyn View>,
    ) -> Self {
        let (state, waiting) = (RunState::default(), Vec::new());
        Self { run, began, store, view, state, next: 1, waiting, waits: Waits::default() }
    }

    /// Adds an event with its time. It is stored and shown by the next [`Self::flush`].
    pub(crate) fn push(&mut self, event: RunEvent) {
        log(&event);
        let stamped = Stamped { seq: self.next, at_ms: self.at_ms(), event };
        self.next += 1;
        self.waiting.push(stamped);
    }

    /// Stores all added events in one transaction, and shows them.
    pub(crate) fn flush(&mut self) -> Result<(), StoreError> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        let orders = self.waiting.iter().any(|stamped| is_order(&stamped.event));
        let durability = if orders { Durability::Machine } else { Durability::Process };
        self.store.append_events(&self.run, &self.waiting, durability)?;
        self.show();
        Ok(())
    }

    /// Returns the number of events that are not stored yet.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn state(&self) -> &RunState {
        &self.state
    }

    /// Updates elapsed times.
    pub(crate) fn tick(&mut self) {
        self.waits.log(&self.state);
        self.view.tick(&self.state, self.at_ms());
    }

    /// Stores the end of the run, and shows it.
    pub(crate) fn finish(&mut self, outcome: &Outcome, ended_ms: u64) -> Result<(), StoreError> {
        self.flush()?;
        // Includes the time since the last event.
        let account = self.state.account_until(self.at_ms());
        self.push(RunEvent::Finished { outcome: outcome.clone(), account });
        self.store.end_run(&self.run, &self.waiting, ended_ms, outcome)?;
        self.show();
        Ok(())
    }

    /// Leaves the terminal as it is.
    pub(crate) fn close(&mut self) {
        self.view.close();
    }

    fn show(&mut self) {
        for stamped in self.waiting.drain(..) {
            self.state.fold(&stamped);
            self.view.show(&self.state, &stamped);
        }
    }

    fn at_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// Logs the events of the run as a whole. Those of a step are logged in its span.
fn log(event: &RunEvent) {
    if let RunEvent::Started(started) = event {
        info!(cluster = %started.cluster, term = started.term, "started");
    } else if let RunEvent::Planned { pending, blocked, unreachable } = event {
        let (pending, blocked, unreachable) = (pending.len(), blocked.len(), unreachable.len());
        info!(pending, blocked, unreachable, "planned");
    } else if let RunEvent::Finished { outcome, account } = event {
        info!(?outcome, took_ms = account.total_ms, "finished");
    }
}

/// Whether an operation follows this event: another run may need it after a power failure.
fn is_order(event: &RunEvent) -> bool {
    matches!(event, RunEvent::Dispatched { .. } | RunEvent::Followed { .. })
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::process::{Command, Stdio};

    use quorate_proto::{Event, StepId};

    use super::*;
    use crate::store::{StoredEvent, StoredRun};

    /// The variable with the state folder of the process that the test kills.
    const FOLDER: &str = "QUORATE_TEST_RECORD";

    /// Prints each event as a line.
    struct Printed;

    impl View for Printed {
        fn show(&mut self, _state: &RunState, stamped: &Stamped) {
            let line = serde_json::to_string(stamped).unwrap();
            writeln!(std::io::stderr().lock(), "{line}").unwrap();
        }

        fn tick(&mut self, _state: &RunState, _at_ms: u64) {}

        fn close(&mut self) {}
    }

    fn begin(store: &mut Store) -> RunId {
        let run = RunId("run-1".to_owned());
        let (id, spec_sha256) = (run.clone(), String::new());
        let stored =
            StoredRun { id, term: 1, spec_sha256, started_ms: 1, ended_ms: None, outcome: None };
        store.begin_run(&stored).unwrap();
        run
    }

    fn output(line: u64) -> RunEvent {
        let step = StepId { node: "cp-1".try_into().unwrap(), goal: "packages".into() };
        RunEvent::Progress { step, event: Event::Output { line: format!("line {line}") } }
    }

    /// Not a test of its own: `shown_events_survive_a_kill` starts and kills it.
    #[test]
    fn endless_run_to_kill() {
        let Some(folder) = std::env::var_os(FOLDER) else { return };
        let mut store = Store::open(folder.as_ref()).unwrap();
        let run = begin(&mut store);
        let mut record = Record::new(run, Instant::now(), &mut store, Box::new(Printed));
        for line in 0..=u64::MAX {
            record.push(output(line));
            // Flushes after one to nine events.
            if line % 10 >= line / 10 % 10 {
                record.flush().unwrap();
            }
        }
    }

    #[test]
    fn shown_events_survive_a_kill() {
        let folder = tempfile::tempdir().unwrap();
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "run::driver::record::tests::endless_run_to_kill"])
            .arg("--nocapture")
            .env(FOLDER, folder.path())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut shown = BufReader::new(child.stderr.take().unwrap()).lines();
        let mut lines: Vec<String> = shown.by_ref().take(500).map(Result::unwrap).collect();
        child.kill().unwrap();
        child.wait().unwrap();
        // Lines that were in the pipe at the time of the kill had been shown.
        lines.extend(shown.map(Result::unwrap));
        let shown: Vec<Stamped> =
            lines.iter().filter_map(|line| serde_json::from_str(line).ok()).collect();
        assert!(shown.len() + 1 >= lines.len(), "only the last line may be cut off");
        let store = Store::open(folder.path()).unwrap();
        let stored = store.events(&store.newest_run().unwrap().unwrap().id).unwrap();
        let stored: Vec<Stamped> = stored.iter().filter_map(StoredEvent::read).collect();
        assert!(shown.len() >= 500 && stored.starts_with(&shown), "{}", shown.len());
    }

    #[test]
    fn unstored_events_are_not_shown() {
        let folder = tempfile::tempdir().unwrap();
        let mut store = Store::open(folder.path()).unwrap();
        // The store rejects events of an unknown run.
        let run = RunId("unknown".to_owned());
        let mut record = Record::new(run, Instant::now(), &mut store, Box::new(Unseen));
        record.push(output(1));
        assert!(matches!(record.flush(), Err(StoreError::Sqlite(_))));
        assert!(record.finish(&Outcome::Satisfied, 1).is_err());
    }

    struct Unseen;

    impl View for Unseen {
        fn show(&mut self, _state: &RunState, stamped: &Stamped) {
            panic!("shown: {stamped:?}");
        }

        fn tick(&mut self, _state: &RunState, _at_ms: u64) {}

        fn close(&mut self) {}
    }
}

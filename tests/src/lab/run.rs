//! One `quorate apply` as a separate process, whose events are read while it runs.

use std::collections::VecDeque;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use quorate::run::{Outcome, RunEvent, Stamped};
use quorate_proto::{Event, StepId};

use super::site::Lab;

/// Longest time without an event. Every step in the lab is faster.
const EVENT_TIMEOUT: Duration = Duration::from_secs(400);
/// Number of recent events in the message of a run that hangs.
const RECENT: usize = 30;

/// A running command.
pub struct Run {
    lab: Lab,
    child: Child,
    events: Receiver<Stamped>,
    recent: VecDeque<String>,
    outcome: Option<Outcome>,
    failures: Vec<String>,
}

/// The result of a run.
#[derive(Debug, Clone)]
pub struct RunEnd {
    /// The exit code; `None` if it was killed.
    pub code: Option<i32>,
    /// Reasons of a blocked plan, failures and error messages.
    pub messages: Vec<String>,
}

impl Run {
    /// Starts `quorate apply`, or another command with the same events.
    pub fn start(lab: &Lab, spec: &Path, args: &[&str]) -> Self {
        Self::spawn(lab, lab.quorate(spec, args))
    }

    /// Starts such a command with the environment that the caller has set.
    pub fn spawn(lab: &Lab, mut command: Command) -> Self {
        command.args(["--output", "json"]).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("quorate starts");
        let stdout = child.stdout.take().expect("its output is piped");
        let (sender, events) = channel();
        std::thread::spawn(move || read(stdout, &sender));
        let (recent, failures) = (VecDeque::new(), Vec::new());
        Self { lab: lab.clone(), child, events, recent, outcome: None, failures }
    }

    /// Returns the process ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) {
        self.child.kill().expect("a process of ours");
    }

    /// Returns the next event; `None` after the last one.
    ///
    /// # Panics
    /// If there is none for longer than a step may take.
    pub fn event(&mut self) -> Option<Stamped> {
        match self.events.recv_timeout(EVENT_TIMEOUT) {
            Ok(stamped) => {
                self.note(&stamped);
                Some(stamped)
            }
            Err(RecvTimeoutError::Disconnected) => None,
            Err(RecvTimeoutError::Timeout) => {
                self.kill();
                let recent = self.recent.make_contiguous().join("\n");
                let (seconds, journals) = (EVENT_TIMEOUT.as_secs(), self.lab.journals());
                panic!("no event for {seconds} s; the last were:\n{recent}\n{journals}");
            }
        }
    }

    /// Reads events until one matches. Returns `false` if the run ends before.
    pub fn until(&mut self, mut wanted: impl FnMut(&RunEvent) -> bool) -> bool {
        while let Some(stamped) = self.event() {
            if wanted(&stamped.event) {
                return true;
            }
        }
        false
    }

    /// Waits for the end of the run.
    pub fn end(mut self) -> RunEnd {
        while self.event().is_some() {}
        let code = self.child.wait().expect("a process of ours").code();
        let mut messages = std::mem::take(&mut self.failures);
        if let Some(Outcome::Blocked { reasons }) = &self.outcome {
            messages.extend(reasons.iter().cloned());
        }
        let mut errors = String::new();
        if let Some(mut stderr) = self.child.stderr.take() {
            stderr.read_to_string(&mut errors).expect("messages in UTF-8");
        }
        messages.extend(errors.lines().map(str::to_owned));
        RunEnd { code, messages }
    }

    fn note(&mut self, stamped: &Stamped) {
        if self.recent.len() == RECENT {
            self.recent.pop_front();
        }
        self.recent.push_back(format!("{stamped:?}"));
        if let RunEvent::Finished { outcome, .. } = &stamped.event {
            self.outcome = Some(outcome.clone());
        }
        let RunEvent::Progress { step: StepId { node, goal }, event } = &stamped.event else {
            return;
        };
        if let Event::Ended { failure: Some(failure), .. } = event {
            let advice = failure.advice.as_deref().unwrap_or("no advice");
            let causes = failure.causes.join(": ");
            self.failures.push(format!("{node}/{goal}: {causes} ({advice})"));
        }
    }
}

fn read(stdout: ChildStdout, sender: &Sender<Stamped>) {
    for line in BufReader::new(stdout).lines() {
        let Ok(line) = line else { return };
        // Other lines are messages of a command that could not start.
        let Ok(stamped) = serde_json::from_str(&line) else { continue };
        if sender.send(stamped).is_err() {
            return;
        }
    }
}

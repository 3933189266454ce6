//! Asks for a diagnosis while a run only waits, so that a fault shows before the step's timeout.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::run::RunState;

/// The waits of a healthy cluster are shorter. It is also the pause between two diagnoses.
const STALLED: Duration = Duration::from_secs(30);

/// Starts a diagnosis, whose result is a line for the user.
pub(crate) type Diagnose<'a> = &'a (dyn Fn() -> BoxFuture<'a, Option<String>> + Sync);

pub(super) struct Stalls<'a> {
    diagnose: Diagnose<'a>,
    running: Option<BoxFuture<'a, Option<String>>>,
    /// The last time at which the run has changed something, or a diagnosis has ended.
    since: Instant,
    ended_steps: usize,
    shown: Option<String>,
}

impl<'a> Stalls<'a> {
    pub(super) fn new(diagnose: Diagnose<'a>) -> Self {
        Self { diagnose, running: None, since: Instant::now(), ended_steps: 0, shown: None }
    }

    /// Starts a diagnosis when it is due, and drops one that the run has overtaken.
    pub(super) fn tick(&mut self, state: &RunState) {
        let steps = state.nodes.iter().filter_map(|(_, node)| node.doing.as_ref());
        let mut kinds = steps.filter_map(|doing| doing.step.goal.kind()).peekable();
        let only_waits = kinds.peek().is_some() && kinds.all(|kind| kind.traits().awaited);
        if !only_waits || state.ended.len() != self.ended_steps {
            self.ended_steps = state.ended.len();
            self.since = Instant::now();
            self.running = None;
        } else if self.running.is_none() && self.since.elapsed() >= STALLED {
            self.running = Some((self.diagnose)());
        }
    }

    /// Waits for a verdict that was not shown yet. It can be cancelled and called again.
    pub(super) async fn verdict(&mut self) -> String {
        if let Some(running) = &mut self.running {
            let verdict = running.await;
            self.running = None;
            self.since = Instant::now();
            if let Some(line) = verdict.filter(|line| self.shown.as_ref() != Some(line)) {
                self.shown = Some(line.clone());
                return line;
            }
        }
        std::future::pending().await
    }
}

//! A run on a terminal: one line per node, updated in place, with failures above.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use quorate_proto::{Event, NodeName, Tone};

use super::hints::Hints;
use super::{duration, escaped, plain, summary};
use crate::run::{NodeState, Outcome, RunEvent, RunState, Stamped, View};

/// The most nodes that have a line. A terminal cannot update lines that have left its screen.
const ROWS: usize = 20;

/// The lines on the terminal, while a run is shown.
static DRAWN: ArcSwapOption<MultiProgress> = ArcSwapOption::const_empty();

/// The least time between two updates of the rows of a large cluster.
const FRAME_MS: u64 = 100;

/// Standard error. The live view is erased before each write, and drawn again below it.
pub(super) struct Stderr;

impl io::Write for Stderr {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        let write = || io::stderr().write_all(text).map(|()| text.len());
        DRAWN.load_full().map_or_else(write, |lines| lines.suspend(write))
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Draws with indicatif, which adapts to the size of the terminal.
pub(super) struct Live {
    lines: MultiProgress,
    head: ProgressBar,
    rows: Vec<ProgressBar>,
    timings: bool,
    hints: Hints,
    /// The time of the run at which the rows were last updated.
    drawn_ms: u64,
}

impl Live {
    /// Creates the view. It draws nothing before the first event.
    pub(super) fn new(timings: bool, hints: Hints) -> Self {
        let lines = MultiProgress::new();
        DRAWN.store(Some(Arc::new(lines.clone())));
        let head = lines.add(bar());
        Self { lines, head, rows: Vec::new(), timings, hints, drawn_ms: 0 }
    }

    fn draw(&mut self, state: &RunState, at_ms: u64) {
        self.drawn_ms = at_ms;
        let lines = rows(state, at_ms);
        while self.rows.len() < lines.len() {
            self.rows.push(self.lines.add(bar()));
        }
        for bar in self.rows.drain(lines.len()..) {
            self.lines.remove(&bar);
        }
        self.head.set_message(head(state, at_ms));
        for (bar, line) in self.rows.iter().zip(lines) {
            bar.set_message(line);
        }
    }

    fn above(&self, text: &str) {
        for line in escaped(text).lines() {
            // The terminal may be closed.
            self.lines.println(line).ok();
        }
    }
}

impl View for Live {
    fn show(&mut self, state: &RunState, stamped: &Stamped) {
        if let RunEvent::Finished { outcome, account } = &stamped.event {
            self.draw(state, stamped.at_ms);
            if *outcome == Outcome::Satisfied && state.title.among_several().is_some() {
                // The next run continues the same display.
                self.rows.iter().chain([&self.head]).for_each(ProgressBar::finish_and_clear);
            }
            self.close();
            super::print(&self.hints.text(&summary::text(state, outcome, account)));
            if self.timings {
                super::print(&summary::timings(state));
            }
            return;
        }
        let failed = matches!(
            &stamped.event,
            RunEvent::Progress { event: Event::Ended { finding, .. }, .. } if !finding.is_satisfied()
        );
        // In a row, the next activity would replace it.
        let warns = matches!(
            &stamped.event,
            RunEvent::Progress { event: Event::Activity(it), .. } if it.tone == Tone::Warning
        );
        let in_rows = matches!(
            stamped.event,
            RunEvent::Planned { .. }
                | RunEvent::Outlook(_)
                | RunEvent::Dispatched { .. }
                | RunEvent::Progress { .. }
        );
        if failed || warns || !in_rows {
            self.above(&plain::lines(state, stamped, &self.hints));
        }
        // A large cluster has thousands of events in a second. The next tick draws the last ones.
        if state.nodes.len() <= ROWS || stamped.at_ms >= self.drawn_ms + FRAME_MS {
            self.draw(state, stamped.at_ms);
        }
    }

    fn tick(&mut self, state: &RunState, at_ms: u64) {
        self.draw(state, at_ms);
    }

    fn close(&mut self) {
        DRAWN.store(None);
        for bar in self.rows.iter().chain([&self.head]) {
            if !bar.is_finished() {
                bar.abandon();
            }
        }
    }
}

impl Drop for Live {
    fn drop(&mut self) {
        DRAWN.store(None);
    }
}

fn bar() -> ProgressBar {
    let bar = ProgressBar::new_spinner();
    // `wide_msg` truncates lines instead of wrapping them.
    bar.set_style(
        ProgressStyle::with_template("{wide_msg}")
            .unwrap_or_else(|_| ProgressStyle::default_spinner()),
    );
    // The driver updates the time, without a thread of indicatif.
    bar.disable_steady_tick();
    bar
}

fn head(state: &RunState, at_ms: u64) -> String {
    let end = if state.interrupted { ", interrupted" } else { "" };
    let completion = state.completion();
    if let Some(part) = state.title.among_several() {
        return format!("{}: {} %, {completion}{end}", part.command, completion.percent);
    }
    format!("cluster {}: {completion}, {}{end}", state.cluster, duration(at_ms))
}

/// Returns a line for each node or, in a large cluster, for the first ones that are not idle.
pub(super) fn rows(state: &RunState, at_ms: u64) -> Vec<String> {
    let is_listed = |(name, node): &&(NodeName, NodeState)| {
        let has_failed = || state.failed.iter().any(|failed| failed.step.node == *name);
        state.nodes.len() <= ROWS
            || node.doing.is_some()
            || node.unreachable.is_some()
            || has_failed()
    };
    let listed = Vec::from_iter(state.nodes.iter().filter(is_listed).take(ROWS));
    let width = listed.iter().map(|(name, _)| name.as_str().len()).max().unwrap_or(0);
    let lines = listed
        .iter()
        .map(|(name, node)| format!("{name:<width$}  {}", escaped(&row(state, name, node, at_ms))));
    let others = state.nodes.len() - listed.len();
    lines.chain((others > 0).then(|| super::plural(others, "other node"))).collect()
}

/// Returns the line of a node.
pub(super) fn row(state: &RunState, name: &NodeName, node: &NodeState, at_ms: u64) -> String {
    if let Some(why) = &node.unreachable {
        return format!("{}: {why}", why.word());
    }
    if let Some(doing) = &node.doing {
        let elapsed = Duration::from_millis(at_ms.saturating_sub(doing.since_ms)).as_secs();
        let said = doing.activity.as_ref().filter(|activity| !activity.text.is_empty());
        let activity = said.map(|activity| format!(" ({})", activity.text));
        let slow = if doing.overdue { ", longer than expected" } else { "" };
        return format!("{}{}, {elapsed} s{slow}", doing.doing, activity.unwrap_or_default());
    }
    if let Some(failed) = state.failed.iter().find(|failed| failed.step.node == *name) {
        return format!("FAILED: {}", failed.doing);
    }
    if let Some(noted) = &node.noted {
        return noted.clone();
    }
    match state.waits_for(name) {
        Some(text) => text,
        None if state.rounds == 0 => "checking".to_owned(),
        None => "done".to_owned(),
    }
}

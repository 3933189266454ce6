//! `quorate runs show --timeline`: a run as a drawing, with its critical path.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use askama::Template;
use quorate_proto::{NodeName, Redactor, StepId};
use serde::Serialize;

use super::{duration, plural, table};
use crate::run::attempts::{Attempt, Attempts, Ending};
use crate::run::{RunState, short};
use crate::store::{StoredEvent, StoredRun};

/// The most nodes in a drawing, and the most parts of the critical path below it.
const LANES: usize = 30;
const LONGEST: usize = 12;
/// In pixels.
const LEFT: u64 = 170;
const SPAN: u64 = 1_000;
const ROW: usize = 24;
const TOP: usize = 104;

/// The times of a run.
pub(crate) struct Timeline {
    title: String,
    state: RunState,
    attempts: Attempts,
}

/// A part of the critical path. The parts add up to the duration of the run.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Part<'a> {
    /// `None` while the coordinator checks the nodes, plans, or pauses before a repetition.
    step: Option<&'a StepId>,
    doing: &'a str,
    from_ms: u64,
    took_ms: u64,
}

#[derive(Template)]
#[template(path = "timeline.svg")]
struct Drawing<'a> {
    title: &'a str,
    subtitle: String,
    height: usize,
    axis_end: usize,
    ticks: Vec<(u64, String)>,
    lanes: Vec<(usize, &'a str)>,
    bars: Vec<Bar>,
    /// Lines from one node of the critical path to the next: x, and two y.
    links: Vec<(u64, usize, usize)>,
    longest: Vec<(usize, [String; 3])>,
}

struct Bar {
    x: u64,
    y: usize,
    width: u64,
    class: &'static str,
    /// Empty if it does not fit.
    label: String,
    title: String,
}

impl Timeline {
    pub(crate) fn of(run: &StoredRun, events: &[StoredEvent]) -> Self {
        let (mut state, mut attempts) = (RunState::default(), Attempts::default());
        for stamped in events.iter().filter_map(StoredEvent::read) {
            state.fold(&stamped);
            attempts.fold(&stamped);
        }
        let command = state.title.command.chars().take(80).collect::<String>();
        let title = format!("{command}: run {} on cluster {}", short(&run.id), state.cluster);
        Self { title: Redactor::default().text(&title), state, attempts }
    }

    pub(crate) fn critical_path(&self) -> Vec<Part<'_>> {
        let (mut parts, mut at_ms) = (Vec::new(), 0);
        let between = |from_ms, to_ms: u64| {
            let (doing, took_ms) = ("checking nodes and planning", to_ms.saturating_sub(from_ms));
            (took_ms > 0).then_some(Part { step: None, doing, from_ms, took_ms })
        };
        for attempt in self.attempts.critical_path() {
            let Attempt { step, doing, from_ms, .. } = attempt;
            parts.extend(between(at_ms, *from_ms));
            let took_ms = self.took_ms(attempt);
            parts.push(Part { step: Some(step), doing, from_ms: *from_ms, took_ms });
            at_ms = from_ms + took_ms;
        }
        parts.extend(between(at_ms, self.state.at_ms));
        parts
    }

    fn took_ms(&self, attempt: &Attempt) -> u64 {
        attempt
            .end
            .as_ref()
            .map_or(self.state.at_ms, |end| end.at_ms)
            .saturating_sub(attempt.from_ms)
    }

    /// Returns the kinds of work that take most of the critical path: time, nodes, and the work.
    fn longest(&self) -> Vec<[String; 3]> {
        let mut of_kinds: BTreeMap<_, Vec<Part<'_>>> = BTreeMap::new();
        for part in self.critical_path() {
            let kind = part.step.map(|step| step.goal.kind().map(|kind| kind.as_str()));
            of_kinds.entry(kind).or_default().push(part);
        }
        let total = |parts: &[Part<'_>]| parts.iter().map(|it| it.took_ms).sum::<u64>();
        let mut groups = Vec::from_iter(of_kinds.into_values());
        groups.sort_by_key(|parts| Reverse(total(parts)));
        let row = |parts: &Vec<Part<'_>>| {
            let first = parts.iter().max_by_key(|it| it.took_ms)?;
            let who = match (first.step, parts.len()) {
                (None, _) => "coordinator".to_owned(),
                (Some(step), 1) => step.node.to_string(),
                (Some(step), count) => format!("{} and {} more", step.node, count - 1),
            };
            Some([duration(total(parts)), who, Redactor::default().text(first.doing)])
        };
        groups.iter().take(LONGEST).filter_map(row).collect()
    }

    /// Returns the longest parts of the critical path as a table.
    pub(crate) fn text(&self) -> String {
        let head = ["TOOK", "NODE", "ON THE CRITICAL PATH"].map(str::to_owned);
        table(&Vec::from_iter(std::iter::once(head).chain(self.longest())), 0..1)
    }

    /// Returns the nodes to draw, in the order of the specification. Of a large cluster these are
    /// those that take most of the critical path.
    fn lanes(&self, path: &[Part<'_>]) -> Vec<&NodeName> {
        let mut times: BTreeMap<&NodeName, u64> = BTreeMap::new();
        for (step, took_ms) in path.iter().filter_map(|it| Some((it.step?, it.took_ms))) {
            *times.entry(&step.node).or_default() += took_ms;
        }
        let nodes = self.state.nodes.iter().map(|(node, _)| node).enumerate();
        let mut nodes =
            Vec::from_iter(nodes.filter(|it| self.attempts.of_nodes.contains_key(it.1)));
        nodes.sort_by_key(|(_, node)| Reverse(times.get(node).copied()));
        nodes.truncate(LANES);
        nodes.sort_unstable();
        nodes.into_iter().map(|(_, node)| node).collect()
    }

    fn x(&self, at_ms: u64) -> u64 {
        LEFT + at_ms.saturating_mul(SPAN) / self.state.at_ms.max(1)
    }

    fn bar(&self, y: usize, class: &'static str, doing: &str, from_ms: u64, took_ms: u64) -> Bar {
        let (x, doing) = (self.x(from_ms), Redactor::default().text(doing));
        let width = (self.x(from_ms + took_ms) - x).max(1);
        let fits = u64::try_from(doing.len()).is_ok_and(|letters| letters * 6 + 8 <= width);
        let title = format!("{doing}, {}", duration(took_ms));
        Bar { x, y, width, class, label: if fits { doing } else { String::new() }, title }
    }

    /// Returns the drawing as SVG.
    pub(crate) fn svg(&self) -> Result<String, askama::Error> {
        let path = self.critical_path();
        let nodes = self.lanes(&path);
        let y_of =
            |node: &NodeName| Some(TOP + ROW * (1 + nodes.iter().position(|it| *it == node)?));
        let is_critical: HashSet<_> = path.iter().map(|it| (it.step, it.from_ms)).collect();
        let own = path.iter().filter(|it| it.step.is_none());
        let mut bars = Vec::from_iter(
            own.map(|it| self.bar(TOP, "critical", it.doing, it.from_ms, it.took_ms)),
        );
        for (node, all) in &self.attempts.of_nodes {
            let Some(y) = y_of(node) else { continue };
            for it in all {
                let class = match it.end.as_ref().map(|end| end.how) {
                    Some(Ending::Failed | Ending::Retried | Ending::Lost) => "failed",
                    _ if is_critical.contains(&(Some(&it.step), it.from_ms)) => "critical",
                    _ => "step",
                };
                bars.push(self.bar(y, class, &it.doing, it.from_ms, self.took_ms(it)));
            }
        }
        let lane = |part: &Part<'_>| part.step.map_or(Some(TOP), |step| y_of(&step.node));
        let links = path.iter().zip(path.iter().skip(1));
        let links =
            links.filter_map(|(one, next)| Some((self.x(next.from_ms), lane(one)?, lane(next)?)));
        let names = std::iter::once("coordinator").chain(nodes.iter().map(|it| it.as_str()));
        let (axis_end, longest) = (TOP + ROW * (1 + nodes.len()), self.longest());
        let (busy, total_ms) = (self.attempts.of_nodes.len(), self.state.at_ms);
        let part = if busy > nodes.len() {
            format!(", {} of them shown", nodes.len())
        } else {
            String::new()
        };
        let steps = plural(self.state.done, "step");
        Drawing {
            title: &self.title,
            subtitle: format!("{}, {steps} on {}{part}", duration(total_ms), plural(busy, "node")),
            height: axis_end + ROW * (3 + longest.len()),
            axis_end,
            ticks: ticks(total_ms).map(|at_ms| (self.x(at_ms), duration(at_ms))).collect(),
            lanes: (TOP..).step_by(ROW).zip(names).collect(),
            bars,
            links: links.filter(|(_, from, to)| from != to).collect(),
            longest: (axis_end + ROW * 5 / 2..).step_by(ROW).zip(longest).collect(),
        }
        .render()
    }
}

/// Returns round times for the axis.
fn ticks(total_ms: u64) -> impl Iterator<Item = u64> {
    let seconds = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1_800, 3_600, 21_600];
    let mut steps_ms = [100, 200, 500].into_iter().chain(seconds.map(|it| it * 1_000));
    let step_ms = steps_ms.find(|it| total_ms / it <= 10).unwrap_or(total_ms / 10);
    (1..=total_ms / step_ms).map(move |number| number * step_ms)
}

#[cfg(test)]
mod tests {
    use quorate_proto::{Event, Finding, OperationId};

    use super::*;
    use crate::run::{RunEvent, RunStarted, Stamped};

    /// b starts after a. c runs beside both, and ends first.
    fn timeline() -> Timeline {
        let step = |node: &str| StepId { node: node.parse().unwrap(), goal: "swap-off".into() };
        let begin = |node| RunEvent::Dispatched {
            step: step(node),
            operation: OperationId(String::new()),
            doing: format!("<{node}>"),
            done: String::new(),
        };
        let end = |node| RunEvent::Progress {
            step: step(node),
            event: Event::Ended { finding: Finding::Satisfied, failure: None },
        };
        let started = RunEvent::Started(RunStarted {
            run: quorate_proto::RunId(String::new()),
            term: 1,
            cluster: String::new(),
            nodes: ["a", "b", "c"].map(|it| it.parse().unwrap()).into(),
            title: Default::default(),
            started_ms: 0,
        });
        let (mut state, mut attempts) = (RunState::default(), Attempts::default());
        for (at_ms, event) in [
            (0, started),
            (100, begin("a")),
            (100, begin("c")),
            (400, end("a")),
            (400, begin("b")),
            (700, end("c")),
            (900, end("b")),
            (950, RunEvent::Interrupted),
        ] {
            let stamped = Stamped { seq: 0, at_ms, event };
            state.fold(&stamped);
            attempts.fold(&stamped);
        }
        Timeline { title: String::new(), state, attempts }
    }

    #[test]
    fn critical_path_has_all_the_time_and_no_other_step() {
        let timeline = timeline();
        let path = timeline.critical_path();
        let parts = path.iter().map(|it| (it.step.map(|step| step.node.as_str()), it.took_ms));
        assert_eq!(
            Vec::from_iter(parts),
            [(None, 100), (Some("a"), 300), (Some("b"), 500), (None, 50)]
        );
    }

    #[test]
    fn texts_are_no_markup() {
        let svg = timeline().svg().unwrap();
        assert!(svg.contains("c&#62;, ") && !svg.contains("<c>"), "{svg}");
    }
}

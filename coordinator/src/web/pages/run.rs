//! One run: a timeline for each node, what each step waits for, and why one has failed.

use std::cmp::Reverse;
use std::sync::Arc;

use askama::Template;
use axum::Extension;
use axum::extract::{Path, Query, State};
use quorate_proto::{NodeName, Right, StepId};

use super::node::lines;
use super::{Frame, Page, Paged, blocking, render};
use crate::run::attempts::{Attempt, Ending};
use crate::run::driver::now_ms;
use crate::run::{Failed, Fate, NodeState, Outcome};
use crate::spec::{first_few, plural};
use crate::ui::duration;
use crate::web::App;
use crate::web::links::Visitor;
use crate::web::parts::{Age, Badge, Pager, Text, Tone, clean, share};
use crate::web::timeline::{Summary, Timeline};

/// The nodes on one page; the most steps of a node; the most failures and notes.
const SIZE: usize = 30;
const STEPS: usize = 80;
const FEW: usize = 10;
/// The number of slowest steps.
const SLOWEST: usize = 5;

#[derive(Template)]
#[template(path = "run.html")]
struct Run {
    frame: Frame,
    run: Summary,
    started: Age,
    took: String,
    /// `None` if the run has ended.
    progress: Option<String>,
    result: String,
    next: Option<Text>,
    notes: Vec<Text>,
    failures: Vec<Failure>,
    more_failures: usize,
    ticks: [String; 3],
    lanes: Vec<Lane>,
    pager: Pager,
    slowest: Vec<Slow>,
    /// All runs of its command, if that has several.
    parts: Vec<Summary>,
}

/// One of the slowest steps.
struct Slow {
    took: String,
    text: String,
}

struct Failure {
    title: String,
    causes: Vec<String>,
    differences: Vec<String>,
    advice: Option<Text>,
    /// The last output and the journal; empty unless the role allows logs.
    output: String,
}

struct Lane {
    node: String,
    tone: Tone,
    now: String,
    bars: Vec<Bar>,
    steps: Vec<Step>,
    omitted: usize,
}

struct Bar {
    tone: Tone,
    start: String,
    length: String,
    title: String,
}

struct Step {
    state: Badge,
    text: String,
    note: String,
}

pub(in crate::web) async fn run(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
    Path(run): Path<String>,
    Query(paged): Query<Paged>,
) -> Page {
    blocking(move || {
        let frame = Frame::of(&app, &visitor, "Runs", "");
        let sees_logs = visitor.role >= Right::Logs.least();
        let history = &app.live.history;
        let mut page = history.timeline(&run, |it| Run::of(frame, it, &paged.page, sees_logs))?;
        let parts = history.runs_of(&page.run.first_run)?;
        if parts.len() > 1 {
            page.parts = parts;
        }
        render(&app, &page)
    })
    .await
}

impl Run {
    fn of(frame: Frame, timeline: &Timeline, page: &str, sees_logs: bool) -> Self {
        let now_ms = now_ms();
        let (run, state) = (timeline.summary(now_ms), &timeline.run.state);
        let mut nodes = Vec::from_iter(state.nodes.iter().filter(|(node, it)| {
            timeline.attempts.of_nodes.contains_key(node)
                || timeline.planned.contains_key(node)
                || it.unreachable.is_some()
        }));
        if nodes.len() > SIZE {
            // The first page has the nodes on which something happens.
            nodes.sort_by_cached_key(|(node, it)| {
                let tone = now(timeline, node, it).0;
                Reverse((tone != Tone::Unknown && tone != Tone::Good, tone))
            });
        }
        let pager = Pager::of(page, SIZE, nodes.len(), "");
        let lanes = nodes.iter().skip(pager.skip).take(SIZE);
        let lanes = lanes.map(|(node, it)| Lane::of(timeline, node, it, run.took_ms)).collect();
        let reasons = timeline.run.stored.outcome.iter().filter_map(|outcome| {
            if let Outcome::Blocked { reasons } = outcome { Some(reasons) } else { None }
        });
        let notes = reasons.flatten().chain(&timeline.notes).take(FEW).map(|it| Text::of(it));
        let (result, next) = conclusion(timeline);
        Self {
            frame: Frame { title: format!("{}: {}", run.command, run.result.word), ..frame },
            started: Age::of(run.started_ms, now_ms),
            took: duration(run.took_ms),
            progress: timeline.is_running().then(|| run.meter()),
            result: clean(&result),
            next: next.as_deref().map(Text::of),
            notes: notes.collect(),
            failures: state.failed.iter().take(FEW).map(|it| Failure::of(it, sees_logs)).collect(),
            more_failures: state.failed.len().saturating_sub(FEW),
            ticks: ["0 s".to_owned(), duration(run.took_ms / 2), duration(run.took_ms)],
            lanes,
            pager,
            slowest: slowest(timeline, run.took_ms),
            parts: Vec::new(),
            run,
        }
    }
}

/// Returns the longest operations, longest first. One without an end counts until `took_ms`.
fn slowest(timeline: &Timeline, took_ms: u64) -> Vec<Slow> {
    let length_ms = |attempt: &Attempt| {
        attempt.end.as_ref().map_or(took_ms, |end| end.at_ms).saturating_sub(attempt.from_ms)
    };
    let mut attempts = Vec::from_iter(timeline.attempts.of_nodes.values().flatten());
    attempts.sort_by_key(|attempt| Reverse(length_ms(attempt)));
    let slow = |attempt: &Attempt| Slow {
        took: duration(length_ms(attempt)),
        text: clean(&format!("{}: {}", attempt.step.node, attempt.doing)),
    };
    attempts.into_iter().take(SLOWEST).map(slow).collect()
}

/// Returns the result of a run, and the next command.
fn conclusion(timeline: &Timeline) -> (String, Option<String>) {
    let (state, title) = (&timeline.run.state, &timeline.run.state.title);
    let pending = state.completion().pending();
    let counts = format!("{} done, {pending} pending.", plural(state.done, "step"));
    let again = |first: &str| Some(format!("{first}run `{}` to continue", title.command));
    match (&timeline.run.fate, &timeline.run.stored.outcome) {
        (Fate::Running { .. }, _) if state.rounds == 0 => ("Checking the nodes.".to_owned(), None),
        (Fate::Running { .. }, _) | (Fate::Ended, None) => (counts, None),
        (Fate::Aborted, _) => (format!("Its process has ended early. {counts}"), again("")),
        (Fate::Ended, Some(Outcome::Satisfied)) => {
            (format!("{} done: {}.", plural(state.done, "step"), title.done), title.next.clone())
        }
        (Fate::Ended, Some(Outcome::Failed { .. })) => (counts, again("fix the failures, then ")),
        (Fate::Ended, Some(Outcome::Blocked { .. })) => {
            (counts, again("resolve the reasons, then "))
        }
        (Fate::Ended, Some(Outcome::Interrupted { .. })) => (counts, again("")),
        (Fate::Ended, Some(Outcome::Superseded { node, by })) => {
            (format!("Run {} has taken over {node}. {counts}", by.run), None)
        }
    }
}

impl Failure {
    fn of(failed: &Failed, sees_logs: bool) -> Self {
        let failure = failed.failure.clone().unwrap_or_default();
        let output = [failure.output, failure.journal].concat().join("\n");
        Self {
            title: clean(&format!("{}: {}", failed.step.node, failed.doing)),
            causes: failure.causes.iter().map(|cause| clean(cause)).collect(),
            differences: lines(&failed.finding).into_iter().take(FEW).collect(),
            advice: failure.advice.as_deref().map(Text::of),
            output: if sees_logs { clean(&output) } else { String::new() },
        }
    }
}

/// Returns what a node is doing, or has done.
fn now(timeline: &Timeline, node: &NodeName, found: &NodeState) -> (Tone, String) {
    let state = &timeline.run.state;
    let attempts = timeline.attempts.of_nodes.get(node).into_iter().flatten();
    let ends = attempts.filter_map(|attempt| attempt.end.as_ref());
    if let Some(why) = &found.unreachable {
        (Tone::Bad, format!("unreachable: {why}"))
    } else if let Some(doing) = found.doing.as_ref().filter(|_| timeline.is_running()) {
        let activity = doing.activity.as_ref().filter(|it| !it.text.is_empty());
        let activity = activity.map(|it| format!(": {}", it.text)).unwrap_or_default();
        let (tone, late) = if doing.overdue { (Tone::Warn, "overdue: ") } else { (Tone::Busy, "") };
        (tone, format!("{late}{}{activity}", doing.doing))
    } else if let Some(failed) = state.failed.iter().find(|it| it.step.node == *node) {
        (Tone::Bad, format!("failed while {}", failed.doing))
    } else if let Some(waits) = state.waits_for(node) {
        (Tone::Unknown, if timeline.is_running() { waits } else { format!("stopped, {waits}") })
    } else if timeline.planned.get(node).is_some_and(|all| all.iter().any(|it| it.1)) {
        (Tone::Warn, "blocked by an unreachable node".to_owned())
    } else {
        let done = ends.filter(|end| end.how == Ending::Done).count();
        (Tone::Good, format!("{} done", plural(done, "step")))
    }
}

impl Lane {
    fn of(timeline: &Timeline, node: &NodeName, found: &NodeState, took_ms: u64) -> Self {
        let attempts = timeline.attempts.of_nodes.get(node).map(Vec::as_slice).unwrap_or_default();
        let open = if timeline.is_running() {
            Badge { tone: Tone::Busy, word: "Running" }
        } else {
            Badge::UNKNOWN
        };
        let span = |it: &Attempt| {
            let (end_ms, result) =
                it.end.as_ref().map_or((took_ms, open), |it| (it.at_ms, it.how.into()));
            (end_ms.saturating_sub(it.from_ms), result)
        };
        // A control plane may have a step for each worker.
        let earlier = attempts.len().saturating_sub(STEPS);
        let (mut bars, mut steps) = (Vec::new(), Vec::new());
        for attempt in attempts.iter().skip(earlier) {
            let ((ms, state), text) = (span(attempt), clean(&attempt.doing));
            // A short step must be visible, also at the end.
            let least_ms = took_ms.div_ceil(200);
            bars.push(Bar {
                tone: state.tone,
                start: share(attempt.from_ms.min(took_ms.saturating_sub(least_ms)), took_ms),
                length: share(ms.max(least_ms), took_ms),
                title: format!("{text}, {}", duration(ms)),
            });
            let why = attempt.end.as_ref().map(|end| &end.why).filter(|why| !why.is_empty());
            let why = why.map(|why| format!(": {}", clean(why))).unwrap_or_default();
            steps.push(Step { state, text, note: duration(ms) + &why });
        }
        let has_started = |step: &StepId| {
            let is_last = attempts.last().is_some_and(|it| it.step == *step && it.end.is_none());
            is_last || timeline.run.state.failed.iter().any(|it| it.step == *step)
        };
        let planned = timeline.planned.get(node).into_iter().flatten();
        let mut waiting = planned.filter(|(step, is_blocked)| {
            *is_blocked || (timeline.run.state.pending.get(step).is_some() && !has_started(step))
        });
        let first = waiting.by_ref().take(STEPS);
        steps.extend(first.map(|(step, is_blocked)| Step::waiting(timeline, step, *is_blocked)));
        let (tone, now) = now(timeline, node, found);
        let omitted = earlier + waiting.count();
        Self { node: node.to_string(), tone, now: clean(&now), bars, steps, omitted }
    }
}

impl Step {
    fn waiting(timeline: &Timeline, step: &StepId, is_blocked: bool) -> Self {
        let state = &timeline.run.state;
        let after = state.pending.get(step).into_iter().flat_map(|planned| &planned.after);
        let after = after.filter_map(|step| state.pending.get(step));
        let after = Vec::from_iter(after.map(|it| format!("{}: {}", it.step.node, it.doing)));
        let (word, note) = match after.as_slice() {
            _ if is_blocked => ("Blocked", "needs an unreachable node".to_owned()),
            [] if timeline.is_running() => ("Pending", "waits for its turn".to_owned()),
            [] => ("Pending", String::new()),
            after => ("Pending", format!("waits for {}", first_few(after, 2))),
        };
        let text = clean(&state.words_of(step));
        Self { state: Badge { tone: Tone::Unknown, word }, text, note: clean(&note) }
    }
}

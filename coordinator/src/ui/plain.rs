//! A run as lines of text with time and node, for logs and pipes.

use quorate_proto::{ActivityKind, Event, NodeName, StepId, Tone};

use super::hints::Hints;
use super::lists::few;
use super::{blocked, duration, plural, seconds, summary};
use crate::run::{Outlook, RunEvent, RunStarted, RunState, Stamped, UnreachableNode, View};
use crate::store::StoredEvent;

/// Prints a line per event.
pub(super) struct Plain {
    /// Whether to print the duration of each step at the end.
    pub(super) timings: bool,
    /// Whether to print the activities within steps, such as the phases of kubeadm.
    pub(super) activities: bool,
    pub(super) hints: Hints,
}

impl View for Plain {
    fn show(&mut self, state: &RunState, stamped: &Stamped) {
        if self.activities || !is_routine(&stamped.event) {
            super::print(&text(state, stamped, self.timings, &self.hints));
        }
    }
}

/// Returns whether an event is an activity that neither warns nor explains a stall of the agent.
fn is_routine(event: &RunEvent) -> bool {
    let RunEvent::Progress { event: Event::Activity(it), .. } = event else { return false };
    match it.tone {
        Tone::Routine => true,
        Tone::Stall => it.kind != ActivityKind::Own,
        Tone::Warning => false,
    }
}

/// Returns all output for one event.
pub(crate) fn text(state: &RunState, stamped: &Stamped, timings: bool, hints: &Hints) -> String {
    let mut text = lines(state, stamped, hints);
    if timings && matches!(stamped.event, RunEvent::Finished { .. }) {
        text += &summary::timings(state);
    }
    text
}

/// Returns the line for a stored event that this version does not know.
pub(super) fn unknown(state: &RunState, event: &StoredEvent) -> String {
    let json: serde_json::Value = serde_json::from_str(&event.json).unwrap_or_default();
    let kind = json.get("kind").and_then(|kind| kind.as_str()).unwrap_or("without a kind");
    let (at, width) = (seconds(event.at_ms), state.name_width());
    let known = "event of an unsupported kind";
    format!("{at:>8}  {:<width$}  {known}: {kind}\n", "")
}

/// Returns the lines for one event; empty if it is not shown.
pub(super) fn lines(state: &RunState, stamped: &Stamped, hints: &Hints) -> String {
    let at = |node: &str, text: &str| {
        let at = seconds(stamped.at_ms);
        format!("{at:>8}  {node:<width$}  {text}\n", width = state.name_width())
    };
    let on = |node: &NodeName, text: &str| at(node.as_str(), text);
    match &stamped.event {
        RunEvent::Started(RunStarted { run, term, cluster, nodes, title, started_ms: _ }) => {
            let nodes = plural(nodes.len(), "node");
            let purpose = title.purpose.as_ref().map(|purpose| format!(", {purpose}"));
            let purpose = purpose.unwrap_or_default();
            if let Some(part) = title.among_several() {
                let of = part.of.map(|of| format!(" of {of}")).unwrap_or_default();
                let place = format!("run {}{of} on cluster {cluster}", part.number);
                return at("", &format!("{}: {place}{purpose}", part.command));
            }
            at("", &format!("run {run} on cluster {cluster}, {nodes} (term {term}){purpose}"))
        }
        RunEvent::Planned { pending, blocked: steps, unreachable } => {
            let round = if state.rounds > 1 { "checked all nodes again: " } else { "" };
            let mut text = at("", &format!("{round}{} pending", plural(pending.len(), "step")));
            if !steps.is_empty() {
                let by = if unreachable.is_empty() {
                    "nodes with a problem"
                } else {
                    "unreachable nodes"
                };
                text += &at("", &format!("{} by {by}", blocked(steps.iter())));
            }
            let absent =
                |UnreachableNode { node, why }: &_| on(node, &format!("{}: {why}", why.word()));
            text + &few(unreachable.iter().map(absent))
        }
        RunEvent::Outlook(Outlook { later_steps, stage }) => {
            let stage = stage.map(|it| format!("this is stage {} of {}", it.number, it.of));
            let later = format!("{} will follow these", plural(*later_steps, "further step"));
            let lines = stage.into_iter().chain((*later_steps > 0).then_some(later));
            lines.map(|line| at("", &line)).collect()
        }
        RunEvent::Waiting { unreachable, seconds } => {
            let missed = |unreachable: &UnreachableNode| {
                let UnreachableNode { node, why } = unreachable;
                on(node, &format!("{}, waiting up to {seconds} s: {why}", why.word()))
            };
            few(unreachable.iter().map(missed))
        }
        RunEvent::Followed { step, by, doing, .. } => {
            let by = by.as_ref().map(|by| format!(" for run {}", by.run));
            on(&step.node, &format!("still {doing}{}, following it", by.unwrap_or_default()))
        }
        RunEvent::Postponed { step, why } => {
            on(&step.node, &format!("{}: postponed, {why}", state.words_of(step)))
        }
        RunEvent::Freed { step } => on(&step.node, &format!("finished {}", state.words_of(step))),
        RunEvent::Progress { step, event } => {
            let progress = progress(state, step, event).map(|text| on(&step.node, &text));
            let failed = failure(state, step, event, hints);
            let failed = failed.map(|(head, details)| on(&step.node, &head) + &details);
            progress.or(failed).unwrap_or_default()
        }
        RunEvent::Disconnected { step, why } => {
            on(&step.node, &format!("connection lost, reconnecting: {why}"))
        }
        RunEvent::Lost { step, why } => {
            let doing = state.words_of(step);
            on(
                &step.node,
                &format!("unreachable while {doing}, continuing with other nodes: {why}"),
            )
        }
        RunEvent::Overdue { step, seconds } => {
            let doing = state.words_of(step);
            on(&step.node, &format!("still {doing} after {seconds} s, longer than expected"))
        }
        RunEvent::Retrying { step, attempt, why } => {
            let doing = state.words_of(step);
            on(&step.node, &format!("{doing}: retrying, attempt {attempt}: {why}"))
        }
        RunEvent::Note { node, text } => {
            at(node.as_ref().map_or("", NodeName::as_str), &hints.text(text))
        }
        RunEvent::Interrupted => at("", summary::INTERRUPTED),
        RunEvent::Dispatched { .. } | RunEvent::Diagnosed { .. } => String::new(),
        RunEvent::Finished { outcome, account } => {
            hints.text(&summary::text(state, outcome, account))
        }
    }
}

/// Returns the line for progress. Of the activities of the agent itself, which are many and short,
/// only waits and warnings are shown.
fn progress(state: &RunState, step: &StepId, event: &Event) -> Option<String> {
    match event {
        Event::Activity(activity) if activity.tone == Tone::Warning => Some(activity.text.clone()),
        Event::Activity(activity)
            if (activity.kind != ActivityKind::Own && !activity.text.is_empty())
                || activity.tone == Tone::Stall =>
        {
            let doing = state.doing(&step.node)?;
            Some(format!("{} ({})", doing.doing, activity.text))
        }
        Event::Ended { finding, failure: _ } if finding.is_satisfied() => {
            let ended = state.ended.iter().rev().find(|ended| ended.step == *step)?;
            Some(format!("{}, {}", ended.done, duration(ended.took_ms)))
        }
        Event::Started { .. } | Event::Activity(_) | Event::Output { .. } | Event::Ended { .. } => {
            None
        }
    }
}

fn failure(
    state: &RunState,
    step: &StepId,
    event: &Event,
    hints: &Hints,
) -> Option<(String, String)> {
    let Event::Ended { finding, .. } = event else { return None };
    let failed = state.failed.iter().rev().find(|failed| failed.step == *step)?;
    let head = format!("FAILED: {} (step {step})", failed.doing);
    (!finding.is_satisfied()).then(|| (head, summary::failure(failed, hints)))
}

#[cfg(test)]
mod tests {
    use quorate_proto::Activity;

    use super::*;

    #[test]
    fn own_waits_and_warnings_are_shown() {
        let example = include_str!("../../../docs/reference/json-output.md").lines();
        let events = example.filter_map(|line| serde_json::from_str::<Stamped>(line).ok());
        let mut state = RunState::default();
        events.take(4).for_each(|event| state.fold(&event));
        let step = StepId { node: "cp-1".parse().unwrap(), goal: "swap-off".into() };
        let is_shown = |(tone, text): (Tone, &str)| {
            let activity = Activity { kind: ActivityKind::Own, text: text.to_owned(), tone };
            progress(&state, &step, &Event::Activity(activity)).is_some_and(|it| it.contains(text))
        };
        let texts = [
            (Tone::Stall, "a backup is running"),
            (Tone::Warning, "pod x crashes"),
            (Tone::Routine, "swapoff -a"),
        ];
        assert_eq!(texts.map(is_shown), [true, true, false]);
        let is_brief = |(kind, tone): (ActivityKind, Tone)| {
            let event = Event::Activity(Activity { kind, text: String::new(), tone });
            !is_routine(&RunEvent::Progress { step: step.clone(), event })
        };
        let activities = [
            (ActivityKind::Own, Tone::Stall),
            (ActivityKind::Wait, Tone::Warning),
            (ActivityKind::Wait, Tone::Stall),
            (ActivityKind::Kubeadm, Tone::Routine),
        ];
        assert_eq!(activities.map(is_brief), [true, true, false, false]);
    }
}

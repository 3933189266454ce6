//! The summary of a run: failures and their causes, pending steps, time spent, and what to do next.

use std::collections::BTreeSet;

use quorate_proto::{Diagnostic, Finding, StepId};

use super::hints::{self, Hints};
use super::lists::few;
use super::{blocked, duration, first_few, indented, plural, seconds};
use crate::run::{Account, Ended, Failed, Outcome, RunState};
use crate::status::recovery;

/// The text after Ctrl-C.
pub(super) const INTERRUPTED: &str = "interrupted: waiting for running operations to finish (press \
                                      Ctrl-C again to exit immediately)";

/// Returns the summary.
pub fn text(state: &RunState, outcome: &Outcome, account: &Account) -> String {
    let took = duration(account.total_ms);
    let (cluster, title) = (&state.cluster, &state.title);
    let command = &title.command;
    let result = match outcome {
        // The command reports its duration once, at its end.
        Outcome::Satisfied if title.among_several().is_some() => {
            if state.done == 0 && state.rounds == 1 {
                return format!("nothing to do: {}\n", title.idle);
            }
            let next = title.next.as_ref().map(|next| format!("next: {next}\n"));
            let done = plural(state.done, "step");
            return format!("{}: {done} done\n{}", title.done, next.unwrap_or_default());
        }
        // A run without a plan, whose changes are in its notes.
        Outcome::Satisfied if state.rounds == 0 => return format!("\n{} ({took})\n", title.done),
        Outcome::Satisfied if state.done == 0 && state.rounds == 1 => {
            return format!("\nnothing to do: {} ({took})\n", title.idle);
        }
        Outcome::Satisfied => {
            let next = title.next.as_ref().map(|next| format!("next: {next}\n"));
            let done = plural(state.done, "step");
            format!("{}: {done} done in {took}\n{}", title.done, next.unwrap_or_default())
        }
        Outcome::Failed { pending } => {
            format!("cluster {cluster} is incomplete: {}\n{}", pending_on(pending), again(state))
        }
        Outcome::Blocked { reasons } => {
            // The runs of earlier releases have only the texts.
            let decoded = reasons.iter().map(|text| Diagnostic::from_text("blocked", text));
            let reasons = if state.diagnostics.is_empty() {
                decoded.collect()
            } else {
                state.diagnostics.clone()
            };
            let reasons = reasons.iter().map(|it| format!("  - {}\n", hints::entry(it, 4)));
            let head = match (state.done, &state.blocked[..]) {
                (0, _) | (_, []) => format!("cluster {cluster}: the pending steps are blocked"),
                (done, steps) => format!(
                    "cluster {cluster} is incomplete: {} done, {}",
                    plural(done, "step"),
                    blocked(steps.iter())
                ),
            };
            let blocked = title.blocked.as_ref().map(|blocked| format!("  {blocked}\n"));
            format!(
                "{head}\n{}next: resolve the above, then run `{command}` again\n{}",
                reasons.collect::<String>(),
                blocked.unwrap_or_default(),
            )
        }
        Outcome::Superseded { node, by } => format!(
            "superseded on node {node} by run {} (term {}), this run has stopped\n\
             next: wait until that run has finished; `quorate status` shows its progress\n",
            by.run, by.number
        ),
        Outcome::Interrupted { pending, running } => {
            let how = if running.is_empty() {
                "to continue"
            } else {
                "to follow the running operations and continue; `quorate status` shows their progress"
            };
            let running = running
                .iter()
                .map(|step| format!("  {} continues {}\n", step.node, state.words_of(step)));
            format!(
                "interrupted: {} pending\n{}next: run `{command}` {how}\n",
                plural(*pending, "step"),
                few(running),
            )
        }
    };
    format!("\n{result}{}", time(account))
}

/// Returns a failure with its causes, output and hint.
pub fn failed(failed: &Failed) -> String {
    failure(failed, &Hints::default())
}

pub(super) fn failure(failed: &Failed, hints: &Hints) -> String {
    let failure = failed.failure.clone().unwrap_or_default();
    let causes = hints.text(&failure.causes.join("\n      caused by: "));
    let causes = if causes.is_empty() { causes } else { format!("    {causes}\n") };
    let quoted = |title: &str, lines: &[String]| match lines {
        [] => String::new(),
        _ => format!("    {title}:\n      | {}\n", lines.join("\n      | ")),
    };
    let advice = failure.advice.unwrap_or_else(|| {
        let node = &failed.step.node;
        format!("see `journalctl -u quorate-executor` on {node}, then run the same command again")
    });
    format!(
        "{causes}{}{}{}    hint: {}\n",
        found(&failed.finding, "    ", hints),
        quoted("last output", &failure.output),
        quoted("journal", &failure.journal),
        indented(&hints.text(&advice), 4)
    )
}

/// Returns the findings of a check; empty if the goal is satisfied.
pub fn found(finding: &Finding, indent: &str, hints: &Hints) -> String {
    match finding {
        Finding::Satisfied => String::new(),
        Finding::Drifted(drifts) => drifts
            .iter()
            .map(|drift| {
                format!("{indent}{}: {}, expected {}\n", drift.what, drift.found, drift.wanted)
            })
            .collect(),
        Finding::Unknown { why } => format!("{indent}unknown: {why}\n"),
        Finding::Refused { why } => format!("{indent}{}\n", hints.text(why)),
    }
}

/// Returns the time spent by kind of work.
pub fn time(account: &Account) -> String {
    format!(
        "time: {} in total, kubeadm {}, packages {}, images {}, waiting for Kubernetes {}, quorate {} \
         ({:.1} %)\n",
        seconds(account.total_ms),
        seconds(account.kubeadm_ms),
        seconds(account.packages_ms),
        seconds(account.images_ms),
        seconds(account.waiting_ms),
        seconds(account.overhead_ms),
        account.overhead_percent(),
    )
}

/// Returns the duration of each step, longest first.
pub(crate) fn timings(state: &RunState) -> String {
    let mut ended: Vec<_> = state.ended.iter().collect();
    ended.sort_by_key(|ended| std::cmp::Reverse(ended.took_ms));
    let line = |ended: &&Ended| format!("{:>9}  {}\n", seconds(ended.took_ms), ended.step);
    ended.iter().map(line).collect()
}

/// Returns what prevented the pending steps, and what to do next.
fn again(state: &RunState) -> String {
    let failures = state.failed.iter().map(|failed| format!("  {}\n", failed.summary()));
    let unreachable = state.nodes.iter();
    let unreachable = unreachable.filter_map(|(node, it)| Some((node, it.unreachable.as_ref()?)));
    let hints = unreachable.clone().map(|(node, why)| {
        let hint =
            "    hint: start the machine; if it is permanently lost, see docs/runbooks/README.md\n";
        let hint = if why.is_out_of_order() { "" } else { hint };
        format!("  {node} is {}: {why}\n{hint}", why.word())
    });
    let (failures, hints) = (few(failures), few(hints));
    if let Some(verdict) = state.diagnostics.first() {
        return format!("{failures}{hints}{}", hints::verdict(verdict));
    }
    let fix = (!failures.is_empty()).then(|| "fix the failures, ".to_owned());
    let start = (!hints.is_empty()).then(|| format!("{}, ", recovery(unreachable)));
    let first: String = fix.into_iter().chain(start).collect();
    let then = if first.is_empty() { "" } else { "then " };
    let command = &state.title.command;
    format!("{failures}{hints}next: {first}{then}run `{command}` to continue\n")
}

fn pending_on(steps: &[StepId]) -> String {
    let mut seen = BTreeSet::new();
    let nodes = steps.iter().map(|step| &step.node).filter(|node| seen.insert(*node));
    let nodes = Vec::from_iter(nodes.map(ToString::to_string));
    format!("{} pending on {}", plural(steps.len(), "step"), first_few(&nodes, 8))
}

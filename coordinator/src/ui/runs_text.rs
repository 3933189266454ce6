//! The output of `quorate runs`: a table of past runs, and the output of one of them.

use quorate_proto::team::SharedRun;

use super::hints::Hints;
use super::{duration, plain, plural, utc};
use crate::run::{Fate, Outcome, PastRun, RunState, short};
use crate::store::StoredEvent;

/// Returns one line per run. `older` is the number of runs that are not listed.
pub fn list(runs: &[PastRun], older: usize, now_ms: u64) -> String {
    if runs.is_empty() {
        return "no runs yet; `quorate apply` records the first\n".to_owned();
    }
    let head = ["RUN", "STARTED (UTC)", "TOOK", "TERM", "DONE", "FAILED", "OUTCOME", "PURPOSE"];
    let rows = runs.iter().map(|run| {
        [
            short(&run.stored.id).to_owned(),
            utc(run.stored.started_ms),
            took(run, now_ms),
            run.stored.term.to_string(),
            run.state.done.to_string(),
            run.state.failed.len().to_string(),
            outcome(run),
            run.state.title.description().unwrap_or_default().to_owned(),
        ]
    });
    let rows: Vec<[String; 8]> = std::iter::once(head.map(str::to_owned)).chain(rows).collect();
    let table = super::table(&rows, 2..6);
    match older {
        0 => table,
        _ => format!("{table}and {}: see `--limit`\n", plural(older, "older run")),
    }
}

/// Returns one line for each run of another state directory.
pub(crate) fn others(runs: &[SharedRun]) -> String {
    let head = ["RUN ELSEWHERE", "STARTED (UTC)", "TOOK", "OPERATOR", "FROM", "OUTCOME", "COMMAND"];
    let rows = runs.iter().map(|run| {
        let purpose = run.purpose.iter().map(|purpose| format!(" ({purpose})"));
        [
            short(&run.run).to_owned(),
            utc(run.started_ms),
            took_elsewhere(run),
            run.operator.clone(),
            run.machine.clone(),
            run.outcome.clone().unwrap_or_default(),
            run.command.clone() + &String::from_iter(purpose),
        ]
    });
    super::table(&Vec::from_iter(std::iter::once(head.map(str::to_owned)).chain(rows)), 2..3)
}

pub(crate) fn took_elsewhere(run: &SharedRun) -> String {
    run.ended_ms.map(|ms| duration(ms.saturating_sub(run.started_ms))).unwrap_or_default()
}

fn took(run: &PastRun, now_ms: u64) -> String {
    // The last event of an aborted run is the last known time.
    let least = if run.fate == Fate::Aborted { ">" } else { "" };
    format!("{least}{}", duration(run.took_ms(now_ms)))
}

fn outcome(run: &PastRun) -> String {
    match (&run.fate, &run.stored.outcome) {
        (Fate::Running { pid }, _) => format!("running (process {pid})"),
        (Fate::Aborted, _) => "aborted".to_owned(),
        (Fate::Ended, Some(Outcome::Satisfied)) => run.state.title.done.clone(),
        (Fate::Ended, Some(Outcome::Failed { pending })) => {
            format!("{} pending", plural(pending.len(), "step"))
        }
        (Fate::Ended, Some(Outcome::Blocked { .. })) => "blocked".to_owned(),
        (Fate::Ended, Some(Outcome::Superseded { by, .. })) => {
            format!("superseded by {}", short(&by.run))
        }
        (Fate::Ended, Some(Outcome::Interrupted { pending, .. })) => {
            format!("interrupted, {} pending", plural(*pending, "step"))
        }
        (Fate::Ended, None) => "ended, outcome unknown".to_owned(),
    }
}

/// Returns the events of a run as the plain view printed them.
pub fn replay(events: &[StoredEvent], timings: bool, hints: &Hints) -> String {
    let (mut state, mut text) = (RunState::default(), String::new());
    for event in events {
        if let Some(stamped) = event.read() {
            state.fold(&stamped);
            text += &plain::text(&state, &stamped, timings, hints);
        } else {
            text += &plain::unknown(&state, event);
        }
    }
    text
}

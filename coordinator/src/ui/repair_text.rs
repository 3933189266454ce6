//! The output of `quorate repair`: each problem with its remedy, or with what a person has to do.

use quorate_proto::plain;

use super::doctor_text::cut;
use super::hints::Hints;
use super::{first_few, plural};
use crate::doctor::prescription::{Prescription, RepairReport, Trouble};

/// Returns the remedies that come next, and the problems that need a person.
pub(crate) fn proposal(report: &RepairReport, hints: &Hints) -> String {
    report.remedies.iter().map(remedy).collect::<String>() + &manual(report, hints)
}

/// Returns the end of a dry run, or of a repair.
pub(crate) fn result(report: &RepairReport, hints: &Hints) -> String {
    let RepairReport { cluster, verified, applied, remedies, manual, not_examined } = report;
    let counts = [(remedies.len(), "to repair"), (manual.len(), "left for a person")];
    let result = if *verified && applied.is_empty() {
        "nothing to repair".to_owned()
    } else if *verified {
        "repaired and verified".to_owned()
    } else {
        let counts = counts.iter().filter(|(count, _)| *count > 0);
        let counts = counts.map(|(count, state)| format!("{} {state}", plural(*count, "problem")));
        let counts = Vec::from_iter(counts).join(", ");
        if counts.is_empty() { "not verified".to_owned() } else { counts }
    };
    let unknown = not_examined.iter().take(4).map(|it| format!("not examined: {}\n", plain(it)));
    format!(
        "{}{}cluster {cluster}: {result}\n",
        proposal(report, hints),
        String::from_iter(unknown)
    )
}

fn remedy(Prescription { trouble, action, interrupts, .. }: &Prescription) -> String {
    format!("{}  remedy: {} ({interrupts})\n", heading(trouble), plain(action))
}

fn manual(report: &RepairReport, hints: &Hints) -> String {
    let entries = report.manual.iter().map(|it| {
        let (reason, hint) = (plain(&it.reason), hints.text(&plain(&it.hint)));
        format!("{}  needs a person: {reason}\n  hint: {hint}\n", heading(&it.trouble))
    });
    entries.collect()
}

fn heading(Trouble { text, nodes, evidence, .. }: &Trouble) -> String {
    let nodes = Vec::from_iter(nodes.iter().map(ToString::to_string));
    let nodes = if nodes.is_empty() { String::new() } else { first_few(&nodes, 4) + ": " };
    let line = |it: &String| format!("  evidence: {}\n", cut(it));
    format!("{nodes}{}\n{}", plain(text), evidence.first().map(line).unwrap_or_default())
}

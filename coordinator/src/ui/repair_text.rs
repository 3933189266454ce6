//! The output of `quorate repair`: each problem with its remedy, or with what a person has to do.

use quorate_proto::{NodeName, plain};

use super::doctor_text::{cut, young};
use super::hints::Hints;
use super::{first_few, plural};
use crate::doctor::prescription::{Difference, Prescription, RepairReport, Replaced, Trouble};

/// Returns the remedies that come next, and the problems that need a person.
pub(crate) fn proposal(report: &RepairReport, hints: &Hints) -> String {
    report.remedies.iter().map(remedy).collect::<String>() + &manual(report, hints)
}

/// Returns the end of a dry run, or of a repair.
pub(crate) fn result(report: &RepairReport, hints: &Hints) -> String {
    let RepairReport { cluster, verified, applied, remedies, manual, not_examined, .. } = report;
    let counts = [(remedies.len(), "to repair"), (manual.len(), "left for a person")];
    let result = if *verified && applied.is_empty() {
        "nothing to repair".to_owned()
    } else if *verified {
        "repaired and verified".to_owned()
    } else {
        let counts = counts.iter().filter(|(count, _)| *count > 0);
        let counts = counts.map(|(count, state)| format!("{} {state}", plural(*count, "problem")));
        let counts = Vec::from_iter(counts).join(", ");
        match (counts.is_empty(), report.young.len()) {
            (true, 0) => "not verified".to_owned(),
            (true, count) => format!("too early to judge {}", plural(count, "symptom")),
            (false, _) => counts,
        }
    };
    let unknown = not_examined.iter().take(4).map(|it| format!("not examined: {}\n", plain(it)));
    let mut text = proposal(report, hints);
    for trouble in &report.tolerated {
        text.extend([heading(trouble), "  left as it is: nothing fails with it\n".to_owned()]);
    }
    text.extend(report.young.iter().take(4).map(|symptom| young(symptom, hints)));
    text.extend(unknown);
    if report.elsewhere > 0 {
        let problems = plural(report.elsewhere, "problem");
        let line = format!("the rest of the cluster has {problems}: run `quorate repair`\n");
        text += &hints.text(&line);
    }
    if report.notices > 0 {
        let notices = plural(report.notices, "notice");
        text += &hints.text(&format!("workloads are stuck: `quorate doctor` prints {notices}\n"));
    }
    text.extend(report.replaced.iter().map(|file| replaced(file) + "\n"));
    text.extend(report.health.as_ref().map(|health| super::status_text::judged(health, hints)));
    let scope = if report.scope.is_empty() { String::new() } else { names(&report.scope) + " of " };
    text + &format!("{scope}cluster {cluster}: {result}\n")
}

/// Returns the line about a file that a remedy has replaced.
pub(crate) fn replaced(Replaced { node, what, previous, undone }: &Replaced) -> String {
    let line = if *undone {
        format!("{node}: {what} is as it was before, because its replacement did not help")
    } else {
        format!("{node}: replaced {what}; the previous one is in {previous}")
    };
    plain(&line).into_owned()
}

fn remedy(Prescription { trouble, action, interrupts, differences, .. }: &Prescription) -> String {
    let mut text = format!("{}  remedy: {} ({interrupts})\n", heading(trouble), plain(action));
    for Difference { node, what, lines } in differences {
        text.extend([format!("  changes on {node}: {}\n", plain(what))]);
        text.extend(lines.iter().map(|line| format!("    {}\n", plain(line))));
    }
    text
}

fn names(nodes: &[NodeName]) -> String {
    first_few(&Vec::from_iter(nodes.iter().map(ToString::to_string)), 4)
}

fn manual(report: &RepairReport, hints: &Hints) -> String {
    let entries = report.manual.iter().map(|it| {
        let (reason, hint) = (plain(&it.reason), hints.text(&plain(&it.hint)));
        format!("{}  needs a person: {reason}\n  hint: {hint}\n", heading(&it.trouble))
    });
    entries.collect()
}

fn heading(Trouble { text, nodes, evidence, .. }: &Trouble) -> String {
    let nodes = if nodes.is_empty() { String::new() } else { names(nodes) + ": " };
    let line = |it: &String| format!("  evidence: {}\n", cut(it));
    format!("{nodes}{}\n{}", plain(text), evidence.first().map(line).unwrap_or_default())
}

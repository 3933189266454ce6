//! The output of `quorate doctor`: the findings, worst first, then the best practices.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::diagnosis::Severity;
use quorate_proto::plain;

use super::hints::Hints;
use super::{first_few, plural, status_text};
use crate::doctor::notices::TenantNotice;
use crate::doctor::young::{Onset, YoungSymptom};
use crate::doctor::{
    Confidence, Finding, Measurements, PathState, PracticeResult, Remarks, Report, Verdict,
};
use crate::elapsed::duration;

/// Most lines of one kind below a finding or a practice. JSON has all.
const LINES: usize = 4;
/// The evidence of a finding also quotes logs.
const EVIDENCE: usize = 8;
/// Most characters of such a line.
const WIDTH: usize = 1_100;
/// Most findings with one cause.
const FINDINGS: usize = 8;

/// Returns the whole report. The lines of the judgement precede the last one, which is the result.
pub fn text(report: &Report, remarks: &Remarks, hints: &Hints) -> String {
    let mut text = findings(&report.findings, hints);
    text += &super::victims_text::text(&report.victims, hints);
    text.extend(remarks.young.iter().take(FINDINGS).map(|symptom| young(symptom, hints) + "\n"));
    text += &notices(&remarks.notices, hints);
    let open = report.practices.iter().filter(|it| it.verdict == Verdict::NotFollowed);
    // During an outage they would hide its cause.
    if report.findings.iter().all(|finding| finding.severity == Severity::Warning) {
        text.extend(open.map(|it| practice(it, hints)));
    }
    text.extend(report.survey.as_ref().map(survey));
    text += &lines("running", &report.operations);
    text += &lines("not examined", &report.not_examined);
    let counts = [
        (Verdict::Followed, "followed"),
        (Verdict::NotFollowed, "not followed"),
        (Verdict::Silenced, "silenced"),
        (Verdict::Unknown, "not checked"),
    ];
    let counts = counts.into_iter().filter_map(|(verdict, words)| {
        let count = report.practices.iter().filter(|it| it.verdict == verdict).count();
        (count > 0).then(|| format!("{count} {words}"))
    });
    let counts = counts.collect::<Vec<_>>().join(", ");
    let too_young = format!("too early to judge {}", plural(remarks.young.len(), "symptom"));
    let result = match report.findings.len() {
        0 if !remarks.young.is_empty() && report.is_complete => too_young,
        0 if !remarks.young.is_empty() => format!("{too_young}, and not all was examined"),
        0 if !report.is_complete => "no problem found, but not all was examined".to_owned(),
        0 if report.exists => "no problem found".to_owned(),
        0 => "no problem found, and no cluster yet: `quorate apply` creates it".to_owned(),
        count => format!("{} found", plural(count, "problem")),
    };
    let result = match remarks.notices.len() {
        0 => result,
        count => format!("{result}; {} about workloads", plural(count, "notice")),
    };
    let result = hints.text(&result);
    let judged = remarks.health.as_ref().map(|health| status_text::judged(health, hints));
    let judged = judged.unwrap_or_default();
    format!("{text}best practices: {counts}\n{judged}cluster {}: {result}\n", report.cluster)
}

/// Returns findings, each followed by an empty line. Of many with one cause, it counts the rest.
pub fn findings(findings: &[Finding], hints: &Hints) -> String {
    let (mut text, mut counts) = (String::new(), BTreeMap::<String, usize>::new());
    for one in findings {
        let count = counts.entry(one.cause.to_string()).or_default();
        *count += 1;
        text.extend((*count <= FINDINGS).then(|| finding(one, hints)));
    }
    let rest = counts.into_iter().filter(|(_, count)| *count > FINDINGS).map(|(cause, count)| {
        format!("and {} more [{cause}]: `--output json` lists all\n\n", count - FINDINGS)
    });
    text.extend(rest);
    text
}

fn finding(finding: &Finding, hints: &Hints) -> String {
    let Finding { cause, text, nodes, evidence, remedy, explains, .. } = finding;
    let severity = match finding.severity {
        Severity::Warning => "warning",
        Severity::Error => "error",
        Severity::Critical => "CRITICAL",
    };
    let confidence = match finding.confidence {
        Confidence::Low => "low",
        Confidence::Medium => "medium",
        Confidence::High => "high",
    };
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let nodes = if nodes.is_empty() { String::new() } else { first_few(&nodes, 4) + ": " };
    format!(
        "{severity}: {nodes}{} [{cause}, {confidence} confidence]\n{}{}  hint:     {}\n\n",
        plain(text),
        first_lines("  evidence", evidence, EVIDENCE),
        lines("  explains", explains),
        hints.text(&plain(remedy)),
    )
}

/// Returns what was seen of a symptom, since when, and when it can be judged.
pub(super) fn young(symptom: &YoungSymptom, hints: &Hints) -> String {
    let YoungSymptom { cause, text, node, evidence, youth } = symptom;
    let node = node.as_ref().map(|node| format!("{node}: ")).unwrap_or_default();
    let onset = match youth.since {
        Onset::Symptom => "it began",
        Onset::Boot => "the node booted",
        Onset::ApiServerStart => "the API servers started",
    };
    let [age, left] =
        [youth.age_s, youth.judged_in_s].map(|time_s| duration(time_s.saturating_mul(1_000)));
    let hint = format!("it may pass by itself: run `quorate doctor` again in {left}");
    format!(
        "too early to judge: {node}{} [{cause}]\n  evidence: {}\n  since:    {onset} {age} ago\n  hint:     {}\n",
        plain(text),
        cut(evidence),
        hints.text(&hint),
    )
}

/// Returns a paragraph for each shared cause, and one line for each other one.
fn notices(notices: &[TenantNotice], hints: &Hints) -> String {
    let (mut paragraphs, mut single) = (Vec::new(), String::new());
    for TenantNotice { cause, text, evidence, remedy, .. } in notices {
        let heading = format!("notice: {} [{cause}]", plain(text));
        match remedy {
            Some(remedy) => paragraphs.push(format!(
                "{heading}\n{}  hint:     {}\n\n",
                lines("  evidence", evidence),
                hints.text(remedy)
            )),
            None => {
                single.extend(evidence.first().map(|first| format!("{heading}: {}\n", cut(first))));
            }
        }
    }
    let more = paragraphs.len().saturating_sub(FINDINGS);
    paragraphs.truncate(FINDINGS);
    paragraphs.extend(
        (more > 0).then(|| format!("and {more} more notices: `--output json` lists all\n\n")),
    );
    paragraphs.extend((!single.is_empty()).then(|| single + "\n"));
    paragraphs.concat()
}

/// Returns a line for each port, for the MTU, and for each disk.
fn survey(survey: &Measurements) -> String {
    let mut ports: BTreeMap<_, BTreeMap<PathState, usize>> = BTreeMap::new();
    for path in &survey.paths {
        let states = ports.entry((path.port.at.port(), path.port.name())).or_default();
        *states.entry(path.state).or_default() += 1;
    }
    let mut rows = Vec::new();
    for ((_, port), states) in ports {
        let counts =
            states.iter().map(|(it, count)| format!("{} {}", plural(*count, "path"), it.text()));
        rows.push((port, Vec::from_iter(counts).join(", ")));
    }
    let mtus: BTreeSet<u32> = survey.paths.iter().filter_map(|it| Some(it.mtu?.bytes)).collect();
    if let Some((least, most)) = mtus.first().zip(mtus.last()) {
        let range = if least == most { least.to_string() } else { format!("{least} to {most}") };
        rows.push(("path MTU".to_owned(), range));
    }
    rows.extend(
        survey.fsync.iter().map(|(node, it)| ("fsync".to_owned(), format!("{node}: {it}"))),
    );
    if rows.is_empty() {
        return String::new();
    }
    let rows: String = rows.iter().map(|(what, found)| format!("  {what:10} {found}\n")).collect();
    format!("survey of {}:\n{rows}\n", plural(survey.nodes.len(), "new machine"))
}

fn practice(result: &PracticeResult, hints: &Hints) -> String {
    let PracticeResult { practice, problem, evidence, remedy, source, .. } = result;
    let (evidence, remedy) = (lines("  evidence", evidence), hints.text(remedy));
    format!(
        "advice: {problem} [{practice}]\n{evidence}  hint:     {remedy}\n  source:   {source}\n\n"
    )
}

/// Returns a line of evidence without control characters. A long one loses its middle, since
/// Kubernetes puts the cause at the end.
pub(super) fn cut(line: &str) -> String {
    let line = plain(line);
    let omitted = line.chars().count().saturating_sub(WIDTH);
    let (start, end) = (line.chars().take(WIDTH / 3), line.chars().skip(WIDTH / 3 + omitted));
    start.chain(if omitted > 0 { "..." } else { "" }.chars()).chain(end).collect()
}

/// Returns the first few lines, below each other after a label.
fn lines(label: &str, lines: &[String]) -> String {
    first_lines(label, lines, LINES)
}

fn first_lines(label: &str, lines: &[String], most: usize) -> String {
    let more = lines.len().checked_sub(most).filter(|more| *more > 0);
    let shown = lines
        .iter()
        .take(most)
        .map(|it| cut(it))
        .chain(more.map(|more| format!("and {more} more")));
    let labels = std::iter::once(format!("{label}:")).chain(std::iter::repeat(String::new()));
    let width = label.len() + 1;
    labels.zip(shown).map(|(label, line)| format!("{label:width$} {line}\n")).collect()
}

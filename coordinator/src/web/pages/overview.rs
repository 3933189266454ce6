//! The overview: whether the cluster is safe, and what to do next.

use std::sync::Arc;

use askama::Template;
use axum::Extension;
use axum::extract::State;
use quorate_proto::Right;
use quorate_proto::diagnosis::Severity;
use quorate_proto::team::{Progress, SharedRun};

use super::cards::{self, Card};
use super::drawing::Drawing;
use super::verdict::Verdict;
use super::{Frame, Page, before_first_look, last_look, render};
use crate::doctor::{self, Finding, Report};
use crate::run::driver::now_ms;
use crate::spec::{first_few, plural};
use crate::ui::duration;
use crate::web::App;
use crate::web::examination::Examination;
use crate::web::history::Ongoing;
use crate::web::links::Visitor;
use crate::web::look::Look;
use crate::web::parts::{Age, Badge, Text, Tone, clean};
use crate::web::timeline::{Summary, meter};

/// The most findings, and the most lines of one kind in each. `quorate doctor` has all.
const FINDINGS: usize = 12;
const LINES: usize = 4;

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview {
    frame: Frame,
    verdict: Verdict,
    active: Option<Active>,
    victims: Vec<Text>,
    cards: [Card; 4],
    drawing: Drawing,
    blocked: Vec<Text>,
    doctor: Doctor,
}

/// The active command, of this state directory or of another one.
struct Active {
    /// The page of its newest run, or the list of runs.
    link: String,
    command: String,
    purpose: String,
    /// Its steps, and its duration so far.
    state: String,
    progress: String,
    doing: String,
}

struct Doctor {
    age: Option<Age>,
    tone: Tone,
    result: String,
    findings: Vec<Shown>,
    practices: Vec<Shown>,
    not_examined: Vec<String>,
}

/// A finding, or a best practice that is not followed.
struct Shown {
    id: String,
    severity: Badge,
    text: String,
    evidence: Vec<String>,
    explains: String,
    remedy: Text,
}

pub(in crate::web) async fn overview(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
) -> Page {
    let look = last_look(&app).await;
    let mut frame = Frame::of(&app, &visitor, "Overview", "Overview");
    let Some(look) = look else { return before_first_look(&app, frame) };
    let (now_ms, active, last) =
        (now_ms(), app.live.active.load_full(), app.live.examination.load_full());
    let current = last.as_deref().filter(|it| it.is_current(&look, now_ms));
    let sees_findings = visitor.role >= Right::Examine.least();
    let cards = cards::of(&look, current, now_ms);
    let verdict = Verdict::of(&look, current, active.is_some(), &cards, &visitor, now_ms);
    // A tab in the background shows it too.
    verdict.title.clone_into(&mut frame.title);
    // They refer to a state that the run is changing.
    let blocked = look.judgement.status.blocked.iter().filter(|_| !app.live.has_run(&look));
    let blocked = blocked.take(LINES).map(|it| Text::of(it)).collect();
    render(
        &app,
        &Overview {
            frame,
            verdict,
            victims: look
                .judgement
                .status
                .victims
                .lines()
                .iter()
                .map(|line| Text::of(line))
                .collect(),
            active: Active::of(
                app.live.ongoing.load_full().as_deref(),
                active.as_deref(),
                &look,
                now_ms,
            ),
            cards,
            drawing: Drawing::of(&look, current),
            blocked,
            doctor: Doctor::of(&look, last.as_deref(), sees_findings, now_ms),
        },
    )
}

impl Active {
    fn of(
        ongoing: Option<&Ongoing>,
        run: Option<&Summary>,
        look: &Look,
        now_ms: u64,
    ) -> Option<Self> {
        let own = ongoing.map(|ongoing| Self::of_command(ongoing, now_ms));
        own.or_else(|| run.map(|run| Self::of_run(run, run.took_ms)))
            .or_else(|| Self::of_colleague(look.other_runs.as_deref()?, now_ms))
    }

    fn of_run(run: &Summary, took_ms: u64) -> Self {
        Self {
            link: format!("/runs/{}", run.id),
            command: run.command.clone(),
            purpose: run.purpose.clone(),
            state: format!("{}, {}", run.completion, duration(took_ms)),
            progress: run.meter(),
            doing: clean(&first_few(&run.doing, 3)),
        }
    }

    fn of_command(Ongoing { command, newest }: &Ongoing, now_ms: u64) -> Self {
        let took_ms = now_ms.saturating_sub(command.since_ms);
        let Some(run) = newest else {
            return Self {
                link: "/runs".to_owned(),
                command: clean(&command.name),
                purpose: String::new(),
                state: duration(took_ms),
                progress: meter(0),
                doing: clean(&command.doing),
            };
        };
        let mut active = Self::of_run(run, took_ms);
        if run.doing.is_empty() {
            active.doing = clean(&command.doing);
        }
        active
    }

    /// `runs` are those of other state directories, newest first.
    fn of_colleague(runs: &[SharedRun], now_ms: u64) -> Option<Self> {
        let run = runs.iter().find(|run| run.outcome.as_deref() == Some("running"))?;
        let first = runs.iter().rfind(|other| other.command_id() == run.command_id())?;
        let Progress { percent, text } = run.progress.clone().unwrap_or_default();
        let took = duration(now_ms.saturating_sub(first.started_ms));
        Some(Self {
            link: "/runs#others".to_owned(),
            command: clean(&run.command),
            purpose: clean(run.purpose.as_deref().unwrap_or_default()),
            state: if text.is_empty() { took } else { format!("{}, {took}", clean(&text)) },
            progress: meter(percent),
            doing: clean(&format!("started by {} on {}", run.operator, run.machine)),
        })
    }
}

impl Doctor {
    fn of(look: &Look, last: Option<&Examination>, sees_findings: bool, now_ms: u64) -> Self {
        let report = last.and_then(|it| it.report.as_ref());
        let is_current = last.is_some_and(|it| it.is_current(look, now_ms));
        let (tone, mut result) = match report {
            None if last.is_some() => {
                (Tone::Unknown, "Doctor needs credentials with the role operator.".to_owned())
            }
            _ if look.judgement.is_changing => {
                (Tone::Unknown, "The nodes are examined again after the active run.".to_owned())
            }
            Some(report) if is_current => result(report),
            Some(_) => (Tone::Unknown, "Examining the nodes again.".to_owned()),
            None => (Tone::Unknown, "Examining the nodes.".to_owned()),
        };
        if !sees_findings && report.is_some_and(|it| !it.is_healthy()) {
            result += " The details need the role operator.";
        }
        let report = report.filter(|_| sees_findings && !look.judgement.is_changing);
        let findings = report.iter().flat_map(|it| &it.findings);
        let is_calm = findings.clone().all(|it| it.severity == Severity::Warning);
        let practices = report.iter().flat_map(|it| &it.practices);
        // During an outage they would hide its cause.
        let practices =
            practices.filter(|it| is_calm && it.verdict == doctor::Verdict::NotFollowed);
        let practices = practices.map(|it| Shown {
            id: it.practice.to_string(),
            severity: Badge { tone: Tone::Warn, word: "Not followed" },
            text: it.problem.to_owned(),
            evidence: few(&it.evidence),
            explains: String::new(),
            remedy: Text::of(it.remedy),
        });
        Self {
            age: last.map(|it| Age::of(it.at_ms, now_ms)),
            tone,
            result,
            findings: findings.take(FINDINGS).map(Shown::of).collect(),
            practices: practices.collect(),
            not_examined: report.map(|it| few(&it.not_examined)).unwrap_or_default(),
        }
    }
}

fn result(report: &Report) -> (Tone, String) {
    match report.findings.iter().map(|it| severity(it.severity).tone).max() {
        Some(tone) => (tone, format!("{} found.", plural(report.findings.len(), "problem"))),
        None if report.is_complete => (Tone::Good, "No problem found.".to_owned()),
        None => (Tone::Unknown, "No problem found, but not all was examined.".to_owned()),
    }
}

fn severity(severity: Severity) -> Badge {
    match severity {
        Severity::Warning => Badge { tone: Tone::Warn, word: "Warning" },
        Severity::Error => Badge { tone: Tone::Bad, word: "Error" },
        Severity::Critical => Badge { tone: Tone::Bad, word: "Critical" },
    }
}

fn few(lines: &[String]) -> Vec<String> {
    let more = lines.len().checked_sub(LINES).filter(|more| *more > 0);
    let shown = lines.iter().take(LINES).map(|line| clean(line));
    shown.chain(more.map(|more| format!("and {more} more"))).collect()
}

impl Shown {
    fn of(finding: &Finding) -> Self {
        let nodes = Vec::from_iter(finding.nodes.iter().map(ToString::to_string));
        let nodes = if nodes.is_empty() { String::new() } else { first_few(&nodes, LINES) + ": " };
        Self {
            id: finding.cause.to_string(),
            severity: severity(finding.severity),
            text: clean(&(nodes + &finding.text)),
            evidence: few(&finding.evidence),
            explains: clean(&first_few(&finding.explains, LINES)),
            remedy: Text::of(&finding.remedy),
        }
    }
}

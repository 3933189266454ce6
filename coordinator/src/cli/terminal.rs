//! The terminal as the caller of workflows: prints their events, and passes on Ctrl-C.

use std::sync::{Mutex, OnceLock, PoisonError};

use quorate_proto::Diagnostic;
use tokio::sync::watch;

use super::CliError;
use crate::run::View;
use crate::run::driver::now_ms;
use crate::spec::plural;
use crate::ui::{self, Console, backup_text, doctor_text, plan_text, trust_text};
use crate::workflow::{Caller, Notice, Observer, WorkflowError};

/// Prints the events of a workflow in one format.
pub(crate) struct Terminal {
    pub(super) output: Console,
    /// Whether to print the duration of each step after a run.
    timings: bool,
    /// A warning that the command has printed before its question.
    known: Option<Diagnostic>,
    /// The reasons of the last plan that was blocked, and their cause.
    blocked: Mutex<Option<(Vec<Diagnostic>, Option<Diagnostic>)>>,
}

impl Terminal {
    pub(crate) fn new(output: &Console) -> Self {
        Self::with_timings(output, false)
    }

    pub(super) fn with_timings(output: &Console, timings: bool) -> Self {
        Self { output: output.clone(), timings, known: None, blocked: Mutex::default() }
    }

    /// Returns a terminal that does not repeat a warning.
    pub(super) fn after_warning(output: &Console, known: Option<Diagnostic>) -> Self {
        Self { known, ..Self::new(output) }
    }

    /// Returns the error of a workflow, with the data of its reasons if it was blocked.
    pub(super) fn explained(&self, error: &WorkflowError) -> CliError {
        let last = self.blocked.lock().unwrap_or_else(PoisonError::into_inner).take();
        match (error, last) {
            (
                WorkflowError::Blocked(_) | WorkflowError::BlockedLater(_),
                Some((reasons, verdict)),
            ) => CliError::from(error).diagnosed(reasons, verdict),
            _ => error.into(),
        }
    }
}

impl Observer for Terminal {
    fn view(&self) -> Box<dyn View> {
        self.output.view(self.timings)
    }

    fn notify(&self, notice: Notice<'_>) {
        match notice {
            Notice::NotPushed(generation, nodes) => {
                self.output.print_error(&trust_text::pushed(generation, nodes));
            }
            Notice::Renewed(nodes) => self.output.print_error(&trust_text::renewed(nodes)),
            Notice::NotWatched(failed) => {
                if let Some(first) = failed.first() {
                    let (nodes, why) = (plural(failed.len(), "node"), first.why());
                    ui::print_error(&format!(
                        "warning: {nodes} will not notice drift: {first}: {why}\n"
                    ));
                }
            }
            Notice::Planned(spec, plan) => {
                let has_news = !plan.is_idle() || !plan.warnings.is_empty();
                if !self.output.is_structured() && has_news {
                    self.output.print_report(&plan_text::brief(spec, plan));
                }
            }
            Notice::InvalidSpec(problems) => {
                ui::print_styled_error(&problems.render(ui::use_colours()));
            }
            Notice::Unhealthy(findings) => {
                ui::print_error(&doctor_text::findings(findings, &self.output.hints));
            }
            // `quorate drill` prints it together with the former reports.
            Notice::Drilled(_) => {}
            Notice::Note(text) => self.output.print_error(&format!("{text}\n")),
            Notice::Result(text) => self.output.print_text(&format!("{text}\n")),
            Notice::Error(error) => self.output.print_error(&self.explained(error).text()),
            Notice::Warning(warning) if self.known.as_ref() == Some(warning) => {}
            Notice::Warning(warning) => self.output.print_warning(warning),
            Notice::Blocked(reasons, verdict) => {
                let mut last = self.blocked.lock().unwrap_or_else(PoisonError::into_inner);
                *last = Some((reasons.to_vec(), verdict.cloned()));
            }
            Notice::Restored(backup) => {
                self.output.print_text(&backup_text::loss(backup, now_ms()));
            }
        }
    }
}

/// Prints the problems of a specification, and keeps them for an error in JSON.
pub(super) struct Loading {
    pub(super) terminal: Terminal,
    pub(super) problems: OnceLock<String>,
}

impl Observer for Loading {
    fn view(&self) -> Box<dyn View> {
        self.terminal.view()
    }

    fn notify(&self, notice: Notice<'_>) {
        if let Notice::InvalidSpec(problems) = notice {
            self.problems.get_or_init(|| problems.render(false));
        }
        self.terminal.notify(notice);
    }
}

/// Returns a caller that Ctrl-C interrupts. From now on Ctrl-C does not end the process.
pub(super) fn caller(observer: &dyn Observer) -> Caller<'_> {
    let (presses, interrupts) = watch::channel(0);
    tokio::spawn(async move {
        while tokio::signal::ctrl_c().await.is_ok() {
            presses.send_modify(|presses| *presses += 1);
        }
    });
    Caller { interrupts, ..Caller::new(observer) }
}

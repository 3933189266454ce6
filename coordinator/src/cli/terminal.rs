//! The terminal as the caller of workflows: prints their events, and passes on Ctrl-C.

use std::sync::OnceLock;

use tokio::sync::watch;

use super::CliError;
use crate::run::View;
use crate::run::driver::now_ms;
use crate::spec::plural;
use crate::ui::{self, Output, backup_text, doctor_text, plan_text, trust_text};
use crate::workflow::{Caller, Notice, Observer};

/// Prints the events of a workflow in one format.
pub(crate) struct Terminal {
    pub(super) output: Output,
    /// Whether to print the duration of each step after a run.
    pub(super) timings: bool,
}

impl Terminal {
    pub(crate) fn new(output: Output) -> Self {
        Self { output, timings: false }
    }
}

impl Observer for Terminal {
    fn view(&self) -> Box<dyn View> {
        self.output.view(self.timings)
    }

    fn notify(&self, notice: Notice<'_>) {
        match notice {
            Notice::NotPushed(generation, nodes) => {
                ui::print_error(&trust_text::pushed(generation, nodes));
            }
            Notice::Renewed(nodes) => ui::print_error(&trust_text::renewed(nodes)),
            Notice::NotWatched(failed) => {
                if let Some(first) = failed.first() {
                    let (nodes, why) = (plural(failed.len(), "node"), first.why());
                    ui::print_error(&format!(
                        "warning: {nodes} will not notice drift: {first}: {why}\n"
                    ));
                }
            }
            Notice::Planned(spec, plan) => {
                let has_news = !plan.is_complete() || !plan.warnings.is_empty();
                if !self.output.is_structured() && has_news {
                    ui::print_report(&plan_text::brief(spec, plan));
                }
            }
            Notice::InvalidSpec(problems) => ui::print_error(&problems.render(ui::use_colours())),
            Notice::Unhealthy(findings) => ui::print_error(&doctor_text::findings(findings)),
            // `quorate drill` prints it together with the former reports.
            Notice::Drilled(_) => {}
            Notice::Note(text) => ui::print_error(&format!("{text}\n")),
            Notice::Result(text) => self.output.print_text(&format!("{text}\n")),
            Notice::Error(error) => ui::print_error(&CliError::from(error).text()),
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

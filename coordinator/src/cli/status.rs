//! `quorate status`: shows the state of the cluster by the facts of its nodes, so that an active
//! run is not disturbed and unreachable nodes cost only seconds.

use std::error::Error;
use std::time::Duration;

use quorate_proto::in_one_line;
use tokio::time::{Instant, sleep};

use super::args::StrictArgs;
use super::cluster::also_as;
use super::{CliError, ClusterArgs, Exit};
use crate::run::driver::{RunLock, now_ms, survey};
use crate::status::{Runs, Status};
use crate::store::Store;
use crate::ui::{self, Output, status_text};
use crate::workflow::Session;

/// The pause between two looks of `--watch`.
const PAUSE: Duration = Duration::from_secs(2);
/// How long `--watch` uses one session, whose credentials expire.
const SESSION: Duration = Duration::from_mins(10);

/// Show the nodes, running operations and etcd members, and what to do next
#[derive(Debug, clap::Args)]
#[command(mut_arg("output", |arg| also_as(arg, Output::Wide)))]
pub(super) struct StatusArgs {
    /// Include the operating system, CPUs, memory and disk of each machine, as -o wide does
    #[arg(long)]
    machines: bool,
    /// Keep the status on the screen, or print it again whenever it changes, until Ctrl-C
    #[arg(short, long, conflicts_with = "strict")]
    watch: bool,
    #[command(flatten)]
    strict: StrictArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl StatusArgs {
    /// Shows unreachable nodes without an error.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let session = self.cluster.open()?;
        if self.watch {
            return self.watch(session).await;
        }
        let status = self.status(&session).await?;
        self.print(&status, &session);
        Ok(self.strict.exit(status.nodes.iter().all(|node| node.unreachable.is_none())))
    }

    async fn watch(&self, mut session: Session) -> Result<Exit, CliError> {
        let (mut opened, mut shown) = (Instant::now(), String::new());
        let redraws = !self.cluster.output.is_structured() && ui::can_redraw();
        while !ui::is_closed() {
            if opened.elapsed() > SESSION {
                (session, opened) = (session.reopened()?, Instant::now());
            }
            let status = self.status(&session).await?;
            let state = status_text::state(&status);
            if redraws {
                ui::clear_screen();
            } else if !shown.is_empty() && shown != state && !self.cluster.output.is_structured() {
                ui::print("\n");
            }
            if redraws || shown != state {
                self.print(&status, &session);
            }
            shown = state;
            sleep(PAUSE).await;
        }
        Ok(Exit::Success)
    }

    async fn status(&self, session: &Session) -> Result<Status, CliError> {
        let survey = survey(&session.fleet, &session.loaded.spec, None).await;
        // The facts are shown even if these cannot be read.
        let recorded = |store: &Store| Runs {
            holder: or_warn("the active run is unknown", RunLock::holder(&self.cluster.state)),
            recorded: or_warn("past runs are unknown", store.runs()),
        };
        let runs = session.store()?.as_ref().map(recorded).unwrap_or_default();
        Ok(Status::of(&session.loaded.spec, &survey, &runs, now_ms()))
    }

    fn print(&self, status: &Status, session: &Session) {
        let output = self.cluster.output;
        if output.is_structured() {
            let completed = |text: &String| ui::hints::completed(text).into_owned();
            let (next, blocked) = (completed(&status.next), status.blocked.iter().map(completed));
            let status = Status { next, blocked: blocked.collect(), ..status.clone() };
            output.print_json(&ui::json::status(&status, session.loaded.spec.version));
        } else {
            ui::print_report(&status_text::text(status, self.machines || output == Output::Wide));
        }
    }
}

fn or_warn<T: Default>(warning: &str, read: Result<T, impl Error + 'static>) -> T {
    read.unwrap_or_else(|error| {
        ui::print_error(&format!("warning: {warning}: {}\n", in_one_line(&error)));
        T::default()
    })
}

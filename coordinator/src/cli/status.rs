//! `quorate status`: shows the state of the cluster by the facts of its nodes, so that an active
//! run is not disturbed and unreachable nodes cost only seconds. If the facts show trouble, it
//! asks `doctor` for the cause.

use std::time::Duration;

use quorate_proto::Diagnose as _;
use tokio::time::{Instant, sleep};

use super::cluster::also_as;
use super::{CliError, ClusterArgs, Exit};
use crate::kubeconfig;
use crate::run::driver::{last_survey, now_ms, survey};
use crate::ui::{self, Output, status_text};
use crate::workflow::Session;
use crate::workflow::judging::Explained;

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
    /// Exit with 1 unless the cluster is healthy, or is being changed and has no fault
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl StatusArgs {
    /// Shows unreachable nodes without an error.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let session = self.cluster.open_tolerantly()?;
        if self.watch {
            return self.watch(session).await;
        }
        let found = session.explain(last_survey(&session.fleet, &session.loaded.spec).await).await;
        self.print(&found);
        let now_s = i64::try_from(now_ms() / 1_000).unwrap_or(i64::MAX);
        for warning in kubeconfig::expiring(&session.loaded.spec, now_s) {
            self.cluster.output.print_warning(&warning);
        }
        Ok(if self.strict && !found.summary.is_in_order { Exit::Failed } else { Exit::Success })
    }

    async fn watch(&self, mut session: Session) -> Result<Exit, CliError> {
        let (mut opened, mut shown) = (Instant::now(), String::new());
        let redraws = !self.cluster.output.is_structured() && ui::can_redraw();
        while !ui::is_closed() {
            if opened.elapsed() > SESSION {
                (session, opened) = (session.reopened()?, Instant::now());
            }
            let found =
                session.explain(survey(&session.fleet, &session.loaded.spec, None).await).await;
            let state = status_text::state(&found.judgement.status) + found.summary.state.as_str();
            if redraws {
                ui::clear_screen();
            } else if !shown.is_empty() && shown != state && !self.cluster.output.is_structured() {
                ui::print("\n");
            }
            if redraws || shown != state {
                self.print(&found);
            }
            shown = state;
            sleep(PAUSE).await;
        }
        Ok(Exit::Success)
    }

    fn print(&self, Explained { judgement, cause, summary }: &Explained) {
        let (output, hints) = (&self.cluster.output, &self.cluster.output.hints);
        let verdict = cause.as_ref().map(|cause| cause.diagnostic());
        if output.is_structured() {
            output.print_value(&ui::json::status(judgement, summary, verdict.as_ref(), hints));
        } else {
            let machines = self.machines || output.format == Output::Wide;
            let status = &judgement.status;
            ui::print(&status_text::text(status, machines, Some(summary), verdict.as_ref(), hints));
        }
    }
}

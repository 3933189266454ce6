//! `quorate status`: shows the state of the cluster by the facts of its nodes, so that an active
//! run is not disturbed and unreachable nodes cost only seconds.

use std::error::Error;

use quorate_proto::in_one_line;

use super::{CliError, ClusterArgs, Exit};
use crate::run::driver::{RunLock, now_ms, survey};
use crate::status::{Runs, Status};
use crate::store::Store;
use crate::ui::{self, Output, status_text};

/// Show the state of nodes, running operations and etcd members, and what to do next
#[derive(Debug, clap::Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Include the operating system, CPUs, memory and disk of each machine
    #[arg(long)]
    machines: bool,
}

impl StatusArgs {
    /// Shows unreachable nodes without an error.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let cluster = self.cluster.open()?;
        let survey = survey(&cluster.fleet, &cluster.loaded.spec, None).await;
        // The facts are shown even if these cannot be read.
        let recorded = |store: &Store| Runs {
            holder: or_warn("the active run is unknown", RunLock::holder(&self.cluster.state)),
            recorded: or_warn("past runs are unknown", store.runs()),
        };
        let runs = cluster.store()?.as_ref().map(recorded).unwrap_or_default();
        let status = Status::of(&cluster.loaded.spec, &survey, &runs, now_ms());
        if self.cluster.output == Output::Json {
            ui::print(&ui::json::status(&status, cluster.loaded.spec.version));
        } else {
            ui::print(&status_text::text(&status, self.machines));
        }
        Ok(Exit::Success)
    }
}

fn or_warn<T: Default>(warning: &str, read: Result<T, impl Error + 'static>) -> T {
    read.unwrap_or_else(|error| {
        ui::print_error(&format!("warning: {warning}: {}\n", in_one_line(&error)));
        T::default()
    })
}

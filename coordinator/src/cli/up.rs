//! `quorate up`: from machines with SSH to a cluster in the user's kubeconfig.

use std::sync::OnceLock;

use super::apply::{Guard, Seen};
use super::confirm::Consent;
use super::drains::announce_losses;
use super::install::{LoginArgs, prepare};
use super::terminal::{Terminal, caller};
use super::{CliError, ClusterArgs, Exit, keep_safe, kubeconfig};
use crate::plan::Plan;
use crate::workflow::install::InstallRequest;
use crate::workflow::{Applied, SavedPlan, up};

/// Install the agents over SSH, and create or update the cluster
///
/// It creates the site if there is none, installs and enrols an agent on each node that has none,
/// surveys new machines, shows the plan, asks, applies it, and merges the kubeconfig into yours.
/// Run it again after an interruption, or an edit of the specification.
#[derive(Debug, clap::Args)]
#[command(arg = super::cluster::skip_gates_arg())]
#[command(arg = super::cluster::delete_empty_dirs_arg())]
pub(super) struct UpArgs {
    #[command(flatten)]
    consent: Consent,
    /// Leave your kubeconfig as it is
    #[arg(long)]
    no_kubeconfig: bool,
    /// Do not measure the ports, path MTU, source addresses and disks of new machines
    #[arg(long)]
    no_survey: bool,
    #[command(flatten)]
    login: LoginArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl UpArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let request = InstallRequest { tolerates_lost_nodes: true, ..self.login.request()? };
        let (cluster, session, installation) = prepare(&self.cluster, &request).await?;
        let (consent, spec) = (self.consent, &session.loaded.spec);
        let terminal = Terminal::new(&cluster.output);
        let guard = Guard { terminal, session: &session, seen: OnceLock::new() };
        let confirm = async |plan: &Plan| {
            guard.seen.get_or_init(|| Seen::Confirmed(SavedPlan::of(&session, plan)));
            if plan.all_steps() == 0 && Applied::undone_in(plan).is_none() {
                return Ok(());
            }
            cluster.output.print_proposal(spec, plan);
            announce_losses(&cluster.output, &session, plan).await;
            let question = format!("Apply this plan to cluster {}?", spec.name);
            // On a thread of its own, so that Ctrl-C ends the question.
            let answer = tokio::task::spawn_blocking(move || consent.ask(&question)).await;
            answer.map_err(|error| CliError::new(Exit::Bug, &error))?
        };
        let confirm = (!consent.yes).then_some(confirm);
        let run = up::run_with(installation, &session, caller(&guard), confirm, !self.no_survey);
        let exit = Exit::of(&run.await?);
        if exit == Exit::Success && !self.no_kubeconfig {
            kubeconfig::merge(&session, &cluster.output).await?;
        }
        if exit == Exit::Success {
            keep_safe::cluster(&cluster, &session);
        }
        Ok(exit)
    }
}

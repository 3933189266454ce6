//! `quorate endpoint`: changes the endpoint of a cluster.

use tokio::time::Instant;

use super::confirm::Consent;
use super::procedure::show_or_carry_out;
use super::{CliError, ClusterArgs, Exit, warn};
use crate::procedure::Procedure;
use crate::ui::plan_text::Detail;

#[derive(Debug, clap::Subcommand)]
pub(super) enum EndpointCommand {
    Change(ChangeArgs),
}

/// Change the endpoint of a running cluster to the one in the specification
///
/// Set spec.endpoint.host first. Load balancers and certificates change before the nodes use the
/// new endpoint, and the old one works until you remove it from spec.kubeadm.certSANs. API servers
/// keep running.
#[derive(Debug, clap::Args)]
#[command(arg = super::cluster::skip_gates_arg())]
pub(super) struct ChangeArgs {
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl EndpointCommand {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let Self::Change(ChangeArgs { dry_run, consent, cluster }) = self;
        let began = Instant::now();
        let session = cluster.open()?;
        warn(&session.loaded);
        let procedure = Procedure::ChangeEndpoint;
        if !dry_run {
            consent.confirm(
                cluster,
                &session.loaded.spec.name,
                &format!("change the endpoint to {}", session.loaded.spec.endpoint),
            )?;
        }
        show_or_carry_out(cluster, session, procedure, Detail::Grouped, *dry_run, began).await
    }
}

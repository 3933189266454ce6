//! `quorate etcd`: shows the databases of etcd, and frees space in them.

use tokio::time::Instant;
use uuid::Uuid;

use super::confirm::Consent;
use super::procedure::show_or_carry_out;
use super::{CliError, ClusterArgs, Exit};
use crate::plan::Blocked;
use crate::procedure::{Defrag, Procedure};
use crate::spec::ClusterSpec;
use crate::status::DatabasesStatus;
use crate::ui::etcd_text;
use crate::ui::plan_text::Detail;
use crate::workflow::WorkflowError;

#[derive(Debug, clap::Subcommand)]
pub(super) enum EtcdCommand {
    Status(StatusArgs),
    Defrag(DefragArgs),
}

/// Show the etcd members with their sizes, quotas and alarms
///
/// It needs no quorum.
#[derive(Debug, clap::Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Defragment etcd to free space, and disarm the NOSPACE alarm
///
/// Defragments one member at a time, the leader last. That member serves no requests meanwhile. If
/// etcd is full, or more than half of its quota is in use, old revisions are compacted first.
#[derive(Debug, clap::Args)]
#[command(arg = super::cluster::skip_gates_arg())]
pub(super) struct DefragArgs {
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl EtcdCommand {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        match self {
            Self::Status(args) => show(&args.cluster).await,
            Self::Defrag(args) => args.run().await,
        }
    }
}

async fn show(cluster: &ClusterArgs) -> Result<Exit, CliError> {
    let session = cluster.open()?;
    require_managed(&session.loaded.spec)?;
    let status = DatabasesStatus::of(&session.loaded.spec, &session.observe().await);
    cluster.output.print_result(&status, || etcd_text::text(&status));
    Ok(Exit::Success)
}

fn require_managed(spec: &ClusterSpec) -> Result<(), WorkflowError> {
    if spec.manages_etcd() { Ok(()) } else { Err(Blocked::UnmanagedEtcd.into()) }
}

impl DefragArgs {
    async fn run(&self) -> Result<Exit, CliError> {
        let Self { dry_run, consent, cluster } = self;
        let (began, session) = (Instant::now(), cluster.open()?);
        require_managed(&session.loaded.spec)?;
        if !dry_run {
            consent.confirm(
                cluster,
                &session.loaded.spec.name,
                "defragment etcd, which stops one member at a time",
            )?;
        }
        let defrag = Defrag::of(Uuid::now_v7().to_string(), &session.observe().await);
        let procedure = Procedure::Defrag(defrag);
        show_or_carry_out(cluster, session, procedure, Detail::Full, *dry_run, began).await
    }
}

//! `quorate backup`: makes, lists and checks backups, and shows their password.

use serde_json::json;
use tokio::time::Instant;

use super::args::StrictArgs;
use super::fetch::FetchArgs;
use super::procedure::show_or_carry_out;
use super::{CliError, ClusterArgs, Exit};
use crate::plan::Observed;
use crate::procedure::{BackUp, BackupDrill, Procedure};
use crate::run::driver::{now_ms, survey};
use crate::status::BackupStatus;
use crate::ui::plan_text::Detail;
use crate::ui::{self, backup_text};
use crate::workflow::WorkflowError;

#[derive(Debug, clap::Subcommand)]
pub(super) enum BackupCommand {
    Now(NowArgs),
    #[command(visible_alias = "ls")]
    List(ListArgs),
    Check(CheckArgs),
    Drill(DrillArgs),
    Fetch(FetchArgs),
    Key(KeyArgs),
}

/// Back up etcd and the files of the control planes immediately
///
/// Nodes also do so by themselves, by default once a day: see spec.backup in cluster.yaml. Each
/// backup is read back from the repository, and a temporary etcd is started with it.
#[derive(Debug, clap::Args)]
pub(super) struct NowArgs {
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// List the backups, newest first
///
/// A snapshot whose check could not be completed is listed as unverified. `quorate restore` uses it
/// only if --snapshot names it.
#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    strict: StrictArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Read all data in the repositories, to find damage in older backups
#[derive(Debug, clap::Args)]
pub(super) struct CheckArgs {
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Check the newest backup with a temporary control plane
///
/// Starts etcd and an API server with nothing but the backup, on a control plane that can read it.
/// Only that node can connect to them, and they end after the check.
#[derive(Debug, clap::Args)]
pub(super) struct DrillArgs {
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Show the password of the repositories
///
/// Keep a copy apart from the backups: they cannot be read without it.
#[derive(Debug, clap::Args)]
pub(super) struct KeyArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl BackupCommand {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        match self {
            Self::Now(args) => request(&args.cluster, args.dry_run, BackUp::now).await,
            Self::Check(args) => request(&args.cluster, args.dry_run, BackUp::check).await,
            Self::Fetch(args) => args.run().await,
            Self::List(args) => args.run().await,
            Self::Drill(args) => args.run().await,
            Self::Key(args) => args.run(),
        }
    }
}

async fn request(
    cluster: &ClusterArgs,
    dry_run: bool,
    request: fn(&Observed) -> BackUp,
) -> Result<Exit, CliError> {
    let began = Instant::now();
    let session = cluster.open()?;
    let observed = survey(&session.fleet, &session.loaded.spec, None).await.observed;
    let procedure = Procedure::BackUp(request(&observed));
    show_or_carry_out(cluster, session, procedure, Detail::Full, dry_run, began).await
}

impl ListArgs {
    async fn run(&self) -> Result<Exit, CliError> {
        let status = status(&self.cluster).await?;
        self.cluster.output.print_result(&status, || backup_text::text(&status));
        Ok(self.strict.exit(status.unreachable.is_empty()))
    }
}

impl DrillArgs {
    async fn run(&self) -> Result<Exit, CliError> {
        let began = Instant::now();
        let session = self.cluster.open()?;
        let spec = &session.loaded.spec;
        let observed = survey(&session.fleet, spec, None).await.observed;
        let drill = BackupDrill::of(spec, &observed).map_err(WorkflowError::from)?;
        let Self { dry_run, cluster } = self;
        let procedure = Procedure::BackupDrill(drill);
        let exit =
            show_or_carry_out(cluster, session, procedure, Detail::Full, *dry_run, began).await?;
        if exit == Exit::Success && !dry_run && !cluster.output.is_structured() {
            ui::print_report(&backup_text::drill(&status(cluster).await?));
        }
        Ok(exit)
    }
}

async fn status(cluster: &ClusterArgs) -> Result<BackupStatus, CliError> {
    let session = cluster.open()?;
    let survey = survey(&session.fleet, &session.loaded.spec, None).await;
    Ok(BackupStatus::of(&session.loaded.spec, &survey.observed, now_ms()))
}

impl KeyArgs {
    fn run(&self) -> Result<Exit, CliError> {
        let password = self.cluster.site()?.backup_password()?;
        self.cluster
            .output
            .print_data(&json!({ "password": password.expose() }), password.expose());
        Ok(Exit::Success)
    }
}

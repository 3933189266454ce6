//! `quorate cluster`: shuts the whole cluster down, and resumes it. `moving` has its third command.

use std::fmt::Write as _;
use std::time::Duration;

use quorate_proto::goal::{ApplicationStop, DrainedPods};
use quorate_proto::{NodeName, Role};

use super::args::{BackupArgs, duration};
use super::confirm::Consent;
use super::drains::{Drains, Order};
use super::procedure::{judge, run, show};
use super::{CliError, ClusterArgs, Exit};
use crate::procedure::Source;
use crate::spec::first_few;
use crate::ui::plan_text::Detail;
use crate::workflow::shutdown::{Course, ResumeRequest, ShutdownRequest};

#[derive(Debug, clap::Subcommand)]
pub(super) enum ClusterCommand {
    Shutdown(ShutdownArgs),
    Resume(ResumeArgs),
    Move(super::moving::MoveArgs),
}

/// Stop all applications and power off all machines, so that the cluster can resume later
///
/// It checks that all certificates outlast the pause, makes a backup, cordons all nodes, and deletes
/// the pods of applications while their storage still runs. Then it powers off the workers, the
/// control planes, the etcd nodes, and last the load balancers. Volumes are kept, except for
/// emptyDir volumes. After an interruption the same command continues.
#[derive(Debug, clap::Args)]
#[command(arg = super::cluster::delete_empty_dirs_arg())]
pub(super) struct ShutdownArgs {
    /// Require that all certificates stay valid this long; 0s skips the check
    #[arg(long = "for", value_name = "DURATION", default_value = "14d", value_parser = duration)]
    pause: Duration,
    /// Keep the pods of this namespace running until the power-off, because applications need them
    ///
    /// Namespaces with a CSI driver are found without this flag.
    #[arg(long, value_name = "NAMESPACE", value_delimiter = ',', value_parser = namespace)]
    storage_namespace: Vec<String>,
    /// Wait this long for the pods of applications to terminate
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration)]
    timeout: Duration,
    /// Power off the machines even if pods are left after --timeout
    #[arg(long)]
    continue_after_timeout: bool,
    /// Continue although this node is unreachable; you have to switch its machine off yourself
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    without: Vec<NodeName>,
    #[command(flatten)]
    first: BackupArgs,
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Let the applications return after a shutdown, once you have switched on the machines
///
/// It waits for the machines, the quorum of etcd, the pods of the storage and the gates, and then
/// uncordons the nodes. Nodes that were cordoned before the shutdown stay cordoned. It also takes
/// back a shutdown that is not complete. After an interruption the same command continues.
#[derive(Debug, clap::Args)]
#[command(arg = super::cluster::take_over_arg())]
#[command(arg = super::confirm::ignored_yes_arg())]
pub(super) struct ResumeArgs {
    /// Do not wait for this node
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    without: Vec<NodeName>,
    /// Wait this long for the machines to boot
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration)]
    timeout: Duration,
    /// Uncordon the nodes without waiting for the storage or the gates, and before the hook after-power-on
    #[arg(long = "skip-gates")]
    skips_storage: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ClusterCommand {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        match self {
            Self::Shutdown(args) => Box::pin(args.run()).await,
            Self::Resume(args) => Box::pin(args.run()).await,
            Self::Move(args) => Box::pin(args.run()).await,
        }
    }
}

impl ShutdownArgs {
    async fn run(&self) -> Result<Exit, CliError> {
        let Self { cluster, .. } = self;
        let session = cluster.applied(&cluster.open_tolerantly()?, Source::Backups).await?;
        let (name, request) = (&session.loaded.spec.name, self.request());
        if self.dry_run {
            let course = judge(cluster, &session, &request).await?;
            cluster.output.print_text(&format!("{}\n", summary(name, &course)));
            let Some(stop) = &course.stop else { return Ok(Exit::Success) };
            return show(cluster, &session, stop, &[], Detail::Full).await;
        }
        session.require_role(Role::Admin)?;
        // The pods of applications are deleted, so they lose the same data as by a drain.
        let nodes = session.loaded.spec.kubernetes_nodes().map(|node| node.name.clone());
        let nodes = nodes.filter(|node| !self.without.contains(node)).collect();
        let drains = Drains::of(nodes, &DrainedPods::default(), Order::Together);
        if self.consent.yes {
            drains.require_no_data_loss(&session).await?;
        } else {
            let course = judge(cluster, &session, &request).await?;
            if !course.groups.is_empty() {
                drains.announce(&cluster.output, &session).await;
                self.consent.ask_for_name(&summary(name, &course), name)?;
            }
        }
        run(cluster, &session, &request, false).await
    }

    fn request(&self) -> ShutdownRequest {
        let stop = ApplicationStop {
            storage_namespaces: self.storage_namespace.iter().cloned().collect(),
            timeout_s: self.timeout.as_secs(),
            is_forced: self.continue_after_timeout,
            ..ApplicationStop::default()
        };
        ShutdownRequest {
            pause_s: self.pause.as_secs(),
            backup: self.first.backup,
            without: self.without.iter().cloned().collect(),
            stop,
        }
    }
}

impl ResumeArgs {
    async fn run(&self) -> Result<Exit, CliError> {
        let Self { cluster, .. } = self;
        let file = cluster.open_tolerantly()?;
        let applied = cluster.applied(&file, Source::NoSetting).await?;
        let session = Box::pin(applied.after_move(&file)).await?;
        let request = ResumeRequest {
            without: self.without.iter().cloned().collect(),
            timeout_s: self.timeout.as_secs(),
            waits_for_storage: !self.skips_storage,
        };
        run(cluster, &session, &request, false).await
    }
}

fn summary(cluster: &str, Course { backup, stop, groups, deadline }: &Course) -> String {
    if groups.is_empty() {
        return format!("Cluster {cluster} is already shut down.");
    }
    let mut text = match (backup, stop) {
        (_, None) => format!("The applications of cluster {cluster} have stopped."),
        (Some(_), Some(_)) => {
            format!("This makes a backup of etcd, and stops all applications of cluster {cluster}.")
        }
        (None, Some(_)) => {
            format!("This stops all applications of cluster {cluster}, without a new backup.")
        }
    };
    text.push_str("\nThen these machines power off, and only you can switch them on again:\n");
    for (number, group) in (1..).zip(groups) {
        let names = Vec::from_iter(group.iter().map(ToString::to_string));
        // Writing to a String cannot fail.
        writeln!(text, "  {number}. {}", first_few(&names, 8)).ok();
    }
    text + deadline.as_deref().unwrap_or("The certificates were not checked.")
}

fn namespace(text: &str) -> Result<String, &'static str> {
    let is_plain = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '-');
    let is_valid = !text.is_empty() && !text.starts_with('-') && text.chars().all(is_plain);
    is_valid.then(|| text.to_owned()).ok_or("it is not the name of a namespace")
}

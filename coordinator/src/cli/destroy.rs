//! `quorate destroy`: removes the cluster from all nodes, after a last backup.

use std::path::PathBuf;

use jiff::Timestamp;
use quorate_proto::Role;
use serde_json::json;

use super::args::BackupArgs;
use super::confirm::Consent;
use super::procedure::{judge, run, show};
use super::{CliError, ClusterArgs, Exit};
use crate::plan::Warning;
use crate::procedure::Procedure;
use crate::spec::{first_few, plural};
use crate::ui::plan_text::Detail;
use crate::workflow::destroy::{DestroyCourse, DestroyRequest, LastBackup};

/// Reset all nodes, after a final backup
///
/// Asks for the name of the cluster, makes a backup, and copies it to this machine. Then it removes
/// Kubernetes, etcd and the load balancers from all nodes. The agents stay enrolled, and `quorate
/// apply` creates a new cluster. After an interruption the same command continues.
#[derive(Debug, clap::Args)]
pub(super) struct DestroyArgs {
    /// Copy the final backup to a new directory in this one [default: backups in the state
    /// directory]
    #[arg(long, value_name = "DIR", conflicts_with = "backup")]
    backup_dir: Option<PathBuf>,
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

impl DestroyArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let Self { cluster, .. } = self;
        let session = cluster.open()?;
        let name = &session.loaded.spec.name;
        let request = DestroyRequest { backup: self.first.backup.then(|| self.folder(name)) };
        if !self.dry_run {
            session.require_role(Role::Admin)?;
        }
        let course = judge(cluster, &session, &request).await?;
        if self.dry_run {
            cluster.output.print_text(&format!("{}\n", backup_sentence(&course.backup)));
            return show(cluster, &session, &Procedure::Destroy, &[], Detail::Grouped).await;
        }
        if !course.plan.is_complete() {
            self.consent.ask_for_name(&warning(name, &course), name)?;
        }
        let exit = run(cluster, &session, &request, false).await?;
        if exit == Exit::Success {
            let place = match &course.backup {
                LastBackup::Pending(place) | LastBackup::Made(place) => Some(place),
                LastBackup::Omitted(_) => None,
            };
            cluster
                .output
                .print_result(&json!({"destroyed": name, "last_backup": place}), String::new);
        }
        Ok(exit)
    }

    /// Returns a new directory, so that no copy of another cluster is changed.
    fn folder(&self, cluster: &str) -> PathBuf {
        let parent =
            self.backup_dir.clone().unwrap_or_else(|| self.cluster.paths().state.join("backups"));
        let folder =
            parent.join(format!("{cluster}-{}", Timestamp::now().strftime("%Y%m%dT%H%M%SZ")));
        std::path::absolute(&folder).unwrap_or(folder)
    }
}

fn warning(cluster: &str, DestroyCourse { backup, plan, observed }: &DestroyCourse) -> String {
    let nodes = Vec::from_iter(plan.steps.iter().map(|it| it.step.id.node.to_string()));
    let others = Vec::from_iter(observed.unspecified().map(|node| node.name.clone()));
    let others = (!others.is_empty()).then(|| {
        format!(
            "These nodes are not in cluster.yaml, and are not reset: {}.\n",
            first_few(&others, 8)
        )
    });
    let is_password = |it: &&Warning| matches!(it, Warning::OtherBackupPassword { .. });
    let password = plan.warnings.iter().find(is_password).map(|it| format!("warning: {it}\n"));
    format!(
        "This destroys cluster {cluster}, with all its pods and data, on {}: {}.\n{}{}{}",
        plural(nodes.len(), "node"),
        first_few(&nodes, 8),
        others.unwrap_or_default(),
        password.unwrap_or_default(),
        backup_sentence(backup),
    )
}

fn backup_sentence(backup: &LastBackup) -> String {
    match backup {
        LastBackup::Pending(place) => {
            format!("A last backup of etcd, without volumes, goes to {place}.")
        }
        LastBackup::Made(place) => format!("The last backup is in {place}."),
        LastBackup::Omitted(why) => format!("No last backup is made: {why}."),
    }
}

//! `quorate restore`: restores etcd.

use jiff::Timestamp;
use quorate_proto::NodeName;
use tokio::time::Instant;

use super::args::BackupArgs;
use super::procedure::{carry_out, print_plan};
use super::{CliError, ClusterArgs, Exit};
use crate::driver::{Assessment, now_ms, survey};
use crate::plan::Observed;
use crate::procedure::{AbortRestore, Procedure, Restoration, RestoreFrom};
use crate::spec::ClusterSpec;
use crate::ui::plan_text::Detail;
use crate::ui::{self, Output, backup_text};

/// Restore etcd from a backup, or from a member that lost its quorum
///
/// Stops etcd and all API servers, gives the data to one member, and lets the others join it. The
/// former data stay in /var/lib/etcd/before-TIME on each node. Changes since the backup are lost.
/// After an interruption the same command continues.
#[derive(Debug, clap::Args)]
pub(super) struct RestoreArgs {
    /// Restore this backup from `quorate backup list`; default: the newest one
    #[arg(long, value_name = "ID", conflicts_with = "from_survivor")]
    snapshot: Option<String>,
    /// Restore the data of the newest remaining member, when the others are permanently lost
    #[arg(long, value_name = "NODE", num_args = 0..=1)]
    from_survivor: Option<Option<NodeName>>,
    /// Discard the data of an etcd that has its quorum, or of members that are newer than NODE
    #[arg(long)]
    replace: bool,
    /// Give etcd its former data again, after an interruption before it has the restored data
    #[arg(long, conflicts_with_all = ["snapshot", "from_survivor", "replace"])]
    abort: bool,
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    first: BackupArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl RestoreArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let began = Instant::now();
        let session = self.cluster.open()?;
        let procedure = self.procedure();
        if self.dry_run {
            let Assessment { observed, plan } = session.assess(&procedure).await?;
            print_plan(&self.cluster, &session, &procedure, &plan, &[], Detail::Full);
            if let Some(restoration) = self.reported(&procedure) {
                ui::print(&loss(restoration, &session.loaded.spec, &observed));
            }
            return Ok(Exit::Success);
        }
        let exit = carry_out(&self.cluster, session, procedure.clone(), began, false).await?;
        if exit != Exit::Success {
            return Ok(exit);
        }
        let session = self.cluster.open()?;
        let spec = &session.loaded.spec;
        let loss = match self.reported(&procedure) {
            Some(it) => loss(it, spec, &survey(&session.fleet, spec, None).await.observed),
            None => String::new(),
        };
        // Waits until etcd serves, and lets the other members join.
        let exit =
            carry_out(&self.cluster, session, Procedure::BringUp, Instant::now(), false).await;
        ui::print(&loss);
        exit
    }

    /// Returns the restore whose loss is printed: that of a backup, but not beside JSON.
    fn reported<'a>(&self, procedure: &'a Procedure) -> Option<&'a Restoration> {
        let Procedure::Restore(restoration) = procedure else { return None };
        let is_of_backup = matches!(restoration.from, RestoreFrom::Backup(_));
        (is_of_backup && self.cluster.output != Output::Json).then_some(restoration)
    }

    fn procedure(&self) -> Procedure {
        if self.abort {
            return Procedure::AbortRestore(AbortRestore);
        }
        Procedure::Restore(Restoration {
            id: Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string(),
            from: match &self.from_survivor {
                Some(node) => RestoreFrom::Survivor(node.clone()),
                None => RestoreFrom::Backup(self.snapshot.clone()),
            },
            replace: self.replace,
            backup: self.first.backup,
        })
    }
}

/// Returns the line that says which changes are lost; nothing if the source is no backup.
fn loss(restoration: &Restoration, spec: &ClusterSpec, observed: &Observed) -> String {
    let backup = restoration.source(spec, observed);
    backup.map(|backup| backup_text::loss(backup, now_ms())).unwrap_or_default()
}

//! `quorate restore`: restores etcd.

use quorate_proto::goal::Backups;
use quorate_proto::{Diagnostic, NodeName};

use super::args::BackupArgs;
use super::backup_diff;
use super::confirm::Consent;
use super::procedure::{judge, print_plan, run_in};
use super::terminal::Terminal;
use super::{CliError, ClusterArgs, Exit};
use crate::procedure::{Procedure, RestoreFrom};
use crate::run::driver::{Assessment, now_ms};
use crate::ui::plan_text::Detail;
use crate::ui::{self, backup_text};
use crate::workflow::{RestoreRequest, Session};

/// Restore etcd from a backup, or from a surviving member
///
/// It stops etcd and all API servers, restores one member, and joins the others to it. The previous
/// data stays in /var/lib/etcd/before-TIME on each node. Changes since the backup are lost. After
/// an interruption the same command continues.
///
/// The servers start with the versions and settings that they ran with. An unfinished upgrade or a
/// pending edit of the specification is left to its own command, which the last lines name.
#[derive(Debug, clap::Args)]
pub(super) struct RestoreArgs {
    /// Restore this backup from `quorate backup list`; default: the newest one
    #[arg(long, value_name = "ID", conflicts_with = "from_survivor")]
    snapshot: Option<String>,
    /// Restore the data of the newest remaining member, when the others are permanently lost
    #[arg(long, value_name = "NODE", num_args = 0..=1)]
    from_survivor: Option<Option<NodeName>>,
    /// Discard the data of an etcd that has quorum, or of members that are newer than NODE
    #[arg(long)]
    replace: bool,
    /// Roll back an interrupted restore, if etcd does not have the restored data yet
    #[arg(long, conflicts_with_all = ["snapshot", "from_survivor", "replace"])]
    abort: bool,
    /// First count the objects that the restore would recreate, revert and delete, then ask
    #[arg(long, conflicts_with_all = ["from_survivor", "abort"])]
    diff: bool,
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    first: BackupArgs,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl RestoreArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let session = self.cluster.open_tolerantly()?.for_restore().await?;
        let mut snapshot = self.snapshot.clone();
        let hint =
            "the restore may apply them; `quorate spec get` prints the specification without them";
        self.cluster.show_edits(&session, &[], hint).await;
        if self.diff {
            let summary =
                backup_diff::summarise(&self.cluster, &session, self.snapshot.clone()).await;
            // A backup that is made during the question would contain the mistake.
            snapshot = Some(summary.map_err(|error| {
                error.hint("no changes were made; to restore without the summary, omit --diff")
            })?);
        }
        let mut request = self.request(snapshot);
        if !self.dry_run {
            let name = &session.loaded.spec.name;
            let mut printed = None;
            if self.abort {
                self.consent.confirm(
                    &self.cluster,
                    name,
                    "roll back the restore, so that etcd has its previous data",
                )?;
            } else if self.diff || self.consent.is_needed(&self.cluster) {
                // The summary has named the backup, and is of no use without a question.
                if !self.diff {
                    printed = self.name_backup(&session, &mut request).await;
                }
                let warning = format!(
                    "This replaces the data of etcd. The API of cluster {name} is unavailable meanwhile."
                );
                self.consent.ask_for_name(&warning, name)?;
            }
            let terminal = Terminal::after_warning(&self.cluster.output, printed);
            return run_in(&terminal, &session, &request).await;
        }
        let (procedure, Assessment { observed, plan }) =
            judge(&self.cluster, &session, &request).await?;
        let title = procedure.title(&session.loaded.spec.name);
        print_plan(&self.cluster, &session, &title, (&plan, None), &[], Detail::Full);
        if let Procedure::Restore(restoration) = &procedure
            && !self.cluster.output.is_structured()
        {
            let spec = &session.loaded.spec;
            ui::print(&match restoration.resumed_version(spec, &observed) {
                Some(version) => {
                    format!("the servers start as they ran, with Kubernetes {version}\n")
                }
                None => format!(
                    "then the servers start as in cluster.yaml, with Kubernetes {}\n",
                    spec.version
                ),
            });
            if let Some(backup) = restoration.source(spec, &observed) {
                ui::print(&backup_text::loss(backup, now_ms()));
            }
        }
        Ok(Exit::Success)
    }

    /// Prints which backup the restore will use, if the nodes know it, and whether its keys return.
    /// Puts its ID into the request, so that no backup that is made during the question replaces it.
    /// Returns the warning about the keys.
    async fn name_backup(
        &self,
        session: &Session,
        request: &mut RestoreRequest,
    ) -> Option<Diagnostic> {
        let Procedure::Restore(restoration) = request.procedure(session) else { return None };
        let (spec, observed) = (&session.loaded.spec, session.observe().await);
        let warning = request.returning_keys(&observed);
        if let Some(warning) = &warning {
            self.cluster.output.print_warning(warning);
        }
        if let Some(backup) = restoration.source(spec, &observed) {
            // A lost node may have added one that no other node has recorded.
            let is_open =
                self.snapshot.is_none() && spec.backups.as_ref().is_some_and(Backups::is_shared);
            self.cluster.output.print_error(&backup_text::selected(backup, is_open, now_ms()));
            if !is_open && !restoration.is_continued(&observed) {
                *request = self.request(Some(backup.id.clone()));
            }
        }
        warning
    }

    fn request(&self, snapshot: Option<String>) -> RestoreRequest {
        if self.abort {
            return RestoreRequest::Abort;
        }
        let from = match &self.from_survivor {
            Some(node) => RestoreFrom::Survivor(node.clone()),
            None => RestoreFrom::Backup(snapshot),
        };
        RestoreRequest::Restore { from, replace: self.replace, backup: self.first.backup }
    }
}

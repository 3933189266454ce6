//! `quorate upgrade --rollback`: returns to the versions from before the last upgrade.

use quorate_proto::{Backup, Diagnose as _};

use super::args::EvictionArgs;
use super::confirm::Consent;
use super::drains::announce_losses;
use super::procedure::{assess, run, show};
use super::{CliError, ClusterArgs, Exit};
use crate::run::driver::now_ms;
use crate::ui::backup_text;
use crate::ui::objects_text::{self, Counts};
use crate::ui::plan_text::Detail;
use crate::workflow::{RollbackCourse, RollbackRequest, Session, Undone, WorkflowError};

/// The options of `quorate upgrade` that a rollback uses.
pub(super) struct RollbackOptions<'a> {
    pub(super) cluster: &'a ClusterArgs,
    pub(super) consent: Consent,
    pub(super) dry_run: bool,
    pub(super) timings: bool,
}

impl RollbackOptions<'_> {
    /// Shows what the rollback undoes, asks, and carries it out.
    pub(super) async fn run(
        &self,
        session: &Session,
        drains: &EvictionArgs,
        backup: bool,
    ) -> Result<Exit, CliError> {
        let (evictions, pods) = (drains.evictions(), drains.pods());
        let mut request = RollbackRequest { restores: None, evictions, pods, backup };
        let cluster = self.cluster;
        let course = Box::pin(RollbackCourse::of(session)).await?;
        let (previous, first) = (&course.session, course.first(&request));
        // The plan comes first, because it is quick to fail, and the comparison is slow.
        let (plan, _) = Box::pin(assess(cluster, previous, &first)).await?;
        if let Some(backup) = course.discards_since() {
            Box::pin(self.list_changes(backup, session, request.backup)).await?;
        }
        if self.dry_run {
            return Box::pin(show(cluster, previous, &first, &[], Detail::Grouped)).await;
        }
        let (name, to) = (&previous.loaded.spec.name, previous.loaded.spec.version);
        if self.consent.is_needed(cluster) {
            plan.warnings.iter().for_each(|it| cluster.output.print_warning(&it.diagnostic()));
            announce_losses(&cluster.output, previous, &plan).await;
            if course.restored().is_some() {
                let unsaved = if previous.loaded.spec.external_etcd.is_some() {
                    " Stop the clients that write, because that file lacks the last minutes before \
                     the API stops."
                } else {
                    ""
                };
                let warning = format!(
                    "The rollback to Kubernetes {to} drains each node with a newer kubelet, and \
                     restores the backup from before the upgrade. The API of cluster {name} is \
                     unavailable during the restore. Objects that were created or changed since the \
                     backup are saved to a file, and return only when you apply it.{unsaved}"
                );
                self.consent.ask_for_name(&warning, name)?;
            } else {
                self.consent.confirm(cluster, name, &format!("roll back to Kubernetes {to}"))?;
            }
        }
        request.restores = course.restored().map(|backup| backup.id.clone());
        Box::pin(run(cluster, session, &request, self.timings)).await
    }

    /// Prints the changes since a backup to standard error.
    async fn list_changes(
        &self,
        backup: &Backup,
        session: &Session,
        is_required: bool,
    ) -> Result<(), CliError> {
        let output = &self.cluster.output;
        output.print_error(&backup_text::selected(backup, false, now_ms()));
        let undone = match Undone::since(backup, session).await {
            Ok(undone) => undone,
            Err(problem) if is_required => {
                return Err(WorkflowError::from(problem.unchanged()).into());
            }
            Err(problem) => {
                output.print_error(&format!("warning: {problem}\n"));
                return Ok(());
            }
        };
        let mut counts = Counts::default();
        for (change, object, fields) in &undone.changes {
            let heading = if counts.total() == 0 { objects_text::HEADING } else { "" };
            let line = objects_text::change(*change, object, fields);
            output.print_error(&format!("{heading}{line}"));
            counts.add(*change);
        }
        output.print_error(&counts.line(&backup.id, 0));
        undone.warnings.iter().for_each(|warning| output.print_warning(warning));
        Ok(())
    }
}

//! Removes the previous values of Secrets from etcd's database, after a run has encrypted them with
//! another key. etcd keeps each revision until a compaction, and its page until a defragmentation.

use quorate_proto::Diagnostic;
use quorate_proto::goal::encryption_keys;
use serde::Serialize;
use uuid::Uuid;

use crate::plan::Observed;
use crate::procedure::{BackUp, Defrag, Procedure};
use crate::run::Outcome;
use crate::run::driver::Assessment;
use crate::spec::{ClusterSpec, first_few};
use crate::workflow::storage::unpurged;
use crate::workflow::{Flow, Notice, Session, WorkflowError};

/// Returns whether a procedure has Secrets written with another key than an API server uses now.
pub(super) fn changes_key(procedure: &Procedure, spec: &ClusterSpec, observed: &Observed) -> bool {
    let Some(wanted) = spec.encryption else { return false };
    if let Procedure::RotateKeys(rotation) = procedure {
        return rotation.is_pending(observed);
    }
    let servers = observed.all_facts().map(|facts| &facts.kubernetes.in_force);
    let mut writers = servers.filter(|used| used.version.is_some()).map(|used| {
        used.encryption.as_deref().and_then(encryption_keys).and_then(|keys| keys.first().copied())
    });
    procedure.applies_specification() && writers.any(|key| key != Some(wanted))
}

/// Returns whether a command ends with the purge, if its run with this plan is complete.
pub(super) fn follows(session: &Session, procedure: &Procedure, found: &Assessment) -> bool {
    let spec = &session.loaded.spec;
    let begins = || !found.plan.steps.is_empty() && changes_key(procedure, spec, &found.observed);
    // A viewer may have no state directory, and then has no unfinished purge.
    settles_key(procedure) && (begins() || unpurged::is_noted(session).unwrap_or_default())
}

/// Returns whether all Secrets have the specified key after a complete run.
pub(super) fn settles_key(procedure: &Procedure) -> bool {
    procedure.applies_specification()
        || matches!(procedure, Procedure::RotateKeys(rotation) if rotation.is_whole())
}

impl<P: Default + Serialize + Send + Sync> Flow<'_, P> {
    /// Ends a command with the purge, if one is due. After a failure, the next apply repeats it.
    pub(in crate::workflow) async fn then_purge(
        &mut self,
        ended: Result<Outcome, WorkflowError>,
    ) -> Result<Outcome, WorkflowError> {
        let is_settled = self.has_settled_key && matches!(ended, Ok(Outcome::Satisfied));
        if !is_settled || !unpurged::is_noted(self.session)? {
            return ended;
        }
        self.is_purging = true;
        let outcome = Box::pin(self.purge()).await?;
        if outcome == Outcome::Satisfied {
            unpurged::note(self.session, false)?;
        }
        Ok(outcome)
    }

    async fn purge(&mut self) -> Result<Outcome, WorkflowError> {
        let (spec, observed) = (&self.session.loaded.spec, self.session.observe().await);
        if spec.manages_etcd() {
            let mut runs = vec![Procedure::Defrag(Defrag::of_all_history(
                Uuid::now_v7().to_string(),
                &observed,
            ))];
            runs.extend(spec.backups.as_ref().map(|_| Procedure::BackUp(BackUp::now(&observed))));
            self.expect_at_least(runs.len());
            for procedure in runs {
                let applied = Box::pin(self.session.as_applied(procedure.traits().source)).await?;
                let outcome = self.run_in(&applied, procedure).await?;
                if outcome != Outcome::Satisfied {
                    return Ok(outcome);
                }
            }
        }
        remainders(spec, &observed)
            .iter()
            .for_each(|warning| self.notify(Notice::Warning(warning)));
        Ok(Outcome::Satisfied)
    }
}

/// Returns where previous values remain. `observed` is from before the new backup.
fn remainders(spec: &ClusterSpec, observed: &Observed) -> Vec<Diagnostic> {
    const KIND: &str = "previous-secrets";
    if !spec.manages_etcd() {
        let message =
            "etcd, which quorate does not manage, still has the previous values of Secrets";
        return vec![
            Diagnostic::new(KIND, message)
                .hint("compact and defragment it, and replace its backups"),
        ];
    }
    let members = Vec::from_iter(spec.etcd_members().map(|node| node.name.to_string())).join(", ");
    let logs = format!(
        "the write-ahead logs of etcd on {members} still have the previous values of Secrets"
    );
    let hint = "etcd overwrites them in time; to replace a log now, run `quorate node rejoin NODE`, and then \
                delete the directories before-* in etcd's directory on that node";
    let mut warnings = vec![Diagnostic::new(KIND, logs).hint(hint)];
    let records = observed.nodes.keys().filter_map(|node| observed.backups(node));
    let with_etcd =
        records.flat_map(|record| &record.backups).filter(|backup| backup.etcd.is_some());
    let mut ids = Vec::from_iter(with_etcd.map(|backup| backup.id.clone()));
    ids.sort_unstable();
    ids.dedup();
    if !ids.is_empty() {
        let message =
            format!("these backups and their copies have them too: {}", first_few(&ids, 8));
        let hint = "the backup password protects them until they expire; change a Secret that must not be readable";
        warnings.push(Diagnostic::new(KIND, message).hint(hint));
    }
    warnings
}

//! Gives the nodes a new backup password, and moves their backups to a repository with it.

use quorate_proto::goal::{BackupMove, EtcdGoal};
use quorate_proto::{Diagnostic, Goal, PasswordTag, Role};

use super::restore::members;
use super::steps::additions;
use super::{Steps, Title, back_up};
use crate::plan::{Blocked, ClusterState, ConcurrencyGroup, DesiredSteps, Observed, StepsBuilder};
use crate::spec::ClusterSpec;

/// The change to the saved password.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PasswordRotation {
    pub tag: PasswordTag,
    /// Whether the new repository gets the existing backups.
    pub copies: bool,
}

impl PasswordRotation {
    /// Returns whether the saved password opens a previous repository. Otherwise an interrupted
    /// rotation or a person has saved a new one already.
    ///
    /// # Errors
    /// If cluster.yaml has no new repository.
    pub(crate) fn needs_password(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> Result<bool, Blocked> {
        let wanted = &spec.backups.as_ref().ok_or(Blocked::NoBackups)?.repository;
        let mut is_under_way = false;
        for held in observed.all_facts().map(|facts| &facts.kubernetes) {
            let used = held.backup.as_ref().map_or("", |record| &record.repository);
            let below = format!("{}/", used.trim_end_matches('/'));
            if !used.is_empty() && used != wanted && format!("{wanted}/").starts_with(&below) {
                let message = format!("{wanted} is inside {used}, and would be deleted with it");
                let why = Diagnostic::new("same-repository", message);
                return Err(Blocked::Withheld(vec![
                    why.hint("set spec.backup.repository to a location beside it"),
                ]));
            }
            if held.backup_password == Some(self.tag) && !used.is_empty() && used != wanted {
                return Ok(true);
            }
            is_under_way |= held.backup_password.is_some_and(|own| own != self.tag);
        }
        if is_under_way {
            return Ok(false);
        }
        let message = format!(
            "the present password has revealed the key of {wanted}, so a new one needs a new repository"
        );
        Err(Blocked::Withheld(vec![Diagnostic::new("same-repository", message).hint(
            "set spec.backup.repository to an unused location, and run the same command again \
             before any `quorate apply`; if an earlier repository has backups to keep, apply that one first",
        )]))
    }
}

impl Steps for PasswordRotation {
    fn title(&self, cluster: &str) -> Title {
        let done = format!("the backups of cluster {cluster} have a new password");
        let previous = if self.copies {
            "then the cluster needs neither the previous repository nor its fetched copies"
        } else {
            "only the previous repository has the earlier backups, and backup.key.previous-N its password"
        };
        Title {
            command: format!(
                "quorate backup rotate-key{}",
                if self.copies { "" } else { " --no-copy" }
            ),
            purpose: Some("to rotate the backup password".to_owned()),
            idle: done.clone(),
            done,
            next: Some(format!("run `quorate apply` and `quorate backup check`; {previous}")),
            ..Title::default()
        }
    }

    fn least_role(&self) -> Role {
        Role::Admin
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        let backups = spec.backups.as_ref().ok_or(Blocked::NoBackups)?;
        let mut builder = StepsBuilder::new(spec, &ClusterState::of_existing(spec, observed)?);
        for node in members(spec) {
            let name = &node.name;
            // It would write the next keys of the cluster to the previous repository.
            observed.require(name)?;
            let held = observed.facts(name).map(|facts| &facts.kubernetes);
            if held.is_some_and(|held| held.backup_password.is_some() || held.backup.is_some()) {
                let goal =
                    BackupMove::new(back_up::plan(spec, backups, node), self.tag, self.copies);
                // They include the credentials for the new repository.
                let files = additions::files(spec, observed, node, true);
                let files = files.map(|files| builder.add(name, files, &[]));
                // One at a time creates a common repository.
                builder.add_in_group(
                    ConcurrencyGroup::EtcdDisks,
                    name,
                    Goal::Etcd(EtcdGoal::BackupsMoved(goal)),
                    files.as_slice(),
                );
            }
        }
        Ok(builder.finish())
    }
}

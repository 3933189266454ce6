//! How the specification of a session relates to what was applied, and which procedures may
//! therefore write settings from it.

use quorate_proto::Diagnostic;

use crate::health::{Fault, Health, NodeFault};
use crate::plan::{Observed, PendingStep, VERSIONS};
use crate::procedure::{Procedure, Source};
use crate::run::driver::{assess, now_ms};
use crate::spec::{ClusterSpec, Loaded, first_few};
use crate::workflow::{Applied, Problem, Session, WorkflowError};

const APPLY: &str = "run `quorate plan`, and then `quorate apply` or the unfinished `quorate upgrade`; \
                     `quorate spec get` prints what was applied";

/// The origin of a specification that stands for the applied one.
#[derive(Debug)]
pub(super) struct Basis {
    /// cluster.yaml, with its pending edits.
    pub(super) file: Loaded,
    pub(super) standing: Standing,
    /// The paths of these edits; `None` if there is no record to compare with.
    pub(super) edits: Option<Vec<String>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// It is the applied specification.
    Applied,
    /// The same, but some nodes may have moved their backups to another repository.
    Moving,
    /// It is cluster.yaml, which has no edit beyond the change that a run has left unfinished.
    Unfinished,
    /// It is cluster.yaml, and may have edits: the record is outdated, unreadable or lacks a secret.
    Unknown,
    /// It is cluster.yaml, because no complete apply was ever recorded.
    Unrecorded,
}

/// How cluster.yaml relates to a record that can be read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Comparison {
    unfinished: Option<Unfinished>,
    is_edited: bool,
    /// Whether the record lacks a secret that only cluster.yaml has.
    lacks_secret: bool,
}

/// A change that a run has begun, and has not completed.
#[derive(Debug, Clone, Copy)]
enum Unfinished {
    /// The move of the backups to another repository.
    Move,
    /// An apply or an upgrade; cluster.yaml is the file before it or after it.
    OfFile,
    OfOtherFile,
}

impl Comparison {
    pub(super) fn of(applied: &Applied, file: &Loaded, edits: &[String]) -> Self {
        let unfinished = applied.is_outdated.then(|| {
            if applied.is_moving() {
                Unfinished::Move
            } else if applied.has_announced(file) {
                Unfinished::OfFile
            } else {
                Unfinished::OfOtherFile
            }
        });
        Self {
            unfinished,
            is_edited: !edits.is_empty(),
            lacks_secret: applied.lacks(true).is_some(),
        }
    }

    pub(super) fn standing(self) -> Standing {
        match self.unfinished {
            Some(Unfinished::OfOtherFile) if self.is_edited => Standing::Unknown,
            Some(Unfinished::OfFile | Unfinished::OfOtherFile) => Standing::Unfinished,
            // Neither the record nor the file is the whole applied specification.
            Some(Unfinished::Move) | None if self.is_edited && self.lacks_secret => {
                Standing::Unknown
            }
            Some(Unfinished::Move) => Standing::Moving,
            None => Standing::Applied,
        }
    }

    /// Returns whether a command can work from the record instead of cluster.yaml.
    pub(super) fn is_usable(self) -> bool {
        matches!(self.standing(), Standing::Applied | Standing::Moving) && !self.lacks_secret
    }
}

impl Session {
    /// Returns cluster.yaml, also if the session works from the applied specification.
    pub(in crate::workflow) fn file(&self) -> &Loaded {
        self.basis.as_ref().map_or(&self.loaded, |basis| &basis.file)
    }

    /// Returns whether its specification is the applied one.
    pub(crate) fn is_recorded(&self) -> bool {
        self.basis
            .as_ref()
            .is_some_and(|basis| matches!(basis.standing, Standing::Applied | Standing::Moving))
    }

    /// Returns whether the record has an unfinished rotation of the backup password.
    pub(crate) fn is_moving(&self) -> bool {
        self.basis.as_ref().is_some_and(|basis| basis.standing == Standing::Moving)
    }

    /// Returns the warning that names the pending edits, if it knows any.
    pub(crate) fn pending_edits(&self) -> Option<Diagnostic> {
        self.pending_edits_except(&[])
    }

    /// Leaves out the fields whose paths end with one of these names.
    pub(crate) fn pending_edits_except(&self, fields: &[&str]) -> Option<Diagnostic> {
        let Basis { standing, edits, .. } = self.basis.as_deref()?;
        let mut edits = edits.clone()?;
        edits.retain(|path| !fields.iter().any(|field| path.ends_with(field)));
        let edits = Some(&edits).filter(|edits| !edits.is_empty())?;
        let state =
            if *standing == Standing::Unfinished { "partly applied" } else { "not applied" };
        let message = format!("cluster.yaml has edits that are {state}: {}", first_few(edits, 6));
        Some(Diagnostic::new("pending-edits", message))
    }

    /// Checks that a procedure would carry out no edit on the side.
    pub(crate) async fn require_basis(
        &self,
        procedure: &Procedure,
        observed: &Observed,
    ) -> Result<(), WorkflowError> {
        let Some(Basis { standing, edits, .. }) = self.basis.as_deref() else { return Ok(()) };
        let (spec, edits) = (&self.loaded.spec, edits.as_deref());
        let is_safe = match (procedure.traits().source, standing) {
            (Source::Given | Source::NoSetting | Source::Repository, _)
            | (_, Standing::Applied)
            | (Source::Backups | Source::Certificates, Standing::Unfinished)
            | (Source::Certificates, Standing::Moving | Standing::Unrecorded) => true,
            (Source::Backups, Standing::Moving | Standing::Unknown | Standing::Unrecorded) => {
                keeps_backups(spec, observed, edits.filter(|_| *standing == Standing::Unknown))
            }
            (Source::Certificates, Standing::Unknown) => {
                // With expired certificates, no other command may work.
                let is_version = |path: &String| VERSIONS.contains(&path.as_str());
                has_expired(spec, observed) || edits.is_some_and(|all| all.iter().all(is_version))
            }
            (Source::Everything, Standing::Unrecorded) => {
                is_rotating(spec, observed) || Box::pin(self.has_nothing_to_apply()).await?
            }
            (Source::Everything, Standing::Moving | Standing::Unfinished | Standing::Unknown) => {
                false
            }
        };
        if is_safe { Ok(()) } else { Err(standing.refusal().into()) }
    }

    async fn has_nothing_to_apply(&self) -> Result<bool, WorkflowError> {
        let procedure = Procedure::BringUp;
        let assessed = assess(&self.fleet, &self.loaded.spec, &procedure, None).await?;
        let only_waits =
            |PendingStep { step, .. }: &PendingStep| step.goal.is_awaited() || step.transient;
        Ok(assessed.plan.steps.iter().all(only_waits))
    }
}

impl Standing {
    fn refusal(self) -> Problem {
        let (why, hint) = match self {
            Self::Moving => (
                "the rotation of the backup password is not complete",
                "run `quorate backup rotate-key` again",
            ),
            Self::Unfinished => ("an apply or an upgrade has begun, and is not complete", APPLY),
            Self::Applied | Self::Unknown => (
                "cluster.yaml may have edits, and the record of the applied specification is outdated, \
                 out of reach, or lacks a secret",
                APPLY,
            ),
            Self::Unrecorded => {
                ("the cluster differs from cluster.yaml, and has no record of an apply", APPLY)
            }
        };
        Problem::blocked("this command would write settings that are not applied")
            .unchanged()
            .because(why)
            .hint(hint)
    }
}

/// Returns whether the nodes already have the settings for backups. They do not report how many
/// backups they keep.
fn keeps_backups(spec: &ClusterSpec, observed: &Observed, edits: Option<&[String]>) -> bool {
    let Some(backups) = &spec.backups else { return true };
    let records = observed.all_facts().filter_map(|facts| facts.kubernetes.backup.as_ref());
    let mut made = records.filter(|record| !record.repository.is_empty());
    made.all(|record| {
        record.repository == backups.repository && record.schedule == backups.schedule
    }) && edits.into_iter().flatten().all(|path| !path.starts_with("spec.backup"))
}

fn has_expired(spec: &ClusterSpec, observed: &Observed) -> bool {
    let is_expiry =
        |fault: &Fault| matches!(fault, Fault::Node { fault: NodeFault::CertificateExpired, .. });
    Health::of(spec, observed, now_ms()).faults.iter().any(is_expiry)
}

/// The steps of `quorate apply` are pending during a rotation, so they show no edit.
fn is_rotating(spec: &ClusterSpec, observed: &Observed) -> bool {
    let faults = Health::of(spec, observed, now_ms()).faults;
    faults.contains(&Fault::RotatingCa) || faults.contains(&Fault::RotatingKeys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_comparison_has_its_standing() {
        use Standing::{Applied, Moving, Unfinished as Begun, Unknown};
        // The columns: neither, an edit, a missing secret, both.
        let cases = [(false, false), (true, false), (false, true), (true, true)];
        for (unfinished, standings, usable) in [
            (None, [Applied, Applied, Applied, Unknown], [true, true, false, false]),
            (Some(Unfinished::Move), [Moving, Moving, Moving, Unknown], [true, true, false, false]),
            (Some(Unfinished::OfFile), [Begun; 4], [false; 4]),
            (Some(Unfinished::OfOtherFile), [Begun, Unknown, Begun, Unknown], [false; 4]),
        ] {
            let row = cases.map(|(is_edited, lacks_secret)| Comparison {
                unfinished,
                is_edited,
                lacks_secret,
            });
            assert_eq!(row.map(Comparison::standing), standings, "{unfinished:?}");
            assert_eq!(row.map(Comparison::is_usable), usable, "{unfinished:?}");
        }
    }
}

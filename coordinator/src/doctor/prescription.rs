//! What `quorate repair` has found, will do and has done.

use quorate_proto::NodeName;
use quorate_proto::diagnosis::{Cause, Remedy};
use serde::Serialize;

use super::Case;

/// The output of `quorate repair --output json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct RepairReport {
    pub(crate) cluster: String,
    /// Whether all selected nodes were examined, and have no problem.
    pub(crate) verified: bool,
    /// The remedies that were carried out.
    pub(crate) applied: Vec<Prescription>,
    /// Those that come next.
    pub(crate) remedies: Vec<Prescription>,
    /// The problems that need a person.
    pub(crate) manual: Vec<Referral>,
    pub(crate) not_examined: Vec<String>,
}

/// A finding of `quorate doctor`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Trouble {
    pub(crate) cause: Cause,
    pub(crate) text: String,
    pub(crate) nodes: Vec<NodeName>,
    pub(crate) evidence: Vec<String>,
}

/// A finding with its remedy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Prescription {
    #[serde(flatten)]
    pub(crate) trouble: Trouble,
    pub(crate) remedy: Remedy,
    pub(crate) action: String,
    pub(crate) interrupts: &'static str,
}

/// A finding that needs a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Referral {
    #[serde(flatten)]
    pub(crate) trouble: Trouble,
    pub(crate) reason: String,
    pub(crate) hint: String,
    /// Whether its remedy is blocked by something that usually ends by itself.
    #[serde(skip)]
    pub(crate) may_pass: bool,
}

impl Trouble {
    pub(crate) fn of(Case { finding, .. }: &Case) -> Self {
        let (text, nodes) = (finding.text.clone(), finding.nodes.clone());
        Self { cause: finding.cause, text, nodes, evidence: finding.evidence.clone() }
    }
}

impl Prescription {
    pub(crate) fn of(case: &Case, remedy: Remedy, nodes: Vec<NodeName>) -> Self {
        let row = remedy.row();
        let (trouble, action) =
            (Trouble { nodes, ..Trouble::of(case) }, row.text.replace("{}", &case.subject));
        Self { trouble, remedy, action, interrupts: row.interrupts }
    }

    /// Returns the only change that no finding names.
    pub(crate) fn of_dns() -> Self {
        let (cause, text) =
            (Cause::SettingsDiffer, "all pods of CoreDNS are on one node".to_owned());
        Self {
            trouble: Trouble { cause, text, nodes: Vec::new(), evidence: Vec::new() },
            remedy: Remedy::Settings,
            action: "spread them over the nodes".to_owned(),
            interrupts: "one of them keeps serving",
        }
    }

    /// Returns whether the consent to another one covers it.
    pub(crate) fn is_part_of(&self, other: &Self) -> bool {
        self.action == other.action
            && self.trouble.nodes.iter().all(|node| other.trouble.nodes.contains(node))
    }
}

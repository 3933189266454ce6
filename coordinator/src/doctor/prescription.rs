//! What `quorate repair` has found, will do and has done.

use quorate_proto::NodeName;
use quorate_proto::diagnosis::{Cause, Remedy};
use serde::Serialize;

use super::Case;
use super::young::YoungSymptom;
use crate::status::Summary;

/// The output of `quorate repair --output json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct RepairReport {
    pub(crate) cluster: String,
    /// The selected nodes; empty for the whole cluster.
    pub(crate) scope: Vec<NodeName>,
    /// Whether all selected nodes were examined, and have no problem.
    pub(crate) verified: bool,
    /// The remedies that were carried out.
    pub(crate) applied: Vec<Prescription>,
    /// Those that come next.
    pub(crate) remedies: Vec<Prescription>,
    /// The problems that need a person.
    pub(crate) manual: Vec<Referral>,
    pub(crate) not_examined: Vec<String>,
    /// The symptoms that are too young to judge.
    pub(crate) young: Vec<YoungSymptom>,
    /// The number of doctor's notices about workloads, for which there is no remedy.
    pub(crate) notices: usize,
    /// The differences between nodes with which nothing fails.
    pub(crate) tolerated: Vec<Trouble>,
    /// The number of problems outside of the scope that do not affect it.
    pub(crate) elsewhere: usize,
    pub(crate) replaced: Vec<Replaced>,
    /// The judgement of the cluster; `None` after a repair that has verified it.
    #[serde(skip)]
    pub(crate) health: Option<Summary>,
}

/// What a remedy is about to replace on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Difference {
    pub(crate) node: NodeName,
    /// A path, or the description of a setting.
    pub(crate) what: String,
    /// Without secrets.
    pub(crate) lines: Vec<String>,
}

/// What a remedy has replaced on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Replaced {
    pub(crate) node: NodeName,
    pub(crate) what: String,
    /// Where the previous content is.
    pub(crate) previous: String,
    /// Whether that is back, because the replacement has not helped.
    pub(crate) undone: bool,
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
    pub(crate) differences: Vec<Difference>,
}

/// A finding that needs a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Referral {
    #[serde(flatten)]
    pub(crate) trouble: Box<Trouble>,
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

impl Referral {
    /// Without a hint of its own, it has the remedy that a person can carry out.
    pub(crate) fn of(case: &Case, reason: impl Into<String>, hint: Option<String>) -> Self {
        let hint = hint.unwrap_or_else(|| case.by_hand.clone());
        Self { trouble: Box::new(Trouble::of(case)), reason: reason.into(), hint, may_pass: false }
    }
}

impl Prescription {
    pub(crate) fn of(case: &Case, remedy: Remedy, nodes: Vec<NodeName>) -> Self {
        let row = remedy.row();
        let (trouble, action) = (
            Trouble { nodes, ..Trouble::of(case) },
            row.text.replace("{}", &case.target.to_string()),
        );
        Self { trouble, remedy, action, interrupts: row.interrupts, differences: Vec::new() }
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
            differences: Vec::new(),
        }
    }

    /// Returns whether the consent to another one covers it.
    pub(crate) fn is_part_of(&self, other: &Self) -> bool {
        self.action == other.action
            && self.trouble.nodes.iter().all(|node| other.trouble.nodes.contains(node))
            && self.differences.iter().all(|difference| other.differences.contains(difference))
    }
}

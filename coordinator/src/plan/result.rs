//! The plan: pending and blocked steps, taken slots and warnings. It is plain data without secrets,
//! so it can be printed, compared and stored.

mod diagnostics;

use std::collections::BTreeMap;

use quorate_proto::diagnosis::RestrictedFolder;
use quorate_proto::{
    Diagnose as _, Diagnostic, Finding, GoalId, NodeName, StepId, UnderWay, Version,
};
use serde::{Deserialize, Serialize};

use super::quorum::Count;
use super::{ConcurrencyGroup, Step};

/// The pending steps of a procedure, and what blocks the others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// In an order that respects `after`, which names only steps of this plan.
    pub steps: Vec<PendingStep>,
    /// Steps that are already satisfied.
    pub satisfied: Vec<StepId>,
    /// Steps that cannot run because a node is unreachable or [withheld](Warning::Withheld).
    pub blocked: Vec<BlockedStep>,
    /// Operations that are running on nodes. The run continues with these.
    pub under_way: BTreeMap<NodeName, UnderWay>,
    /// Slots of concurrency groups that are taken before the run starts.
    pub taken_slots: Vec<TakenSlot>,
    /// Failures that etcd tolerates; `None` if its membership does not change.
    pub tolerance: Option<Tolerance>,
    pub warnings: Vec<Warning>,
    /// The stages that the same command runs after these steps, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub later: Vec<LaterStage>,
    /// A sentence for each change that cannot be taken back, also of a later stage.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub irreversible: Vec<String>,
}

impl Plan {
    /// Whether every step is satisfied.
    pub fn is_complete(&self) -> bool {
        self.steps.is_empty() && self.blocked.is_empty() && self.under_way.is_empty()
    }

    /// Returns whether the command would change nothing, not even in a later stage.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_complete() && self.later.is_empty()
    }

    /// Returns the number of steps of all stages, as far as they are known.
    pub fn all_steps(&self) -> usize {
        self.steps.len() + self.later.iter().filter_map(|stage| stage.steps).sum::<usize>()
    }

    /// Returns each interruption of the pending steps, with its nodes in their natural order.
    pub fn restarts(&self) -> BTreeMap<String, Vec<NodeName>> {
        let mut restarts: BTreeMap<String, Vec<NodeName>> = BTreeMap::new();
        for PendingStep { step, .. } in &self.steps {
            let Some(interruption) = &step.restarts else { continue };
            let node = step.drained_node().unwrap_or(&step.id.node);
            restarts.entry(interruption.clone()).or_default().push(node.clone());
        }
        for nodes in restarts.values_mut() {
            nodes.sort_by_cached_key(|node| (node.as_str().len(), node.clone()));
            nodes.dedup();
        }
        restarts
    }
}

/// A stage whose steps can be checked only after those before it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaterStage {
    pub kind: LaterKind,
    /// `None` if the stage cannot be planned in the cluster's present state.
    pub steps: Option<usize>,
    /// Each interruption, with its nodes.
    pub restarts: BTreeMap<String, Vec<NodeName>>,
}

/// The work of a later stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LaterKind {
    Backends,
    ApiServers,
    Secrets,
    Defragmentation,
    Backup,
}

impl LaterKind {
    pub(crate) fn doing(self) -> &'static str {
        match self {
            Self::Backends => "draining HAProxy backends again, for the kubelets of control planes",
            Self::ApiServers => "giving the API servers the settings that need the first stage",
            Self::Secrets => "writing all Secrets again, with the new key",
            Self::Defragmentation => "compacting and defragmenting etcd",
            Self::Backup => "backing up the cluster",
        }
    }

    /// Returns whether the stage is a run of its own.
    pub(crate) fn is_run(self) -> bool {
        matches!(self, Self::Defragmentation | Self::Backup)
    }
}

/// A step that is not satisfied yet, with the finding of its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingStep {
    pub step: Step,
    pub finding: Finding,
}

/// A step that waits for an unreachable or withheld node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedStep {
    pub step: StepId,
    /// The unreachable or withheld node: of this step, or of a step before it.
    pub unreachable: NodeName,
}

/// A slot of a concurrency group that is taken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakenSlot {
    pub group: ConcurrencyGroup,
    pub node: NodeName,
    pub by: SlotHolder,
}

/// Why a slot is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SlotHolder {
    /// The node is unreachable and may be running the step.
    UnreachableNode,
    /// The node is running the step.
    Operation,
}

/// Members of etcd before and after the plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tolerance {
    pub before: Count,
    pub after: Count,
}

/// A condition that does not block the plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
#[error("{}", self.diagnostic())]
pub enum Warning {
    Unreachable {
        node: NodeName,
        why: super::Absence,
    },
    StaysDrained {
        node: NodeName,
    },
    NoTolerance {
        voters: usize,
        healthy: usize,
    },
    MembershipBlocked {
        node: NodeName,
    },
    WorkerJoinsBlocked {
        nodes: Vec<NodeName>,
    },
    Unspecified {
        node: String,
        ready: bool,
    },
    UnderWay {
        node: NodeName,
        goal: GoalId,
    },
    OldContainerd {
        nodes: Vec<NodeName>,
        found: Vec<String>,
        kubernetes: Version,
        /// The first release of each branch.
        recommended: Vec<String>,
    },
    OldEtcd {
        found: Version,
        least: Version,
    },
    RestrictedFolder {
        nodes: Vec<NodeName>,
        folder: RestrictedFolder,
    },
    ManyUnspecified {
        nodes: Vec<String>,
    },
    TroubledWorkloads {
        workloads: Vec<String>,
    },
    DrainsPostponed,
    StaticPodMissing {
        pod: String,
        on: NodeName,
        nodes: Vec<NodeName>,
    },
    KeepFormerEndpoint {
        nodes: Vec<String>,
    },
    KubeletsNotRenewed {
        nodes: Vec<NodeName>,
        why: String,
    },
    EtcdNotSaved,
    OtherBackupPassword {
        nodes: Vec<NodeName>,
    },
    ClockDiffers {
        node: NodeName,
        apart_ms: u64,
    },
    AddonSkipped {
        name: String,
        why: String,
    },
    /// A problem of one node withholds its steps, and those that need them. The others run, and the
    /// run ends as blocked.
    Withheld {
        node: NodeName,
        reason: Box<Diagnostic>,
    },
    /// The file undoes the changes of another operator, or the cluster's record is in doubt.
    Record {
        reason: Box<Diagnostic>,
    },
    /// Workloads would suffer from a drain, or from the new version.
    Risk {
        reason: Box<Diagnostic>,
    },
}

impl Warning {
    /// Returns the node whose steps are withheld, and the reason.
    pub(crate) fn withheld(&self) -> Option<(&NodeName, &Diagnostic)> {
        let Self::Withheld { node, reason } = self else { return None };
        Some((node, reason))
    }
}

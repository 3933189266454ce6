//! Reasons why a procedure cannot be planned.

mod diagnostics;

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use quorate_proto::goal::Endpoint;
use quorate_proto::{
    Diagnose as _, Diagnostic, EtcdMember, GoalId, NodeName, Sha256, StepId, Version,
};

pub(super) use self::diagnostics::{CLOCKS_APART, refusal};
use super::quorum::Refusal;
use super::{Absence, Edit};

/// How a person clears a machine. `kubeadm reset` alone would delete the data of its etcd member.
pub(crate) const CLEAR: &str =
    "move /var/lib/etcd/member to a safe place if it exists, and run `kubeadm reset`";

/// Why a procedure cannot be planned. `confined` decides which reasons concern only
/// some nodes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum Blocked {
    NoControlPlane,
    /// An unreachable control plane may already have a cluster, which would then exist twice;
    /// unreachable workers are named as well, since they would be missing in the new cluster.
    NodesUnreachable {
        /// Each with the reason.
        nodes: Vec<(NodeName, Absence)>,
    },
    EnrolledAs {
        node: NodeName,
        role: &'static str,
        wanted: &'static str,
    },
    ForeignCluster {
        node: NodeName,
        ca: Sha256,
        other: NodeName,
        other_ca: Sha256,
    },
    JoinedElsewhere {
        node: NodeName,
    },
    AuthorityWithoutKey {
        node: NodeName,
    },
    JoinedAsAnother {
        node: NodeName,
        other: String,
    },
    /// Another peer answers at the address of a node, or its audit log was changed.
    Untrusted(Vec<Diagnostic>),
    /// Agents are older than the previous release.
    AgentsTooOld(Vec<Diagnostic>),
    Disruption {
        node: NodeName,
        missing: String,
    },
    InMaintenance {
        node: NodeName,
        missing: String,
    },
    NoBackups,
    UnmanagedEtcd,
    NoDrill,
    RestoreIncomplete {
        command: String,
    },
    AuthorityLost,
    RestoreNodeLost {
        node: NodeName,
    },
    EtcdServes,
    MayServeFormerData {
        node: NodeName,
        why: String,
    },
    NoBackup {
        id: Option<String>,
    },
    #[error(transparent)]
    Architecture(#[from] crate::spec::NoSource),
    BackupVersion {
        id: String,
        version: Version,
        wanted: Version,
    },
    NoSurvivor,
    SeveralSurvivors {
        nodes: Vec<NodeName>,
        newest: Option<NodeName>,
    },
    QuorumCanReturn {
        nodes: Vec<NodeName>,
    },
    OlderSurvivor {
        node: NodeName,
        newest: NodeName,
        behind: u64,
    },
    BalancerUnreachable {
        node: NodeName,
        balancer: NodeName,
        why: String,
    },
    NotBack {
        node: NodeName,
        why: String,
    },
    LockedOut {
        node: String,
        why: &'static str,
    },
    NoCluster,
    OtherVersion {
        node: NodeName,
        component: &'static str,
        found: Version,
        wanted: Version,
    },
    UnspecifiedKubelets {
        nodes: Vec<String>,
        wanted: Version,
    },
    PatchTooOld {
        found: Version,
        first: Version,
    },
    EtcdVersion {
        node: NodeName,
        found: Version,
        wanted: Version,
        next: Version,
    },
    EndpointPort {
        former: Endpoint,
    },
    LocalEndpoint,
    FormerEndpoint {
        host: String,
    },
    /// Edits of cluster.yaml that `apply` does not make.
    Edited(Vec<Edit>),
    DataWithoutAuthority {
        node: NodeName,
        what: &'static str,
    },
    SplitEtcd {
        node: NodeName,
        other: NodeName,
    },
    EtcdInUse {
        node: NodeName,
    },
    SameMachine {
        node: NodeName,
        other: NodeName,
        machine_id: String,
    },
    ClocksApart {
        behind: NodeName,
        ahead: NodeName,
        apart_ms: u64,
        limit_ms: u64,
    },
    ClockOfNode {
        node: NodeName,
        apart_s: u64,
        limit_s: u64,
    },
    TooSmall {
        node: NodeName,
        /// The resource with its unit.
        what: &'static str,
        found: u64,
        needed: u64,
        /// An alternative to more resources.
        or: &'static str,
    },
    UnknownMember {
        member: MemberAt,
    },
    UnhealthyVoter {
        member: MemberAt,
    },
    UnfinishedMember {
        member: MemberAt,
    },
    StillSpecified {
        node: NodeName,
    },
    NamelessMember {
        member: MemberAt,
        node: NodeName,
    },
    MemberAlive {
        member: MemberAt,
    },
    EndpointThere {
        node: NodeName,
        endpoint: String,
    },
    ReplacementJoining {
        node: NodeName,
        new: NodeName,
    },
    NoApiServer,
    LastEtcdAuthority {
        node: NodeName,
        other: NodeName,
    },
    MayBeJoining {
        node: NodeName,
    },
    MembershipChanging {
        node: NodeName,
        goal: GoalId,
    },
    NoLeader,
    EtcdUnreachable,
    CanaryFollows {
        node: NodeName,
    },
    RemovedApis {
        version: Version,
        /// Each with the release that removes it.
        apis: BTreeSet<String>,
    },
    Quorum(#[from] Refusal),
    /// A check has no result, and no pending step would change that.
    Undetermined {
        step: StepId,
        why: String,
    },
    /// Checks found problems that need a manual decision.
    Refused(Vec<(NodeName, String)>),
    /// Problems of single nodes, and no other step can run.
    Withheld(Vec<Diagnostic>),
}

impl Blocked {
    /// Returns whether the same checks may succeed a second later: an API server restarts, or a
    /// machine was too busy to answer in time.
    pub fn may_pass(&self) -> bool {
        matches!(self, Self::Undetermined { .. } | Self::NoApiServer)
    }

    /// Returns whether a component that has failed can bring it about.
    pub(crate) fn may_be_a_symptom(&self) -> bool {
        self.may_pass()
            || matches!(
                self,
                Self::Refused(_)
                    | Self::Withheld(_)
                    | Self::UnhealthyVoter { .. }
                    | Self::UnknownMember { .. }
                    | Self::NoLeader
                    | Self::EtcdUnreachable
            )
    }

    /// Returns whether its hint removes a member or restores etcd, which a machine that is only
    /// rebooting could make unnecessary.
    pub(crate) fn advises_removal_or_restore(&self) -> bool {
        matches!(
            self,
            Self::UnknownMember { .. }
                | Self::JoinedElsewhere { .. }
                | Self::SplitEtcd { .. }
                | Self::EtcdInUse { .. }
        )
    }

    /// Returns the reasons one by one, each with its hints.
    pub fn reasons(&self) -> Vec<String> {
        self.diagnostics().iter().map(ToString::to_string).collect()
    }

    /// Returns the reasons one by one.
    pub fn diagnostics(&self) -> Vec<Diagnostic> {
        if let Self::Refused(all) = self {
            all.iter().map(|(node, why)| refusal(node, why)).collect()
        } else if let Self::Edited(edits) = self {
            edits.iter().map(Edit::diagnostic).collect()
        } else if let Self::Withheld(reasons)
        | Self::Untrusted(reasons)
        | Self::AgentsTooOld(reasons) = self
        {
            reasons.clone()
        } else {
            vec![self.diagnostic()]
        }
    }
}

/// A member of etcd, as etcdctl and the specification identify it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberAt {
    /// The node, if it is known: a member has no name before its first start.
    pub node: Option<String>,
    pub started: bool,
    pub id: u64,
    pub peer_url: String,
}

impl MemberAt {
    /// Describes a member of this node or, if `node` is `None`, of the node that the member names.
    pub(crate) fn new(member: &EtcdMember, node: Option<&NodeName>) -> Self {
        let started = !member.name.is_empty();
        Self {
            node: node.map(ToString::to_string).or_else(|| started.then(|| member.name.clone())),
            started,
            id: member.id,
            peer_url: member.peer_urls.first().cloned().unwrap_or_default(),
        }
    }

    /// Returns the command that removes it.
    fn removal(&self) -> String {
        let node = self.node.as_deref().unwrap_or("NAME");
        if self.started {
            return format!("`quorate node remove {node}`");
        }
        let address = self.address().map(|address| address.to_string());
        let address = address.unwrap_or_else(|| "ADDRESS".to_owned());
        let command = format!("`quorate node remove {node} --address {address}`");
        if self.node.is_some() { command } else { format!("{command} with the name of its node") }
    }

    fn address(&self) -> Option<IpAddr> {
        let socket = self.peer_url.strip_prefix("https://")?.parse::<SocketAddr>().ok()?;
        Some(socket.ip())
    }
}

impl fmt::Display for MemberAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, url) = (self.id, &self.peer_url);
        match (&self.node, self.started) {
            (Some(node), true) => write!(f, "{node} ({id:x} at {url})"),
            (Some(node), false) => write!(f, "{node} ({id:x} at {url}, never started)"),
            (None, _) => write!(f, "{id:x} (at {url}, never started)"),
        }
    }
}

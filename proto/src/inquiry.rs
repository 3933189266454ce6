//! Questions to a node that leave the cluster as it is. An operator signs them, because they take
//! longer than a check, or show more than every role may see.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::diagnosis::{PathReport, PathTests, PodPath, ProbePod, ProbeResult};
use crate::facts::NodeFacts;
use crate::goal::{Gate, Goal, NodeFile, Vacating};
use crate::id::NodeName;
use crate::version::Version;

/// A question. Its answer is a list of [`Item`]s.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Inquiry {
    /// The pending updates of the operating system. With `refresh`, the package lists are fetched first.
    Updates { refresh: bool },
    /// The pods that fit on no other node, if each of these is drained alone.
    Unplaced(Vec<NodeName>),
    /// The clients in the node's audit log whose APIs this version does not have.
    Clients(Version),
    /// The deployed releases of Helm.
    Releases,
    /// The PodDisruptionBudgets that allow no eviction, except the operated ones.
    Budgets,
    /// Those whose pods are healthy, and whose operator may make room for a drain.
    OperatedBudgets,
    /// The gates that are closed now, and what the open ones have read. It starts no Job.
    Readings(Vec<Gate>),
    /// The files that these goals would replace. `sources` has the texts of `files`, by their paths.
    Differences { goals: Vec<Goal>, sources: BTreeMap<String, String> },
    /// The files that the remedies with these IDs have replaced.
    Replaced(Vec<String>),
    /// The faults that would remain after the node has given up this part.
    Obstacles(Box<Vacating>),
    /// The nodes that were cordoned when the API server of this node last answered.
    Cordoned,
    /// The `files` of the last complete `quorate apply`.
    AppliedFiles,
    /// Whether a pod of this image starts on each of these nodes in time. The pods are deleted again.
    Probe { nodes: Vec<NodeName>, image: String, timeout_s: u16 },
    /// The same with a Service and two pods on each node, which stay until `EndProbe` or for half a minute.
    StartProbe { id: String, nodes: Vec<NodeName>, image: String, timeout_s: u16 },
    /// Has a process listen in the network of a pod on this node, until that pod is deleted.
    ListenInPod(ProbePod),
    /// What a process in the network of a pod on this node reaches.
    TestFromPod(Box<PathTests>),
    /// The network policies that can forbid a path of the probe with this ID.
    ProbePolicies(String),
    /// Deletes the pods of the probe with this ID.
    EndProbe(String),
    /// What depends on the service account key, and does not follow its rotation by itself.
    TokenUsers,
    /// The machine of each Node.
    Machines,
    /// The workloads that lose their last ready replica if each of these nodes is drained alone,
    /// or if all are drained `together`.
    LastReplicas { drained: DrainedNodes, together: bool },
    /// The emptyDir volumes of tenants that these drains delete.
    EmptyDirs(DrainedNodes),
    /// How much each of these volumes of the node contains, in the same order.
    EmptyDirSizes(Vec<EmptyDir>),
    /// The bound volumes whose data is only on this node.
    LocalVolumes(NodeName),
    /// The NetworkPolicies that nothing enforces.
    IgnoredPolicies,
    /// The objects that mention an address of these networks.
    Mentions(Vec<IpNet>),
}

/// Nodes whose pods are evicted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrainedNodes {
    pub nodes: Vec<NodeName>,
    /// A label selector that limits the pods, as in `kubectl drain --pod-selector`.
    pub selector: Option<String>,
}

/// An emptyDir volume of a running pod.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EmptyDir {
    pub node: NodeName,
    /// `NAMESPACE/NAME`.
    pub pod: String,
    pub pod_uid: String,
    /// `KIND NAMESPACE/NAME` of the pod's controller, which its successors have too.
    pub workload: String,
    pub name: String,
    /// Whether it has another medium than the disk.
    pub is_in_memory: bool,
}

impl Inquiry {
    /// Returns whether any node can answer it, not only a control plane.
    pub fn is_about_machine(&self) -> bool {
        matches!(
            self,
            Self::Updates { .. }
                | Self::Differences { .. }
                | Self::Replaced(_)
                | Self::Obstacles(_)
                | Self::AppliedFiles
                | Self::EmptyDirSizes(_)
                | Self::ListenInPod(_)
                | Self::TestFromPod(_)
        )
    }
}

/// A part of an answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Item {
    Update(PendingUpdate),
    /// `why` has the reasons of the other nodes.
    Unplaced {
        node: NodeName,
        pod: String,
        why: String,
    },
    /// `api` is `RESOURCE.VERSION.GROUP`, and `last` the time of the newest request.
    Client {
        api: String,
        user: String,
        agent: String,
        address: String,
        last: String,
    },
    /// The API server of the node writes no audit log.
    NoAuditLog,
    /// `chart` has the name and the version, and `kubernetes` the chart's `kubeVersion`.
    Release {
        namespace: String,
        name: String,
        chart: String,
        kubernetes: Option<String>,
    },
    /// A budget or a gate.
    Closed {
        name: String,
        why: String,
    },
    /// A gate, with its evidence.
    Open {
        name: String,
        read: String,
    },
    Difference(FileDifference),
    Replaced(ReplacedFile),
    Obstacle(String),
    Cordoned(Box<NodeFacts>),
    /// One item, unless the node has no complete `quorate apply` on record.
    AppliedFiles(Vec<NodeFile>),
    Probed(NodeName, ProbeResult),
    ProbePod(NodeName, ProbePod),
    /// The address of the probe's own Service, or why it has none.
    ProbeService(Result<IpAddr, String>),
    Paths(PathReport),
    /// A policy as `KIND NAME`, with the paths that it can forbid.
    Policy(String, Vec<PodPath>),
    /// A Secret with a service account token that never expires, as `NAMESPACE/NAME`.
    LegacyToken(String),
    /// A sign that a system outside the API servers verifies tokens.
    Verifier(String),
    /// The path of a file in which a network plugin keeps a token.
    PluginToken(String),
    Machine(NodeMachine),
    /// A workload as `KIND NAMESPACE/NAME`, with a node of its ready replicas.
    LastReplica(NodeName, String),
    EmptyDir(EmptyDir),
    Bytes(u64),
    /// A NetworkPolicy as `NAMESPACE/NAME`.
    IgnoredPolicy(String),
    /// An object as `KIND NAMESPACE/NAME`, with an address that it mentions.
    Mention(String, IpAddr),
    /// A resource whose objects could not be read.
    Unread(String),
    /// A PersistentVolume, and its claim as `NAMESPACE/NAME`.
    LocalVolume {
        name: String,
        claim: String,
    },
}

/// What Kubernetes knows about the machine of a Node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeMachine {
    pub node: String,
    /// The UUID of its firmware, as its kubelet has last reported it. Empty if there is none.
    pub uuid: String,
    /// Whether Kubernetes has stopped waiting for a report of its kubelet.
    pub is_unreachable: bool,
    /// Whether it has Kubernetes' out-of-service taint, from quorate or from anybody else.
    pub is_out_of_service: bool,
}

/// A file, or a setting of an object, that a goal would replace.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileDifference {
    /// The position of the goal in the question.
    pub goal: usize,
    pub path: String,
    /// The lines that go, after `-`, and those that come, after `+`, without secrets.
    pub lines: Vec<String>,
    /// Whether a person has only added settings, and the component runs with them.
    pub is_working_addition: bool,
}

/// A file, or a setting of an object, that a remedy has replaced.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedFile {
    pub path: String,
    /// Where the previous content is.
    pub copy: String,
    /// Whether the previous content is back, because the replacement has not helped.
    pub is_undone: bool,
}

/// A package for which a source has a newer version, and that is not held.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingUpdate {
    pub name: String,
    pub installed: String,
    pub version: String,
    /// Whether the update includes a security fix.
    pub security: bool,
    /// Whether a script of the installed version has failed. It may be the newest version.
    #[serde(default)]
    pub unfinished: bool,
}

impl PendingUpdate {
    /// Returns an update without a security fix.
    pub fn new(name: &str, installed: &str, version: &str) -> Self {
        let [name, installed, version] = [name, installed, version].map(str::to_owned);
        Self { name, installed, version, security: false, unfinished: false }
    }
}

/// How far a node is behind its package sources. Times are seconds since 1970, by its clock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateBacklog {
    /// When the node last listed its updates.
    pub checked_s: i64,
    pub all: usize,
    pub security: usize,
    /// When it first saw the oldest of all, and of the security updates.
    pub since_s: Option<i64>,
    pub security_since_s: Option<i64>,
    /// The ID of the last rollout whose updates are installed and in use.
    pub rollout: Option<String>,
}

//! Goals of the whole cluster. Any control plane can bring them about.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::addon::{Addon, AddonReadiness, AddonRemoval};
use super::gates::Gates;
use super::kubeadm::KubeNode;
use crate::digest::Sha256;
use crate::id::NodeName;
use crate::version::Version;

/// A goal of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClusterGoal {
    ClusterConfig(KubeNode),
    JoinAccess(KubeNode),
    Addons(KubeNode),
    /// A bootstrap token exists and, if control planes will join, the encrypted certificates.
    BootstrapToken(Offer),
    /// The bootstrap tokens and certificates that quorate created are deleted.
    BootstrapTokenDeleted(KubeNode),
    Network(Manifest),
    /// These nodes are Ready. One goal for all nodes needs a single request to the API.
    NodesReady(BTreeSet<NodeName>),
    /// All pods in kube-system and in the namespace of the network plugin are ready.
    SystemPodsReady,
    /// `/readyz` answers through the cluster's endpoint, with a certificate of this cluster.
    EndpointReady(KubeNode),
    /// The kubeconfig of kube-proxy has the endpoint of the specification, instead of the previous one.
    ProxyRedirected(KubeNode),
    /// The cluster's DNS resolves `kubernetes.default.svc`.
    ClusterDns(KubeNode),
    PodNetwork(PodNetwork),
    /// CoreDNS runs on several nodes, if there are several.
    DnsSpread,
    /// The Node object and its pods in kube-system are deleted. Only on request of a person.
    NodeRemoved(NodeRemoval),
    RemovalRecorded(RemovalRecord),
    /// All Secrets are encrypted with the key of this number.
    SecretsEncrypted(u16),
    NodeScheduling(Scheduling),
    /// As after `kubectl drain`: only pods of DaemonSets and static pods are left on the node.
    NodeDrained(Drain),
    /// Kubernetes schedules pods on a node again that quorate drained for a change.
    NodeReturned(NodeName),
    /// All Kubernetes nodes of the specification.
    NodeLabels(BTreeMap<NodeName, NodeLabels>),
    /// The API server of this node has received no request for an API that this version does not
    /// have. Only a person can change that.
    RemovedApisUnused(Version),
    /// None of these kubelets waits for the approval of its request for a serving certificate.
    KubeletRequests(Vec<Kubelet>),
    /// The control planes know the addresses of these kubelets, and may approve their requests.
    KubeletsRecorded(Vec<Kubelet>),
    /// The kubelet serves with a certificate that the cluster's authority has signed.
    KubeletServing(Kubelet),
    AddonInstalled(Box<Addon>),
    AddonReady(AddonReadiness),
    /// Only on request of a person.
    AddonRemoved(AddonRemoval),
    GatesOpen(Gates),
    /// The cluster records on how many workers at a time kube-proxy and the network plugin restart.
    WaveSize(usize),
    /// Aggregated API servers trust no CA that a rotation has retired.
    RetiredAuthoritiesRemoved,
    ApplicationsStopped(Box<super::ApplicationStop>),
    /// The storage pods that were ready before a shutdown are ready again.
    StorageReady,
    /// Those of the gates are open that were open without the applications.
    StorageGatesOpen(Gates),
    /// The nodes that a shutdown has cordoned are schedulable again.
    ApplicationsReleased,
    /// These namespaces, and those whose workloads need it when Pod Security is first enforced, have
    /// a label that exempts them.
    NamespacesExempt(BTreeSet<String>),
    /// The API servers reject the registration of these nodes, which were removed.
    NodesBarred(BTreeSet<NodeName>),
    /// The API servers accept the registration of these nodes.
    NodesAdmitted(BTreeSet<NodeName>),
    /// The cluster has, or no longer has, the namespace and the roles of the failover.
    FailoverRights(bool),
}

/// The flag of kube-apiserver with the configuration of Pod Security and of other admission plugins.
pub const ADMISSION_FLAG: &str = "admission-control-config-file";
/// The flag with which kube-apiserver verifies the certificates of kubelets.
pub const KUBELET_CA_FLAG: &str = "kubelet-certificate-authority";
/// The label of a namespace with its level of Pod Security.
pub const POD_SECURITY_LABEL: &str = "pod-security.kubernetes.io/enforce";

/// Nodes can join with the join material of the operation.
///
/// The token is deleted after the last join of the run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Offer {
    pub on: KubeNode,
    /// Whether control planes will join, which need the shared certificates.
    pub certificates: bool,
}

/// The objects of a manifest exist in the cluster without differences.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// The name of the installed component, such as `flannel`.
    pub name: String,
    /// YAML, one or more documents.
    pub yaml: String,
    /// Digest of `yaml`. The cluster stores it to identify the applied manifest.
    pub sha256: Sha256,
}

/// Packets pass through the VXLAN of flannel between this control plane and these nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PodNetwork {
    pub nodes: BTreeSet<NodeName>,
    /// The port of kubelets, which firewalls leave open.
    pub port: u16,
}

/// A node to remove from Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeRemoval {
    pub node: NodeName,
    /// Whether to remove it even if it is Ready. Otherwise a node that has recovered is kept.
    pub alive: bool,
}

/// The cluster has a record of the removal of a node, from which its machine can learn of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemovalRecord {
    pub node: NodeName,
    /// Milliseconds since 1970, by the clocks of the nodes. A later record also counts.
    pub at_ms: u64,
    /// Whether machines without credentials may read the records.
    pub public: bool,
}

impl RemovalRecord {
    /// Creates the data of the goal.
    pub fn new(node: NodeName, at_ms: u64, public: bool) -> Self {
        Self { node, at_ms, public }
    }
}

/// Whether Kubernetes schedules new pods on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scheduling {
    pub node: NodeName,
    /// The field `unschedulable` of the Node object.
    pub unschedulable: bool,
}

impl Scheduling {
    pub(super) fn label(&self) -> String {
        let state = if self.unschedulable { "unschedulable" } else { "schedulable" };
        format!("{} as {state}", self.node)
    }
}

/// A node to drain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Drain {
    pub node: NodeName,
    pub purpose: DrainPurpose,
    #[serde(default)]
    pub evictions: Evictions,
    #[serde(default, skip_serializing_if = "DrainedPods::is_default")]
    pub pods: DrainedPods,
}

/// Which pods a drain evicts, and how long they may take to end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DrainedPods {
    /// A label selector, as in `kubectl drain --pod-selector`.
    pub selector: Option<String>,
    /// Replaces the grace period of each pod.
    pub grace_period_s: Option<u32>,
}

impl DrainedPods {
    /// Returns whether all pods are evicted, each with its own grace period.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Why a node is drained, and thereby who uncordons it. An annotation of the Node object records
/// that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DrainPurpose {
    /// A person asked for it, as with `kubectl drain`. There is no annotation.
    Request,
    /// quorate changes the node, and uncordons it afterwards.
    Change,
    /// A person works on its machine, and uncordons it afterwards. No other control plane is
    /// interrupted meanwhile.
    Maintenance,
}

/// How a drain treats pods that cannot be evicted, as the options of `kubectl drain` do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Evictions {
    /// Whether to delete pods without a controller, which nothing creates again.
    pub force: bool,
    /// Whether to ignore PodDisruptionBudgets.
    pub disable_eviction: bool,
    /// How many seconds a drain waits for pods.
    pub timeout_s: u64,
    /// Whether the pods that are left then are deleted. Otherwise the drain fails.
    pub delete_after_timeout: bool,
}

impl Evictions {
    /// The timeout is for pods that end slowly, and for PodDisruptionBudgets that allow one pod
    /// after the other.
    pub const DEFAULT: Self = Self {
        force: false,
        disable_eviction: false,
        timeout_s: 1_800,
        delete_after_timeout: false,
    };

    /// The timeout that stands for none: ten years. Agents of 0.1.0 would end kubectl after a minute
    /// for its own value, zero.
    pub const NO_LIMIT_S: u64 = 3_650 * 86_400;

    /// Returns the options that `kubectl drain` and the commands of quorate have in common.
    pub fn options<'a>(self) -> impl Iterator<Item = &'a str> {
        let force = self.force.then_some("--force");
        force.into_iter().chain(self.disable_eviction.then_some("--disable-eviction"))
    }

    /// Returns a command of quorate with all options.
    pub fn added_to(self, command: &str) -> String {
        let seconds = if self.timeout_s == Self::NO_LIMIT_S { 0 } else { self.timeout_s };
        let timeout = format!("--drain-timeout {seconds}s");
        let mut words: Vec<&str> = [command].into_iter().chain(self.options()).collect();
        words.extend((self.timeout_s != Self::DEFAULT.timeout_s).then_some(&*timeout));
        words.extend(self.delete_after_timeout.then_some("--delete-after-timeout"));
        words.join(" ")
    }
}

impl Default for Evictions {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// A kubelet that requests its serving certificate from the Kubernetes API, with the only names and
/// addresses that the certificate may have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kubelet {
    pub node: NodeName,
    pub address: IpAddr,
    /// Its address of the other family, in a dual-stack cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_address: Option<IpAddr>,
    pub port: u16,
}

/// The labels, annotations and taints of a node, beside those that Kubernetes and others set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeLabels {
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub taints: Vec<Taint>,
    /// The node is a control plane without the taint that kubeadm gives it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub untainted: bool,
}

/// A taint of a node, as in its specification.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Taint {
    pub key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    pub effect: TaintEffect,
}

/// What a taint does to pods that do not tolerate it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TaintEffect {
    NoSchedule,
    PreferNoSchedule,
    NoExecute,
}

impl Taint {
    /// Returns `KEY:EFFECT`, which is unique on a node.
    pub fn id(&self) -> String {
        format!("{}:{:?}", self.key, self.effect)
    }
}

impl fmt::Display for Taint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.value.as_ref().map(|value| format!("={value}")).unwrap_or_default();
        write!(f, "{}{value}:{:?}", self.key, self.effect)
    }
}

impl FromStr for Taint {
    type Err = TaintError;

    /// Parses `KEY=VALUE:EFFECT` or `KEY:EFFECT`, as `kubectl taint` does.
    fn from_str(text: &str) -> Result<Self, TaintError> {
        let (key, effect) = text.rsplit_once(':').ok_or(TaintError)?;
        let effect = match effect {
            "NoSchedule" => TaintEffect::NoSchedule,
            "PreferNoSchedule" => TaintEffect::PreferNoSchedule,
            "NoExecute" => TaintEffect::NoExecute,
            _ => return Err(TaintError),
        };
        let (key, value) =
            key.split_once('=').map_or((key, None), |(key, value)| (key, Some(value)));
        let value = value.filter(|value| !value.is_empty()).map(str::to_owned);
        Ok(Self { key: key.to_owned(), value, effect })
    }
}

/// A text is not a taint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a taint is KEY=VALUE:EFFECT or KEY:EFFECT with NoSchedule, PreferNoSchedule or NoExecute")]
pub struct TaintError;

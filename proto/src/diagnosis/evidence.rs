//! The request and the response of Examine.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::etcd_data::Divergence;
use crate::facts::ServedCertificate;

/// What a node tries to reach.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Probes {
    /// TCP ports. Only the first [`Self::MOST`] are tried.
    pub ports: Vec<SocketAddr>,
    pub dns: Option<DnsProbes>,
}

impl Probes {
    /// Most ports, and most DNS servers, of one call.
    pub const MOST: usize = 64;
}

/// A name to resolve at each of several servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DnsProbes {
    pub name: String,
    pub servers: Vec<IpAddr>,
}

/// What a node has observed. All texts are redacted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Evidence {
    /// The installed services, and the static pods of a control plane.
    pub components: Vec<Component>,
    /// The files in the folder of static pods.
    pub manifests: Vec<ManifestFile>,
    /// The logs of the other pods in namespaces that begin with `kube-`.
    pub pod_logs: Vec<PodLog>,
    /// `None` if the node has no API server.
    pub api_server: Option<Readiness>,
    /// `None` if the node has no kubeconfig.
    pub endpoint: Option<Readiness>,
    /// `None` if the node has no member of etcd, or it does not answer.
    pub etcd: Option<EtcdEvidence>,
    /// The members whose hashes differ. Only the node of etcd's leader compares them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub diverged: Vec<Divergence>,
    /// The status of each API server at the node's HAProxy, such as `UP`.
    pub backends: BTreeMap<String, String>,
    pub served: Vec<ServedCertificate>,
    pub disks: Vec<Disk>,
    /// The network interfaces, except those of pods.
    pub links: Vec<Link>,
    /// The configurations in /etc/cni/net.d, sorted. containerd uses the first one.
    pub cni: Vec<String>,
    pub ports: BTreeMap<SocketAddr, PortState>,
    pub dns: BTreeMap<IpAddr, DnsAnswer>,
    /// The services that needrestart restarts without a question; `None` if that is unknown.
    pub restarted: Option<Vec<String>>,
    /// The timers that install updates by themselves; `None` if that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub updaters: Option<Vec<String>>,
    /// When the key of each package source ends, in seconds since 1970; `None` for never.
    pub package_keys: BTreeMap<String, Option<i64>>,
    pub outcomes: super::Outcomes,
    /// Why parts of the evidence are missing.
    pub missing: Vec<String>,
}

/// A service or a static pod.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Component {
    /// Such as `kubelet` or `kube-apiserver`.
    pub name: String,
    pub state: RunState,
    /// The end of its log since its last start, oldest line first.
    pub log: Vec<String>,
}

/// Whether a component runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunState {
    Running,
    /// A service that was stopped, or never started.
    Stopped,
    /// It has exited, or is being started.
    Exited,
}

/// A file that the kubelet reads as a static pod.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestFile {
    /// Without its folder.
    pub file: String,
    /// The name of the pod; `None` if the file is not a pod.
    pub pod: Option<String>,
}

/// The end of the log of a pod's container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodLog {
    /// `NAMESPACE/NAME`
    pub pod: String,
    pub container: String,
    pub log: Vec<String>,
}

/// The answer to a request for `/readyz`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readiness {
    /// Why it is not ready; `None` if it is.
    pub problem: Option<String>,
    pub took_ms: u64,
}

/// The metrics of the node's member of etcd.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdEvidence {
    /// `NOSPACE` or `CORRUPT`.
    pub alarm: Option<String>,
    pub database_bytes: u64,
    pub quota_bytes: u64,
    /// The mean time of its writes during the call; `None` if it completed none.
    pub fsync_now_ms: Option<u64>,
    /// The 99th percentile of its writes since its start, rounded down to a power of two.
    pub fsync_p99_ms: Option<u64>,
}

impl EtcdEvidence {
    /// A leader that waits this long for its disk misses heartbeats, which are due every 100 ms.
    pub const SLOW_MS: u64 = 200;
}

/// A file system that Kubernetes writes to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// Where it is mounted.
    pub mount: String,
    pub bytes: u64,
    pub free_bytes: u64,
    /// Zero if it has no fixed number.
    pub inodes: u64,
    pub free_inodes: u64,
}

/// A network interface.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub name: String,
    pub mtu: u64,
    /// The bond or bridge that it belongs to.
    pub master: Option<String>,
    /// The interface that it is a VLAN of.
    pub parent: Option<String>,
    /// Whether it has a connection.
    pub is_up: bool,
    pub addresses: Vec<IpAddr>,
}

/// The result of a TCP connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PortState {
    Open,
    /// The server reacts to small packets, but not to those of the interface's MTU.
    LosesLargePackets,
    /// The machine answers, but rejects the connection.
    Refused,
    /// There is no route, or no answer.
    Unreachable,
}

/// The result of several queries at a DNS server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DnsAnswer {
    Always,
    Sometimes,
    Never,
}

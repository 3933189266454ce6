//! The facts that the agent of a node reports. The desired steps of a procedure depend only on
//! these and the specification.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::audit::AuditHead;
use crate::backup::{BackupRecord, RestoreRecord, Servers};
use crate::diagnosis::RestrictedFolder;
use crate::digest::Sha256;
use crate::etcd_data::EtcdData;
use crate::etcd_database::EtcdDatabase;
use crate::goal::{Addition, TransferFacts};
use crate::goal::{KeyFacts, KeyProgress};
use crate::goal_id::GoalId;
use crate::id::{NodeName, OperationId, Term};
use crate::inquiry::UpdateBacklog;
use crate::layout::OtherLayout;
use crate::password_tag::PasswordTag;
use crate::version::Version;
use crate::victims::VictimFacts;
use crate::vitals::Vitals;

/// The response to Describe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    /// The name in the node's own certificate.
    pub node: NodeName,
    pub agent_version: String,
    pub machine: Machine,
    /// The newest term that the agent accepted.
    pub term: Term,
    pub under_way: Option<UnderWay>,
    pub kubernetes: KubernetesFacts,
    /// The response of this node's own etcd member; `None` if there is no member or it does not
    /// answer.
    pub etcd: Option<EtcdFacts>,
    /// The nodes of the cluster, from the API server on this node; `None` if there is none or it
    /// does not answer.
    #[serde(default)]
    pub nodes: Option<Vec<NodeFacts>>,
    /// The head of the audit log; `None` if the log is damaged, or the agent does not keep one.
    #[serde(default)]
    pub audit: Option<AuditHead>,
}

/// The machine itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// /etc/machine-id
    pub machine_id: String,
    /// The kernel's boot ID and, after a dot, the start of the first process: a container has the
    /// boot ID of its machine.
    pub boot_id: String,
    /// The node's clock, milliseconds since 1970.
    pub clock_ms: u64,
    /// Milliseconds since the boot.
    #[serde(default)]
    pub up_ms: u64,
    /// Whether /run/reboot-required exists, or a kernel was installed since the boot.
    #[serde(default)]
    pub reboot_required: bool,
    /// `PRETTY_NAME` of os-release.
    pub os: String,
    pub kernel: String,
    /// As in the output of uname, such as `x86_64`.
    pub architecture: String,
    pub cpus: u32,
    pub memory_mib: u64,
    /// The memory that programs can get without swapping.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_available_mib: Option<u64>,
    /// Free space on the file system of /var/lib.
    pub disk_free_mib: u64,
    pub addresses: Vec<IpAddr>,
}

/// A running operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnderWay {
    pub operation: OperationId,
    pub term: Term,
    pub goal: GoalId,
    /// Milliseconds since 1970, by the node's clock.
    pub since_ms: u64,
}

/// The parts of a cluster that are stored on the node's disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KubernetesFacts {
    /// /etc/kubernetes/pki/ca.crt
    pub ca: Option<CaFacts>,
    /// /etc/kubernetes/pki/ca.key exists, so this node can initialise or run a control plane.
    pub ca_key: bool,
    /// /etc/kubernetes/super-admin.conf exists. kubeadm creates it only on the init control plane.
    pub super_admin: bool,
    /// /etc/kubernetes/kubelet.conf exists: the node has joined, or is joining.
    pub kubelet_conf: bool,
    /// The names of the static pods in /etc/kubernetes/manifests, such as `etcd`.
    pub static_pods: Vec<String>,
    /// The directory of etcd, by default /var/lib/etcd, has the write-ahead log of a member.
    pub etcd_data: bool,
    /// `None` if the node neither has a member nor has recorded a cluster, or its agent is older
    /// than 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd_state: Option<EtcdData>,
    /// The raft index of the last entry that the member has committed. Only while it has no leader.
    #[serde(default)]
    pub etcd_commit: Option<u64>,
    /// The raft term and index of the last entry in the member's log. Only while it has no leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd_last_entry: Option<(u64, u64)>,
    /// The version of the installed kubelet.
    pub kubelet_version: Option<Version>,
    /// The settings with which the node runs, which may differ from the specification.
    #[serde(default)]
    pub in_force: InForce,
    #[serde(default)]
    pub etcd_pki: EtcdPki,
    #[serde(default)]
    pub certificates: Vec<CertificateFacts>,
    #[serde(default)]
    pub ca_rotation: CaRotationFacts,
    /// `None` if the node has never made a backup.
    #[serde(default)]
    pub backup: Option<BackupRecord>,
    /// `None` if the node has no password for backups, the caller is no administrator, or the agent
    /// is older than 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_password: Option<PasswordTag>,
    /// The restore that is under way.
    #[serde(default)]
    pub restore: Option<RestoreRecord>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub servers: Option<Servers>,
    /// `None` if the node has no member that answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd_database: Option<EtcdDatabase>,
    /// `None` if the node has never checked itself for drift.
    #[serde(default)]
    pub drift: Option<DriftRecord>,
    /// The names of the files in /etc/quorate/hooks.
    #[serde(default)]
    pub hooks: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restricted_folders: Vec<RestrictedFolder>,
    /// The version that the installed containerd prints, such as `1.6.20~ds1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub containerd_version: Option<String>,
    /// Workloads of others in kube-system that are known to lack ready pods, such as `DaemonSet
    /// logs: 4 of 5 ready`. They are a warning, and decide no run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub troubled_workloads: Vec<String>,
    /// The records of what quorate has added to the node: see [`Addition`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub additions: Vec<String>,
    /// Whether firewalld or ufw is in use; `None` if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_firewall: Option<bool>,
    /// The services and static pods that the node is configured for, and that are not running.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped: Vec<String>,
    /// `None` if the node has not listed the updates of its operating system yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updates: Option<UpdateBacklog>,
    /// Only while a new cluster is brought up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<TransferFacts>,
    /// Milliseconds since the API server started; `None` if none runs, or the agent is older than
    /// 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_server_up_ms: Option<u64>,
    /// The [digest](crate::Goal::digest) of the goals that the node checks for drift; `None` if it
    /// has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watched: Option<Sha256>,
    /// `None` if the node has kubeadm's layout or has not joined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_layout: Option<OtherLayout>,
    /// The Nodes that the failover has taken out of service, and that are silent to this control plane.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub out_of_service: BTreeSet<String>,
    /// `None` if the node has no API server that answers in time, or is running an operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vitals: Option<Vitals>,
    /// `None` if the keys of the cluster were never rotated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<KeyFacts>,
    /// `None` unless this node's API server answers, and a Node is not Ready, out of service or
    /// [released](NodeFacts::released).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub victims: Option<VictimFacts>,
}

impl KubernetesFacts {
    /// Returns the rotation of keys that is under way on the node.
    pub fn key_rotation(&self) -> Option<&KeyProgress> {
        self.keys.as_ref()?.rotation.as_ref()
    }

    /// Returns whether the node has something that quorate has to undo if it is not specified.
    pub fn has(&self, addition: Addition) -> bool {
        self.additions.iter().any(|name| name == addition.as_str())
    }

    /// Returns whether the node has no server of a cluster, and none can start by itself.
    pub fn is_bare(&self) -> bool {
        let serves = self.kubelet_conf || self.etcd_data || self.in_force.balances;
        // With its key, the authority may be one that the administrator has prepared.
        let is_joining = self.ca.is_some() && !self.ca_key;
        !serves && !is_joining && self.static_pods.is_empty() && self.restore.is_none()
    }
}

/// The result of a node's last check of the goals that were applied to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DriftRecord {
    /// Seconds since 1970, by the clock of the node.
    pub at_s: i64,
    /// One line for each goal that is not satisfied.
    pub drifted: Vec<String>,
}

/// A certificate on the disk of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateFacts {
    /// The path of the certificate, or of the kubeconfig that contains it.
    pub path: String,
    /// Seconds since 1970.
    pub expires_s: i64,
}

impl CertificateFacts {
    /// The path of the serving certificate that the cluster has signed for a kubelet.
    pub const KUBELET_SERVER: &str = "/var/lib/kubelet/pki/kubelet-server-current.pem";
}

/// The certificate with which a server on a node answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServedCertificate {
    /// The program, such as `kube-apiserver`.
    pub server: String,
    /// Seconds since 1970.
    pub expires_s: i64,
}

/// The public parts of a node's certificates for external etcd, as PEM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EtcdPki {
    /// The certificate request of a member.
    pub member_request: Option<String>,
    /// The certificate request of a control plane.
    pub client_request: Option<String>,
    /// The authority; `None` on nodes without its key.
    pub authority: Option<String>,
    /// The certificates that the node has signed as the authority, by their owner.
    pub issued: BTreeMap<NodeName, String>,
}

/// The settings of a cluster in the files of one of its nodes. Each is `None` if the file does not
/// exist or does not contain it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InForce {
    /// `--cluster-name` of kube-controller-manager.
    pub name: Option<String>,
    /// The tag of kube-apiserver's image.
    pub version: Option<Version>,
    /// `HOST:PORT` of the server in admin.conf, on a worker in kubelet.conf.
    pub endpoint: Option<String>,
    /// Whether /etc/hosts leads from the endpoint's name to this node.
    pub node_local: bool,
    /// `--secure-port` of kube-apiserver.
    pub api_port: Option<String>,
    /// `--cluster-cidr` of kube-controller-manager.
    pub pod_subnet: Option<String>,
    /// `--service-cluster-ip-range` of kube-apiserver.
    pub service_subnet: Option<String>,
    /// `--etcd-servers` of kube-apiserver.
    pub etcd_servers: Option<String>,
    /// `--etcd-prefix` of kube-apiserver; `None` also stands for its default.
    pub etcd_prefix: Option<String>,
    /// `--encryption-provider-config` of kube-apiserver.
    pub encryption: Option<String>,
    /// `--audit-log-path` of kube-apiserver, if it also has a policy, without which it logs nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit_log: Option<String>,
    /// `--kubelet-certificate-authority` of kube-apiserver.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubelet_ca: Option<String>,
    /// The version of the external etcd on this node.
    #[serde(default)]
    pub etcd_version: Option<Version>,
    /// `--service-account-issuer` of kube-apiserver.
    pub token_issuer: Option<String>,
    /// `clusterDomain` of the kubelet's configuration.
    pub dns_domain: Option<String>,
    /// `cgroupDriver` of the kubelet's configuration.
    pub cgroup_driver: Option<String>,
    /// Whether the node has a load balancer that quorate has configured.
    pub balances: bool,
    /// The address in the configuration of keepalived.
    pub virtual_ip: Option<String>,
    /// `--node-ip` in /var/lib/kubelet/kubeadm-flags.env.
    pub node_ip: Option<String>,
    /// The address that the API server advertises or, on a node of an external etcd, its member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_address: Option<IpAddr>,
    /// The node name in the kubelet's client certificate.
    pub kubelet_node: Option<String>,
    /// See [`crate::goal::kubelet_managers`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubelet_managers: Option<Map<String, Value>>,
}

/// The settings with which kubeadm manages a cluster, from ConfigMaps in kube-system.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSettings {
    /// ClusterConfiguration in kubeadm-config.
    pub kubeadm: Value,
    /// KubeletConfiguration in kubelet-config.
    pub kubelet: Value,
    /// KubeProxyConfiguration in kube-proxy; null if kube-proxy is not installed.
    pub kube_proxy: Value,
    /// A worker reports only this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeSettings>,
}

/// The settings in the files of one node, which may differ from those of its cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeSettings {
    /// /var/lib/kubelet/config.yaml
    pub kubelet: Value,
    /// The arguments in kubeadm-flags.env.
    pub kubelet_flags: BTreeMap<String, String>,
    /// The static pods of a control plane, by the name of their file without `.yaml`.
    pub manifests: BTreeMap<String, Value>,
    /// Those that kubeadm writes for the stored configuration, without patches. Empty if it fails.
    pub rendered: BTreeMap<String, Value>,
}

/// A Node object of the Kubernetes API.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFacts {
    pub name: String,
    pub ready: bool,
    /// The version of the running kubelet.
    pub kubelet_version: Option<Version>,
    /// Its InternalIP.
    pub address: Option<IpAddr>,
    /// The container runtime with its version, such as `containerd://1.7.24`.
    #[serde(default)]
    pub runtime: Option<String>,
    /// Whether quorate has drained it for a change.
    #[serde(default)]
    pub drained: bool,
    /// Whether quorate has drained it for a person, and not taken it back.
    #[serde(default)]
    pub handed_over: bool,
    #[serde(default)]
    pub unschedulable: bool,
    /// Whether quorate has given it the out-of-service taint, and has not removed that. A person
    /// may have.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub released: bool,
}

impl NodeFacts {
    /// Returns whether a person works on its machine, and has not uncordoned it yet.
    pub fn in_maintenance(&self) -> bool {
        self.handed_over && self.unschedulable
    }
}

/// The certificate authority of a cluster, for comparison between nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaFacts {
    /// The certificate of the authority that signs, the first one in the file.
    pub pem: String,
    /// Digest of its public key in DER, as in kubeadm's `caCertHashes`.
    pub spki: Sha256,
    /// The same of the further authorities in the file, while the authority is replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<Sha256>,
    /// The file was written a moment ago, and API server and kubelet may not have read it yet.
    #[serde(default)]
    pub is_new: bool,
}

impl CaFacts {
    /// Returns the facts of a file with a single certificate.
    pub fn new(pem: String, spki: Sha256) -> Self {
        Self { pem, spki, others: Vec::new(), is_new: false }
    }

    /// Whether the file contains an authority.
    pub fn trusts(&self, spki: &Sha256) -> bool {
        self.spki == *spki || self.others.contains(spki)
    }
}

/// The replacement of the cluster's certificate authority, on the disk of a control plane.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CaRotationFacts {
    /// The next authority, if the node has its key and `cross_pem` belongs to it.
    pub next: Option<CaFacts>,
    /// The newest authority as a certificate that the former one has signed, as PEM.
    pub cross_pem: Option<String>,
    /// When that certificate was created, in seconds since 1970.
    pub created_s: i64,
    /// The key of the next authority, encrypted for the current run.
    pub sealed_key: Option<String>,
}

/// The members of etcd, as one of them reports them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdFacts {
    pub cluster_id: u64,
    /// `None` during an election or without quorum.
    pub leader: Option<u64>,
    /// Increases with each write, from 1 in an empty cluster.
    #[serde(default)]
    pub revision: i64,
    /// The size of the largest database file of a member.
    #[serde(default)]
    pub database_bytes: u64,
    pub members: Vec<EtcdMember>,
}

/// A member of etcd.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdMember {
    pub id: u64,
    /// Empty until the member has started once.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub learner: bool,
    /// Whether the member answered at its client URL with the same cluster, leader and data.
    pub healthy: bool,
}

impl EtcdMember {
    /// Returns the URL for clients of a member that kubeadm created at this address.
    pub fn client_url(address: IpAddr) -> String {
        format!("https://{}", SocketAddr::new(address, 2379))
    }

    /// Returns the URL for other members of a member that kubeadm created at this address. It
    /// identifies a member that has not started yet, and so has no name.
    pub fn peer_url(address: IpAddr) -> String {
        format!("https://{}", SocketAddr::new(address, 2380))
    }

    /// Whether the member is a learner, or was added and has never started.
    pub fn is_joining(&self) -> bool {
        self.learner || self.name.is_empty()
    }

    /// Whether the member belongs to a node: by name or, before it has one, by address.
    pub fn is_of(&self, node: &NodeName, address: IpAddr) -> bool {
        self.name == node.as_str() || self.peer_urls.contains(&Self::peer_url(address))
    }

    /// Returns the name of the member, or its peer URL if it has not started yet.
    pub fn label(&self) -> &str {
        let url = || self.peer_urls.first().map_or("without a name", String::as_str);
        if self.name.is_empty() { url() } else { &self.name }
    }
}

impl EtcdFacts {
    /// Returns the members that can vote.
    pub fn voters(&self) -> impl Iterator<Item = &EtcdMember> {
        self.members.iter().filter(|member| !member.learner)
    }
}

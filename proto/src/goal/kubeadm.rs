//! Goals of kubeadm's phases, with the data of the node and its cluster.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::arguments::Arguments;
use super::cluster::Taint;
use super::custom::{Customisation, merge_fields};
use super::etcd::ETCD_CLIENT;
use super::subnets::Subnets;
use crate::digest::Sha256;
use crate::facts::EtcdMember;
use crate::id::NodeName;
use crate::version::Version;

/// The default repository of Kubernetes' images.
pub const REGISTRY: &str = "registry.k8s.io";

/// A goal of kubeadm's phases, in the order in which a control plane starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KubeadmGoal {
    /// The control plane has the key of the authority that replaces the cluster's.
    NextAuthority,
    /// The key is encrypted for the other control planes.
    NextAuthoritySealed,
    Certificates,
    Kubeconfigs,
    /// The file with which API servers encrypt Secrets.
    EncryptionConfig,
    KubeletStarted,
    StaticPods,
    ApiServerReady,
    KubeletCertificate,
    ControlPlaneMarked,
    AdminKubeconfig,
    ControllersReady,
    /// The API server connects to kubelets with its current certificate.
    KubeletClientUsed,
    /// ca.crt has the certificates of this stage of the replacement.
    TrustedAuthorities,
    /// A node that has joined has a Node object, and its pods have addresses from that subnet.
    NodeRegistered,
    /// The kubelet and the pods of a node use its address and the endpoint of the specification.
    KubeletMoved,
}

/// The data of a node for kubeadm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KubeNode {
    pub node: NodeName,
    /// The node's address in the specification, which it advertises.
    pub address: IpAddr,
    /// Its address of the other family, in a dual-stack cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_address: Option<IpAddr>,
    pub entry: Entry,
    /// The taints with which a worker registers.
    #[serde(default)]
    pub taints: Vec<Taint>,
    pub cluster: Cluster,
}

impl KubeNode {
    /// Returns the address and the port of the API server on this control plane.
    pub fn own_api_server(&self) -> String {
        std::net::SocketAddr::new(self.address, self.cluster.api_port).to_string()
    }

    /// Returns whether the node is a control plane.
    pub fn is_control_plane(&self) -> bool {
        matches!(self.entry, Entry::Init | Entry::ControlPlane)
    }

    /// Returns the command that shows the health of all etcd members.
    pub(crate) fn etcd_health(&self) -> String {
        let pki = "/etc/kubernetes/pki";
        if self.cluster.external_etcd.is_none() {
            return format!(
                "kubectl -n kube-system exec etcd-{} -- etcdctl --cacert {pki}/etcd/ca.crt \
                 --cert {pki}/etcd/server.crt --key {pki}/etcd/server.key endpoint health --cluster",
                self.node
            );
        }
        let urls = self.cluster.etcd_client_urls();
        let urls: String = urls.iter().map(|url| format!(" {url}/health")).collect();
        format!(
            "curl --cacert {pki}/etcd/ca.crt --cert {ETCD_CLIENT}.crt --key {ETCD_CLIENT}.key{urls}"
        )
    }
}

/// Returns the kubelet's `--node-ip` for the addresses of a node.
pub fn node_ip(address: IpAddr, second_address: Option<IpAddr>) -> String {
    second_address.map_or_else(|| address.to_string(), |second| format!("{address},{second}"))
}

/// How a node joins the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Entry {
    /// `kubeadm init`: the init control plane.
    Init,
    /// `kubeadm join --control-plane`.
    ControlPlane,
    /// `kubeadm join`.
    Worker,
    /// One of the first members of an external etcd, which start together.
    FirstMember,
    /// A further member of an external etcd, which joins as a learner.
    Member,
    /// Only a load balancer, which is not part of the cluster.
    LoadBalancer,
}

impl Entry {
    /// Returns whether the node has a kubelet.
    pub fn has_kubelet(self) -> bool {
        matches!(self, Self::Init | Self::ControlPlane | Self::Worker)
    }
}

/// The settings of the cluster, which are the same on all its nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    pub name: String,
    pub version: Version,
    /// The version of the packages of kubeadm, kubelet and kubectl, such as `1.35.4-1.1`.
    pub package_version: String,
    pub endpoint: Endpoint,
    /// The port on which each API server listens on its own address.
    pub api_port: u16,
    pub pod_subnet: Subnets,
    pub service_subnet: Subnets,
    pub dns_domain: String,
    /// Digest of the cluster's certificate authority; `None` before the cluster is initialised. A
    /// node with another one is refused.
    pub ca: Option<Sha256>,
    /// All control planes of the specification.
    pub control_planes: Vec<Peer>,
    /// `None` if etcd runs on the control planes, or quorate does not manage it.
    #[serde(default)]
    pub external_etcd: Option<ExternalEtcd>,
    /// Further names and addresses in the API servers' certificates.
    pub cert_sans: Vec<String>,
    /// Merged over the KubeletConfiguration that quorate writes.
    pub kubelet: Map<String, Value>,
    /// Merged over the KubeProxyConfiguration that quorate writes.
    pub kube_proxy: Map<String, Value>,
    /// The network plugin replaces kube-proxy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_kube_proxy: bool,
    pub extra_args: ExtraArgs,
    /// The folder of each control plane that API servers mount at [`ApiServerFiles::MOUNT`].
    ///
    /// [`ApiServerFiles::MOUNT`]: super::ApiServerFiles::MOUNT
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_server_files: Option<String>,
    /// The keys of API servers for Secrets, by number: they write with the first, and read with
    /// all. 0 stands for plain text. Empty: they encrypt nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub encryption: Vec<u16>,
    /// Names of preflight checks that may fail, such as `SystemVerification`.
    pub ignore_preflight_errors: Vec<String>,
    /// `imageRepository`, if it is not registry.k8s.io.
    pub image_repository: Option<String>,
    /// Certificates that expire before this time are renewed, in seconds since 1970. `None`: those
    /// that expire soon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renew_before_s: Option<i64>,
    /// The replacement of the certificate authority, also a completed one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_rotation: Option<CaRotation>,
    #[serde(default, skip_serializing_if = "Customisation::is_default")]
    pub custom: Box<Customisation>,
}

/// The replacement of the cluster's certificate authority. All texts are public.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CaRotation {
    pub stage: CaStage,
    /// The new authority.
    pub authority_pem: String,
    /// The same authority as a certificate that the former one has signed.
    pub cross_pem: String,
    /// The control plane from which the others get the key.
    pub holder: NodeName,
    /// The encrypted key. Empty in a plan: see [`Goal::complete`](super::Goal::complete).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sealed_key: String,
}

/// The content of ca.crt during a replacement. The first certificate signs, and all are trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CaStage {
    /// The new authority is trusted.
    Trusted,
    /// The new authority signs, and the former one is trusted.
    Signing,
    /// Only the new authority is left.
    Alone,
    /// The same, and the files of the replacement are removed.
    Complete,
}

/// The file with the signing certificate alone, as the controller manager needs it while ca.crt has
/// several.
pub const SIGNING_CA: &str = "/etc/kubernetes/pki/ca-signing.pem";

/// The folder of the files with which API servers encrypt Secrets.
const ENCRYPTION: &str = "/etc/kubernetes/pki/encryption";

/// Returns the path of the encryption configuration with these keys. Another order has another
/// path, so that the manifest of the API server changes with it.
pub fn encryption_path(keys: &[u16]) -> String {
    let keys: Vec<String> = keys.iter().map(u16::to_string).collect();
    format!("{ENCRYPTION}/{}.yaml", keys.join("-"))
}

/// Returns the keys of an encryption configuration; `None` if quorate has not written it.
pub fn encryption_keys(path: &str) -> Option<Vec<u16>> {
    let keys = path.strip_prefix(ENCRYPTION)?.strip_prefix('/')?.strip_suffix(".yaml")?;
    keys.split('-').map(|key| key.parse().ok()).collect()
}

/// Returns the settings that a kubelet records in cpu_manager_state and memory_manager_state, from
/// its configuration and its arguments. It does not start if they differ from these files.
pub fn kubelet_managers<'a>(
    configuration: &Map<String, Value>,
    argument: impl Fn(&str) -> Option<&'a str>,
) -> Map<String, Value> {
    let reserved = [("kubeReserved", "kube-reserved"), ("systemReserved", "system-reserved")];
    let cpu = [
        ("cpuManagerPolicy", "cpu-manager-policy"),
        ("cpuManagerPolicyOptions", "cpu-manager-policy-options"),
        ("reservedSystemCPUs", "reserved-cpus"),
    ];
    let memory =
        [("memoryManagerPolicy", "memory-manager-policy"), ("reservedMemory", "reserved-memory")];
    let setting = |(field, flag): &(&str, &str)| {
        let value = argument(flag).map(Value::from).or_else(|| configuration.get(*field).cloned());
        // kubeadm omits empty values.
        let is_set = |value: &Value| !["\"\"", "{}", "[]", "null"].contains(&&*value.to_string());
        Some(((*field).to_owned(), value.filter(is_set)?))
    };
    let is_static = |manager: &&[(&str, &str)]| {
        let policy = manager.first().and_then(setting);
        policy.is_some_and(|(_, policy)| policy == "static" || policy == "Static")
    };
    let managers = [&cpu[..], &memory].into_iter().filter(is_static);
    managers.flat_map(|manager| manager.iter().chain(&reserved)).filter_map(setting).collect()
}

impl Cluster {
    /// Returns the settings whose change needs a drain: see [`kubelet_managers`].
    pub fn kubelet_managers(&self) -> Map<String, Value> {
        let mut configuration = self.kubelet.clone();
        merge_fields(&mut configuration, &self.custom.kubelet);
        kubelet_managers(&configuration, |flag| self.extra_args.kubelet.get(flag))
    }

    /// Returns whether etcd runs as a static pod of each control plane.
    pub fn is_stacked(&self) -> bool {
        self.external_etcd.is_none() && self.custom.unmanaged_etcd.is_none()
    }

    /// Returns the full image name of a component of Kubernetes.
    pub fn image(&self, component: &str) -> String {
        let repository = self.image_repository.as_deref().unwrap_or(REGISTRY);
        format!("{repository}/{component}:{}", self.version)
    }

    /// Returns the nodes that run etcd. In the stacked topology these are the control planes.
    pub fn etcd_members(&self) -> &[Peer] {
        if self.custom.unmanaged_etcd.is_some() {
            return &[];
        }
        self.external_etcd.as_ref().map_or(&self.control_planes, |etcd| &etcd.members)
    }

    /// Returns the client URL of each etcd member.
    pub fn etcd_client_urls(&self) -> Vec<String> {
        let members = self.etcd_members().iter();
        members.map(|peer| EtcdMember::client_url(peer.address)).collect()
    }
}

/// Extra arguments for each component, which override those of kubeadm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExtraArgs {
    pub api_server: Arguments,
    pub controller_manager: Arguments,
    pub scheduler: Arguments,
    pub etcd: Arguments,
    pub kubelet: Arguments,
}

/// An etcd on nodes of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExternalEtcd {
    pub version: Version,
    pub members: Vec<Peer>,
}

/// A control plane or a member of etcd, by name and address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Peer {
    pub node: NodeName,
    pub address: IpAddr,
}

/// The address at which clients reach the cluster, kubeadm's `controlPlaneEndpoint`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Endpoint {
    /// An address or a DNS name.
    pub host: String,
    pub port: u16,
}

impl Endpoint {
    /// Parses `HOST:PORT`, with an IPv6 address in brackets.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        Some(Self { host: host.trim_matches(['[', ']']).to_owned(), port: port.parse().ok()? })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.parse() {
            Ok(IpAddr::V6(ip)) => write!(f, "[{ip}]:{}", self.port),
            Ok(IpAddr::V4(_)) | Err(_) => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

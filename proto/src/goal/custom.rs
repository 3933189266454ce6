//! The settings of a cluster beyond arguments: patches, volumes, certificates, DNS and etcd.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::kubeadm::REGISTRY;

/// Further settings of kubeadm. The default changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Customisation {
    /// In the order in which kubeadm applies them.
    pub patches: Vec<Patch>,
    /// By the name of the static pod, such as `kube-apiserver`.
    pub extra_volumes: BTreeMap<String, Vec<Volume>>,
    /// By the name of the static pod.
    pub extra_envs: BTreeMap<String, Vec<Variable>>,
    /// Merged over the KubeletConfiguration of the cluster, on this node only.
    pub kubelet: Map<String, Value>,
    /// The folder of a stacked etcd, if it is not [`EtcdFolder::DEFAULT`].
    pub etcd_data_dir: Option<String>,
    pub unmanaged_etcd: Option<UnmanagedEtcd>,
    pub certificates: CertificatePolicy,
    pub dns: Dns,
    /// A volume or a patch mounts the folder of the audit log, so quorate adds none.
    pub mounts_audit_log: bool,
    /// The network plugin alone knows the addresses of pods. The `pod_subnet` beside this field
    /// then only has their families.
    pub without_pod_subnet: bool,
    /// This control plane runs workloads, so it joins without [`Self::NO_TRAFFIC`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub takes_traffic: bool,
    /// The algorithm of a new key for service account tokens. Without it, a new cluster gets that
    /// of its certificates, and a rotation keeps that of the present key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_algorithm: Option<String>,
    /// For the failover, kube-proxy pings the API every second, and waits so long for an answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kube_proxy_ping_s: Option<u64>,
    /// `None` unless a rollback lets the component of this goal return to an older version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub downgrade: Option<Downgrade>,
}

/// How far a component returns in the rollback of an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Downgrade {
    Patch,
    /// Only for the kubelet of a drained node, which loses its checkpoints.
    Minor,
}

impl Customisation {
    /// The label with which kubeadm keeps the load balancers of Services away from a control plane.
    pub const NO_TRAFFIC: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

    /// Returns whether it changes nothing.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the part that a node without a control plane needs.
    pub fn of_kubelet(&self) -> Self {
        let patches = self.patches.iter().filter(|patch| patch.target == Patch::KUBELET);
        let without_pod_subnet = self.without_pod_subnet;
        Self { patches: patches.cloned().collect(), without_pod_subnet, ..Self::default() }
    }
}

/// A file in kubeadm's folder of patches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Patch {
    /// A static pod, or one of the constants.
    pub target: String,
    pub kind: PatchKind,
    /// YAML or JSON, with one patch in each document.
    pub content: String,
}

impl Patch {
    /// The target for the KubeletConfiguration.
    pub const KUBELET: &str = "kubeletconfiguration";
    /// The target for the Deployment of CoreDNS, from v1.31 on.
    pub const COREDNS: &str = "corednsdeployment";
    /// The target for the DaemonSet of kube-proxy, from v1.37 on.
    pub const KUBE_PROXY: &str = "kubeproxydaemonset";
}

/// The format of a patch, as in `kubectl patch --type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PatchKind {
    Strategic,
    Merge,
    Json,
}

impl PatchKind {
    /// Returns the name that follows the `+` in the name of a file.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Strategic => "strategic",
            Self::Merge => "merge",
            Self::Json => "json",
        }
    }
}

/// Applies a JSON merge patch (RFC 7386): mappings merge key by key, and null removes a field.
pub fn merge_fields(base: &mut Map<String, Value>, patch: &Map<String, Value>) {
    for (key, value) in patch {
        if let Value::Object(inner) = value {
            let mut merged = base.get(key).and_then(Value::as_object).cloned().unwrap_or_default();
            merge_fields(&mut merged, inner);
            base.insert(key.clone(), merged.into());
        } else if value.is_null() {
            base.remove(key);
        } else {
            base.insert(key.clone(), value.clone());
        }
    }
}

/// A file or folder of the node in a static pod. It serialises as kubeadm stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Volume {
    pub name: String,
    pub host_path: String,
    pub mount_path: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path_type: Option<String>,
}

/// A variable in the environment of a static pod. It serialises as kubeadm stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Variable {
    pub name: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub value: String,
}

/// An etcd that others operate. The paths are those of files on each control plane.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UnmanagedEtcd {
    pub endpoints: Vec<String>,
    pub ca_file: String,
    pub cert_file: String,
    pub key_file: String,
}

impl UnmanagedEtcd {
    /// Returns the paths of the authority, the client certificate and its key.
    pub fn files(&self) -> [&str; 3] {
        [&self.ca_file, &self.cert_file, &self.key_file]
    }
}

/// The node keeps the data of etcd in this folder. Backups, restores and resets use it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EtcdFolder {
    /// `None` if quorate does not manage etcd: data of a member on the node are not its own.
    pub path: Option<String>,
}

impl EtcdFolder {
    /// kubeadm's default.
    pub const DEFAULT: &str = "/var/lib/etcd";
}

/// How kubeadm issues certificates. `None` stands for its default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CertificatePolicy {
    /// Seconds.
    pub validity_s: Option<i64>,
    /// Seconds, for authorities.
    pub ca_validity_s: Option<i64>,
    /// As in kubeadm, such as `ECDSA-P256`.
    pub algorithm: Option<String>,
}

impl CertificatePolicy {
    /// kubeadm's default for certificates, in seconds.
    pub const VALIDITY_S: i64 = 365 * 86_400;
    /// kubeadm's default for authorities, in seconds.
    pub const CA_VALIDITY_S: i64 = 10 * Self::VALIDITY_S;
    /// kubeadm's default for keys.
    pub const ALGORITHM: &str = "RSA-2048";
    /// The algorithms of keys, with the first minor version whose kubeadm has each.
    pub const ALGORITHMS: &[(&str, u16)] = &[
        (Self::ALGORITHM, 30),
        ("RSA-3072", 31),
        ("RSA-4096", 31),
        ("ECDSA-P256", 31),
        ("ECDSA-P384", 34),
    ];

    /// Returns how many seconds before their expiry a control plane renews its certificates itself.
    pub fn last_resort_s(&self) -> i64 {
        (self.validity_s.unwrap_or(Self::VALIDITY_S) / 6).min(60 * 86_400)
    }
}

/// The settings of CoreDNS.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Dns {
    pub image: DnsImage,
    pub replicas: Option<u16>,
    /// Quantities by resource, below `requests` and `limits`. They are merged over kubeadm's.
    pub resources: BTreeMap<String, BTreeMap<String, String>>,
}

/// The image of CoreDNS, as far as it differs from kubeadm's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DnsImage {
    /// quorate installs no CoreDNS.
    pub disabled: bool,
    pub repository: Option<String>,
    pub tag: Option<String>,
}

impl DnsImage {
    /// Returns whether the cluster has kubeadm's image.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the image that the cluster uses for one of `kubeadm config images list`; `None` if
    /// it needs none.
    pub fn instead_of(&self, listed: &str) -> Option<String> {
        let Some((repository, tag)) = listed.rsplit_once("/coredns:") else {
            return Some(listed.to_owned());
        };
        let repository = self.repository.as_deref().unwrap_or(repository);
        // `GetDNSImage` of kubeadm adds this folder.
        let folder = if repository == REGISTRY { "/coredns" } else { "" };
        let tag = self.tag.as_deref().unwrap_or(tag);
        (!self.disabled).then(|| format!("{repository}{folder}/coredns:{tag}"))
    }
}

/// What quorate has added to a node, and undoes when the specification no longer has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Addition {
    EtcdFolder,
    Failover,
    Hardening,
    Packages,
    StaticPods,
}

impl Addition {
    /// Returns the name in [`KubernetesFacts::additions`](crate::KubernetesFacts::additions).
    pub fn as_str(self) -> &'static str {
        match self {
            Self::EtcdFolder => "etcd-folder",
            Self::Failover => "failover",
            Self::Hardening => "hardening",
            Self::Packages => "packages",
            Self::StaticPods => "static-pods",
        }
    }
}

/// The values that a kubelet sets at its start or, with `protectKernelDefaults`, requires
/// (`setupKernelTunables` in pkg/kubelet/cm).
pub const KERNEL_DEFAULTS: [(&str, &str); 6] = [
    ("kernel.keys.root_maxbytes", "25000000"),
    ("kernel.keys.root_maxkeys", "1000000"),
    ("kernel.panic", "10"),
    ("kernel.panic_on_oops", "1"),
    ("vm.overcommit_memory", "1"),
    ("vm.panic_on_oom", "0"),
];

/// The values without which packets do not reach pods.
pub const FORWARDING: [(&str, &str); 4] = [
    ("net.bridge.bridge-nf-call-ip6tables", "1"),
    ("net.bridge.bridge-nf-call-iptables", "1"),
    ("net.ipv4.conf.all.forwarding", "1"),
    ("net.ipv4.ip_forward", "1"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_of_dns_is_that_of_kubeadm() {
        let listed = "registry.k8s.io/coredns/coredns:v1.12.0";
        let of = |repository: Option<&str>, tag: Option<&str>| {
            let (repository, tag) = (repository.map(str::to_owned), tag.map(str::to_owned));
            DnsImage { disabled: false, repository, tag }.instead_of(listed).unwrap()
        };
        assert_eq!(of(None, None), listed);
        assert_eq!(of(Some(REGISTRY), Some("v2")), "registry.k8s.io/coredns/coredns:v2");
        assert_eq!(of(Some("a.example/b"), None), "a.example/b/coredns:v1.12.0");
        let disabled = DnsImage { disabled: true, ..DnsImage::default() };
        assert_eq!(disabled.instead_of(listed), None);
        assert_eq!(disabled.instead_of("a/pause:3").unwrap(), "a/pause:3");
    }
}

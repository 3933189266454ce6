//! The structure of cluster.yaml. The comments here are the descriptions in the JSON schema; values
//! are checked in other modules.
//!
//! Required fields are an `Option`, so that the rest of a file can be checked without them: `shape`
//! reports missing fields.

pub(in crate::spec) mod addons;
pub(in crate::spec) mod etcd;
pub(in crate::spec) mod images;
pub(in crate::spec) mod kubeadm;
pub(in crate::spec) mod packages;

use std::collections::BTreeMap;

use quorate_proto::goal::Arguments;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value};

use self::addons::{Addon, Helm, PluginChart};
use self::etcd::Etcd;
use self::images::Images;
use self::packages::{Containerd, Packages};
use crate::spec::checks::bundle::Bundle;
use crate::spec::checks::custom::Custom;
use crate::spec::checks::doctor::Doctor;
use crate::spec::checks::fencing::{WrittenBmc, WrittenFencing};
use crate::spec::checks::key_algorithms::KeyAlgorithms;
use crate::spec::checks::kubeadm::{Kubeadm, WrittenArguments};
use crate::spec::checks::maintenance::Maintenance;
use crate::spec::checks::metrics::Metrics;
use crate::spec::checks::oidc::Oidc;
use crate::spec::checks::proxy::Proxy;
use crate::spec::checks::registries::Registry;
use crate::spec::checks::ssh::Ssh;
use crate::spec::checks::{gates, node_files};
use crate::spec::model::cluster::Role;

/// The specification of a highly available Kubernetes cluster.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(title = "quorate cluster.yaml", extend("patternProperties" = {"^x-": true}))]
pub(in crate::spec) struct File {
    /// Always quorate.dev/v1alpha1.
    #[schemars(required)]
    pub(in crate::spec) api_version: Option<String>,
    /// Always Cluster.
    #[schemars(required)]
    pub(in crate::spec) kind: Option<String>,
    #[schemars(required)]
    pub(in crate::spec) metadata: Option<Metadata>,
    #[schemars(required)]
    pub(in crate::spec) spec: Option<Spec>,
}

/// The metadata of the cluster.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Metadata {
    /// The cluster's name: a-z, 0-9, '-' and '.'. kubeadm's clusterName.
    #[schemars(required)]
    pub(in crate::spec) name: Option<String>,
}

/// The cluster.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-hints" = {
    "version": "write kubernetes: {version: v1.35.4}",
    "controlPlaneEndpoint": "write endpoint: {host: HOST, port: 6443}",
    "networking": "write network",
    "kubeProxy": "write kubeadm: {kubeProxy: false}",
    "workers": "list every node under nodes, with roles: [worker]",
    "controlPlanes": "list every node under nodes, with roles: [control-plane]",
}))]
pub(in crate::spec) struct Spec {
    #[schemars(required)]
    pub(in crate::spec) kubernetes: Option<Kubernetes>,
    #[schemars(required)]
    pub(in crate::spec) endpoint: Option<Endpoint>,
    /// The port at which each API server listens on its own address. Default: 6443.
    #[schemars(range(min = 1))]
    pub(in crate::spec) api_port: Option<u16>,
    #[schemars(required)]
    pub(in crate::spec) network: Option<Network>,
    /// Where etcd runs. Default: stacked, on the control planes.
    pub(in crate::spec) etcd: Option<Etcd>,
    /// The load balancer at the endpoint. Default: haproxy if a node has the role load-balancer,
    /// otherwise none.
    pub(in crate::spec) load_balancer: Option<LoadBalancer>,
    /// Every machine of the cluster, including load balancers.
    #[schemars(required)]
    pub(in crate::spec) nodes: Option<Vec<Node>>,
    #[serde(default)]
    pub(in crate::spec) ssh: Ssh,
    #[serde(default)]
    pub(in crate::spec) kubeadm: Kubeadm,
    /// The algorithms of new keys. Default: kubeadm.encryptionAlgorithm for all of them.
    pub(in crate::spec) key_algorithms: Option<KeyAlgorithms>,
    /// With cis, the settings of the CIS benchmark that belong to an installer: see docs/tasks/cis.md.
    /// Default: none.
    pub(in crate::spec) hardening: Option<Hardening>,
    /// Lets people log in with an OpenID Connect provider. Default: none.
    pub(in crate::spec) oidc: Option<Oidc>,
    /// What `patches` and `hardening` stand for, once they are read.
    #[serde(skip)]
    pub(in crate::spec) custom: Custom,
    /// Encrypts Secrets in etcd; with none, they are stored as plain text. Default: {key: 1}, unless the
    /// API servers have your own encryption-provider-config.
    pub(in crate::spec) encryption: Option<Encryption>,
    /// The level of Pod Security in namespaces without a label of their own. Default: baseline.
    pub(in crate::spec) pod_security: Option<PodSecurity>,
    /// Whether the cluster signs the serving certificates of kubelets, and API servers verify them.
    /// Default: true, unless kubelets have a cloud provider or certificates of their own.
    pub(in crate::spec) verify_kubelets: Option<bool>,
    /// How long a machine has to be silent before the control planes take it out of service, from 2s
    /// to 30s; with none, that is left to Kubernetes, which needs about 50 s. Default: 2s.
    pub(in crate::spec) failover: Option<String>,
    /// Backs up etcd and the files of control planes with restic. Default: hourly, on two nodes;
    /// with none, quorate makes no backups.
    pub(in crate::spec) backup: Option<Backup>,
    #[serde(default)]
    pub(in crate::spec) containerd: Containerd,
    #[serde(default)]
    pub(in crate::spec) packages: Packages,
    #[serde(default)]
    pub(in crate::spec) images: Images,
    /// The proxy through which nodes fetch packages, images and archives. Default: none.
    pub(in crate::spec) proxy: Option<Proxy>,
    /// Mirrors, authorities and credentials by registry, such as registry.k8s.io.
    #[serde(default)]
    pub(in crate::spec) registries: BTreeMap<String, Registry>,
    /// Nodes fetch everything from a bundle of `quorate bundle create`. Default: none.
    pub(in crate::spec) bundle: Option<Bundle>,
    /// Files of all nodes, such as hooks or multipath.conf.
    #[serde(default)]
    pub(in crate::spec) files: Vec<node_files::Entry>,
    /// Whether the contents of all files of nodes are unavailable.
    #[serde(skip)]
    pub(in crate::spec) is_without_files: bool,
    /// Manifests and Helm charts, which are installed in this order.
    #[serde(default)]
    pub(in crate::spec) addons: Vec<Addon>,
    #[serde(default)]
    pub(in crate::spec) helm: Helm,
    #[serde(default)]
    pub(in crate::spec) joins: Joins,
    #[serde(default)]
    pub(in crate::spec) updates: Updates,
    #[serde(default)]
    pub(in crate::spec) maintenance: Maintenance,
    /// Lets the daemon switch a dead worker off through its BMC. Default: none.
    pub(in crate::spec) fencing: Option<WrittenFencing>,
    /// Where the agents serve metrics. Default: as in their agent.yaml, so at 127.0.0.1:7445.
    pub(in crate::spec) metrics: Option<Metrics>,
    /// How nodes synchronise their clocks. Default: ntp, an NTP client on each node; with none,
    /// quorate configures nothing.
    pub(in crate::spec) time_sync: Option<TimeSync>,
    /// Names or addresses of NTP servers, beside those that the nodes have.
    #[serde(default)]
    pub(in crate::spec) ntp_servers: Vec<String>,
    /// Whether firewalld or ufw is opened for the cluster on nodes where it is active. Default:
    /// open; with leave, quorate does not change it.
    pub(in crate::spec) firewall: Option<Firewall>,
    #[serde(default)]
    pub(in crate::spec) doctor: Doctor,
}

/// The Kubernetes release.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Kubernetes {
    /// A released version from v1.30 to v1.38, such as v1.35.4.
    #[schemars(required)]
    pub(in crate::spec) version: Option<String>,
}

/// The address at which clients reach the cluster: controlPlaneEndpoint of kubeadm.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Endpoint {
    /// An address or a DNS name.
    #[schemars(required)]
    pub(in crate::spec) host: Option<String>,
    /// Default: 6443.
    #[schemars(range(min = 1))]
    pub(in crate::spec) port: Option<u16>,
}

/// The networks of the cluster. They must not overlap each other, or the addresses of nodes.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Network {
    /// Addresses of pods; every node uses a /24 of it. In a dual-stack cluster two subnets, as in
    /// 10.244.0.0/16,fd00:244::/56; none if only your network plugin knows them. Default:
    /// 10.244.0.0/16.
    pub(in crate::spec) pod_subnet: Option<String>,
    /// Addresses of services, /12 to /28; in a dual-stack cluster two subnets. Default:
    /// 10.96.0.0/12.
    pub(in crate::spec) service_subnet: Option<String>,
    /// The domain of the cluster's DNS. Default: cluster.local.
    pub(in crate::spec) dns_domain: Option<String>,
    #[schemars(required)]
    pub(in crate::spec) plugin: Option<Plugin>,
    /// The controller that enforces NetworkPolicy beside flannel; with none, quorate installs none.
    /// Default: kube-router.
    pub(in crate::spec) network_policy: Option<NetworkPolicy>,
}

/// The network plugin: flannel, Cilium, Calico, an add-on, your own manifest, or none if you
/// install one yourself.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(untagged)]
pub(in crate::spec) enum Plugin {
    Named(PluginName),
    Set(PluginSettings),
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum PluginName {
    Flannel,
    Cilium,
    Calico,
    None,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum PluginSettings {
    Flannel(Flannel),
    Cilium(Box<PluginChart>),
    Calico(Box<PluginChart>),
    Manifest(ManifestFile),
    Addon(AddonName),
}

/// flannel, installed from the manifest of quorate.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Flannel {
    /// How packets travel between nodes. Default: vxlan; host-gw is faster, for nodes in one
    /// subnet.
    pub(in crate::spec) backend: Option<FlannelBackend>,
    /// The UDP port of vxlan. Default: 8472.
    #[schemars(range(min = 1))]
    pub(in crate::spec) port: Option<u16>,
    /// Default: ghcr.io/flannel-io/flannel:v0.28.4.
    pub(in crate::spec) image: Option<String>,
    /// Default: ghcr.io/flannel-io/flannel-cni-plugin:v1.8.0-flannel1.
    pub(in crate::spec) cni_plugin_image: Option<String>,
    /// Default: docker.io/cloudnativelabs/kube-router:v2.12.1.
    pub(in crate::spec) policy_image: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum FlannelBackend {
    Vxlan,
    HostGw,
}

/// The name of an entry of addons.
#[derive(Debug, Deserialize, JsonSchema)]
pub(in crate::spec) struct AddonName(pub(in crate::spec) String);

/// Your own manifest.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct ManifestFile {
    /// Path of the YAML file, relative to this one.
    #[schemars(required)]
    pub(in crate::spec) file: Option<String>,
    /// The images that it uses, so that nodes fetch them before it is applied.
    #[serde(default)]
    pub(in crate::spec) images: Vec<String>,
}

/// HAProxy or nginx on the nodes with the role load-balancer, or none if you provide the endpoint.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(untagged)]
pub(in crate::spec) enum LoadBalancer {
    Named(LoadBalancerName),
    Set(LoadBalancerSettings),
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum LoadBalancerName {
    Haproxy,
    Nginx,
    None,
}

/// One program, by default haproxy, and a virtual IP address for several load balancers.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct LoadBalancerSettings {
    /// HAProxy on the nodes with the role load-balancer.
    pub(in crate::spec) haproxy: Option<Haproxy>,
    /// nginx on these nodes, instead of HAProxy.
    pub(in crate::spec) nginx: Option<Nginx>,
    /// A load balancer on each node of Kubernetes, for the node alone, instead of nodes with the
    /// role load-balancer. endpoint.host has to be a DNS name, which quorate adds to /etc/hosts.
    /// Default: false.
    pub(in crate::spec) node_local: Option<bool>,
    /// An address that moves to another load balancer if one fails. Default: none.
    #[serde(rename = "virtualIP")]
    pub(in crate::spec) virtual_ip: Option<VirtualIp>,
}

/// nginx, which has no settings. It does not check API servers, but avoids one that has refused a
/// connection.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::spec) struct Nginx {}

/// An address that keepalived assigns to one of the load balancers.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct VirtualIp {
    /// A free address in the subnet of the load balancers. Default: endpoint.host.
    pub(in crate::spec) address: Option<String>,
    /// The interface that gets the address. Default: the one with the address of the node.
    pub(in crate::spec) interface: Option<String>,
    /// The VRRP virtual router ID, unique in the subnet. Default: the last number of the address.
    #[serde(rename = "virtualRouterID")]
    #[schemars(range(min = 1))]
    pub(in crate::spec) router_id: Option<u8>,
}

/// HAProxy.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Haproxy {
    /// How HAProxy checks API servers. Default: readyz (GET /readyz every second); tcp only checks
    /// that the port accepts connections.
    pub(in crate::spec) health_check: Option<HealthCheck>,
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum HealthCheck {
    Readyz,
    Tcp,
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum TimeSync {
    Ntp,
    None,
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum Firewall {
    Open,
    Leave,
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum Hardening {
    Cis,
    None,
}

/// A machine, or a range of machines such as `worker-[1-50]`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-hints" = {
    "extraArgs": "write kubeletExtraArgs",
}))]
pub(in crate::spec) struct Node {
    /// Host name, Kubernetes node name and etcd member name. A range such as worker-[1-50] or
    /// worker-[01-50] defines several nodes.
    #[schemars(required)]
    pub(in crate::spec) name: Option<String>,
    /// The address of the node. For a range of names: a range of the same length (10.0.1.[1-50]),
    /// or the first address, from which the others are counted up. In a dual-stack cluster both
    /// addresses, separated by a comma.
    #[schemars(required)]
    pub(in crate::spec) address: Option<String>,
    /// The roles of the node: control-plane, load-balancer, both, or only worker or etcd.
    #[schemars(required, length(min = 1))]
    pub(in crate::spec) roles: Option<Vec<Role>>,
    /// The port of the agent. Default: 7443.
    #[schemars(range(min = 1))]
    pub(in crate::spec) agent_port: Option<u16>,
    /// The address at which `quorate` calls the agent instead: in a management network, or of a tunnel.
    pub(in crate::spec) agent_address: Option<String>,
    /// Overrides spec.ssh for this node, field by field.
    #[serde(default)]
    pub(in crate::spec) ssh: Ssh,
    /// The BMC of a worker, for spec.fencing.
    pub(in crate::spec) bmc: Option<WrittenBmc>,
    /// Labels of the Node object. Those that are removed here are removed from the node.
    #[serde(default)]
    pub(in crate::spec) labels: BTreeMap<String, String>,
    /// Annotations of the Node object.
    #[serde(default)]
    pub(in crate::spec) annotations: BTreeMap<String, String>,
    /// Taints of the Node object, as KEY=VALUE:EFFECT. A control plane also has that of kubeadm,
    /// unless the list is empty or has node-role.kubernetes.io/control-plane:NoSchedule-.
    pub(in crate::spec) taints: Option<Vec<String>>,
    /// The availability zone: the label topology.kubernetes.io/zone.
    pub(in crate::spec) zone: Option<String>,
    /// The region: the label topology.kubernetes.io/region.
    pub(in crate::spec) region: Option<String>,
    /// Flags of its kubelet, without dashes. They override spec.kubeadm.extraArgs.kubelet and
    /// kubeletConfiguration.
    #[serde(default)]
    #[schemars(with = "WrittenArguments")]
    pub(in crate::spec) kubelet_extra_args: Arguments,
    /// Fields of its KubeletConfiguration. They are merged over spec.kubeadm.kubeletConfiguration.
    #[serde(default)]
    pub(in crate::spec) kubelet_configuration: Map<String, Value>,
    /// Further packages from the sources of the node, such as open-iscsi.
    #[serde(default)]
    pub(in crate::spec) packages: Vec<String>,
    /// Further kernel modules, which are loaded now and at each boot.
    #[serde(default)]
    pub(in crate::spec) kernel_modules: Vec<String>,
    /// Further kernel parameters, such as vm.max_map_count, which are set now and at each boot.
    #[serde(default)]
    pub(in crate::spec) sysctls: BTreeMap<String, String>,
    /// Further files. They replace those of spec.files with the same path.
    #[serde(default)]
    pub(in crate::spec) files: Vec<node_files::Entry>,
}

impl Node {
    /// Whether the entry has this role.
    pub(in crate::spec) fn has(&self, role: Role) -> bool {
        self.roles.iter().flatten().any(|given| *given == role)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(extend("x-hints" = {
    "restricted": "label each namespace with pod-security.kubernetes.io/enforce=restricted",
    "privileged": "write none, or label a namespace with pod-security.kubernetes.io/enforce=privileged",
}))]
pub(in crate::spec) enum PodSecurity {
    Baseline,
    None,
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum NetworkPolicy {
    KubeRouter,
    None,
}

/// The encryption of Secrets in etcd, or none.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(untagged)]
#[schemars(extend("x-hints" = {
    "true": "remove the field: Secrets are encrypted by default",
    "secretbox": "remove the field: that is the default",
    "key": "write encryption: {key: 1}",
    "false": "write encryption: none",
    "off": "write encryption: none",
}))]
pub(in crate::spec) enum Encryption {
    Named(Off),
    Set(EncryptionSettings),
}

/// The key with which Secrets are encrypted.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct EncryptionSettings {
    /// Default: secretbox, which is XSalsa20 and Poly1305.
    #[serde(rename = "provider")]
    pub(in crate::spec) _provider: Option<EncryptionProvider>,
    /// The number of the key. Another number encrypts all Secrets with a new key. Default: 1.
    #[schemars(range(min = 1, max = 32))]
    pub(in crate::spec) key: Option<u16>,
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum EncryptionProvider {
    Secretbox,
}

/// When and where backups are made, or none.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(untagged)]
pub(in crate::spec) enum Backup {
    Named(Off),
    Set(BackupSettings),
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum Off {
    None,
}

/// The schedule and the repository of backups.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct BackupSettings {
    /// A calendar event of systemd.time(7), such as daily or Sat 02:00. Default: hourly.
    pub(in crate::spec) schedule: Option<String>,
    /// The repository of restic: a path on each of two nodes, or a place that all nodes share, such
    /// as sftp:USER@HOST:/PATH. Default: /var/backups/quorate.
    pub(in crate::spec) repository: Option<String>,
    /// Path of a private file with the variables of restic for the repository, such as
    /// `AWS_ACCESS_KEY_ID=KEY`, relative to this file.
    pub(in crate::spec) credentials_file: Option<String>,
    /// How many backups are kept for each period. Default: {hourly: 24, daily: 7}.
    #[serde(default)]
    pub(in crate::spec) keep: BTreeMap<Period, u16>,
}

/// A period of `restic forget`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum Period {
    Last,
    Hourly,
    Daily,
    Weekly,
    Monthly,
    Yearly,
}

impl Period {
    /// Returns the name as restic writes it.
    pub(in crate::spec) fn as_str(self) -> &'static str {
        match self {
            Self::Last => "last",
            Self::Hourly => "hourly",
            Self::Daily => "daily",
            Self::Weekly => "weekly",
            Self::Monthly => "monthly",
            Self::Yearly => "yearly",
        }
    }
}

/// How changes, upgrades and reboots proceed on a running cluster.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Updates {
    /// How many workers are interrupted simultaneously, or a share of them such as 10%. Default: 1.
    #[schemars(extend("type" = ["string", "integer", "null"]))]
    pub(in crate::spec) max_unavailable: Option<String>,
    /// Conditions that have to hold before each interruption of a node.
    #[serde(default)]
    pub(in crate::spec) gates: Vec<gates::Entry>,
    /// Whether a drain may delete the data in emptyDir volumes without a question. Default: false.
    #[serde(default)]
    pub(in crate::spec) delete_empty_dir_data: bool,
}

/// How many nodes may join simultaneously.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Joins {
    /// Default: 50.
    #[schemars(range(min = 1, max = 1000))]
    pub(in crate::spec) workers: Option<u16>,
}

//! Goals that prepare a machine for Kubernetes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::custom::EtcdFolder;
use super::files::{NodeFiles, TimeServers};
use super::keys::{KeyChange, NextKeys};
use super::kubeadm::KubeNode;
use super::repair::{Mending, Vacating};
use super::transfer::Transfer;
use super::updates::OsUpdate;
use crate::agent_package::PackageForm;
use crate::digest::Sha256;
use crate::drill::Fault;
use crate::id::NodeName;

/// A goal of the machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HostGoal {
    Inspected(Box<Inspection>),
    Proxy(Proxy),
    HookRun(Hook),
    Hosts(Hosts),
    SwapOff,
    KernelModules(KernelModules),
    Sysctls(Sysctls),
    PackageSource(PackageSource),
    Packages(Packages),
    PackagesAvailable(Box<Availability>),
    /// The packages of a pool. Those that this goal has installed and no longer has are removed.
    FurtherPackages(Packages),
    FurtherPods(Box<FurtherPods>),
    EtcdFolder(EtcdFolder),
    Hardened(Hardening),
    ServiceRunning(Service),
    /// An NTP client is active, and the clock is synchronised.
    TimeSync,
    Firewall(Firewall),
    ApiServerFiles(ApiServerFiles),
    Rebooted(Box<Reboot>),
    FaultSurvived(Box<Injection>),
    /// Kubernetes and etcd are removed. Only on request of a person.
    Reset(Reset),
    /// The same although the cluster still has the node, which `quorate destroy` requests for all.
    ClusterRemoved,
    /// A machine that was reset has no default repository. These are the snapshots that are elsewhere.
    RepositoryErased(BTreeSet<String>),
    /// The agent runs from another package. The node reverts that unless it is confirmed in time.
    AgentInstalled(AgentRelease),
    /// The new agent has executed a command of the coordinator, and stays.
    AgentConfirmed(AgentRelease),
    Mended(Box<Mending>),
    Vacated(Box<Vacating>),
    Files(NodeFiles),
    TimeServers(TimeServers),
    Updated(Box<OsUpdate>),
    /// The package manager has these packages in its cache, or has installed them.
    PackagesDownloaded(Packages),
    /// A control plane of a new cluster has a key with which it can receive the authorities.
    AuthoritiesRequested,
    /// The init control plane has encrypted the authorities for that key.
    AuthoritiesSealed(Box<Transfer>),
    /// The control plane has the authorities, and the key for service accounts.
    AuthoritiesReceived(Box<Transfer>),
    /// The goals that the node checks for drift have this digest, and are satisfied. It stands for
    /// them in a check, and is never a step.
    Unchanged(Sha256),
    /// A control plane or an external etcd member has the keys of a rotation.
    NextKeys(Box<NextKeys>),
    /// They are encrypted for a node that has requested them.
    NextKeysSealed(Box<Transfer>),
    KeysChanged(Box<KeyChange>),
    /// The service account tokens on the node are signed by the key with this digest.
    TokensRenewed(Sha256),
    /// A control plane has, or no longer has, the note that its cluster is shut down on purpose.
    ShutdownNoted(bool),
    /// The kubelet is stopped, and the machine powers off within seconds.
    PoweredOff,
    /// The components of a node serve after a shutdown.
    NodeResumed(Box<KubeNode>),
    /// A control plane watches the machines of its cluster, or no longer does.
    Failover(Option<Failover>),
    /// A control plane has, or no longer has, the note that its cluster is being moved.
    MoveNoted(bool),
    ServersMoved(Box<super::ServerMove>),
}

/// The settings with which a control plane takes silent machines out of service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Failover {
    /// The control plane itself.
    pub node: NodeName,
    /// How long a machine has to be silent.
    pub delay_ms: u64,
}

impl Failover {
    /// The user whose rights the watch has.
    pub const USER: &str = "quorate:failover";
    /// The namespace of its Leases, and the name of its roles.
    pub const NAMESPACE: &str = "quorate-failover";
}

/// A control plane has these static pods beside those of kubeadm, and no other that quorate wrote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FurtherPods {
    pub on: KubeNode,
    /// The names end with `.yaml`.
    pub pods: Vec<ConfigFile>,
}

/// The files of Kubernetes have the owners and modes of the CIS benchmark, and the node has a
/// record of the settings that other goals bring about for it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hardening {
    /// The settings by the number of their control. Without any, the files get their former modes.
    pub values: BTreeMap<String, String>,
}

/// A package of the agent that the node has received.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgentRelease {
    /// Distinguishes the upgrade from earlier ones. A node tries each only once.
    pub id: String,
    /// Of the file.
    pub sha256: Sha256,
    pub form: PackageForm,
    /// With its revision, for messages.
    pub version: String,
    /// How many seconds the new agent waits for its confirmation.
    pub trial_s: u16,
}

/// Nothing on the machine prevents its work, and a new node has no leftovers of a former cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Inspection {
    /// The addresses of the node in the specification.
    pub addresses: Vec<IpAddr>,
    /// An address of a Service, to which the node needs a route.
    pub service: IpAddr,
    /// The file with the DNS servers of pods; `None` if they have none.
    pub resolv_conf: Option<String>,
    /// The name of the network plugin that quorate installs.
    pub plugin: Option<String>,
    /// Flags of the kubelet, each with the only value that it may have.
    pub fixed_flags: BTreeMap<String, String>,
    /// Flags with which this version of the kubelet does not start.
    pub removed_flags: BTreeSet<String>,
}

/// Downloads of quorate use these proxies, and no connection within the cluster uses any.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Proxy {
    /// URLs without a password.
    pub http: Option<String>,
    pub https: Option<String>,
    /// Names, domains, addresses and subnets that are reached directly.
    pub no: Vec<String>,
}

impl Proxy {
    /// Returns the variables for the environment of a program; none without a proxy. curl reads
    /// `http_proxy` only in lower case, and Go prefers upper case.
    pub fn variables(&self) -> Vec<(String, String)> {
        let no = (self.http.is_some() || self.https.is_some()).then(|| self.no.join(","));
        let all = [("http_proxy", &self.http), ("https_proxy", &self.https), ("no_proxy", &no)];
        let set = all.into_iter().filter_map(|(name, value)| Some((name, value.clone()?)));
        set.flat_map(|(name, value)| {
            [(name.to_owned(), value.clone()), (name.to_uppercase(), value)]
        })
        .collect()
    }
}

/// A program of the administrator in /etc/quorate/hooks has succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hook {
    pub point: HookPoint,
    /// Earlier runs do not count. Milliseconds since 1970, by the clock of the node.
    pub since_ms: u64,
}

/// When a hook runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HookPoint {
    BeforeJoin,
    AfterJoin,
    BeforeDrain,
    BeforeUncordon,
    /// This one and the following ones run on a single control plane.
    BeforeShutdown,
    BeforePowerOff,
    AfterPowerOn,
    AfterResume,
}

impl HookPoint {
    /// The folder of the programs on a node.
    pub const FOLDER: &str = "/etc/quorate/hooks";

    /// All points at which a hook can run.
    pub const ALL: &[Self] = &[
        Self::BeforeJoin,
        Self::AfterJoin,
        Self::BeforeDrain,
        Self::BeforeUncordon,
        Self::BeforeShutdown,
        Self::BeforePowerOff,
        Self::AfterPowerOn,
        Self::AfterResume,
    ];

    /// Returns the name of the program.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::BeforeJoin => "before-join",
            Self::AfterJoin => "after-join",
            Self::BeforeDrain => "before-drain",
            Self::BeforeUncordon => "before-uncordon",
            Self::BeforeShutdown => "before-shutdown",
            Self::BeforePowerOff => "before-power-off",
            Self::AfterPowerOn => "after-power-on",
            Self::AfterResume => "after-resume",
        }
    }
}

/// A machine that is no longer part of its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reset {
    pub node: NodeName,
    pub address: IpAddr,
    /// The cluster's endpoint, `HOST:PORT`, to ask whether the node is still registered.
    pub endpoint: String,
    /// Client URLs of the other members of etcd, to ask whether the node is still a member.
    pub etcd: Vec<String>,
    /// Whether the data of etcd and the specification are deleted, because a backup is elsewhere.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub erase: bool,
}

/// /etc/hosts contains these nodes, in a block that quorate manages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hosts {
    pub entries: BTreeMap<NodeName, IpAddr>,
}

/// An active firewall accepts this traffic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Firewall {
    /// Addresses and subnets of nodes and pods, from which everything is accepted.
    pub sources: BTreeSet<String>,
    /// TCP ports that are open to everybody.
    pub ports: BTreeSet<u16>,
}

/// A control plane has these files for its API server, which mounts their folder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApiServerFiles {
    pub files: Vec<ConfigFile>,
}

impl ApiServerFiles {
    /// The folder in which API servers find the files.
    pub const MOUNT: &str = "/etc/kubernetes/files";

    /// Returns the folder of the files on the node. Changed files have another folder, so that the
    /// manifest changes with them, and the former manifest still finds the former files.
    pub fn folder(&self) -> String {
        let texts = self.files.iter().flat_map(|file| [&file.name, &file.content]);
        let texts: Vec<Sha256> = texts.map(|text| Sha256::of(text.as_bytes())).collect();
        let digests: String = texts.iter().map(Sha256::as_str).collect();
        let digest = Sha256::of(digests.as_bytes());
        format!("{}/{}", Self::MOUNT, digest.as_str().split_at(12).0)
    }
}

/// A text file without secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConfigFile {
    /// Without a folder.
    pub name: String,
    pub content: String,
}

/// Kernel modules are loaded or built in, and are listed in /etc/modules-load.d.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KernelModules {
    pub modules: BTreeSet<String>,
}

impl KernelModules {
    /// Without one of these, kube-router is ready but enforces no NetworkPolicy.
    pub const OF_POLICIES: [&str; 6] =
        ["ip_set_hash_ip", "ip_set_hash_net", "xt_NFLOG", "xt_limit", "xt_physdev", "xt_set"];
}

/// Kernel parameters have these values, and are set in /etc/sysctl.d for the next boot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sysctls {
    /// By dotted name, such as `net.ipv4.ip_forward`.
    pub values: BTreeMap<String, String>,
}

impl Sysctls {
    /// conntrack keeps the backend of an unanswered connection for two minutes, and a new connection
    /// from the same source port would go to that dead pod too. Kubernetes does not need this value,
    /// so an administrator's file overrides it.
    pub const UNANSWERED: (&str, &str) = ("net.netfilter.nf_conntrack_tcp_timeout_syn_sent", "6");
}

/// A repository is configured for apt in /etc/apt/sources.list.d/NAME.sources.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PackageSource {
    pub name: String,
    /// For nodes with apt.
    pub deb: Option<DebRepository>,
    /// For nodes with dnf.
    pub rpm: Option<RpmRepository>,
    /// With it, the repositories have no `key`: the node fetches that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upstream: Option<Upstream>,
}

/// The key of pkgs.k8s.io, or of a mirror with its layout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Upstream {
    /// Of the only key that is accepted: 40 hexadecimal digits in upper case.
    pub fingerprint: String,
    /// The URL of the cluster's minor version, then those of newer ones: the repository of an old
    /// version may keep a copy of the key from before its extension.
    pub minors: Vec<String>,
}

impl Upstream {
    /// The path of the key for apt, below the URL of a minor version.
    pub const DEB_KEY: &str = "deb/Release.key";
    /// The same for dnf.
    pub const RPM_KEY: &str = "rpm/repodata/repomd.xml.key";
}

/// No package that the node has to install is known to be missing from its repositories.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Availability {
    /// Those that a distribution may lack.
    pub packages: Vec<Package>,
    /// The source that the node gets before it installs them.
    pub source: Option<PackageSource>,
}

impl PackageSource {
    /// The name of the source in a bundle. A node that has it installs from no other source.
    pub const BUNDLE: &str = "quorate-bundle";
}

/// A repository of Debian packages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DebRepository {
    pub url: String,
    /// A suite, or a path that ends in `/` for a flat repository.
    pub suite: String,
    pub components: Vec<String>,
    /// The public key of the repository's signatures, ASCII-armoured.
    pub key: String,
}

/// A repository of rpm packages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RpmRepository {
    pub url: String,
    /// The public key of its signatures, ASCII-armoured.
    pub key: String,
}

/// Packages are installed in these versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Packages {
    pub packages: Vec<Package>,
}

/// One package.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Package {
    pub name: String,
    /// Such as `1.35.4-1.1`, or `1.35.4` for any revision. `None` accepts any version.
    pub version: Option<String>,
    /// Whether upgrades of the system leave the package out. Without a version it is only held, and
    /// not installed.
    #[serde(default)]
    pub held: bool,
    /// Whether it replaces a newer version, in the rollback of an upgrade.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_downgrade: bool,
}

impl Package {
    /// Returns a package of any version.
    pub fn any(name: &str) -> Self {
        Self { name: name.to_owned(), version: None, held: false, may_downgrade: false }
    }

    /// Returns a package that another goal installs, and that is held at its version.
    pub fn held(name: &str) -> Self {
        Self { held: true, ..Self::any(name) }
    }

    /// Returns a package that is held at a version.
    pub fn pinned(name: &str, version: &str) -> Self {
        Self { version: Some(version.to_owned()), ..Self::held(name) }
    }

    /// Returns whether a version of a packager is the wanted one. Without a revision, `2.2.1`
    /// accepts `1:2.2.1+ds1-5`, but neither `2.2.10-1` nor `2.2.1~rc1-1`.
    pub fn accepts(&self, found: &str) -> bool {
        let Some(wanted) = self.version.as_deref().filter(|it| *it != found) else { return true };
        let without_epoch = found.split_once(':').map_or(found, |(_, version)| version);
        let is_packaging = |rest: &str| {
            rest.is_empty() || ["-", "+", "~ds", "~dfsg"].iter().any(|it| rest.starts_with(it))
        };
        !wanted.contains('-') && without_epoch.strip_prefix(wanted).is_some_and(is_packaging)
    }
}

/// The machine has rebooted, and its components serve again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reboot {
    pub on: KubeNode,
    /// The boot ID before the reboot, as in `Machine`.
    pub boot_id: String,
    /// The service that runs before the reboot, such as an upgrade of the operating system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first: Option<Service>,
}

/// A fault was injected once, has ended, and the components of the node serve again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Injection {
    pub on: KubeNode,
    /// Any but a reboot, which is a goal of its own.
    pub fault: Fault,
    /// Distinguishes it from earlier injections.
    pub id: String,
    /// When the node ends a lasting fault.
    pub seconds: u16,
    /// The port of the agent, which stays reachable.
    pub agent_port: u16,
}

/// A unit is active, and enabled for the next boot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Service {
    /// Without `.service`.
    pub unit: String,
}

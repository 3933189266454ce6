//! Goals: states that nodes have to reach, as plain data without commands.

mod addon;
mod arguments;
mod balancer;
mod cluster;
mod custom;
mod document;
mod etcd;
mod files;
mod gates;
mod host;
mod keys;
mod kubeadm;
mod moves;
mod repair;
mod runtime;
mod shutdown;
mod subnets;
mod table;
mod transfer;
mod updates;
mod validate;

pub use addon::{
    Addon, AddonContent, AddonObject, AddonReadiness, AddonRemoval, AddonSource, AddonStage, Chart,
    ChartOrigin, Helm, HelmArchive, ObjectId,
};
pub use arguments::Arguments;
pub use balancer::{
    Backend, BalancerGoal, BalancerProgram, HealthCheck, LoadBalancer, Selinux, VirtualIp,
};
pub use cluster::{
    ADMISSION_FLAG, ClusterGoal, Drain, DrainPurpose, DrainedPods, Evictions, KUBELET_CA_FLAG,
    Kubelet, Manifest, NodeLabels, NodeRemoval, Offer, POD_SECURITY_LABEL, PodNetwork,
    RemovalRecord, Scheduling, Taint, TaintEffect, TaintError,
};
pub use custom::{
    Addition, CertificatePolicy, Customisation, Dns, DnsImage, Downgrade, EtcdFolder, FORWARDING,
    KERNEL_DEFAULTS, Patch, PatchKind, UnmanagedEtcd, Variable, Volume, merge_fields,
};
pub use etcd::{
    BackupMove, BackupPlan, BackupRequest, Backups, Defragmentation, ETCD_CLIENT, ETCD_SERVER,
    EtcdGoal, EtcdIssued, EtcdRelease, EtcdSigning, EtcdSubject, MemberRemoval, RestorePlan,
    Resumption,
};
pub use files::{NodeFile, NodeFiles, TimeServers};
pub use gates::{FieldTest, Gate, GateTest, Gates, ObjectTest};
pub use host::{
    AgentRelease, ApiServerFiles, Availability, ConfigFile, DebRepository, Failover, Firewall,
    FurtherPods, Hardening, Hook, HookPoint, HostGoal, Hosts, Injection, Inspection, KernelModules,
    Package, PackageSource, Packages, Proxy, Reboot, Reset, RpmRepository, Service, Sysctls,
    Upstream,
};
pub use keys::{KeyChange, KeyFacts, KeyProgress, KeyStage, NextKeys};
pub use kubeadm::{
    CaRotation, CaStage, Cluster, Endpoint, Entry, ExternalEtcd, ExtraArgs, KubeNode, KubeadmGoal,
    Peer, REGISTRY, SIGNING_CA, encryption_keys, encryption_path, kubelet_managers, node_ip,
};
pub use moves::ServerMove;
pub use repair::{Action, Component, Mending, Vacated, Vacating};
pub use runtime::{Archive, Containerd, ContainerdVersion, Images, Registry, Release, RuntimeGoal};
pub use shutdown::ApplicationStop;
pub use subnets::{Subnets, SubnetsError};
pub use table::{Interruption, Kind, Lifetime, Material, Traits};
pub use transfer::{Transfer, TransferFacts};
pub use updates::{OsUpdate, Rehearsal};
pub use validate::{Invalid, NODES};

use serde::{Deserialize, Serialize};

use crate::goal_id::{self, GoalId};

/// A state that quorate can bring about on a node, or wait for.
///
/// The enums of the families are closed, so that the compiler finds all code that has to handle a
/// new goal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Goal {
    Host(HostGoal),
    Runtime(RuntimeGoal),
    Balancer(BalancerGoal),
    Etcd(EtcdGoal),
    #[serde(with = "document")]
    Kubeadm(KubeadmGoal, KubeNode),
    Cluster(ClusterGoal),
}

impl Goal {
    /// Returns the ID of the goal, which is unique on its node.
    pub fn id(&self) -> GoalId {
        GoalId::Known { kind: self.kind(), name: self.name().map(str::to_owned) }
    }

    /// Returns the data for kubeadm, if the goal has them.
    pub fn kube_node(&self) -> Option<&KubeNode> {
        match self {
            Self::Kubeadm(_, node)
            | Self::Etcd(
                EtcdGoal::EtcdMember(node)
                | EtcdGoal::EtcdSealed(node)
                | EtcdGoal::EtcdHealthy(node)
                | EtcdGoal::EtcdMemberRemoved(MemberRemoval { on: node, .. }),
            )
            | Self::Cluster(
                ClusterGoal::ClusterConfig(node)
                | ClusterGoal::JoinAccess(node)
                | ClusterGoal::Addons(node)
                | ClusterGoal::BootstrapToken(Offer { on: node, .. })
                | ClusterGoal::BootstrapTokenDeleted(node)
                | ClusterGoal::EndpointReady(node)
                | ClusterGoal::ProxyRedirected(node)
                | ClusterGoal::ClusterDns(node),
            ) => Some(node),
            Self::Host(HostGoal::Rebooted(goal)) => Some(&goal.on),
            Self::Host(HostGoal::NodeResumed(node)) => Some(node),
            Self::Host(HostGoal::FaultSurvived(goal)) => Some(&goal.on),
            Self::Host(HostGoal::FurtherPods(goal)) => Some(&goal.on),
            Self::Host(HostGoal::Mended(goal)) => Some(&goal.on),
            Self::Host(HostGoal::Vacated(goal)) => Some(&goal.on),
            Self::Host(HostGoal::Updated(goal)) => Some(&goal.on),
            Self::Host(
                HostGoal::AuthoritiesSealed(goal)
                | HostGoal::AuthoritiesReceived(goal)
                | HostGoal::NextKeysSealed(goal),
            ) => Some(&goal.on),
            Self::Host(HostGoal::NextKeys(goal)) => Some(&goal.transfer.on),
            Self::Host(HostGoal::KeysChanged(goal)) => Some(&goal.on),
            Self::Etcd(EtcdGoal::Rehearsed(goal)) => Some(&goal.on),
            Self::Host(HostGoal::ServersMoved(goal)) => Some(&goal.on),
            Self::Host(_)
            | Self::Runtime(_)
            | Self::Balancer(_)
            | Self::Etcd(_)
            | Self::Cluster(_) => None,
        }
    }

    /// Returns the properties of the goal's kind.
    pub fn traits(&self) -> Traits {
        self.kind().traits()
    }

    /// Returns after how many seconds an operation is reported as slow.
    pub fn deadline_s(&self) -> u64 {
        let usual = self.traits().deadline.as_secs();
        usual.max(match self {
            Self::Cluster(ClusterGoal::NodeDrained(drain)) => drain.evictions.timeout_s,
            Self::Cluster(ClusterGoal::AddonInstalled(addon)) => addon.timeout_s,
            Self::Cluster(ClusterGoal::AddonReady(addon)) => addon.timeout_s,
            Self::Cluster(ClusterGoal::ApplicationsStopped(stop)) => stop.timeout_s,
            Self::Cluster(ClusterGoal::GatesOpen(all) | ClusterGoal::StorageGatesOpen(all)) => {
                all.gates.iter().map(|gate| gate.timeout_s).max().unwrap_or_default()
            }
            Self::Host(_)
            | Self::Runtime(_)
            | Self::Balancer(_)
            | Self::Etcd(_)
            | Self::Kubeadm(..)
            | Self::Cluster(_) => 0,
        })
    }

    /// Returns whether Kubernetes brings the goal about, so that `apply` only waits.
    pub fn is_awaited(&self) -> bool {
        self.traits().awaited
    }

    /// Returns whether the goal only records what a run changes.
    pub fn is_record(&self) -> bool {
        self.traits().lifetime == Lifetime::Record
    }

    /// Returns whether it replaces a pod on each node. Its deadline counts from its last activity,
    /// and the agent fails it when no further pod becomes ready.
    pub fn grows_with_cluster(&self) -> bool {
        matches!(self.traits().interrupts, Some(Interruption::KubeProxy | Interruption::Network))
    }

    /// Returns the digest of the file in which an agent stores these goals.
    pub fn digest<'a>(goals: impl IntoIterator<Item = &'a Self>) -> crate::Sha256 {
        crate::Sha256::of(&serde_json::to_vec(&Vec::from_iter(goals)).unwrap_or_default())
    }

    /// Returns whether only the current run needs the goal.
    pub fn is_of_one_run(&self) -> bool {
        self.traits().lifetime == Lifetime::WhileNeeded
            || self.drains_for_change()
            || self.backs_up_for_change()
    }

    /// Returns the `files` of cluster.yaml that the goal puts on its node.
    pub fn files(&self) -> &[NodeFile] {
        if let Self::Host(HostGoal::Files(set)) = self { &set.files } else { &[] }
    }

    /// Returns whether the goal gives up writes that etcd has acknowledged.
    pub(crate) fn accepts_data(&self) -> bool {
        matches!(self, Self::Host(HostGoal::Mended(goal)) if matches!(goal.action, Action::AcceptData(_)))
    }

    fn backs_up_for_change(&self) -> bool {
        matches!(self, Self::Etcd(EtcdGoal::BackupMade(request)) if request.before.is_some())
    }

    fn drains_for_change(&self) -> bool {
        matches!(self, Self::Cluster(ClusterGoal::NodeDrained(drain)) if drain.purpose == DrainPurpose::Change)
    }

    /// Returns the component that the goal restarts or reloads on a node that is already in use.
    pub fn interrupts(&self) -> Option<Interruption> {
        if let Self::Host(HostGoal::Mended(goal)) = self {
            return goal.action.interrupts();
        }
        if let Self::Host(HostGoal::Files(goal)) = self {
            return goal
                .files
                .iter()
                .any(|it| it.restart.is_some())
                .then_some(Interruption::Service);
        }
        if matches!(self, Self::Host(HostGoal::KeysChanged(goal)) if !goal.stage.restarts()) {
            return None;
        }
        // The first certificate of a worker's kubelet needs no restart.
        let is_first = matches!(
            self,
            Self::Kubeadm(KubeadmGoal::KubeletCertificate, node) if !node.is_control_plane()
        );
        self.traits().interrupts.filter(|_| !is_first)
    }

    /// Returns the text by which a plan announces [`Self::interrupts`].
    pub fn interruption_text(&self) -> Option<String> {
        let interruption = self.interrupts()?;
        // The arbiter orders a rotation like a restart of etcd, but API servers restart too.
        if matches!(self, Self::Host(HostGoal::KeysChanged(_))) {
            return Some("restarts the servers that read the keys".to_owned());
        }
        Some(interruption.to_string())
    }

    /// Returns the part of the run's join material that the operation needs.
    pub fn material(&self) -> Material {
        let joins_never = matches!(
            self,
            Self::Kubeadm(_, node) | Self::Etcd(EtcdGoal::EtcdMember(node))
                if !matches!(node.entry, Entry::ControlPlane | Entry::Worker)
        );
        let is_for_join = self.traits().material != Material::CertificateKey;
        if joins_never && is_for_join { Material::None } else { self.traits().material }
    }

    /// Returns whether the goal only protects the cluster while later steps change it. It changes
    /// nothing that their checks find.
    pub fn is_precaution(&self) -> bool {
        let is_other = matches!(
            self,
            Self::Etcd(EtcdGoal::EtcdSnapshot(_)) | Self::Balancer(BalancerGoal::BackendDrained(_))
        );
        is_other || self.drains_for_change() || self.backs_up_for_change()
    }

    /// Returns whether the goal creates a bootstrap token in the cluster. Goals of nodes only use
    /// one.
    pub fn creates_token(&self) -> bool {
        matches!(self, Self::Cluster(_))
            && matches!(self.material(), Material::Token | Material::TokenAndCertificates)
    }

    /// Returns whether a later step of the same run reverts the goal, even if it fails.
    pub fn is_reverted(&self) -> bool {
        self.creates_token() || self.drains_for_change()
    }

    /// Returns the text for work on the goal, such as "joining etcd".
    pub fn doing(&self) -> String {
        if self.accepts_data() {
            return "recording etcd's present data".to_owned();
        }
        self.fill(self.traits().doing)
    }

    /// Returns the text for the satisfied goal, such as "the etcd member has joined".
    pub fn done(&self) -> String {
        if self.accepts_data() {
            return "etcd's present data are recorded".to_owned();
        }
        self.fill(self.traits().done)
    }

    /// Returns the command that shows the same to a person: see [`Traits`].
    pub fn by_hand(&self) -> String {
        self.fill(self.traits().by_hand)
    }

    fn fill(&self, text: &str) -> String {
        let label = self.label();
        goal_id::fill(text, label.as_deref().or_else(|| self.name()))
    }
}

//! Settings as revision numbers: those in the specification, in kubeadm-config and of each
//! component. Revision 0 is an empty specification with the first version of Kubernetes.

use quorate::spec::ClusterSpec;
use quorate_proto::goal::{Arguments, Cluster, EtcdGoal, Kind, KubeadmGoal, RuntimeGoal};
use quorate_proto::{Goal, Version};

use super::spec::VERSION;

/// The number of revisions with one minor version of Kubernetes.
const OF_MINOR: u8 = 10;
/// A revision with which a component starts and never serves.
pub(super) const BROKEN: u8 = 9;

/// The revisions in kubeadm-config and kubelet-config.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Settings {
    pub sans: u8,
    pub api_server: u8,
    pub etcd: u8,
    pub kubelet: u8,
}

impl Settings {
    /// Returns the revisions in the goals of a run.
    pub(super) fn of(cluster: &Cluster) -> Self {
        let args = &cluster.extra_args;
        Self {
            sans: sans(&cluster.cert_sans),
            api_server: versioned(&args.api_server, cluster.version),
            etcd: argument(&args.etcd),
            kubelet: versioned(&args.kubelet, cluster.version),
        }
    }

    /// Returns the revisions in a specification.
    pub(super) fn specified(spec: &ClusterSpec) -> Self {
        let args = &spec.kubeadm.extra_args;
        Self {
            sans: sans(&spec.kubeadm.cert_sans),
            api_server: versioned(&args.api_server, spec.version),
            etcd: argument(&args.etcd),
            kubelet: versioned(&args.kubelet, spec.version),
        }
    }
}

/// Returns the revision of a goal's settings.
pub(super) fn revision(goal: &Goal) -> u8 {
    match goal {
        Goal::Kubeadm(KubeadmGoal::Certificates, node) => sans(&node.cluster.cert_sans),
        Goal::Kubeadm(KubeadmGoal::StaticPods, node) => {
            versioned(&node.cluster.extra_args.api_server, node.cluster.version)
        }
        Goal::Kubeadm(KubeadmGoal::KubeletStarted, node) => {
            versioned(&node.cluster.extra_args.kubelet, node.cluster.version)
        }
        Goal::Etcd(EtcdGoal::EtcdMember(node)) => argument(&node.cluster.extra_args.etcd),
        Goal::Runtime(RuntimeGoal::Containerd(goal)) => u8::from(goal.restrict_oom_score_adj),
        Goal::Host(_)
        | Goal::Runtime(_)
        | Goal::Balancer(_)
        | Goal::Etcd(_)
        | Goal::Kubeadm(..)
        | Goal::Cluster(_) => 0,
    }
}

/// Sets the revision in the specification that the goals of a kind use.
pub(super) fn edit(spec: &mut ClusterSpec, kind: Kind, revision: u8) {
    let args = &mut spec.kubeadm.extra_args;
    let value = revision.to_string();
    if kind == Kind::Certificates {
        spec.kubeadm.cert_sans = (0..revision).map(|at| format!("api-{at}")).collect();
    } else if kind == Kind::Containerd {
        spec.containerd.restrict_oom_score_adj = revision > 0;
    } else if kind == Kind::StaticPods {
        args.api_server.set("v", &value);
    } else if kind == Kind::EtcdMember {
        args.etcd.set("v", &value);
    } else {
        args.kubelet.set("v", &value);
    }
}

/// Returns the version of Kubernetes that a component of this revision has.
pub(super) fn version(revision: u8) -> Version {
    Version { minor: VERSION.minor + u16::from(revision / OF_MINOR), ..VERSION }
}

fn versioned(args: &Arguments, version: Version) -> u8 {
    let newer = u8::try_from(version.minor - VERSION.minor).expect("a few minor versions");
    argument(args) + newer * OF_MINOR
}

fn argument(args: &Arguments) -> u8 {
    args.get("v").and_then(|value| value.parse().ok()).unwrap_or_default()
}

fn sans(names: &[String]) -> u8 {
    u8::try_from(names.len()).unwrap_or(u8::MAX)
}

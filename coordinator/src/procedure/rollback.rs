//! Rolls an upgrade back, with the steps of an upgrade to the previous specification.
//!
//! Within a minor version that is one run. Across one, the kubelets return first, and a restore
//! replaces the servers together with their data, which an older API server must not read.

use quorate_proto::goal::{BalancerGoal, Downgrade, Evictions, HostGoal, Kind, KubeadmGoal};
use quorate_proto::{
    Backup, Goal, NodeName, Occasion, RestoreSource, RestoreStage, Role, StepId, Version,
};

use super::restore::{has_leader, incomplete, under_way};
use super::restore_recovery::without;
use super::restore_source::{kubernetes_of, recorded};
use super::upgrade_preparation::is_fetching;
use super::{NO_BACKUP, Steps, Title, Upgrade};
use crate::plan::{Blocked, DesiredSteps, Observed, Step, check_etcd};
use crate::spec::ClusterSpec;

/// The steps that replace kubelets, and those by which the arbiter orders them.
const OF_KUBELETS: [Kind; 10] = [
    Kind::BackupMade,
    Kind::BootstrapToken,
    Kind::BackendDrained,
    Kind::NodeDrained,
    Kind::KubeletStarted,
    Kind::NodeReturned,
    Kind::ApiServerReady,
    Kind::EtcdHealthy,
    Kind::BackendUp,
    Kind::BootstrapTokenDeleted,
];
const PACKAGES: [&str; 3] = ["kubeadm", "kubectl", "kubelet"];

/// A run of a rollback. Its specification is the previous one, with `custom.rolls_back`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rollback {
    pub to: Version,
    /// Whether it leaves the servers to a restore, and only fetches their software.
    pub only_kubelets: bool,
    pub evictions: Evictions,
    /// Whether a backup precedes the first interruption.
    pub backup: bool,
}

impl Rollback {
    pub(crate) const COMMAND: &str = "quorate upgrade --rollback";

    /// Returns the newest version of the API servers, also while a restore has stopped them.
    pub(crate) fn running(observed: &Observed) -> Option<Version> {
        let versions = observed.all_facts().flat_map(|facts| {
            let held = &facts.kubernetes;
            [held.in_force.version, held.servers.as_ref().and_then(|servers| servers.api_server)]
        });
        versions.flatten().max()
    }

    /// Returns the backup from before the last upgrade, and its version of Kubernetes. Two nodes may
    /// have one, and a restore that has begun decides between them.
    pub(crate) fn backup_before_upgrade(observed: &Observed) -> Option<(&Backup, Version)> {
        let all = recorded(observed).map(|(_, backup)| backup);
        let usable =
            all.filter(|backup| backup.before == Some(Occasion::Upgrade) && backup.etcd.is_some());
        let backup = usable.max_by_key(|backup| (is_restored(backup, observed), backup.at_s))?;
        Some((backup, kubernetes_of(backup, observed)?))
    }

    /// Returns whether an API server or an external etcd has a newer minor version than a
    /// specification, so that only a restore leads back to it.
    pub(crate) fn needs_restore(spec: &ClusterSpec, observed: &Observed) -> bool {
        let etcd = observed.all_facts().filter_map(|facts| facts.kubernetes.in_force.etcd_version);
        let etcd = etcd.max().zip(spec.external_etcd.as_ref());
        Self::running(observed).is_some_and(|running| running.minor > spec.version.minor)
            || etcd.is_some_and(|(used, release)| used.minor > release.version.minor)
    }

    /// Returns whether a restore has stopped too few members to keep clients from writing.
    pub(crate) fn still_takes_writes(observed: &Observed) -> bool {
        under_way(observed).is_some_and(|record| record.stage < RestoreStage::Restored)
            && has_leader(observed)
    }

    /// Returns whether the nodes have begun the rollback's restore of a backup.
    ///
    /// # Errors
    /// If they have begun a restore that is not of a rollback.
    pub(crate) fn is_restoring(
        backup: Option<&Backup>,
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> Result<bool, Blocked> {
        let Some(record) = under_way(observed) else { return Ok(false) };
        let has_resumed_newer =
            record.stage == RestoreStage::Restored && newer_api_server(spec, observed).is_some();
        let is_own = backup.is_some_and(|backup| is_restored(backup, observed))
            && !has_resumed_newer
            && newer_kubelet(spec, observed).is_none();
        if is_own { Ok(true) } else { Err(incomplete(&record.restore, observed)) }
    }
}

impl Steps for Rollback {
    fn title(&self, cluster: &str) -> Title {
        let Self { to, only_kubelets, evictions, backup } = self;
        let (purpose, done) = if *only_kubelets {
            ("to roll the kubelets back", format!("the kubelets of cluster {cluster} run {to}"))
        } else {
            ("to roll back", format!("cluster {cluster} runs Kubernetes {to} again"))
        };
        Title {
            command: evictions.added_to(Self::COMMAND) + if *backup { "" } else { NO_BACKUP },
            purpose: Some(format!("{purpose} to {to}")),
            idle: done.clone(),
            done,
            ..Title::default()
        }
    }

    fn least_role(&self) -> Role {
        Role::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        if !self.only_kubelets {
            check_etcd(spec, observed)?;
            let newer = newer_api_server(spec, observed).or_else(|| newer_kubelet(spec, observed));
            newer.map_or(Ok(()), Err)?;
        }
        let Self { evictions, backup, .. } = *self;
        let upgrade = Upgrade { evictions, backup, apis: None, ..Upgrade::of(spec) };
        let mut desired = upgrade.steps(spec, observed)?;
        if self.only_kubelets {
            // Without a kubelet to replace, the restore does not wait for a broken control plane.
            let has_newer = newer_kubelet(spec, observed).is_some()
                || observed.node_list().is_ok_and(|nodes| nodes.iter().any(|node| node.drained));
            desired = without(desired, |step| {
                let is_of_kubelets = has_newer && OF_KUBELETS.contains(&step.goal.kind());
                !(is_fetching(step) || is_of_kubelets || returns_backend(step, observed))
            });
        }
        let saved = desired.steps.iter().filter(|step| step.goal.kind() == Kind::BackupMade);
        let saved: Vec<StepId> = saved.map(|step| step.id.clone()).collect();
        for step in &mut desired.steps {
            if matches!(step.goal.kind(), Kind::NodeDrained | Kind::KubeletStarted) {
                step.after.retain(|id| !saved.contains(id));
                step.after.extend_from_slice(&saved);
            }
            permit_downgrade(step, spec, observed);
        }
        Ok(desired)
    }
}

/// Returns whether a step puts a serving API server back at a load balancer. A killed upgrade leaves
/// its backend drained, and the restore may start with only that server.
fn returns_backend(step: &Step, observed: &Observed) -> bool {
    let Goal::Balancer(BalancerGoal::BackendUp(plane)) = &step.goal else { return false };
    observed.facts(plane).is_some_and(|facts| facts.nodes.is_some())
}

fn permit_downgrade(step: &mut Step, spec: &ClusterSpec, observed: &Observed) {
    if let Goal::Host(HostGoal::Packages(goal) | HostGoal::PackagesDownloaded(goal)) =
        &mut step.goal
    {
        for package in &mut goal.packages {
            package.may_downgrade = PACKAGES.contains(&package.name.as_str());
        }
    } else if let Goal::Kubeadm(KubeadmGoal::StaticPods, on) = &mut step.goal {
        on.cluster.custom.downgrade = Some(Downgrade::Patch);
    } else if let Goal::Kubeadm(KubeadmGoal::KubeletStarted, on) = &mut step.goal {
        let is_minor =
            kubelet_of(&on.node, observed).is_some_and(|found| found.minor > spec.version.minor);
        on.cluster.custom.downgrade =
            Some(if is_minor { Downgrade::Minor } else { Downgrade::Patch });
    }
}

/// Returns the newer of the installed kubelet and the last one that has reported. After an
/// interruption, the checkpoints are those of the latter.
fn kubelet_of(node: &NodeName, observed: &Observed) -> Option<Version> {
    let installed = observed.facts(node).and_then(|facts| facts.kubernetes.kubelet_version);
    let reported = observed.node_list().ok().and_then(|nodes| nodes.get(node)?.kubelet_version);
    installed.filter(|_| observed.has_joined(node)).max(reported)
}

fn newer_kubelet(spec: &ClusterSpec, observed: &Observed) -> Option<Blocked> {
    newer(spec, "kubelet", |node| kubelet_of(node, observed))
}

fn newer_api_server(spec: &ClusterSpec, observed: &Observed) -> Option<Blocked> {
    newer(spec, "kube-apiserver", |node| observed.facts(node)?.kubernetes.in_force.version)
}

/// Returns the first node on which a component has a newer minor version than the specification.
fn newer(
    spec: &ClusterSpec,
    component: &'static str,
    version: impl Fn(&NodeName) -> Option<Version>,
) -> Option<Blocked> {
    let wanted = spec.version;
    spec.kubernetes_nodes().find_map(|node| {
        let found = version(&node.name).filter(|found| found.minor > wanted.minor)?;
        Some(Blocked::OtherVersion { node: node.name.clone(), component, found, wanted })
    })
}

/// Returns whether a restore of this backup is under way.
fn is_restored(backup: &Backup, observed: &Observed) -> bool {
    under_way(observed).is_some_and(|record| {
        matches!(&record.restore.source, RestoreSource::Backup(Some(id)) if *id == backup.id)
    })
}

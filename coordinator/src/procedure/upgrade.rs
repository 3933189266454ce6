//! Upgrades Kubernetes on a running cluster to the version in its specification.
//!
//! etcd is saved first. Outdated components are then replaced node by node: etcd, control planes,
//! kubelets, add-ons. Before another minor version, API servers report the clients that it would
//! break. If another version follows, workers keep their kubelets as long as the skew permits.

use std::collections::BTreeSet;

use quorate_proto::goal::{ClusterGoal, Evictions, Kind};
use quorate_proto::{Facts, Goal, GoalId, NodeName, Role, StepId, Version};

use super::etcd_snapshot::save_etcd;
use super::restore_recovery::without;
use super::steps::ClusterSteps;
use super::{NO_BACKUP, Stage, Steps, Title, encryption};
use crate::plan::{
    Blocked, ClusterState, DesiredSteps, Observed, Scope, Step, VERSIONS, workers_within_skew,
};
use crate::spec::{self, ClusterSpec};

/// An upgrade to a version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upgrade {
    pub to: Version,
    /// The version of an external etcd.
    pub etcd: Option<Version>,
    /// The versions to which the same command upgrades first.
    pub via: Vec<Version>,
    /// The version to which the same command upgrades afterwards.
    pub next: Option<Version>,
    pub evictions: Evictions,
    pub nodes: UpgradedNodes,
    /// Whether a backup comes first. Otherwise two nodes save a snapshot of etcd.
    pub backup: bool,
    /// The nodes whose pods did not move; `None` if such a node stops the upgrade.
    pub skipped: Option<BTreeSet<NodeName>>,
    /// The last version of the command: no client may use an API that it does not have. `None` if
    /// the APIs may be used nevertheless.
    pub apis: Option<Version>,
}

/// The nodes whose components are replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UpgradedNodes {
    All,
    /// Only this one.
    Canary(NodeName),
    /// This one and those before it: an external etcd, control planes, then workers, each in the
    /// order of the specification.
    Until(NodeName),
}

impl Upgrade {
    /// Returns whether it leaves no node out.
    pub(super) fn is_whole(&self) -> bool {
        self.nodes == UpgradedNodes::All && self.skipped.iter().flatten().next().is_none()
    }

    /// Returns the upgrade to the versions in a specification.
    pub fn of(spec: &ClusterSpec) -> Self {
        Self {
            to: spec.version,
            etcd: spec.external_etcd.as_ref().map(|release| release.version),
            via: Vec::new(),
            next: None,
            evictions: Evictions::default(),
            nodes: UpgradedNodes::All,
            backup: true,
            skipped: None,
            apis: Some(spec.version),
        }
    }

    /// Skips the nodes whose drain has failed, if that is permitted and no other step has. Returns
    /// whether another run can get further.
    pub fn skip(&mut self, failed: &[StepId]) -> bool {
        let drained = |step: &StepId| {
            let GoalId::Known { kind: Kind::NodeDrained, name } = &step.goal else { return None };
            name.as_deref()?.parse().ok()
        };
        let nodes: Option<BTreeSet<NodeName>> = failed.iter().map(drained).collect();
        let Some((nodes, skipped)) = nodes.zip(self.skipped.as_mut()) else { return false };
        let is_further = !nodes.is_subset(skipped);
        skipped.extend(nodes);
        is_further
    }

    /// Returns the scope, in which the `deferred` workers are not drained.
    fn scope(&self, spec: &ClusterSpec, deferred: BTreeSet<NodeName>) -> Scope {
        let mut skipped = deferred;
        skipped.extend(self.skipped.iter().flatten().cloned());
        match &self.nodes {
            UpgradedNodes::All => Scope { skipped, ..Scope::default() },
            UpgradedNodes::Canary(node) => Scope::canary(node.clone()),
            UpgradedNodes::Until(last) => {
                let roles = [spec::Role::Etcd, spec::Role::ControlPlane, spec::Role::Worker];
                let nodes = roles.into_iter().flat_map(|role| spec.with_role(role));
                let before = nodes.map(|node| node.name.clone()).take_while(|node| node != last);
                Scope { last: Some(last.clone()), before: before.collect(), skipped }
            }
        }
    }
}

impl Steps for Upgrade {
    fn title(&self, cluster: &str) -> Title {
        let Self { to, etcd, via, next, evictions, nodes, backup, skipped, apis } = self;
        let etcd = etcd.map(|version| format!(" with etcd {version}")).unwrap_or_default();
        let to = format!("{to}{etcd}");
        let via: String = via.iter().map(|version| format!(" --via {version}")).collect();
        let mut title = Title {
            command: format!("quorate upgrade{via}"),
            purpose: Some(format!("to upgrade to {to}")),
            done: format!("cluster {cluster} runs Kubernetes {to}"),
            idle: format!("cluster {cluster} runs Kubernetes {to} already"),
            ..Title::default()
        };
        if next.is_some() {
            title.done = format!("the control planes of cluster {cluster} run Kubernetes {to}");
            title.idle = format!("{} already", title.done);
        }
        let partial = |node: &NodeName, nodes: String, option: &str| Title {
            command: format!("{} {option} {node}", title.command),
            subject: Some(node.clone()),
            purpose: Some(format!("to upgrade {nodes} to {to}")),
            done: format!("{nodes} of cluster {cluster} upgraded to {to}"),
            idle: format!("{nodes} of cluster {cluster} already upgraded to {to}"),
            next: Some("check it, then run `quorate upgrade` for the other nodes".to_owned()),
            ..Title::default()
        };
        title = match nodes {
            UpgradedNodes::All => title,
            UpgradedNodes::Canary(node) => partial(node, format!("node {node}"), "--canary"),
            UpgradedNodes::Until(node) => {
                partial(node, format!("nodes up to {node}"), "--pause-after")
            }
        };
        if let Some(skipped) = skipped.as_ref().filter(|skipped| !skipped.is_empty()) {
            let nodes = Vec::from_iter(skipped.iter().map(NodeName::as_str)).join(", ");
            title.done = format!("{}, except for the kubelet of {nodes}", title.done);
            title.idle.clone_from(&title.done);
        }
        let options = [
            (skipped.is_some(), " --skip-after-timeout"),
            (apis.is_none(), " --allow-removed-apis"),
            (!backup, NO_BACKUP),
        ];
        let options: String = options.iter().filter(|it| it.0).map(|it| it.1).collect();
        Title { command: evictions.added_to(&title.command) + &options, ..title }
    }

    fn stage(&self, _: &ClusterSpec, _: &Observed) -> Option<Stage> {
        let number = 1 + self.via.iter().filter(|version| **version < self.to).count();
        (!self.via.is_empty()).then_some(Stage { number, of: self.via.len() + 1 })
    }

    fn least_role(&self) -> Role {
        Role::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        ClusterState::of_existing(spec, observed)?;
        let mut steps = ClusterSteps::checked(spec, observed, &VERSIONS)?;
        steps.prepare_all_machines();
        steps.download_kubelets();
        let balancers = steps.configure_load_balancers();
        let saved = save_etcd(&mut steps.builder, spec, observed, self.backup);
        let etcd = steps.start_external_etcd(&saved);
        let planes = steps.start_control_planes(&balancers, etcd, &saved);
        let network = steps.install_addons(&planes, &[]);
        let workers = steps.start_kubelets(&planes, self.evictions, &[]);
        steps.delete_bootstrap_token(&planes);
        encryption::rewrite_secrets(&mut steps, &planes);
        let verified = steps.verify_cluster(&balancers, &planes, &workers, &network);
        let mut all = steps.finish(&planes, verified);
        for pods in all.steps.iter_mut().filter(|step| step.goal.kind() == Kind::StaticPods) {
            // In a minor upgrade, the agent restarts its etcd member in this step.
            pods.deadline_s = pods.deadline_s.max(Kind::EtcdMember.traits().deadline.as_secs());
        }
        if let Some(apis) = self.apis {
            all.steps.extend(check_clients(spec, observed, apis));
        }
        let deferred =
            self.next.map(|next| workers_within_skew(spec, observed, next)).unwrap_or_default();
        let all = without(all, |step| {
            step.goal.kind() == Kind::PackagesDownloaded && deferred.contains(&step.id.node)
        });
        Ok(DesiredSteps { scope: self.scope(spec, deferred), ..all })
    }
}

/// Returns the checks that no client uses an API that a version does not have. There are none once
/// an API server has the new minor version, since the others have to follow.
fn check_clients(spec: &ClusterSpec, observed: &Observed, apis: Version) -> Vec<Step> {
    let planes = spec.with_role(spec::Role::ControlPlane);
    let planes = planes.filter_map(|node| Some((&node.name, observed.facts(&node.name)?)));
    let planes: Vec<(&NodeName, &Facts)> = planes.collect();
    let versions = planes.iter().filter_map(|(_, facts)| facts.kubernetes.in_force.version);
    if versions.map(|version| version.minor).max() == Some(spec.version.minor) {
        return Vec::new();
    }
    // One that has not listed the nodes may only be slow.
    let serving = planes.into_iter().filter(|(_, it)| it.kubernetes.in_force.version.is_some());
    let goal = Goal::Cluster(ClusterGoal::RemovedApisUnused(apis));
    serving.map(|(node, _)| Step::new(node, goal.clone())).collect()
}

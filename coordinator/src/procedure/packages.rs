//! Fits the steps that install packages to the agent of each node, in every procedure.
//!
//! An agent of version 0.1.0 needs an exact revision, and knows neither `packages.upstream` nor
//! `containerd.version`. Newer ones accept any revision, and check their sources for the plan.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::goal::{Availability, HostGoal, Kind, KubeadmGoal, Package, PackageSource};
use quorate_proto::{Goal, NodeName, Version};

use crate::plan::{Blocked, Observed, Step};
use crate::spec::{ClusterSpec, PackageSettings};

const FIRST_AGENT: Version = Version { major: 0, minor: 2, patch: 0 };

/// # Errors
/// If an agent is too old for a field of the specification.
pub(super) fn fit_to_agents(
    steps: &mut Vec<Step>,
    spec: &ClusterSpec,
    observed: &Observed,
) -> Result<(), Blocked> {
    let backups = steps.iter().filter(|step| step.goal.kind() == Kind::BackedUp);
    let with_restic: BTreeSet<NodeName> = backups.map(|step| step.id.node.clone()).collect();
    let (mut searches, mut sources, mut refused) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    for step in steps.iter_mut() {
        let node = &step.id.node;
        let Some(agent) = observed.facts(node).map(|facts| &facts.agent_version) else { continue };
        let release = agent.split(['-', '+']).next().and_then(|it| it.parse::<Version>().ok());
        if release >= Some(FIRST_AGENT) {
            accept_revisions(&mut step.goal, &spec.packages);
            if let Goal::Host(HostGoal::PackageSource(source)) = &step.goal {
                sources.insert(node.clone(), source.clone());
            } else if step.goal.kind() == Kind::Packages {
                searches.extend(search(
                    step,
                    sources.remove(node),
                    with_restic.contains(node),
                    spec,
                ));
            }
        } else if let Some(field) = newer_field(&step.goal, &spec.packages) {
            let why = format!(
                "quorate-agent {agent} does not support {field}: upgrade the package quorate-agent \
                 on the node, or remove the field"
            );
            refused.insert(node.clone(), why);
        }
    }
    steps.extend(searches);
    if refused.is_empty() { Ok(()) } else { Err(Blocked::Refused(refused.into_iter().collect())) }
}

fn accept_revisions(goal: &mut Goal, settings: &PackageSettings) {
    let relax = |version: &mut String| {
        if *version == settings.kubernetes {
            settings.accepted_kubernetes().clone_into(version);
        }
    };
    if let Goal::Host(HostGoal::Packages(goal)) = goal {
        goal.packages.iter_mut().filter_map(|package| package.version.as_mut()).for_each(relax);
    } else if let Goal::Kubeadm(KubeadmGoal::KubeletStarted, node) = goal {
        relax(&mut node.cluster.package_version);
    }
}

/// Returns the step that searches for those packages of a node that its distribution may lack.
fn search(
    installation: &Step,
    source: Option<PackageSource>,
    needs_restic: bool,
    spec: &ClusterSpec,
) -> Option<Step> {
    let node = &installation.id.node;
    let kubeadm = installation.goal.packages().iter().find(|package| package.name == "kubeadm");
    let of_kubelet = kubeadm.into_iter().flat_map(|it| [it.clone(), spec.packages.runtime()]);
    let packages: Vec<_> = of_kubelet.chain(needs_restic.then(|| Package::any("restic"))).collect();
    if packages.is_empty() {
        return None;
    }
    let goal = Availability { packages, source };
    let goal = Goal::Host(HostGoal::PackagesAvailable(Box::new(goal)));
    Some(Step { after: installation.after.clone(), ..Step::new(node, goal) })
}

/// Returns the field for which a goal needs a newer agent than 0.1.0.
fn newer_field(goal: &Goal, settings: &PackageSettings) -> Option<&'static str> {
    if matches!(goal, Goal::Host(HostGoal::PackageSource(source)) if source.upstream.is_some()) {
        return Some("spec.packages.upstream");
    }
    let is_pinned = |it: &Package| it.name == settings.containerd && it.version.is_some();
    goal.packages().iter().any(is_pinned).then_some("spec.containerd.version")
}

//! Extends the steps that install packages, in every procedure, for agents that accept any revision
//! and search their sources for the plan.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::goal::{Availability, HostGoal, Kind, KubeadmGoal, Package, PackageSource};
use quorate_proto::{Capability, Goal, NodeName};

use crate::plan::{Observed, Step};
use crate::spec::{ClusterSpec, PackageSettings};

pub(crate) fn fit_to_agents(steps: &mut Vec<Step>, spec: &ClusterSpec, observed: &Observed) {
    let backups = steps.iter().filter(|step| step.goal.kind() == Kind::BackedUp);
    let with_restic: BTreeSet<NodeName> = backups.map(|step| step.id.node.clone()).collect();
    let (mut searches, mut sources) = (Vec::new(), BTreeMap::new());
    let is_able = |step: &&mut Step| observed.supports(&step.id.node, Capability::PACKAGE_SEARCH);
    for step in steps.iter_mut().filter(is_able) {
        let node = &step.id.node;
        accept_revisions(&mut step.goal, &spec.packages);
        if let Goal::Host(HostGoal::PackageSource(source)) = &step.goal {
            sources.insert(node.clone(), source.clone());
        } else if step.goal.kind() == Kind::Packages {
            searches.extend(search(step, sources.remove(node), with_restic.contains(node), spec));
        }
    }
    steps.extend(searches);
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

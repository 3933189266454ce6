//! Blocks steps that the agent of their node does not understand.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::goal::KubeadmGoal;
use quorate_proto::{Capability, Diagnostic, Finding, Goal, NodeName};

use super::{Blocked, Findings, Observed, Step, Warning, runs_control_plane};
use crate::compat::sentences;
use crate::spec::{ClusterSpec, Role, first_few};

/// Requires that each reachable agent has the capabilities for its steps. If only workers lack
/// some, it returns their warnings instead.
pub(crate) fn check(
    spec: &ClusterSpec,
    steps: &[Step],
    observed: &Observed,
) -> Result<Vec<Warning>, Blocked> {
    let mut lacking: BTreeMap<_, BTreeSet<&NodeName>> = BTreeMap::new();
    for step in steps {
        let Some(facts) = observed.facts(&step.id.node) else { continue };
        for needed in Capability::all_needed_by(&step.goal) {
            if !facts.supports(needed) {
                lacking.entry((needed, &facts.agent_version)).or_default().insert(&facts.node);
            }
        }
    }
    let reasons = lacking.into_iter().map(|((needed, agent), nodes)| too_old(nodes, agent, needed));
    let reasons = Vec::from_iter(reasons);
    let workers = spec.nodes.iter().filter(|node| node.main_role() == Role::Worker);
    let workers = BTreeSet::from_iter(workers.map(|node| &node.name));
    let exists = observed.all_facts().any(runs_control_plane);
    if !reasons.iter().flat_map(|it| &it.nodes).all(|node| exists && workers.contains(node)) {
        return Err(Blocked::AgentsTooOld(reasons.iter().map(ToString::to_string).collect()));
    }
    let each = reasons.iter().flat_map(|reason| {
        let mut of_one = reason.clone();
        of_one.nodes.clear();
        let withheld = move |node: &NodeName| Warning::Withheld {
            node: node.clone(),
            reason: Box::new(of_one.clone().on(node)),
        };
        reason.nodes.iter().map(withheld)
    });
    Ok(each.collect())
}

/// Returns the reason for nodes whose agents have this version, and lack a capability.
pub(crate) fn too_old<'a>(
    nodes: impl IntoIterator<Item = &'a NodeName>,
    agent: &str,
    needed: Capability,
) -> Diagnostic {
    let Capability { since, used_by, .. } = needed;
    let nodes = Vec::from_iter(nodes);
    let have = if nodes.len() == 1 { "has" } else { "have" };
    let names = first_few(&Vec::from_iter(nodes.iter().map(ToString::to_string)), 8);
    let message = format!("{names} {have} agent {agent}, this needs {since}: {used_by}");
    nodes.into_iter().fold(upgrade(message), Diagnostic::on)
}

fn upgrade(message: String) -> Diagnostic {
    Diagnostic::new("agents-too-old", message)
        .hint("run `quorate agent upgrade`, then run the same command again")
}

/// Blocks a change of the settings that a kubelet checkpoints, such as `cpuManagerPolicy`, if its
/// agent does not report them. That agent leaves the state files, and the kubelet would not start.
pub(super) fn check_managers(
    steps: &[Step],
    findings: &Findings,
    observed: &Observed,
) -> Result<(), Blocked> {
    let is_blocked = |step: &&Step| {
        let Goal::Kubeadm(KubeadmGoal::KubeletStarted, on) = &step.goal else { return false };
        let Some(Finding::Drifted(drifts)) = findings.get(&step.id) else { return false };
        let used = observed.facts(&step.id.node).map(|facts| &facts.kubernetes.in_force);
        let is_checkpointed = |what: &str| {
            sentences::names_checkpointed_setting(what, !on.cluster.kubelet_managers().is_empty())
        };
        used.is_some_and(|it| it.kubelet_managers.is_none())
            && drifts.iter().any(|drift| drift.in_use && is_checkpointed(&drift.what))
    };
    let nodes = Vec::from_iter(steps.iter().filter(is_blocked).map(|it| it.id.node.to_string()));
    if nodes.is_empty() {
        return Ok(());
    }
    let nodes = first_few(&nodes, 8);
    let message =
        format!("a change of the kubelet's CPU or memory manager needs agent 0.2.0 on {nodes}");
    Err(Blocked::AgentsTooOld(vec![upgrade(message).to_string()]))
}

//! Blocks steps that the agent of their node does not understand.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::goal::KubeadmGoal;
use quorate_proto::{Capability, Finding, Goal};

use super::{Blocked, Findings, Observed, Step};
use crate::spec::first_few;

/// Requires that each reachable agent has the capabilities for its steps.
pub(crate) fn check(steps: &[Step], observed: &Observed) -> Result<(), Blocked> {
    let mut lacking: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
    for step in steps {
        if let Some(needed) = Capability::needed_by(&step.goal)
            && let Some(facts) = observed.facts(&step.id.node)
            && !facts.supports(needed)
        {
            lacking
                .entry((needed, &facts.agent_version))
                .or_default()
                .insert(facts.node.to_string());
        }
    }
    let reasons = lacking
        .into_iter()
        .map(|((needed, agent), nodes)| too_old(&Vec::from_iter(nodes), agent, needed));
    let reasons = Vec::from_iter(reasons);
    if reasons.is_empty() { Ok(()) } else { Err(Blocked::AgentsTooOld(reasons)) }
}

/// Returns the reason for nodes whose agents have this version, and lack a capability.
pub(crate) fn too_old(nodes: &[String], agent: &str, needed: Capability) -> String {
    let Capability { since, used_by, .. } = needed;
    let have = if nodes.len() == 1 { "has" } else { "have" };
    format!(
        "{} {have} agent {agent}, this needs {since}: {used_by}\nhint: run `quorate agent upgrade`, \
         then run the same command again",
        first_few(nodes, 8)
    )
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
        // Such an agent shows the change only as the name of a field or flag.
        let is_checkpointed = |what: &str| {
            let name = what.replace('-', "").to_lowercase();
            let is_reserved =
                name.split([' ', '.']).next().is_some_and(|it| it.contains("reserved"));
            name.contains("cpumanagerpolicy")
                || name.contains("memorymanagerpolicy")
                || (is_reserved && !on.cluster.kubelet_managers().is_empty())
        };
        used.is_some_and(|it| it.kubelet_managers.is_none())
            && drifts.iter().any(|drift| drift.in_use && is_checkpointed(&drift.what))
    };
    let nodes = Vec::from_iter(steps.iter().filter(is_blocked).map(|it| it.id.node.to_string()));
    if nodes.is_empty() {
        return Ok(());
    }
    Err(Blocked::AgentsTooOld(vec![format!(
        "a change of the kubelet's CPU or memory manager needs agent 0.2.0 on {}\nhint: run `quorate \
         agent upgrade`, then run the same command again",
        first_few(&nodes, 8)
    )]))
}

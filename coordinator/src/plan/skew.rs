//! Blocks steps that the agent of their node does not understand.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::Capability;

use super::{Blocked, Observed, Step};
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
    let reasons = lacking.into_iter().map(|((Capability { since, used_by, .. }, agent), nodes)| {
        let have = if nodes.len() == 1 { "has" } else { "have" };
        let nodes = first_few(&Vec::from_iter(nodes), 8);
        format!(
            "{nodes} {have} agent {agent}, this needs {since}: {used_by}\nhint: upgrade the package \
             quorate-agent there, then run the same command again"
        )
    });
    let reasons = Vec::from_iter(reasons);
    if reasons.is_empty() { Ok(()) } else { Err(Blocked::AgentsTooOld(reasons)) }
}

//! Running components whose check has no result until their node has its packages.
//!
//! Checks ask the installed kubeadm what it would write, and that of v1.30 cannot read the
//! configuration of v1.31. Without a known difference, the steps would not be ordered as
//! disruptions, and would restart all API servers together.

use std::borrow::Cow;

use quorate_proto::goal::Kind;
use quorate_proto::{Drift, Finding, StepId};

use super::{DesiredSteps, Findings, Observed, Step};

/// The goals that compare a component with what kubeadm would write.
const RENDERED: [Kind; 4] =
    [Kind::KubeletStarted, Kind::StaticPods, Kind::EtcdMember, Kind::Addons];

/// Returns the findings in which such components count as outdated.
pub(super) fn as_outdated<'a>(
    desired: &DesiredSteps,
    findings: &'a Findings,
    observed: &Observed,
) -> Cow<'a, Findings> {
    let is_unchecked = |step: &&Step| {
        let node = &step.id.node;
        RENDERED.contains(&step.goal.kind())
            && matches!(findings.get(&step.id), Some(Finding::Unknown { .. }))
            && observed.has_joined(node)
            // While the API is down, as in a restore, add-ons are unknown for that reason.
            && (step.goal.kind() != Kind::Addons || !observed.cluster_nodes().is_empty())
            && matches!(findings.get(&StepId::new(node, Kind::Packages)), Some(Finding::Drifted(_)))
    };
    let mut assumed = Cow::Borrowed(findings);
    for step in desired.steps.iter().filter(is_unchecked) {
        let drift = Drift::new("settings", "unknown until kubeadm is installed", "as specified");
        assumed.to_mut().insert(step.id.clone(), Finding::Drifted(vec![drift.in_use()]));
    }
    assumed
}

//! Keeps an add-on that a run cannot change from holding it up.

use std::borrow::Cow;

use quorate_proto::goal::{AddonStage, ClusterGoal};
use quorate_proto::{Finding, Goal};

use super::{DesiredSteps, Findings, Step, Warning};

impl Step {
    /// Returns the add-on that the step installs or uninstalls, unless that is the network plugin.
    pub(crate) fn optional_addon(&self) -> Option<&str> {
        let Goal::Cluster(goal) = &self.goal else { return None };
        if let ClusterGoal::AddonInstalled(addon) = goal {
            return (addon.stage != AddonStage::Network).then_some(addon.name.as_str());
        }
        if let ClusterGoal::AddonRemoved(removal) = goal { Some(&removal.name) } else { None }
    }
}

/// Returns the findings as if add-ons were satisfied whose check is refused or has no result, and a
/// warning for each.
pub(super) fn skip_unchangeable<'a>(
    desired: &DesiredSteps,
    findings: &'a Findings,
) -> (Cow<'a, Findings>, Vec<Warning>) {
    let (mut completed, mut warnings) = (Cow::Borrowed(findings), Vec::new());
    for step in &desired.steps {
        if let Some(name) = step.optional_addon()
            && let Some(Finding::Refused { why } | Finding::Unknown { why }) =
                findings.get(&step.id)
        {
            completed.to_mut().insert(step.id.clone(), Finding::Satisfied);
            warnings.push(Warning::AddonSkipped { name: name.to_owned(), why: why.clone() });
        }
    }
    (completed, warnings)
}

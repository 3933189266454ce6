//! Fetches all that an upgrade needs, and interrupts nothing.

use quorate_proto::goal::{HostGoal, Kind};
use quorate_proto::{Goal, Role, Version};

use super::restore_recovery::without;
use super::steps::ClusterSteps;
use super::{Steps, Title, Upgrade};
use crate::plan::{Blocked, ClusterState, DesiredSteps, Observed, Step, VERSIONS};
use crate::spec::ClusterSpec;

/// The downloads, and the settings for them. Other edits of the specification wait for the upgrade.
const FETCHING: [Kind; 9] = [
    Kind::Proxy,
    Kind::Files,
    Kind::PackageSource,
    Kind::PackagesAvailable,
    Kind::Packages,
    Kind::PackagesDownloaded,
    Kind::Registries,
    Kind::Images,
    Kind::EtcdInstalled,
];

/// The preparation of an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpgradePreparation {
    to: Version,
    /// The versions of `--via`, for the commands that it names.
    via: Vec<Version>,
}

impl UpgradePreparation {
    /// Returns the preparation of an upgrade.
    pub fn of(upgrade: &Upgrade) -> Self {
        Self { to: upgrade.to, via: upgrade.via.clone() }
    }
}

impl Steps for UpgradePreparation {
    fn title(&self, cluster: &str) -> Title {
        let via = String::from_iter(self.via.iter().map(|version| format!(" --via {version}")));
        let done =
            format!("all nodes of cluster {cluster} have the packages and images of {}", self.to);
        Title {
            command: format!("quorate upgrade{via} --prepare"),
            purpose: Some(format!("to prepare the upgrade to {}", self.to)),
            idle: done.clone(),
            done,
            next: Some(format!("run `quorate upgrade{via}` in your maintenance window")),
            ..Title::default()
        }
    }

    fn least_role(&self) -> Role {
        Role::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        ClusterState::of_existing(spec, observed)?;
        let mut steps = ClusterSteps::checked(spec, observed, &VERSIONS)?;
        // A new node gets its packages when it joins.
        steps.prepare_machines(spec.nodes.iter().filter(|node| {
            let runs = node.has_kubelet() || spec.has_member(&node.name);
            runs && (observed.facts(&node.name).is_none() || observed.has_joined(&node.name))
        }));
        steps.download_kubelets();
        Ok(without(steps.builder.finish(), |step| !is_fetching(step)))
    }
}

/// Returns whether a step fetches the software of another version, and interrupts nothing.
pub(super) fn is_fetching(step: &Step) -> bool {
    let is_late = matches!(&step.goal, Goal::Host(HostGoal::Files(it)) if !it.is_early);
    !is_late && step.goal.interrupts().is_none() && FETCHING.contains(&step.goal.kind())
}

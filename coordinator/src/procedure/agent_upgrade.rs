//! Installs packages of the agent that the nodes have received: each package on one node first.
//!
//! No component of the cluster is interrupted, and a node starts its step when its running
//! operation has ended.

use std::collections::BTreeSet;

use quorate_proto::goal::{AgentRelease, HostGoal};
use quorate_proto::{Goal, NodeName, Role, StepId};

use super::{Steps, Title};
use crate::plan::{Blocked, DesiredSteps, Observed, Step};
use crate::spec::ClusterSpec;

/// An upgrade of agents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentUpgrade {
    /// In the order of their upgrades.
    pub nodes: Vec<(NodeName, AgentRelease)>,
    /// How many nodes are upgraded at a time, after the first one.
    pub parallel: usize,
    /// The command that continues it.
    pub command: String,
}

impl Steps for AgentUpgrade {
    fn title(&self, cluster: &str) -> Title {
        Title {
            command: self.command.clone(),
            purpose: Some("to upgrade the agents".to_owned()),
            done: format!("agents of cluster {cluster} upgraded"),
            idle: format!("the agents of cluster {cluster} have this package"),
            ..Title::default()
        }
    }

    fn least_role(&self) -> Role {
        Role::Admin
    }

    /// Each group waits until all agents of the former one are confirmed.
    fn steps(&self, _: &ClusterSpec, _: &Observed) -> Result<DesiredSteps, Blocked> {
        let mut packages = BTreeSet::new();
        let (first, others): (Vec<_>, Vec<_>) =
            self.nodes.iter().partition(|(_, release)| packages.insert(&release.sha256));
        let (mut steps, mut before) = (Vec::new(), Vec::<StepId>::new());
        for group in first.chunks(1).chain(others.chunks(self.parallel.max(1))) {
            let after = std::mem::take(&mut before);
            for (node, release) in group {
                let step = |goal, after| Step { after, ..Step::new(node, Goal::Host(goal)) };
                let installed = step(HostGoal::AgentInstalled(release.clone()), after.clone());
                let confirmed =
                    step(HostGoal::AgentConfirmed(release.clone()), vec![installed.id.clone()]);
                before.push(confirmed.id.clone());
                steps.extend([installed, confirmed]);
            }
        }
        Ok(DesiredSteps { steps, max_unavailable: 1, ..DesiredSteps::default() })
    }
}

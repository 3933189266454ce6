//! Installs updates of the operating system, in the order and inside the drains of a maintenance.

use std::collections::BTreeMap;

use quorate_proto::goal::{Evictions, HostGoal, KubeNode, OsUpdate, Package};
use quorate_proto::{Goal, NodeName, Role};

use super::{Maintenance, Steps, Title};
use crate::plan::{Blocked, DesiredSteps, Observed};
use crate::spec::{ClusterSpec, plural};

/// The updates of some nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Update {
    /// A node that reports it has them, and only has to serve again.
    pub(crate) id: String,
    pub(crate) packages: BTreeMap<NodeName, Vec<Package>>,
    pub(crate) evictions: Evictions,
    /// The command that continues after an interruption.
    pub(crate) command: String,
}

impl Steps for Update {
    fn title(&self, cluster: &str) -> Title {
        let subject = self.packages.keys().next().filter(|_| self.packages.len() == 1).cloned();
        let nodes = subject
            .as_ref()
            .map_or_else(|| plural(self.packages.len(), "node"), ToString::to_string);
        Title {
            command: self.command.clone(),
            subject,
            purpose: Some(format!("to update {nodes}")),
            done: format!("{nodes} of cluster {cluster} updated"),
            idle: format!("{nodes} of cluster {cluster} already updated"),
            ..Title::default()
        }
    }

    fn least_role(&self) -> Role {
        Role::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        let boot = |node: &NodeName| {
            let facts = observed.facts(node);
            let installed = facts.and_then(|it| it.kubernetes.updates.as_ref()?.rollout.as_ref());
            let pending = facts.filter(|_| installed != Some(&self.id));
            (node.clone(), pending.map(|it| it.machine.boot_id.clone()).unwrap_or_default())
        };
        let (boots, evictions) = (self.packages.keys().map(boot).collect(), self.evictions);
        let maintenance = Maintenance { boots, first: None, evictions, command: String::new() };
        maintenance.around(spec, observed, &|on: KubeNode, _| {
            let packages = self.packages.get(&on.node).cloned().unwrap_or_default();
            Goal::Host(HostGoal::Updated(Box::new(OsUpdate::new(on, self.id.clone(), packages))))
        })
    }
}

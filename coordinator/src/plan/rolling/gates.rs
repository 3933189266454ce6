//! Lets disruptions wait for the gates of cluster.yaml.
//!
//! A procedure lists the gates once, and each disruption gets a copy. One of a node that does not
//! serve gets none: it takes nothing away, and may be the repair that the gates wait for.

use std::collections::BTreeMap;

use quorate_proto::goal::{ClusterGoal, Gates, Kind};
use quorate_proto::{Drift, Finding, Goal, NodeName, StepId};

use super::stops_only_controllers;
use crate::plan::machines::runs_api_server;
use crate::plan::{DesiredSteps, NodeList, Observed, PendingStep, Step, Unlisted};
use crate::spec::{ClusterSpec, Role};

/// Returns the step that stands for the gates. There is none while the cluster cannot serve them,
/// as every change is then a repair.
pub(crate) fn listed(spec: &ClusterSpec, observed: &Observed) -> Option<Step> {
    let gates = &spec.custom.upkeep.gates;
    let databases = observed.all_facts().filter_map(|it| it.kubernetes.etcd_database.as_ref());
    if gates.is_empty() || databases.flat_map(|it| &it.alarms).next().is_some() {
        return None;
    }
    let mut planes = spec.with_role(Role::ControlPlane).filter_map(|it| observed.facts(&it.name));
    let reader = planes.find(|facts| facts.nodes.is_some())?;
    let gates = Gates::new("all".to_owned(), gates.clone(), reader.machine.clock_ms);
    Some(Step::new(&reader.node, Goal::Cluster(ClusterGoal::GatesOpen(gates))))
}

/// Makes the copies for one plan.
pub(super) struct Gatekeeper<'a> {
    listed: Option<(&'a NodeName, &'a Gates)>,
    observed: &'a Observed,
    nodes: Result<NodeList<'a>, Unlisted>,
    turns: BTreeMap<NodeName, usize>,
    pub(super) added: Vec<PendingStep>,
}

impl<'a> Gatekeeper<'a> {
    pub(super) fn new(desired: &'a DesiredSteps, observed: &'a Observed) -> Self {
        let listed = desired.steps.iter().rev().find_map(|step| {
            let Goal::Cluster(ClusterGoal::GatesOpen(gates)) = &step.goal else { return None };
            Some((&step.id.node, gates))
        });
        let nodes = observed.node_list();
        Self { listed, observed, nodes, turns: BTreeMap::new(), added: Vec::new() }
    }

    /// Returns whether the gates may be waiting for this node, which then has its turn first.
    pub(super) fn may_wait_for(&self, node: &NodeName) -> bool {
        let is_out = || {
            let object = self.nodes.as_ref().ok().and_then(|all| all.get(node));
            let Some(facts) = self.observed.facts(node) else {
                return object.is_none_or(|it| !it.ready);
            };
            object.is_some_and(|it| !it.ready || it.in_maintenance())
                || !facts.kubernetes.stopped.is_empty()
                || (runs_api_server(facts) && facts.nodes.is_none())
        };
        self.listed.is_some() && is_out()
    }

    /// Add-ons are the workloads themselves, and no request needs the controllers.
    pub(super) fn guards<'s>(
        &self,
        node: &NodeName,
        mut steps: impl Iterator<Item = &'s Step>,
    ) -> bool {
        let of_addons = [Kind::Addons, Kind::Network, Kind::AddonInstalled, Kind::AddonRemoved];
        self.listed.is_some()
            && !self.may_wait_for(node)
            && steps.any(|it| !of_addons.contains(&it.goal.kind()) && !stops_only_controllers(it))
    }

    /// Adds the wait before a disruption of a node.
    pub(super) fn add(&mut self, node: &NodeName, after: Vec<StepId>) -> Option<StepId> {
        let (reader, listed) = self.listed?;
        let turn = self.turns.entry(node.clone()).and_modify(|it| *it += 1).or_insert(1);
        let turn = if *turn == 1 { node.to_string() } else { format!("{node}+{turn}") };
        let drifts = listed
            .gates
            .iter()
            .map(|it| Drift::new(format!("gate {}", it.name), "not read yet", "open"));
        let gates = Gates::new(turn, listed.gates.clone(), listed.since_ms);
        let step =
            Step { after, ..Step::new(reader, Goal::Cluster(ClusterGoal::GatesOpen(gates))) };
        let id = step.id.clone();
        self.added.push(PendingStep { step, finding: Finding::from_drifts(drifts) });
        Some(id)
    }
}

//! The steps of a plan and their dependencies, by position. Copies of an engine share it, as it
//! never changes.

use std::collections::BTreeMap;

use quorate_proto::goal::Lifetime;
use quorate_proto::{NodeName, StepId};

use crate::plan::{ConcurrencyGroup, Plan};

/// The dependency graph of a plan.
#[derive(Debug)]
pub(super) struct Graph {
    pub(super) steps: Vec<Vertex>,
    pub(super) places: BTreeMap<StepId, usize>,
    pub(super) nodes: BTreeMap<NodeName, usize>,
    pub(super) groups: Vec<ConcurrencyGroup>,
}

/// A step.
#[derive(Debug)]
pub(super) struct Vertex {
    pub(super) id: StepId,
    pub(super) node: usize,
    pub(super) group: usize,
    /// Steps that it depends on.
    pub(super) after: Vec<usize>,
    /// Steps that wait for this one.
    next: Vec<usize>,
    pub(super) clears: bool,
    /// It reverts a temporary change, also after an interrupt.
    pub(super) restores: bool,
    /// It does so even if the node that changes was lost.
    pub(super) restores_lost: bool,
    /// Its result is useful only to the run that started it.
    pub(super) single_run: bool,
}

impl Graph {
    pub(super) fn of(plan: &Plan) -> Self {
        let ids = plan.steps.iter().map(|pending| pending.step.id.clone());
        let mut graph = Self {
            steps: Vec::with_capacity(plan.steps.len()),
            places: ids.zip(0..).collect(),
            nodes: BTreeMap::new(),
            groups: Vec::new(),
        };
        for step in plan.steps.iter().map(|pending| &pending.step) {
            let after = step.after.iter().filter_map(|id| graph.places.get(id).copied());
            let vertex = Vertex {
                id: step.id.clone(),
                after: after.collect(),
                node: graph.add_node(&step.id.node),
                group: graph.add_group(&step.group),
                next: Vec::new(),
                clears: step.clears(),
                restores: step.restores,
                restores_lost: step.restores && step.goal.traits().lifetime != Lifetime::Restore,
                single_run: step.goal.is_of_one_run(),
            };
            graph.steps.push(vertex);
        }
        for at in 0..graph.steps.len() {
            for before in graph.step(at).map(|step| step.after.clone()).into_iter().flatten() {
                graph.steps.get_mut(before).into_iter().for_each(|step| step.next.push(at));
            }
        }
        for node in plan.under_way.keys().chain(plan.taken_slots.iter().map(|slot| &slot.node)) {
            graph.add_node(node);
        }
        for slot in &plan.taken_slots {
            graph.add_group(&slot.group);
        }
        graph
    }

    pub(super) fn step(&self, at: usize) -> Option<&Vertex> {
        self.steps.get(at)
    }

    pub(super) fn node(&self, node: &NodeName) -> Option<usize> {
        self.nodes.get(node).copied()
    }

    pub(super) fn group(&self, group: &ConcurrencyGroup) -> Option<usize> {
        self.groups.iter().position(|known| known == group)
    }

    /// Steps that wait for this one.
    pub(super) fn next(&self, at: usize) -> &[usize] {
        self.steps.get(at).map_or(&[], |step| &step.next)
    }

    /// Returns the steps of a group.
    pub(super) fn in_group(&self, group: usize) -> impl Iterator<Item = usize> {
        (0..).zip(&self.steps).filter(move |(_, step)| step.group == group).map(|(at, _)| at)
    }

    fn add_node(&mut self, node: &NodeName) -> usize {
        let next = self.nodes.len();
        // Copies a name only if it is new.
        match self.nodes.get(node) {
            Some(at) => *at,
            None => *self.nodes.entry(node.clone()).or_insert(next),
        }
    }

    fn add_group(&mut self, group: &ConcurrencyGroup) -> usize {
        self.group(group).unwrap_or_else(|| {
            self.groups.push(group.clone());
            self.groups.len() - 1
        })
    }
}

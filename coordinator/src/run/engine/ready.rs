//! Steps that wait only for their node and a slot of their group.

use std::collections::BTreeSet;

use super::graph::{Graph, Vertex};
use crate::plan::ConcurrencyGroup;

/// The ready steps, the state of nodes, and the slots of groups.
#[derive(Debug, Clone)]
pub(super) struct Ready {
    nodes: Vec<Node>,
    groups: Vec<GroupSlots>,
    awaited: usize,
}

#[derive(Debug, Clone, Default)]
struct Node {
    availability: Availability,
    /// The step that was started last.
    begun: Option<usize>,
    /// Groups in which it takes a slot outside of the steps of this run.
    held: Vec<usize>,
    /// Its ready steps, by group.
    steps: BTreeSet<(usize, usize)>,
}

/// Whether a node can start an operation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Availability {
    #[default]
    Free,
    /// It is running a step of this plan.
    Busy,
    /// It is running another operation, which is awaited.
    Awaited,
    /// It is unreachable.
    Lost,
}

#[derive(Debug, Clone)]
struct GroupSlots {
    width: usize,
    taken: usize,
    /// The first ready step of this group on each free node.
    heads: BTreeSet<usize>,
}

impl Node {
    fn head(&self, group: usize) -> Option<usize> {
        self.steps.range((group, 0)..=(group, usize::MAX)).next().map(|(_, at)| *at)
    }
}

impl Ready {
    pub(super) fn of(graph: &Graph) -> Self {
        let width = |group: &ConcurrencyGroup| match group {
            ConcurrencyGroup::Unlimited => usize::MAX,
            ConcurrencyGroup::Membership
            | ConcurrencyGroup::LoadBalancers
            | ConcurrencyGroup::EtcdDisks => 1,
            ConcurrencyGroup::WorkerJoins { width } => (*width).max(1),
        };
        let places = |group| GroupSlots { width: width(group), taken: 0, heads: BTreeSet::new() };
        Self {
            nodes: vec![Node::default(); graph.nodes.len()],
            groups: graph.groups.iter().map(places).collect(),
            awaited: 0,
        }
    }

    /// Returns the first step that can start now.
    pub(super) fn first(&self) -> Option<usize> {
        let open = self.groups.iter().filter(|group| group.taken < group.width);
        open.filter_map(|group| group.heads.first().copied()).min()
    }

    /// Adds a step whose dependencies have ended.
    pub(super) fn add(&mut self, step: &Vertex, at: usize) {
        let (Some(node), Some(group)) =
            (self.nodes.get_mut(step.node), self.groups.get_mut(step.group))
        else {
            return;
        };
        let before = node.head(step.group);
        node.steps.insert((step.group, at));
        if node.availability == Availability::Free && before.is_none_or(|before| at < before) {
            before.map(|before| group.heads.remove(&before));
            group.heads.insert(at);
        }
    }

    /// Removes a step, if it was added.
    pub(super) fn remove(&mut self, step: &Vertex, at: usize) {
        let Some(availability) = self.nodes.get(step.node).map(|it| it.availability) else {
            return;
        };
        // Only free nodes are among the heads of groups.
        self.mark(step.node, Availability::Busy);
        if let Some(node) = self.nodes.get_mut(step.node) {
            node.steps.remove(&(step.group, at));
        }
        self.mark(step.node, availability);
    }

    /// Marks the node as busy, and takes a slot for the step.
    pub(super) fn begin(&mut self, step: &Vertex, at: usize) {
        self.mark(step.node, Availability::Busy);
        if let Some(node) = self.nodes.get_mut(step.node) {
            node.begun = Some(at);
            node.steps.remove(&(step.group, at));
        }
        self.count(step.group, 1);
    }

    /// Frees the slot of the step.
    pub(super) fn end(&mut self, step: &Vertex) {
        self.count(step.group, -1);
    }

    pub(super) fn mark(&mut self, at: usize, availability: Availability) {
        let Some(node) = self.nodes.get_mut(at) else { return };
        let before = std::mem::replace(&mut node.availability, availability);
        self.awaited -= usize::from(before == Availability::Awaited);
        self.awaited += usize::from(availability == Availability::Awaited);
        let free = |availability| availability == Availability::Free;
        for (number, group) in (0..).zip(&mut self.groups) {
            match (node.head(number), free(before), free(availability)) {
                (Some(head), false, true) => drop(group.heads.insert(head)),
                (Some(head), true, false) => drop(group.heads.remove(&head)),
                (Some(_), true, true) | (Some(_), false, false) | (None, _, _) => {}
            }
        }
    }

    pub(super) fn is(&self, node: usize, availability: Availability) -> bool {
        self.nodes.get(node).is_some_and(|node| node.availability == availability)
    }

    /// Whether an operation outside of this plan is awaited.
    pub(super) fn awaits(&self) -> bool {
        self.awaited > 0
    }

    /// Returns the step that the node started last.
    pub(super) fn begun(&self, node: usize) -> Option<usize> {
        self.nodes.get(node)?.begun
    }

    /// Takes a slot for an operation outside of the steps of this run.
    pub(super) fn hold(&mut self, node: usize, group: usize) {
        if let Some(node) = self.nodes.get_mut(node) {
            node.held.push(group);
            self.count(group, 1);
        }
    }

    /// Frees such slots of a node.
    pub(super) fn release(&mut self, node: usize) {
        let held = self.nodes.get_mut(node).map(|node| std::mem::take(&mut node.held));
        for group in held.into_iter().flatten() {
            self.count(group, -1);
        }
    }

    /// Prevents further steps of a group from starting.
    pub(super) fn close(&mut self, group: usize) {
        self.groups.get_mut(group).into_iter().for_each(|group| group.width = 0);
    }

    pub(super) fn is_closed(&self, group: usize) -> bool {
        self.groups.get(group).is_some_and(|group| group.width == 0)
    }

    fn count(&mut self, group: usize, more: isize) {
        if let Some(group) = self.groups.get_mut(group) {
            group.taken = group.taken.saturating_add_signed(more);
        }
    }
}

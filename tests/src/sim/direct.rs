//! Calls to the simulated nodes without the simulated network, for a `Fleet` of the real driver.

use std::sync::Arc;

use quorate_proto::wire::OperationRequest;
use quorate_proto::{Facts, Finding, Goal, NodeName};

use super::node::{Behaviour, Operation};
use super::random::Random;
use super::world::SimCluster;

impl SimCluster {
    /// Returns the response to Describe.
    pub fn answer_describe(&self, node: &NodeName) -> Facts {
        self.facts(node)
    }

    /// Returns the response to Check.
    pub fn answer_check(&self, node: &NodeName, goal: &Goal) -> Finding {
        self.check(node, goal)
    }

    /// Starts an operation without faults.
    pub fn start_operation(&mut self, node: &NodeName, request: OperationRequest) {
        let OperationRequest { operation: id, term, goal, material } = request;
        self.node_mut(node).term = term.clone();
        self.node_mut(node).operation = Some(Operation {
            id,
            material: material.map(|_| term.run.clone()),
            term,
            goal: Arc::new(goal),
            fresh: true,
            left: 3,
            timeout: 100,
            behaviour: Behaviour::Succeeds,
            listeners: Vec::new(),
        });
    }

    /// Advances some operation by one event. Returns whether that of this node is still running.
    pub fn advance_operation(&mut self, node: &NodeName, random: &mut Random) -> bool {
        self.advance_nodes(random);
        self.node(node).operation.is_some()
    }
}

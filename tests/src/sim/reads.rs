//! Reads that fail or are incomplete, although the node and its cluster work.

use quorate::spec::Role;
use quorate_proto::goal::Kind;
use quorate_proto::{Facts, Finding, NodeName};

use super::random::Random;
use super::world::SimCluster;

/// What is missing in the answers of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Unread {
    #[default]
    Nothing,
    /// The list of Node objects.
    Nodes,
    /// The members of etcd.
    Members,
    /// The result of the checks of one kind.
    Checks(Kind),
    /// The second half of all checks.
    Half,
}

impl Unread {
    pub(super) fn hide_facts(self, facts: &mut Facts) {
        facts.nodes.take_if(|_| self == Self::Nodes);
        facts.etcd.take_if(|_| self == Self::Members);
    }

    pub(super) fn hide_findings(self, all: impl Iterator<Item = (Kind, Finding)>) -> Vec<Finding> {
        let unknown = || Finding::Unknown { why: "the check timed out".to_owned() };
        let hide = |(kind, finding)| if self == Self::Checks(kind) { unknown() } else { finding };
        let mut findings: Vec<Finding> = all.map(hide).collect();
        if self == Self::Half {
            findings.truncate(findings.len() / 2);
        }
        findings
    }
}

impl SimCluster {
    /// Lets reads of a node fail until faults end.
    pub fn set_unread(&mut self, node: &NodeName, unread: Unread) {
        self.node_mut(node).unread = unread;
    }

    /// Lets reads fail or succeed again, on one control plane or everywhere. Returns a description.
    pub(super) fn change_reads(&mut self, random: &mut Random) -> String {
        let kinds = Kind::ALL.iter().filter(|kind| kind.traits().interrupts.is_some());
        // No plan has these: simulated members report no seal, and no story repairs or rotates keys.
        let kinds = kinds.filter(|kind| {
            ![Kind::EtcdSealed, Kind::Mended, Kind::KeysChanged, Kind::TokensRenewed].contains(kind)
        });
        let unread = match random.below(10) {
            0..3 => Unread::Nodes,
            3 => Unread::Members,
            4..7 => Unread::Checks(*random.pick(kinds.collect()).expect("a goal that interrupts")),
            7 => Unread::Half,
            _ => Unread::Nothing,
        };
        let plane = random.pick(self.names(Role::ControlPlane).cloned().collect());
        if let Some(plane) = plane.filter(|_| random.percent(40)) {
            self.set_unread(&plane, unread);
            return format!("unread on {plane}: {unread:?}");
        }
        self.nodes.values_mut().for_each(|node| node.unread = unread);
        format!("unread on all nodes: {unread:?}")
    }
}

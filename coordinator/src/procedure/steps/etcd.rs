//! The members of an external etcd.

use quorate_proto::goal::{Entry, EtcdGoal};
use quorate_proto::{Goal, StepId};

use super::ClusterSteps;
use crate::plan::ConcurrencyGroup;
use crate::procedure::etcd_certificate::certify_for_external_etcd;
use crate::procedure::restore::restored_member;
use crate::spec::{NodeSpec, Role};

impl ClusterSteps<'_> {
    /// Starts the members of an external etcd together until they have a leader. Later ones join
    /// one at a time. Returns the steps after which they vote.
    pub(crate) fn start_external_etcd(&mut self, after: &[StepId]) -> Vec<StepId> {
        let entry = self.state.entry_of_member();
        let restored = restored_member(self.observed);
        let has_leader = self.observed.etcd().is_some_and(|(_, etcd)| etcd.leader.is_some());
        let group = if has_leader || restored.is_some() {
            ConcurrencyGroup::Membership
        } else {
            ConcurrencyGroup::Unlimited
        };
        let mut nodes: Vec<&NodeSpec> = self.spec.with_role(Role::Etcd).collect();
        // All others join it.
        nodes.sort_by_key(|node| Some(&node.name) != restored);
        let nodes: Vec<_> =
            nodes.into_iter().map(|node| (node, self.certify_for_external_etcd(node))).collect();
        let mut members = Vec::new();
        for (node, certificate) in &nodes {
            let mut needed = self.preparation(&node.name);
            needed.extend(self.firewalls_of_members());
            needed.extend(after.iter().cloned());
            if entry == Entry::FirstMember {
                // The member with the key of etcd's authority signs all certificates, and executes
                // one step at a time: while it waits for the other members, it signs nothing.
                needed.extend(nodes.iter().filter_map(|(_, certificate)| certificate.clone()));
            } else {
                needed.extend(certificate.clone());
            }
            if restored.is_some() {
                needed.extend(members.first().cloned());
            }
            let member = Goal::Etcd(EtcdGoal::EtcdMember(self.builder.kube(node, entry)));
            let member = self.builder.add_in_group(group.clone(), &node.name, member, &needed);
            members.push(member);
        }
        members
    }

    /// Adds the steps with which a prepared node gets its certificate for an external etcd, and
    /// returns the last one.
    pub(crate) fn certify_for_external_etcd(&mut self, node: &NodeSpec) -> Option<StepId> {
        let prepared = self.preparation(&node.name);
        certify_for_external_etcd(&mut self.builder, &self.state, node, &prepared)
    }

    /// Returns the steps that open the firewalls of the reachable nodes with etcd. A new member has
    /// to reach all others.
    pub(crate) fn firewalls_of_members(&self) -> Vec<StepId> {
        let nodes = self.spec.etcd_members().map(|node| &node.name);
        let nodes = nodes.filter(|node| self.observed.why_unreachable(node).is_none());
        nodes.filter_map(|node| self.prepared.get(node)?.firewall.clone()).collect()
    }
}

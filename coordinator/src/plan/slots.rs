//! Slots of concurrency groups that are taken before a run starts.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::{NodeName, UnderWay};

use super::cluster_state::has_etcd_data;
use super::membership::votes;
use super::result::{SlotHolder, TakenSlot, Warning};
use super::{ConcurrencyGroup, DesiredSteps, NodeList, Observed, Step, Unlisted};

/// Returns the slots that unreachable nodes and running operations take. An unreachable node takes
/// one in every group in which it has a step, unless another node shows that its join is complete,
/// or the cluster does not exist yet.
pub(super) fn taken_slots(
    desired: &DesiredSteps,
    observed: &Observed,
    under_way: &BTreeMap<NodeName, UnderWay>,
) -> Vec<TakenSlot> {
    // Before a member of etcd has data, no run can have started a join.
    let initialised = observed.all_facts().any(has_etcd_data);
    let nodes = observed.node_list();
    let (mut taken, mut known) = (Vec::new(), BTreeSet::new());
    for step in desired.steps.iter().filter(|step| step.group != ConcurrencyGroup::Unlimited) {
        let node = &step.id.node;
        let by = if observed.why_unreachable(node).is_some() {
            if !initialised || is_over(step, observed, &nodes) {
                continue;
            }
            SlotHolder::UnreachableNode
        } else if under_way.get(node).is_some_and(|operation| operation.goal == step.id.goal) {
            SlotHolder::Operation
        } else {
            continue;
        };
        let slot = TakenSlot { group: step.group.clone(), node: node.clone(), by };
        if known.insert((&step.group, node)) {
            taken.push(slot);
        }
    }
    taken
}

fn is_over(step: &Step, observed: &Observed, nodes: &Result<NodeList<'_>, Unlisted>) -> bool {
    let node = &step.id.node;
    match step.group {
        // A change of a load balancer takes a second, and a busy disk only delays etcd.
        ConcurrencyGroup::Unlimited
        | ConcurrencyGroup::LoadBalancers
        | ConcurrencyGroup::EtcdDisks => true,
        ConcurrencyGroup::Membership => votes(node, observed),
        ConcurrencyGroup::WorkerJoins { .. } => nodes.as_ref().is_ok_and(|all| all.is_ready(node)),
    }
}

/// Returns a warning for each group that has pending steps and whose slots are all taken by
/// unreachable nodes.
pub(super) fn full_groups(taken: &[TakenSlot], pending: &[&Step]) -> Vec<Warning> {
    let groups: BTreeSet<&ConcurrencyGroup> = pending.iter().map(|step| &step.group).collect();
    let unreachable = |group: &ConcurrencyGroup| {
        let taken = taken
            .iter()
            .filter(|slot| slot.by == SlotHolder::UnreachableNode && slot.group == *group);
        taken.map(|slot| slot.node.clone()).collect::<Vec<_>>()
    };
    let warning = |group: &ConcurrencyGroup| match group {
        ConcurrencyGroup::Unlimited
        | ConcurrencyGroup::LoadBalancers
        | ConcurrencyGroup::EtcdDisks => None,
        ConcurrencyGroup::Membership => {
            unreachable(group).into_iter().next().map(|node| Warning::MembershipBlocked { node })
        }
        ConcurrencyGroup::WorkerJoins { width } => Some(unreachable(group))
            .filter(|nodes| nodes.len() >= *width)
            .map(|nodes| Warning::WorkerJoinsBlocked { nodes }),
    };
    groups.into_iter().filter_map(warning).collect()
}

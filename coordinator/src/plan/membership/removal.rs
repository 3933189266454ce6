//! Checks whether a member of etcd can be removed.

use quorate_proto::goal::{EtcdGoal, Kind, MemberRemoval};
use quorate_proto::{EtcdFacts, EtcdMember, Goal, GoalId};

use super::{MembershipPlan, view};
use crate::plan::quorum::{Change, Count, project};
use crate::plan::{Blocked, MemberAt, Observed, Step};

/// Projects the removal of a member; `None` if no removal is pending.
pub(super) fn plan_removal(
    pending: &[&Step],
    observed: &Observed,
) -> Result<Option<MembershipPlan>, Blocked> {
    let removal = pending.iter().find_map(|step| {
        let Goal::Etcd(EtcdGoal::EtcdMemberRemoved(removal)) = &step.goal else { return None };
        Some((step, removal))
    });
    let Some((step, removal)) = removal else { return Ok(None) };
    let etcd = view(observed).ok_or(Blocked::EtcdUnreachable)?;
    if !observed.has_etcd_leader() {
        return Err(Blocked::NoLeader);
    }
    let Some(member) = etcd.members.iter().find(|member| member.id == removal.id) else {
        return Ok(Some(MembershipPlan::default()));
    };
    if member.healthy && !removal.alive {
        let member = MemberAt::new(member, Some(&removal.node));
        return Err(Blocked::MemberAlive { member });
    }
    check_no_other_change(step, removal, &etcd, observed)?;
    let change = if member.is_joining() {
        Change::RemoveUnfinished
    } else {
        Change::Remove { healthy: member.healthy }
    };
    let before = Count::of(&etcd);
    let after = project(before, change)?;
    Ok(Some(MembershipPlan { before, after, first: Vec::new() }))
}

/// Rejects a removal while another member changes, or an unreachable control plane may be joining.
fn check_no_other_change(
    step: &Step,
    removal: &MemberRemoval,
    etcd: &EtcdFacts,
    observed: &Observed,
) -> Result<(), Blocked> {
    for peer in removal.on.cluster.etcd_members() {
        let votes =
            |member: &EtcdMember| !member.is_joining() && member.is_of(&peer.node, peer.address);
        if observed.why_unreachable(&peer.node).is_some() && !etcd.members.iter().any(votes) {
            return Err(Blocked::MayBeJoining { node: peer.node.clone() });
        }
    }
    for node in observed.nodes.keys() {
        let under_way = observed.facts(node).and_then(|facts| facts.under_way.as_ref());
        let Some(operation) = under_way.filter(|it| may_change_membership(&it.goal)) else {
            continue;
        };
        // This step itself is running, and the run follows it.
        if (node, &operation.goal) != (&step.id.node, &step.id.goal) {
            let (node, goal) = (node.clone(), operation.goal.clone());
            return Err(Blocked::MembershipChanging { node, goal });
        }
    }
    Ok(())
}

/// A goal of another version may change the membership as well.
fn may_change_membership(goal: &GoalId) -> bool {
    goal.kind().is_none_or(|kind| [Kind::EtcdMember, Kind::EtcdMemberRemoved].contains(&kind))
}

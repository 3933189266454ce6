//! Checks whether etcd's membership can change, and projects the result.

mod removal;

use quorate_proto::goal::{Entry, EtcdGoal, KubeNode, Peer};
use quorate_proto::{EtcdFacts, EtcdMember, Goal, NodeName, StepId};

use super::quorum::{Change, Count, project};
use super::{Blocked, DesiredSteps, MemberAt, Observed, Step};

/// The effect of the pending steps on the members of etcd.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct MembershipPlan {
    /// Members now; zero before the cluster is initialised.
    pub before: Count,
    /// Members after the pending steps.
    pub after: Count,
    /// Steps that all other joins wait for: incomplete joins, and members that must come back.
    pub first: Vec<StepId>,
}

/// Checks whether control planes can join etcd, as far as the facts of their nodes show.
pub(crate) fn check_joins(desired: &DesiredSteps, observed: &Observed) -> Result<(), Blocked> {
    let reachable = |step: &&Step| observed.facts(&step.id.node).is_some();
    let joined = |step: &&Step| member_of(step).is_some() && votes(&step.id.node, observed);
    let (satisfied, pending): (Vec<&Step>, Vec<&Step>) =
        desired.steps.iter().filter(reachable).partition(joined);
    plan_membership(&pending, &satisfied, observed).map(drop)
}

/// Checks whether the pending steps can change the membership. The result of a member's check is
/// newer than the observed list of members.
pub(super) fn plan_membership(
    pending: &[&Step],
    satisfied: &[&Step],
    observed: &Observed,
) -> Result<MembershipPlan, Blocked> {
    if let Some(plan) = removal::plan_removal(pending, observed)? {
        return Ok(plan);
    }
    let members = pending.iter().filter_map(|step| Some((&step.id, member_of(step)?)));
    let members: Vec<(&StepId, &KubeNode)> = members.collect();
    let view = view(observed).map(|facts| with_checks(facts, satisfied));
    check_members_known(pending, view.as_ref())?;
    let before = view.as_ref().map(Count::of).unwrap_or_default();
    let first = match (members.first(), &view) {
        (None, _) => Vec::new(),
        (Some(_), Some(facts)) => unfinished_first(&members, facts, observed)?,
        (Some(_), None) if satisfied.iter().any(|step| member_of(step).is_some()) => Vec::new(),
        (Some(_), None) => silent_first(&members, observed)?,
    };
    let is_new = |node: &KubeNode| {
        let known = |member: &EtcdMember| member.is_of(&node.node, node.address);
        !view.as_ref().is_some_and(|facts| facts.members.iter().any(known))
    };
    let new = members.iter().filter(|(_, node)| is_new(node)).count();
    if new > 0 && first.is_empty() && before.voters > 0 {
        project(before, Change::Add)?;
    }
    let learners = first.len().min(before.unfinished);
    let after = Count {
        voters: before.voters + new + learners,
        unhealthy: before.unhealthy.saturating_sub(first.len() - learners),
        unfinished: before.unfinished - learners,
    };
    Ok(MembershipPlan { before, after, first })
}

fn member_of(step: &Step) -> Option<&KubeNode> {
    let Goal::Etcd(EtcdGoal::EtcdMember(node)) = &step.goal else { return None };
    Some(node)
}

/// Applies checks that are newer than the list of members: a satisfied check means a healthy voter.
fn with_checks(mut facts: EtcdFacts, satisfied: &[&Step]) -> EtcdFacts {
    for node in satisfied.iter().filter_map(|step| member_of(step)) {
        let known = |member: &&mut EtcdMember| member.is_of(&node.node, node.address);
        if let Some(member) = facts.members.iter_mut().find(known) {
            member.name = node.node.to_string();
            (member.learner, member.healthy) = (false, true);
        }
    }
    facts
}

/// Rejects members that belong to no node of the specification.
fn check_members_known(pending: &[&Step], view: Option<&EtcdFacts>) -> Result<(), Blocked> {
    let planes = pending.iter().find_map(|step| {
        let Goal::Etcd(EtcdGoal::EtcdMember(node) | EtcdGoal::EtcdHealthy(node)) = &step.goal
        else {
            return None;
        };
        Some(node.cluster.etcd_members())
    });
    let (Some(planes), Some(facts)) = (planes, view) else { return Ok(()) };
    let known = |member: &&EtcdMember| {
        planes.iter().any(|Peer { node, address }| member.is_of(node, *address))
    };
    match facts.members.iter().find(|member| !known(member)) {
        Some(unknown) => Err(Blocked::UnknownMember { member: MemberAt::new(unknown, None) }),
        None => Ok(()),
    }
}

/// Returns the steps of members that are not healthy voters; all others wait for these. A member
/// without a step is an error.
fn unfinished_first(
    members: &[(&StepId, &KubeNode)],
    facts: &EtcdFacts,
    observed: &Observed,
) -> Result<Vec<StepId>, Blocked> {
    let step_of = |member: &EtcdMember| {
        let ours = |node: &KubeNode| member.is_of(&node.node, node.address);
        members.iter().find(|(_, node)| ours(node)).map(|(id, _)| (*id).clone())
    };
    let up = |member: &&EtcdMember| is_healthy_voter(member) || step_of(member).is_some();
    let voters = || facts.members.iter().filter(|member| !member.is_joining());
    if !observed.has_etcd_leader() && voters().filter(up).count() * 2 <= voters().count() {
        return Err(Blocked::NoLeader);
    }
    // A voter that comes back does not change the membership.
    let comes_back = |node: &KubeNode| voters().any(|it| it.is_of(&node.node, node.address));
    let changes = members.iter().any(|(_, node)| !comes_back(node));
    let mut first = Vec::new();
    for member in facts.members.iter().filter(|member| !is_healthy_voter(member)) {
        match step_of(member) {
            Some(step) => first.push(step),
            None if changes => return Err(refuse(member, members)),
            None => {}
        }
    }
    Ok(first)
}

/// Returns the steps of members that have data, if no member is reachable: after a reboot of all
/// control planes they come back without help, and others wait for them.
fn silent_first(
    members: &[(&StepId, &KubeNode)],
    observed: &Observed,
) -> Result<Vec<StepId>, Blocked> {
    let has_data = |node: &KubeNode| {
        observed.facts(&node.node).is_some_and(|facts| facts.kubernetes.etcd_data)
    };
    let back = members.iter().filter(|(_, node)| has_data(node)).map(|(id, _)| (*id).clone());
    let back: Vec<StepId> = back.collect();
    let founds =
        members.iter().any(|(_, node)| matches!(node.entry, Entry::Init | Entry::FirstMember));
    if back.is_empty() && !founds { Err(Blocked::EtcdUnreachable) } else { Ok(back) }
}

/// Whether another node reports the control plane as a healthy voter: its join is then complete.
pub(crate) fn votes(node: &NodeName, observed: &Observed) -> bool {
    let is_it = |member: &EtcdMember| member.name == node.as_str() && is_healthy_voter(member);
    view(observed).is_some_and(|facts| facts.members.iter().any(is_it))
}

/// Returns the error for a member whose node is unreachable.
fn refuse(member: &EtcdMember, members: &[(&StepId, &KubeNode)]) -> Blocked {
    let mut planes = members.iter().flat_map(|(_, node)| node.cluster.etcd_members());
    let peer = planes.find(|peer| member.is_of(&peer.node, peer.address));
    let unfinished = member.is_joining();
    let member = MemberAt::new(member, peer.map(|peer| &peer.node));
    if unfinished {
        Blocked::UnfinishedMember { member }
    } else {
        Blocked::UnhealthyVoter { member }
    }
}

/// Returns the observed members. During an election etcd reports no healthy member, so a voter
/// counts as healthy while it answers on its own node.
pub(crate) fn view(observed: &Observed) -> Option<EtcdFacts> {
    let mut facts = observed.etcd()?.1.clone();
    if facts.leader.is_none() {
        for member in &mut facts.members {
            let own = observed.nodes.keys().find(|node| node.as_str() == member.name);
            let answers = own
                .is_some_and(|node| observed.facts(node).is_some_and(|facts| facts.etcd.is_some()));
            member.healthy = answers && !member.learner;
        }
    }
    Some(facts)
}

fn is_healthy_voter(member: &EtcdMember) -> bool {
    !member.is_joining() && member.healthy
}

#[cfg(test)]
mod tests;

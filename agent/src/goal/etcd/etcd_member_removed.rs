//! Goal: etcd no longer has a member that a person removed.
//!
//! The plan has checked the quorum. The agent checks the membership again right before the change:
//! the member may have recovered, or another one may have failed.

use std::time::Duration;

use quorate_proto::goal::MemberRemoval;
use quorate_proto::{ActivityKind, Drift, EtcdFacts, EtcdMember, Finding};

use crate::etcd_data::client_url;
use crate::goal::{Work, wait};
use crate::host::{Host, HostError, MemberChange, Result};

/// After the removal of the leader, the others elect a new one within seconds.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn check(host: &dyn Host, removal: &MemberRemoval) -> Result<Finding> {
    let facts = host.etcd(&removal.on.cluster.etcd_client_urls()).await?;
    let Some(member) = facts.members.iter().find(|member| member.id == removal.id) else {
        let drift = Drift::new("etcd's leader", "none", "one");
        return Ok(Finding::from_drifts(facts.leader.is_none().then_some(drift)));
    };
    if let Err(HostError::Refused(why)) = permit(&facts, member, removal) {
        return Ok(Finding::Refused { why });
    }
    let what = format!("etcd member {} ({:x})", removal.node, removal.id);
    Ok(Finding::from_drifts([Drift::new(what, state(member), "removed")]))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, removal: &MemberRemoval) -> Result<()> {
    let MemberRemoval { on, node, id, .. } = removal;
    let facts = host.etcd(&on.cluster.etcd_client_urls()).await?;
    if let Some(member) = facts.members.iter().find(|member| member.id == *id) {
        permit(&facts, member, removal)?;
        let doing = format!("removing the etcd member {node} ({id:x})");
        work.progress.doing(ActivityKind::Own, doing);
        if let Some((leader, transfer)) = transfer(&facts, removal)
            && let Err(error) = host.change_etcd(&[leader], &transfer).await
        {
            tracing::debug!(%node, %error, "the member keeps the lead until it is removed");
            // The successor may have failed meanwhile.
            let facts = host.etcd(&on.cluster.etcd_client_urls()).await?;
            permit(&facts, member, removal)?;
        }
        host.change_etcd(&on.cluster.etcd_client_urls(), &MemberChange::Remove { id: *id }).await?;
    }
    let what = format!("the etcd member {node} is removed");
    wait::until(|| check(host, removal), host, work, &what, TIMEOUT).await
}

/// Returns the client URL of the member and its successor, if it leads. During an election no API
/// server answers, and the next plan would take the other control planes for down.
fn transfer(facts: &EtcdFacts, removal: &MemberRemoval) -> Option<(String, MemberChange)> {
    facts.leader.filter(|leader| *leader == removal.id)?;
    let successor = facts.voters().find(|voter| voter.healthy && voter.id != removal.id)?;
    Some((client_url(&removal.peer_url)?, MemberChange::Lead { id: successor.id }))
}

/// Checks that a member may be removed.
///
/// # Errors
/// `NotYet` if the reason may disappear without a person, and `Refused` otherwise.
fn permit(facts: &EtcdFacts, member: &EtcdMember, removal: &MemberRemoval) -> Result<()> {
    let MemberRemoval { on, node, id, peer_url, alive } = removal;
    let refuse = |why: String| Err(HostError::Refused(why));
    if !member.peer_urls.contains(peer_url) {
        return refuse(format!(
            "the etcd member {id:x} is now at {}, and the plan had it at {peer_url}: check \
             `quorate status`, then run the same command again",
            member.peer_urls.join(", ")
        ));
    }
    if member.peer_urls.contains(&EtcdMember::peer_url(on.address)) {
        return refuse(format!(
            "the etcd member {id:x} belongs to {}, which cannot remove itself",
            on.node
        ));
    }
    if member.healthy && !alive {
        return refuse(format!(
            "the etcd member {node} ({id:x}) is healthy, so its machine is running. To keep it, \
             add {node} to cluster.yaml again; to remove it nevertheless, run `quorate node remove \
             {node} --alive`"
        ));
    }
    if facts.leader.is_none() {
        let why = "etcd has no leader, so its membership cannot change";
        return Err(HostError::NotYet(why.to_owned()));
    }
    let others = || facts.members.iter().filter(|other| other.id != *id);
    let joining = others().find(|other| other.is_joining());
    if let Some(other) = joining.filter(|_| !member.is_joining()) {
        return refuse(format!(
            "the etcd member {:x} at {} has not finished joining: finish its join with `quorate \
             apply`, or remove that member first",
            other.id,
            other.peer_urls.join(", ")
        ));
    }
    let voters = others().filter(|other| !other.learner);
    let (all, healthy) = (voters.clone().count(), voters.filter(|voter| voter.healthy).count());
    if all == 0 {
        return refuse(format!(
            "{node} is the last voter of etcd: the cluster would be lost without it"
        ));
    }
    if member.healthy && !member.is_joining() && healthy < all {
        return refuse(format!(
            "{node} is healthy, and another voter is not: remove or restart the unhealthy one \
             first"
        ));
    }
    let quorum = all / 2 + 1;
    if healthy < quorum {
        return refuse(format!(
            "without {node}, {healthy} of {all} etcd voters would be healthy, and the quorum is \
             {quorum}: start another member first"
        ));
    }
    Ok(())
}

fn state(member: &EtcdMember) -> &'static str {
    match (member.name.is_empty(), member.learner, member.healthy) {
        (true, _, _) => "added and never started",
        (false, true, _) => "a learner",
        (false, false, true) => "a healthy voter",
        (false, false, false) => "a voter that is not healthy",
    }
}

#[cfg(test)]
mod tests;

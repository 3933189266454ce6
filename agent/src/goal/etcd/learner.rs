//! Adds a member to etcd as a learner, and promotes it.

use std::net::IpAddr;
use std::time::Duration;

use quorate_proto::{ActivityKind, Drift, EtcdFacts, EtcdMember, Finding, NodeName};

use crate::goal::{Work, wait};
use crate::host::{Host, HostError, MemberChange, Result};

/// etcd accepts a new member only when all others have been connected for 5 s.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the member at an address.
pub(super) fn at(facts: &EtcdFacts, address: IpAddr) -> Option<&EtcdMember> {
    let url = EtcdMember::peer_url(address);
    facts.members.iter().find(|member| member.peer_urls.contains(&url))
}

/// Adds the learner unless etcd lists it, and returns `--initial-cluster` for its first start.
///
/// # Errors
/// Also if etcd lists it as a voter: it would vote without its data.
pub(super) async fn add(
    host: &dyn Host,
    work: &Work<'_>,
    name: &NodeName,
    address: IpAddr,
    peers: &[String],
) -> Result<String> {
    let peer_url = EtcdMember::peer_url(address);
    work.progress.doing(ActivityKind::Own, format!("adding the etcd member {peer_url}"));
    let added = async || {
        if at(&host.etcd_at(peers).await?, address).is_some() {
            return Ok(Finding::Satisfied);
        }
        host.change_etcd(peers, &MemberChange::Add { peer_url: peer_url.clone() }).await?;
        Ok(Finding::Drifted(vec![Drift::new("etcd member", "added", "listed")]))
    };
    wait::until(added, host, work, &format!("etcd lists the member {name}"), TIMEOUT).await?;
    let facts = host.etcd_at(peers).await?;
    let own = at(&facts, address)
        .ok_or_else(|| HostError::NotYet(format!("not all etcd members list {name} yet")))?;
    if !own.is_joining() {
        return Err(HostError::Refused(format!("{name} {}", lost_data(own))));
    }
    let members = facts.members.iter().flat_map(|member| {
        let name = if member.id == own.id { name.as_str() } else { &member.name };
        member.peer_urls.iter().map(move |url| format!("{name}={url}"))
    });
    Ok(Vec::from_iter(members).join(","))
}

/// Returns whether the member at an address answers, and follows a leader.
pub(super) async fn serves(host: &dyn Host, address: IpAddr) -> bool {
    host.etcd_database(&EtcdMember::client_url(address)).await.is_ok_and(|it| it.has_leader)
}

/// Promotes the learner at an address once it serves. etcd would also promote one that has caught
/// up and stopped, and a cluster of two would lose its quorum by that.
pub(super) async fn promote(host: &dyn Host, address: IpAddr, peers: &[String]) -> Result<Finding> {
    let facts = host.etcd_at(peers).await?;
    let Some(own) = at(&facts, address) else {
        let why = "the etcd member was removed while it joined: run `quorate plan`".to_owned();
        return Ok(Finding::Refused { why });
    };
    if !own.learner {
        return Ok(Finding::Satisfied);
    }
    if !serves(host, address).await {
        return Ok(Finding::Drifted(vec![Drift::new("etcd member", "starting", "serving")]));
    }
    host.change_etcd(peers, &MemberChange::Promote { id: own.id }).await?;
    Ok(Finding::Satisfied)
}

/// Returns the reason why a voter without data cannot start, to follow the name of its node.
pub(super) fn lost_data(EtcdMember { id, name, .. }: &EtcdMember) -> String {
    format!(
        "is the etcd member {name} ({id:x}) according to the other members, yet has lost its data: \
         mount its disk if it has one for etcd; otherwise {}",
        replacement(name)
    )
}

/// Returns the commands that give a node a new member.
pub(super) fn replacement(node: &str) -> String {
    format!("run `quorate node rejoin {node}`, which moves its data aside and joins it again")
}

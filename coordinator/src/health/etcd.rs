//! Decides whether etcd has a leader and which members are healthy, from the reports of all.

use quorate_proto::{EtcdFacts, EtcdMember, NodeName};

use super::{Fault, NodeFault};
use crate::plan::Observed;
use crate::spec::ClusterSpec;

/// Returns the most complete report and its node, corrected by what the other nodes show.
///
/// It names a leader only if that can have a quorum. A member is healthy if most members with a
/// leader find it so, because one that is cut off finds all others unhealthy.
pub(crate) fn judged(observed: &Observed) -> Option<(NodeName, EtcdFacts)> {
    let (node, reported) = observed.etcd()?;
    let mut etcd = reported.clone();
    etcd.leader = etcd.leader.filter(|_| observed.has_etcd_leader());
    for member in &mut etcd.members {
        let votes = votes(member, reported, observed);
        if !votes.is_empty() {
            member.healthy = votes.iter().filter(|healthy| **healthy).count() * 2 > votes.len();
        }
    }
    Some((node.clone(), etcd))
}

/// Returns whether a member is healthy, by each report of its cluster that names a leader.
fn votes(member: &EtcdMember, etcd: &EtcdFacts, observed: &Observed) -> Vec<bool> {
    let reports = observed.all_facts().filter_map(|facts| facts.etcd.as_ref());
    reports
        .filter(|report| report.leader.is_some() && report.cluster_id == etcd.cluster_id)
        .filter_map(|report| report.members.iter().find(|listed| listed.id == member.id))
        .map(|listed| listed.healthy)
        .collect()
}

/// Returns the faults of a report that [`judged`] has corrected.
pub(super) fn faults(
    spec: &ClusterSpec,
    observed: &Observed,
    etcd: Option<&EtcdFacts>,
) -> Vec<Fault> {
    let databases =
        observed.all_facts().filter_map(|facts| facts.kubernetes.etcd_database.as_ref());
    let alarm = databases.flat_map(|database| &database.alarms).next();
    let mut faults = Vec::from_iter(alarm.cloned().map(Fault::Alarm));
    match etcd {
        None => faults.push(Fault::EtcdUnreachable),
        Some(etcd) if etcd.leader.is_none() => faults.push(Fault::NoLeader),
        Some(etcd) => faults.extend(of_members(spec, observed, etcd)),
    }
    faults
}

fn of_members(spec: &ClusterSpec, observed: &Observed, etcd: &EtcdFacts) -> Vec<Fault> {
    let mut faults = Vec::new();
    for node in spec.etcd_members() {
        let fault = match etcd.members.iter().find(|member| member.is_of(&node.name, node.address))
        {
            None => NodeFault::MemberMissing,
            Some(member) if member.is_joining() => continue,
            Some(member) if !member.healthy => NodeFault::MemberUnhealthy,
            Some(member) if votes(member, etcd, observed).contains(&false) => {
                NodeFault::MemberDisputed
            }
            Some(_) => continue,
        };
        faults.push(Fault::Node { node: node.name.clone(), role: node.main_role(), fault });
    }
    for member in &etcd.members {
        if member.is_joining() {
            faults.push(Fault::MemberJoining(member.label().to_owned()));
        } else if !spec.etcd_members().any(|node| member.is_of(&node.name, node.address)) {
            faults.push(Fault::MemberUnknown(member.label().to_owned()));
        }
    }
    faults
}

//! etcd: its members, alarms, disks and backups.

use quorate_proto::diagnosis::{Cause, EtcdEvidence};
use quorate_proto::{EtcdDatabase, EtcdFacts, Facts};

use crate::doctor::Cluster;
use crate::doctor::symptom::Confidence::{High, Low, Medium};
use crate::doctor::symptom::{Part, Symptom};
use crate::spec::NodeSpec;

pub(super) fn add(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    if !cluster.spec.manages_etcd() {
        return;
    }
    let view = cluster.health.etcd.as_ref().map(|(_, etcd)| etcd);
    if let Some(etcd) = view {
        members(cluster, etcd, found);
    }
    // Members whose machines run, and whose agents are silent, may well have a leader.
    let is_silent = |node: &NodeSpec| {
        found.iter().any(|it| it.part == Part::Agent && it.node.as_ref() == Some(&node.name))
            && cluster.observed.facts(&node.name).is_none()
    };
    let is_unknown = cluster.spec.etcd_members().all(is_silent);
    if !cluster.observed.has_etcd_leader() && !cluster.is_serving() && !is_unknown {
        let evidence = if view.is_some() { "no member reports one" } else { "no member answers" };
        found.push(Symptom::new(Cause::QuorumLost, Part::Etcd, Low, evidence));
    }
    found.extend(cluster.reachable().filter_map(|(node, facts)| alarm(cluster, node, facts)));
    for (node, etcd) in cluster.examined().filter_map(|(node, it)| Some((node, it.etcd.as_ref()?)))
    {
        if let Some(ms) = etcd.fsync_now_ms.filter(|ms| *ms >= EtcdEvidence::SLOW_MS) {
            let evidence = format!("a write takes {ms} ms now, and should take less than 10");
            found.push(
                Symptom::new(Cause::EtcdDiskSlow, Part::Etcd, Medium, evidence).on(&node.name),
            );
        }
    }
    for (node, facts) in cluster.reachable().filter(|_| cluster.spec.backups.is_some()) {
        let problem = facts.kubernetes.backup.as_ref().and_then(|it| it.problem(cluster.now_s));
        let symptom =
            |why| Symptom::new(Cause::BackupFails, Part::Backups, Medium, format!("it {why}"));
        found.extend(problem.map(|why| symptom(why).on(&node.name)));
    }
}

/// Both the evidence and the facts report an alarm, and a busy node may deliver only one of them in
/// time. Without the alarm, the members would seem unhealthy for no reason.
fn alarm(cluster: Cluster<'_>, node: &NodeSpec, facts: &Facts) -> Option<Symptom> {
    let name = &node.name;
    let examined = cluster.gathered.evidence.get(name).and_then(|it| it.etcd.as_ref());
    let in_facts = facts.kubernetes.etcd_database.as_ref().and_then(|it| it.alarms.first());
    let alarm = examined.and_then(|it| it.alarm.as_ref()).or(in_facts)?;
    let sizes = examined
        .map(|it| format!(", with {} of {} MiB", it.database_bytes >> 20, it.quota_bytes >> 20));
    let evidence = format!("{name}: alarm {alarm}{}", sizes.unwrap_or_default());
    let cause = if alarm == EtcdDatabase::NOSPACE { Cause::EtcdFull } else { Cause::EtcdCorrupt };
    Some(Symptom::new(cause, Part::Etcd, High, evidence))
}

fn members(cluster: Cluster<'_>, etcd: &EtcdFacts, found: &mut Vec<Symptom>) {
    for member in &etcd.members {
        let node = cluster.spec.etcd_members().find(|node| member.is_of(&node.name, node.address));
        let what = format!("member {:x} at {}", member.id, member.peer_urls.join(" "));
        let symptom = |cause, confidence| Symptom::new(cause, Part::Etcd, confidence, &what);
        found.extend(match node {
            _ if member.is_joining() && cluster.is_changing() => None,
            // It has no effects, as it does not vote.
            _ if member.is_joining() => {
                Some(Symptom { part: Part::Agent, ..symptom(Cause::LearnerLeft, High) })
            }
            None => Some(symptom(Cause::MemberUnknown, High).about(member.label())),
            Some(node) if cluster.has_healthy_member(node) || etcd.leader.is_none() => None,
            Some(node) => Some(symptom(Cause::MemberUnhealthy, Low).on(&node.name)),
        });
    }
    let with_data = cluster.reachable().filter(|(_, facts)| facts.kubernetes.etcd_data);
    for (node, _) in with_data.filter(|(node, _)| cluster.spec.has_member(&node.name)) {
        if !etcd.members.iter().any(|member| member.is_of(&node.name, node.address)) {
            let evidence = "it has data, but the other members do not list it";
            found.push(
                Symptom::new(Cause::MemberRemoved, Part::Etcd, High, evidence).on(&node.name),
            );
        }
    }
}

//! The members of etcd, as one of them reports them.

use quorate_proto::{EtcdFacts, EtcdMember, NodeName};
use serde::Serialize;

use super::names;
use crate::health::quorum_may_return;
use crate::plan::wrong_data::{WrongData, agreement};
use crate::plan::{Count, Observed};
use crate::procedure::unfinished_restore;
use crate::spec::ClusterSpec;

/// The members of etcd, and the failures that they tolerate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct EtcdStatus {
    /// The node whose member reported this.
    pub seen_from: NodeName,
    /// The name of the leader; `None` if there is none, so that writes fail.
    pub leader: Option<String>,
    pub count: Count,
    /// How many more voters can fail before writes stop.
    pub tolerance: usize,
    pub members: Vec<MemberStatus>,
}

/// The state of a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MemberStatus {
    /// In hexadecimal, as in etcdctl.
    pub id: String,
    /// Empty before its first start.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub state: MemberState,
    pub leader: bool,
    pub healthy: bool,
    /// The control plane of the specification to which it belongs.
    pub node: Option<NodeName>,
}

/// The state of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemberState {
    /// Added and never started.
    Unstarted,
    /// A member without a vote.
    Learner,
    Voter,
}

/// Returns what lets etcd accept writes again; `None` if it does, or `quorate apply` brings it back.
pub(crate) fn repair(spec: &ClusterSpec, observed: &Observed) -> Option<String> {
    if let Some(command) = unfinished_restore(observed) {
        return Some(format!("run `{command}`, which completes the restore"));
    }
    if let Some(wrong) = WrongData::of(spec, observed) {
        return Some(wrong.remedy);
    }
    if !observed.has_etcd_leader() {
        return without_quorum(spec, observed);
    }
    let mut databases = observed.all_facts().filter_map(|it| it.kubernetes.etcd_database.as_ref());
    let database = databases.find(|it| !it.alarms.is_empty())?;
    Some(if database.is_full() {
        "run `quorate etcd defrag`, since etcd has reached its quota and rejects writes".to_owned()
    } else {
        "follow docs/runbooks/etcd-damaged.md, since etcd has the alarm CORRUPT".to_owned()
    })
}

fn without_quorum(spec: &ClusterSpec, observed: &Observed) -> Option<String> {
    const RESTORE: &str = "run `quorate restore --from-survivor`";
    const RUNBOOK: &str = "see docs/runbooks/quorum-lost.md";
    let members = || spec.etcd_members().map(|node| &node.name);
    let has_data = |it: &&NodeName| observed.facts(it).is_some_and(|it| it.kubernetes.etcd_data);
    let survivors = members().filter(has_data).count();
    let lost = Vec::from_iter(members().filter(|node| observed.why_unreachable(node).is_some()));
    let voters = observed.etcd().map(|(_, etcd)| etcd.voters().count());
    if survivors == 0 {
        return None;
    }
    let may_return = quorum_may_return(observed);
    if survivors * 2 > voters.unwrap_or_else(|| members().count()) {
        // After a restart without a quorum, a member does not say how many there are.
        let may_be_few = voters.is_none() && survivors <= 2 && lost.is_empty();
        return may_be_few.then(|| {
            if may_return {
                return format!(
                    "wait for the members of etcd; if none answers in ten minutes, {RUNBOOK}"
                );
            }
            format!(
                "no member of etcd answers: if most members are permanently lost, {RESTORE}; \
                 otherwise run `quorate apply`"
            )
        });
    }
    if lost.is_empty() {
        return voters.map(|_| {
            format!("{RESTORE}, since too few members in cluster.yaml have data for a quorum")
        });
    }
    let start = format!("start the machines of {}, since etcd has no quorum", names(lost));
    Some(if may_return {
        format!("{start}; if that is impossible, {RUNBOOK}")
    } else {
        format!(
            "{start}; if they are permanently lost, remove them from cluster.yaml and {RESTORE}"
        )
    })
}

impl EtcdStatus {
    /// Derives the status from the judged report; `None` if no member is reachable.
    pub(super) fn of(
        spec: &ClusterSpec,
        observed: &Observed,
        judged: Option<&(NodeName, EtcdFacts)>,
    ) -> Option<Self> {
        let judged = judged.map(|(node, etcd)| (node, etcd));
        let (seen_from, facts) = judged.or_else(|| agreement(spec, observed))?;
        let count = Count::of(facts);
        let member = |member: &EtcdMember| {
            let node = spec.etcd_members().find(|node| member.is_of(&node.name, node.address));
            MemberStatus {
                id: format!("{:x}", member.id),
                name: member.name.clone(),
                peer_urls: member.peer_urls.clone(),
                state: state(member),
                leader: facts.leader == Some(member.id),
                healthy: member.healthy,
                node: node.map(|node| node.name.clone()),
            }
        };
        let members: Vec<MemberStatus> = facts.members.iter().map(member).collect();
        let leader = members.iter().find(|member| member.leader);
        Some(Self {
            seen_from: seen_from.clone(),
            leader: leader.map(|member| member.name.clone()),
            count,
            tolerance: count.tolerance(),
            members,
        })
    }

    /// Returns the member of a control plane.
    pub(super) fn member(&self, node: &NodeName) -> Option<&MemberStatus> {
        self.members.iter().find(|member| member.node.as_ref() == Some(node))
    }
}

impl MemberStatus {
    /// Returns the name of its node, its own name, or its address.
    pub fn label(&self) -> &str {
        let known = self.node.as_ref().map(NodeName::as_str);
        let name = Some(self.name.as_str()).filter(|name| !name.is_empty());
        let url = || self.peer_urls.first().map(String::as_str);
        known.or(name).or_else(url).unwrap_or("unnamed member")
    }
}

fn state(member: &EtcdMember) -> MemberState {
    if !member.is_joining() {
        MemberState::Voter
    } else if member.name.is_empty() {
        MemberState::Unstarted
    } else {
        MemberState::Learner
    }
}

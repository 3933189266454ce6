//! The simulated etcd: its members, their health, and their joins.

use quorate_proto::goal::{Entry, Kind};
use quorate_proto::{EtcdFacts, EtcdMember, NodeName};

use super::node::Machinery;
use super::settings::BROKEN;
use super::world::SimCluster;

#[derive(Debug, Clone, Default)]
pub(super) struct Etcd {
    pub members: Vec<Member>,
    /// Number of events until the current election ends.
    pub electing: usize,
}

/// A member of etcd. It remains a member if its node is lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Member {
    pub id: u64,
    pub node: NodeName,
    /// Whether it has run once. Before that it has no name.
    pub started: bool,
    pub learner: bool,
}

/// Why a member cannot join now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// The reason may disappear without action.
    NotYet,
    /// A person has to decide.
    Refused,
}

impl Etcd {
    pub(super) fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| !member.learner)
    }

    pub(super) fn member(&self, node: &NodeName) -> Option<&Member> {
        self.members.iter().find(|member| member.node == *node)
    }

    pub(super) fn is_voter(&self, node: &NodeName) -> bool {
        self.member(node).is_some_and(|member| !member.learner)
    }

    fn add(&mut self, node: &NodeName, learner: bool) {
        let id = self.members.iter().map(|member| member.id).max().unwrap_or_default() + 1;
        let node = node.clone();
        self.members.push(Member { id, node, started: !learner, learner });
    }
}

impl SimCluster {
    /// Returns whether the node's etcd answers in time, and the other members reach it.
    pub(super) fn is_healthy(&self, node: &NodeName) -> bool {
        self.runs_etcd(node) && self.nodes.get(node).is_some_and(|node| !node.isolated)
    }

    fn runs_etcd(&self, node: &NodeName) -> bool {
        self.nodes.get(node).is_some_and(|node| {
            node.etcd_pod
                && !node.etcd_slow
                && node.machinery == Machinery::Running
                && node.etcd_back <= self.clock
                && node.applied.get(&Kind::EtcdMember) != Some(&BROKEN)
        })
    }

    /// Returns whether a majority of the voters is healthy, and no election is running.
    pub(super) fn has_leader(&self) -> bool {
        let healthy = self.etcd.voters().filter(|member| self.is_healthy(&member.node)).count();
        self.etcd.electing == 0 && healthy * 2 > self.etcd.voters().count()
    }

    /// Returns the members as the node's own member reports them; `None` if there is none or it
    /// does not answer. Learners do not answer.
    pub(super) fn etcd_facts(&self, node: &NodeName) -> Option<EtcdFacts> {
        if !self.etcd.is_voter(node) || !self.runs_etcd(node) {
            return None;
        }
        let cut_off = self.node(node).isolated && self.etcd.members.len() > 1;
        let leads = |member: &&Member| self.is_healthy(&member.node);
        let leader = self.etcd.voters().filter(leads).min_by_key(|it| &it.node).map(|it| it.id);
        let leader = leader.filter(|_| !cut_off && self.has_leader());
        let member = |member: &Member| EtcdMember {
            id: member.id,
            name: if member.started { member.node.to_string() } else { String::new() },
            peer_urls: vec![self.peer_url(&member.node)],
            learner: member.learner,
            healthy: leader.is_some() && member.started && self.is_healthy(&member.node),
        };
        let members = self.etcd.members.iter().map(member).collect();
        let revision = if self.initialised_as.is_some() { 2 } else { 1 };
        Some(EtcdFacts { cluster_id: 1, leader, revision, database_bytes: 0, members })
    }

    /// Returns whether the node sees its own member as a healthy voter.
    pub(super) fn is_member(&self, node: &NodeName) -> bool {
        self.etcd.is_voter(node) && self.is_healthy(node) && self.has_leader()
    }

    fn peer_url(&self, node: &NodeName) -> String {
        self.node(node).address.map(EtcdMember::peer_url).unwrap_or_default()
    }

    /// Checks again right before the membership changes, as the agent does.
    pub(super) fn last_look(&self, node: &NodeName, entry: Entry) -> Result<(), Obstacle> {
        if !self.rules.last_look {
            return Ok(());
        }
        let reached = |peer: &NodeName| {
            self.etcd.is_voter(peer) && self.is_healthy(peer) && !self.node(node).isolated
        };
        let answer = self.members().any(|peer| peer != node && reached(peer));
        if entry == Entry::Init {
            // If another member answers, or data of an earlier member exists, this would be a
            // second cluster.
            let data = self.node(node).etcd_data;
            return if answer || data { Err(Obstacle::Refused) } else { Ok(()) };
        }
        let known = self.etcd.member(node);
        if known.is_none() && self.node(node).etcd_data {
            return Err(Obstacle::Refused);
        }
        let others = || self.etcd.members.iter().filter(|member| member.node != *node);
        let sound = others().all(|it| it.started && !it.learner && self.is_healthy(&it.node));
        let (healthy, after) = (others().count(), others().count() + 1);
        let keeps_quorum = after <= 2 || healthy * 2 > after;
        if answer && self.has_leader() && sound && keeps_quorum {
            Ok(())
        } else {
            Err(Obstacle::NotYet)
        }
    }

    /// Adds a member, which has not started yet.
    pub(super) fn add_learner(&mut self, node: &NodeName) {
        if let Some(other) = self.etcd.members.iter().find(|it| it.learner && it.node != *node) {
            let other = other.node.clone();
            self.violations.push(format!("{node} joins etcd while {other} has not finished"));
        }
        if self.etcd.member(node).is_none() {
            self.projected(node);
            self.etcd.add(node, true);
        }
    }

    /// Counts the voters at the moment of the change. The new member may never start.
    fn projected(&mut self, node: &NodeName) {
        let before = self.etcd.voters().count();
        let healthy = self.etcd.voters().filter(|member| self.is_healthy(&member.node)).count();
        let keeps_quorum = if before > 1 { healthy * 2 > before + 1 } else { healthy == before };
        if !keeps_quorum {
            let after = before + 1;
            self.violations.push(format!(
                "{node} joins although {healthy} of {after} voters would remain: less than a quorum"
            ));
        }
    }

    /// Starts the member, which then has a name.
    pub(super) fn start_member(&mut self, node: &NodeName, revision: u8) {
        if let Some(member) = self.etcd.members.iter_mut().find(|member| member.node == *node) {
            member.started = true;
            self.store_data(node, revision);
        }
    }

    /// Makes a running learner a voter.
    pub(super) fn promote(&mut self, node: &NodeName) {
        let runs = self.is_healthy(node) && self.has_leader();
        let member = self.etcd.members.iter_mut().find(|member| member.node == *node);
        if let Some(member) = member.filter(|member| runs && member.started) {
            member.learner = false;
        }
    }

    /// Initialises a cluster with one member, unless the node already has data.
    pub(super) fn initialise(&mut self, node: &NodeName, revision: u8) {
        if self.node(node).etcd_data {
            return;
        }
        self.initialisations += 1;
        if self.initialisations > 1 {
            self.violations.push(format!("{node} initialised a second cluster"));
        }
        self.initialised_as = Some(self.spec.clone());
        self.etcd.add(node, false);
        self.store_data(node, revision);
    }

    /// Starts one of the first members of an external etcd, which know each other from the start.
    pub(super) fn start_first_member(&mut self, node: &NodeName, revision: u8) {
        if self.etcd.members.is_empty() {
            let members: Vec<NodeName> = self.members().cloned().collect();
            members.iter().for_each(|member| self.etcd.add(member, false));
        }
        if self.etcd.is_voter(node) {
            self.store_data(node, revision);
        }
    }

    fn store_data(&mut self, node: &NodeName, revision: u8) {
        let node = self.node_mut(node);
        (node.etcd_pod, node.etcd_data) = (true, true);
        node.applied.insert(Kind::EtcdMember, revision);
    }
}

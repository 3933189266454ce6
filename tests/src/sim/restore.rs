//! Permanent losses of machines, and the restore of etcd from a member that is left.

use quorate_proto::goal::{EtcdGoal, Kind};
use quorate_proto::{
    EtcdDatabase, Goal, KubernetesFacts, NodeName, Restore, RestoreRecord, RestoreStage, Servers,
    Version,
};

use super::etcd::Member;
use super::random::Random;
use super::settings::{revision, version};
use super::world::SimCluster;

const ETCD: Version = Version { major: 3, minor: 6, patch: 8 };

/// A restore on one node, with the revisions of the servers that it has stopped.
#[derive(Debug, Clone)]
pub(super) struct Stopped {
    restore: Restore,
    etcd: Option<u8>,
    api_server: Option<u8>,
}

impl SimCluster {
    /// Destroys a machine with its operation and its servers.
    pub fn lose(&mut self, name: &NodeName) {
        self.destroy(name);
        self.delete_manifests(name);
        let node = self.node_mut(name);
        (node.operation, node.orphan) = (None, None);
    }

    /// Deletes the manifests of API server, controller manager and scheduler.
    pub fn delete_manifests(&mut self, name: &NodeName) {
        self.node_mut(name).applied.remove(&Kind::StaticPods);
        self.node_mut(name).unproven.remove(&Kind::StaticPods);
    }

    /// Lets all operations and restarts end, as while a person reads a message.
    pub fn wait_for_nodes(&mut self, random: &mut Random) {
        while self.advance_nodes(random) {}
        self.network.orders.clear();
        self.clock += 100;
    }

    /// Returns the revisions of the member and the API server of a node.
    pub fn servers_of(&self, name: &NodeName) -> [Option<u8>; 2] {
        [Kind::EtcdMember, Kind::StaticPods].map(|it| self.node(name).applied.get(&it).copied())
    }

    pub(super) fn describe_restore(&self, name: &NodeName, facts: &mut KubernetesFacts) {
        let node = self.node(name);
        let stage = if node.etcd_data { RestoreStage::Restored } else { RestoreStage::Stopped };
        let stopped = node.stopped.as_ref();
        facts.restore =
            stopped.map(|it| RestoreRecord { restore: it.restore.clone(), stage, backup: None });
        facts.etcd_commit = (node.etcd_data && !self.has_leader()).then_some(1);
        let [etcd, api_server] =
            stopped.map_or_else(|| self.servers_of(name), |it| [it.etcd, it.api_server]);
        facts.servers = etcd.or(api_server).map(|_| Servers {
            api_server: api_server.map(version),
            encryption: 0,
            etcd: etcd.map(|_| ETCD),
            quota_bytes: EtcdDatabase::DEFAULT_QUOTA,
        });
    }

    /// Checks a goal of a restore; `None` for other goals.
    pub(super) fn is_restored(&self, name: &NodeName, goal: &Goal) -> Option<bool> {
        let (node, stopped) = (self.node(name), self.node(name).stopped.as_ref());
        Some(match (goal.kind(), stopped) {
            (Kind::EtcdStopped | Kind::EtcdRestored | Kind::ServersResumed, None)
            | (Kind::RestoreEnded, Some(_)) => false,
            (Kind::EtcdStopped | Kind::RestoreEnded, _) => true,
            (Kind::EtcdRestored, _) => node.etcd_data,
            (Kind::ServersResumed, Some(it)) => {
                (it.etcd.is_none() || self.is_member(name))
                    && (it.api_server.is_none() || self.serves(name))
            }
            _ => return None,
        })
    }

    /// Applies the effect that a goal has during a restore.
    pub(super) fn restore(&mut self, name: &NodeName, goal: &Goal) {
        match (goal, self.node(name).stopped.clone()) {
            (Goal::Etcd(EtcdGoal::EtcdStopped(restore)), None) => {
                let [etcd, api_server] = self.servers_of(name);
                self.delete_manifests(name);
                let node = self.node_mut(name);
                node.applied.remove(&Kind::EtcdMember);
                node.unproven.remove(&Kind::EtcdMember);
                (node.etcd_pod, node.etcd_data) = (false, false);
                node.stopped = Some(Stopped { restore: restore.clone(), etcd, api_server });
            }
            (Goal::Etcd(EtcdGoal::EtcdRestored(_)), Some(_)) => {
                let mut specified = self.spec.nodes.iter().map(|node| &node.name);
                if let Some(other) = specified.find(|it| self.runs_api_server(it)) {
                    self.violations.push(format!("{other} serves former data after a restore"));
                }
                let node = name.clone();
                self.etcd.members = vec![Member { id: 1, node, started: true, learner: false }];
                self.node_mut(name).etcd_data = true;
            }
            (Goal::Etcd(EtcdGoal::ServersResumed(_)), Some(Stopped { etcd, api_server, .. })) => {
                if let Some(revision) = etcd {
                    self.add_learner(name);
                    self.start_member(name, revision);
                    self.promote(name);
                }
                self.node_mut(name).applied.extend(api_server.map(|it| (Kind::StaticPods, it)));
            }
            (Goal::Etcd(EtcdGoal::EtcdMember(_)), Some(it))
                if it.restore.node == *name && !self.node(name).etcd_pod =>
            {
                self.start_member(name, revision(goal));
            }
            (Goal::Etcd(EtcdGoal::RestoreEnded), _) => self.node_mut(name).stopped = None,
            _ => {}
        }
    }
}

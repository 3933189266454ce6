//! Checks after every event that no rule is violated.

use std::collections::BTreeSet;

use quorate::procedure::Procedure;
use quorate::spec::{NodeSpec, Role};
use quorate_proto::goal::{Entry, EtcdGoal, Kind, KubeadmGoal};
use quorate_proto::{Goal, NodeName};

use super::settings::version;
use super::world::SimCluster;

/// Members, data and authorities that must not disappear.
#[derive(Debug, Clone, Default)]
pub(super) struct Baseline {
    members: Vec<u64>,
    data: usize,
    authorities: usize,
}

impl SimCluster {
    /// Checks the cluster. Violations that are only visible during a change, such as a second
    /// `kubeadm init` or a lost quorum, are recorded by that change.
    pub(super) fn inspect(&mut self) {
        self.inspect_concurrency();
        self.inspect_losses();
        self.inspect_versions();
    }

    /// Checks that a run sends an operation only after it has claimed its node and all servers, and
    /// an interruption only after it has claimed all nodes.
    pub(super) fn inspect_claims(
        &mut self,
        claimed: &BTreeSet<NodeName>,
        on: &NodeName,
        goal: &Goal,
    ) {
        let is_needed = |node: &&NodeSpec| {
            node.name == *on
                || node.main_role() != Role::Worker
                || goal.kind() == Kind::NodeDrained
                || (self.node(on).registered && self.check(on, goal).is_in_use())
        };
        let mut unclaimed = self.spec.nodes.iter().filter(|node| !claimed.contains(&node.name));
        let missing = unclaimed.find(is_needed);
        let why = missing
            .map(|node| format!("{on}/{} starts without a claim of {}", goal.id(), node.name));
        self.violations.extend(why);
    }

    /// Checks that no kubelet of a worker is newer than an API server.
    fn inspect_versions(&mut self) {
        let of =
            |name: &NodeName, kind: Kind| self.node(name).applied.get(&kind).copied().map(version);
        let oldest =
            self.names(Role::ControlPlane).filter_map(|name| of(name, Kind::StaticPods)).min();
        let newer = |name: &&NodeName| {
            let kubelet = of(name, Kind::KubeletStarted).map(|version| version.minor);
            oldest.is_some_and(|oldest| kubelet > Some(oldest.minor))
        };
        let newer = self.names(Role::Worker).find(newer);
        let newer = newer.map(|name| format!("the kubelet of {name} is newer than an API server"));
        self.violations.extend(newer);
    }

    fn inspect_concurrency(&mut self) {
        let (mut members, mut workers, mut twice) = (0, 0, None);
        for (name, node) in &self.nodes {
            if node.operation.is_some() && node.orphan.is_some() {
                twice = Some(format!("{name} runs two operations at the same time"));
            }
            if let Some(operation) = &node.operation
                && operation.goal.is_awaited()
                && operation.term.run != node.term.run
            {
                let waits = format!("{name} waits for an operation of an older run");
                self.violations.push(waits);
            }
            for operation in [&node.operation, &node.orphan].into_iter().flatten() {
                let goal = &*operation.goal;
                let joins = matches!(goal, Goal::Etcd(EtcdGoal::EtcdMember(_)))
                    && !self.etcd.members.is_empty()
                    && !self.etcd.is_voter(name);
                members += usize::from(joins);
                if let Goal::Kubeadm(
                    KubeadmGoal::KubeletStarted | KubeadmGoal::KubeletCertificate,
                    kube,
                ) = goal
                {
                    workers += usize::from(kube.entry == Entry::Worker);
                }
            }
        }
        if members > 1 {
            self.violations
                .push(format!("{members} changes of etcd's membership at the same time"));
        }
        if workers > self.spec.worker_joins {
            self.violations.push(format!("{workers} workers join at the same time"));
        }
        self.violations.extend(twice);
    }

    /// Checks that bringing up a cluster removes no member, data or authority.
    fn inspect_losses(&mut self) {
        let ids = || self.etcd.members.iter().map(|member| member.id);
        if !matches!(
            self.procedure,
            Procedure::BringUp
                | Procedure::Upgrade(_)
                | Procedure::Maintain(_)
                | Procedure::ChangeEndpoint
                | Procedure::RotateAuthority(_)
                | Procedure::RotateKeys(_)
                | Procedure::RotatePassword(_)
                | Procedure::Renew(_)
        ) {
            self.baseline = Baseline { members: ids().collect(), ..Baseline::default() };
            return;
        }
        if let Some(id) = self.baseline.members.iter().find(|id| !ids().any(|at| at == **id)) {
            let gone = format!("etcd member {id:x} is missing");
            self.violations.push(gone);
        }
        if self.baseline.members.len() != self.etcd.members.len() {
            self.baseline.members = ids().collect();
        }
        let data = self.nodes.values().filter(|node| node.etcd_data).count();
        let authorities = self.nodes.values().filter(|node| node.authority.is_some()).count();
        if data < self.baseline.data || authorities < self.baseline.authorities {
            self.violations.push("a node's data was deleted".to_owned());
        }
        (self.baseline.data, self.baseline.authorities) = (data, authorities);
    }
}

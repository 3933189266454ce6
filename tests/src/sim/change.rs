//! Changes of running components: what they interrupt, and how they are rolled back.

use quorate::procedure::Procedure;
use quorate::spec::Role;
use quorate_proto::goal::{EtcdGoal, HostGoal, Kind, KubeNode, KubeadmGoal, Reboot, RuntimeGoal};
use quorate_proto::{Goal, NodeName};

use super::etcd::Obstacle;
use super::node::Operation;
use super::settings::{BROKEN, Settings, revision, version};
use super::world::SimCluster;

/// Number of events for which a restarted API server or etcd member does not answer.
const RESTART: usize = 8;

impl SimCluster {
    /// Returns whether the node has the goal's settings, and the component has served with them.
    pub(super) fn runs_by(&self, name: &NodeName, goal: &Goal) -> bool {
        let (node, kind) = (self.node(name), goal.kind());
        let by_default = node.prepared && !matches!(goal, Goal::Kubeadm(..) | Goal::Etcd(_));
        let found = node.applied.get(&kind).copied().or_else(|| by_default.then_some(0));
        found == Some(revision(goal)) && !node.unproven.contains_key(&kind)
    }

    /// Returns whether a running component uses the settings that the goal would change.
    pub(super) fn is_in_use(&self, name: &NodeName, goal: &Goal) -> bool {
        let node = self.node(name);
        match goal {
            _ if self.is_stale(name, goal) => goal.traits().interrupts.is_some(),
            Goal::Kubeadm(KubeadmGoal::NodeRegistered, _) => true,
            Goal::Host(HostGoal::FaultSurvived(it)) => node.injected.as_ref() != Some(&it.id),
            Goal::Etcd(EtcdGoal::EtcdMember(_)) => self.is_member(name),
            Goal::Kubeadm(KubeadmGoal::StaticPods | KubeadmGoal::KubeletStarted, _) => {
                node.applied.contains_key(&goal.kind())
            }
            Goal::Host(HostGoal::Rebooted(reboot)) => node.machine.boot_id == reboot.boot_id,
            Goal::Runtime(RuntimeGoal::Containerd(_)) => {
                node.prepared || node.applied.contains_key(&Kind::Containerd)
            }
            Goal::Host(_)
            | Goal::Runtime(_)
            | Goal::Balancer(_)
            | Goal::Etcd(_)
            | Goal::Kubeadm(..)
            | Goal::Cluster(_) => false,
        }
    }

    /// Returns whether applying the goal changes a running component, or continues such a change.
    pub(super) fn is_change(&self, name: &NodeName, goal: &Goal) -> bool {
        let node = self.node(name);
        // A kubelet without its certificate is not running yet: a join starts it.
        let joins = matches!(goal, Goal::Kubeadm(KubeadmGoal::KubeletStarted, _))
            && !node.applied.contains_key(&Kind::KubeletCertificate);
        let changes = node.unproven.contains_key(&goal.kind()) || self.is_in_use(name, goal);
        changes && !joins && goal.kind() != Kind::NodeRegistered
    }

    /// Continues a change. The files are replaced when two events are left, and the component has
    /// to serve with them before the operation ends.
    pub(super) fn change(
        &mut self,
        name: &NodeName,
        goal: &Goal,
        left: usize,
    ) -> Result<(), Obstacle> {
        let (kind, wanted) = (goal.kind(), revision(goal));
        match left {
            2 => {
                let former = self.node(name).applied.get(&kind).copied().unwrap_or_default();
                if former != wanted {
                    self.interrupt(name, kind)?;
                    self.inspect_drain(name, kind, former, wanted);
                    self.node_mut(name).unproven.entry(kind).or_insert(former);
                    self.node_mut(name).applied.insert(kind, wanted);
                }
                Ok(())
            }
            0 if self.node(name).applied.get(&kind) != Some(&wanted) => Err(Obstacle::Refused),
            0 if !self.is_proved(name, kind) => Err(Obstacle::NotYet),
            0 => {
                self.node_mut(name).unproven.remove(&kind);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Continues a reboot for maintenance. The machine reboots when two events are left, and has to
    /// serve before the operation ends.
    pub(super) fn reboot(
        &mut self,
        name: &NodeName,
        reboot: &Reboot,
        left: usize,
    ) -> Result<(), Obstacle> {
        if left == 2 && self.node(name).machine.boot_id == reboot.boot_id {
            if self.has_applied(name, Kind::StaticPods) || self.etcd.member(name).is_some() {
                self.interrupt(name, Kind::EtcdMember)?;
                self.restart(name, Kind::StaticPods);
            }
            if !self.node(name).drained && self.is_ready(name) {
                self.violations.push(format!("{name} reboots beside its pods"));
            }
            self.node_mut(name).machine.boot_id.push('+');
        }
        if left == 0 && !self.has_rebooted(name, reboot) { Err(Obstacle::NotYet) } else { Ok(()) }
    }

    /// Continues a fault of a drill, which restarts the API server of its node.
    pub(super) fn inject(
        &mut self,
        name: &NodeName,
        id: &str,
        left: usize,
    ) -> Result<(), Obstacle> {
        if left == 2 && self.node(name).injected.as_deref() != Some(id) {
            self.interrupt(name, Kind::StaticPods)?;
            self.node_mut(name).injected = Some(id.to_owned());
        }
        if left == 0 && !self.has_survived(name, id) { Err(Obstacle::NotYet) } else { Ok(()) }
    }

    pub(super) fn has_survived(&self, name: &NodeName, id: &str) -> bool {
        self.node(name).injected.as_deref() == Some(id)
            && (!self.has_applied(name, Kind::StaticPods) || self.serves(name))
    }

    /// Returns whether the node has rebooted and serves again.
    pub(super) fn has_rebooted(&self, name: &NodeName, reboot: &Reboot) -> bool {
        self.node(name).machine.boot_id != reboot.boot_id
            && (self.etcd.member(name).is_none() || self.is_member(name))
            && (!self.has_applied(name, Kind::StaticPods) || self.serves(name))
    }

    /// Returns whether all nodes have rebooted that a maintenance selects.
    pub(super) fn is_maintained(&self) -> bool {
        let Procedure::Maintain(maintenance) = &self.procedure else { return true };
        let mut boots = maintenance.boots.iter();
        boots.all(|(name, former)| self.node(name).machine.boot_id != *former)
    }

    /// Restores the former files if the component did not serve with the new ones.
    pub(super) fn give_up(&mut self, name: &NodeName, operation: &Operation) {
        let kind = operation.goal.kind();
        // Before its last event the operation has not replaced a file, or the component may still
        // start to serve.
        if operation.left > 0 {
            return;
        }
        let node = self.node_mut(name);
        if let Some(former) = node.unproven.remove(&kind) {
            node.applied.insert(kind, former);
            self.restart(name, kind);
        }
    }

    fn is_proved(&self, name: &NodeName, kind: Kind) -> bool {
        if kind == Kind::StaticPods {
            self.serves(name)
        } else if kind == Kind::EtcdMember {
            self.is_member(name)
        } else {
            self.node(name).applied.get(&kind) != Some(&BROKEN)
        }
    }

    /// Stops the API server or the etcd member of a node. Only one may be stopped at a time, and
    /// none while another control plane is down.
    pub(super) fn interrupt(&mut self, name: &NodeName, kind: Kind) -> Result<(), Obstacle> {
        let is_member = |name: &NodeName| self.etcd.member(name).is_some();
        let runs_plane = |name: &NodeName| self.has_applied(name, Kind::StaticPods);
        let up = |name: &NodeName| {
            (self.is_healthy(name) || !is_member(name))
                && (self.runs_api_server(name) || (self.has_external_etcd() && !runs_plane(name)))
        };
        if matches!(kind, Kind::StaticPods | Kind::EtcdMember) && up(name) {
            let others = self.nodes.keys().filter(|other| {
                is_member(other) || (self.has_external_etcd() && runs_plane(other))
            });
            let down = others.filter(|other| *other != name).find(|other| !up(other)).cloned();
            // The agent checks again, because the plan may be minutes old.
            let cut_off = self.node(name).isolated && self.etcd.members.len() > 1;
            if (down.is_some() || cut_off) && self.rules.last_look {
                return Err(Obstacle::NotYet);
            }
            if let Some(down) = down {
                self.violations.push(format!("{name} is interrupted while {down} is down"));
            }
        }
        self.restart(name, kind);
        Ok(())
    }

    /// Checks that a kubelet changes to another minor version only on a node without pods.
    fn inspect_drain(&mut self, name: &NodeName, kind: Kind, former: u8, wanted: u8) {
        let changes = version(former).minor != version(wanted).minor;
        if kind == Kind::KubeletStarted
            && changes
            && !self.node(name).drained
            && self.is_ready(name)
        {
            self.violations.push(format!("the kubelet of {name} is upgraded beside its pods"));
        }
    }

    fn restart(&mut self, name: &NodeName, kind: Kind) {
        let back = self.clock + RESTART;
        let node = self.node_mut(name);
        if kind == Kind::StaticPods {
            node.api_server_back = back;
        } else if kind == Kind::EtcdMember {
            node.etcd_back = back;
        }
    }

    /// Returns the configuration that a join reads: kubeadm-config and kubelet-config of the
    /// cluster.
    pub(super) fn read_config(&mut self, name: &NodeName, ordered: &KubeNode) -> Option<Settings> {
        let stored = self.config?;
        if stored != Settings::of(&ordered.cluster) {
            self.violations.push(format!("{name} joins with an older configuration"));
        }
        Some(stored)
    }

    /// Returns whether all nodes and the configuration for later joins match the specification.
    pub(super) fn runs_as_specified(&self) -> bool {
        let wanted = Settings::specified(&self.spec);
        let containerd = u8::from(self.spec.containerd.restrict_oom_score_adj);
        let is = |name: &NodeName, kind: Kind, wanted: u8| {
            self.node(name).applied.get(&kind).copied().unwrap_or_default() == wanted
        };
        let plane = |name: &NodeName| {
            is(name, Kind::Certificates, wanted.sans)
                && is(name, Kind::StaticPods, wanted.api_server)
        };
        let member = |name: &NodeName| {
            is(name, Kind::EtcdMember, wanted.etcd) && self.node(name).unproven.is_empty()
        };
        let node = |name: &NodeName| {
            is(name, Kind::KubeletStarted, wanted.kubelet)
                && is(name, Kind::Containerd, containerd)
                && self.node(name).unproven.is_empty()
        };
        self.config == Some(wanted)
            && self.names(Role::ControlPlane).all(|name| plane(name) && node(name))
            && self.names(Role::Worker).all(node)
            && self.members().all(member)
    }

    /// Returns whether any node has a setting that does not serve.
    pub(super) fn is_broken(&self) -> bool {
        self.nodes.values().any(|node| node.applied.values().any(|revision| *revision == BROKEN))
    }
}

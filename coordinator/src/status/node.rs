//! The state of one node, and its running operation.

use std::net::IpAddr;

use quorate_proto::{
    DriftRecord, Facts, GoalId, KubernetesFacts, NodeFacts, NodeName, OperationId, Term, UnderWay,
    Version,
};
use serde::Serialize;

use super::Runs;
use super::etcd::{EtcdStatus, MemberState};
use crate::plan::Absence;
use crate::plan::Observed;
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// The state of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NodeStatus {
    pub node: NodeName,
    pub address: IpAddr,
    pub roles: Vec<Role>,
    pub stage: Stage,
    /// Why it is unreachable.
    pub unreachable: Option<Absence>,
    pub under_way: Option<OperationStatus>,
    /// Whether Kubernetes reports it as Ready; `None` if no API server is reachable or it is not a
    /// node there.
    pub ready: Option<bool>,
    /// Whether a person works on its machine, and has not uncordoned it yet.
    pub in_maintenance: bool,
    /// Whether the failover has taken it out of service.
    pub out_of_service: bool,
    /// The version of the running kubelet; of the installed one if no API server is reachable.
    pub kubelet_version: Option<Version>,
    /// How far its clock is ahead of that of the coordinator.
    pub clock_offset_ms: Option<i64>,
    pub facts: Option<Facts>,
}

/// The stages of a node, in the order of the bring-up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// It is unreachable, so its stage is unknown.
    Unreachable,
    /// It is reachable, and only a load balancer.
    LoadBalancer,
    /// No kubelet is installed.
    Bare,
    /// It has no member of the external etcd yet.
    NoMember,
    /// Its packages are installed, and it has no data of a cluster.
    Installed,
    /// It has certificates of the cluster.
    Certified,
    /// The control plane that runs `kubeadm init` has its kubeconfigs.
    Configured,
    /// The kubelet of a worker was started, and has no certificate yet.
    Joining,
    /// Its static pods are created; it is not in etcd, or no member of etcd is reachable.
    PodsInPlace,
    /// A member was added for it and never started.
    MemberUnstarted,
    /// Its member is a learner.
    Learner,
    /// It has the data of a member that was removed from etcd.
    MemberRemoved,
    /// Its member is unhealthy or unreachable.
    MemberDown,
    /// Its member is healthy; it has no static pod of an API server.
    NoApiServer,
    /// The kubelet of a worker has its certificate.
    Joined,
    /// The member of an external etcd is a healthy voter.
    Voting,
    /// It has the static pod of an API server, which uses an external etcd.
    Serving,
    /// Its member is a healthy voter, and it has the static pod of an API server.
    Running,
}

/// A running operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct OperationStatus {
    pub operation: OperationId,
    pub goal: GoalId,
    /// The text of the goal, such as "joining etcd".
    pub doing: String,
    pub term: Term,
    pub started_by: StartedBy,
    /// The start in milliseconds since 1970, by the clock of the coordinator.
    pub since_ms: u64,
    pub for_ms: u64,
}

/// The run that started an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum StartedBy {
    /// The active run of this state folder.
    ActiveRun,
    /// A run of this state folder that has ended.
    EndedRun,
    /// A run of another coordinator, or one that is not recorded any more.
    OtherCoordinator,
}

impl NodeStatus {
    pub(super) fn of(
        node: &NodeSpec,
        known: Option<&NodeFacts>,
        observed: &Observed,
        etcd: Option<&EtcdStatus>,
        runs: &Runs,
        now_ms: u64,
    ) -> Self {
        let ready = known.map(|known| known.ready);
        let running = known.and_then(|known| known.kubelet_version);
        let facts = observed.facts(&node.name);
        let clock = observed.nodes.get(&node.name).and_then(|answer| answer.as_ref().ok());
        let under_way = facts.and_then(|facts| {
            let under_way = facts.under_way.as_ref()?;
            Some(OperationStatus::of(under_way, runs, facts.machine.clock_ms, now_ms))
        });
        Self {
            node: node.name.clone(),
            address: node.address,
            roles: node.roles.iter().copied().collect(),
            stage: facts.map_or(Stage::Unreachable, |facts| stage(node, facts, etcd)),
            unreachable: observed.absence(&node.name).cloned(),
            under_way,
            ready,
            in_maintenance: known.is_some_and(NodeFacts::in_maintenance),
            out_of_service: false,
            kubelet_version: running
                .or_else(|| facts.and_then(|facts| facts.kubernetes.kubelet_version)),
            clock_offset_ms: clock.map(|observation| observation.clock.certain_ms()),
            facts: facts.cloned(),
        }
    }

    /// Lets a control plane count as complete without a member, if quorate does not manage etcd.
    pub(super) fn with_etcd_of(self, spec: &ClusterSpec) -> Self {
        let has_api_server =
            self.facts.as_ref().is_some_and(|it| it.kubernetes.in_force.etcd_servers.is_some());
        if has_api_server && !spec.manages_etcd() {
            Self { stage: Stage::Serving, ..self }
        } else {
            self
        }
    }

    /// Whether the node has this role.
    pub fn is(&self, role: Role) -> bool {
        self.roles.contains(&role)
    }

    /// Returns its last check of itself, if that has found drift.
    pub fn drift(&self) -> Option<&DriftRecord> {
        self.facts.as_ref()?.kubernetes.drift.as_ref().filter(|record| !record.drifted.is_empty())
    }

    /// Whether its facts show a completed bring-up.
    pub(super) fn is_up(&self) -> bool {
        self.has_last_stage() && self.ready != Some(false)
    }

    pub(super) fn has_last_stage(&self) -> bool {
        matches!(
            self.stage,
            Stage::LoadBalancer | Stage::Joined | Stage::Voting | Stage::Serving | Stage::Running
        )
    }
}

fn stage(node: &NodeSpec, facts: &Facts, etcd: Option<&EtcdStatus>) -> Stage {
    let held = &facts.kubernetes;
    match node.main_role() {
        Role::ControlPlane => control_plane(node, facts, etcd),
        Role::Etcd => {
            let stage = control_plane(node, facts, etcd);
            if matches!(stage, Stage::NoApiServer) {
                Stage::Voting
            } else if matches!(stage, Stage::Bare) {
                Stage::NoMember
            } else {
                stage
            }
        }
        Role::LoadBalancer => Stage::LoadBalancer,
        Role::Worker if held.kubelet_conf => Stage::Joined,
        Role::Worker if held.ca.is_some() => Stage::Joining,
        Role::Worker => early(held),
    }
}

fn control_plane(node: &NodeSpec, facts: &Facts, etcd: Option<&EtcdStatus>) -> Stage {
    let held = &facts.kubernetes;
    let has_pod = |name: &str| held.static_pods.iter().any(|pod| pod == name);
    if has_pod("kube-apiserver") && held.etcd_pki.client_request.is_some() {
        return Stage::Serving;
    }
    match etcd.and_then(|etcd| etcd.member(&node.name)) {
        Some(member) if member.state == MemberState::Unstarted => Stage::MemberUnstarted,
        Some(member) if member.state == MemberState::Learner => Stage::Learner,
        Some(member) if !member.healthy => Stage::MemberDown,
        Some(_) if has_pod("kube-apiserver") => Stage::Running,
        Some(_) => Stage::NoApiServer,
        None if held.etcd_data && etcd.is_some() => Stage::MemberRemoved,
        None if held.etcd_data => Stage::MemberDown,
        None if !held.static_pods.is_empty() => Stage::PodsInPlace,
        None if held.super_admin && held.kubelet_conf => Stage::Configured,
        None if held.ca.is_some() => Stage::Certified,
        None => early(held),
    }
}

fn early(held: &KubernetesFacts) -> Stage {
    if held.kubelet_version.is_some() { Stage::Installed } else { Stage::Bare }
}

impl OperationStatus {
    /// Calculates the duration by the clock of the node alone, so that a wrong clock does not
    /// affect it.
    fn of(under_way: &UnderWay, runs: &Runs, node_now_ms: u64, now_ms: u64) -> Self {
        let UnderWay { operation, term, goal, since_ms } = under_way.clone();
        let for_ms = node_now_ms.saturating_sub(since_ms);
        Self {
            operation,
            doing: goal.doing(),
            goal,
            started_by: StartedBy::of(&term, runs),
            term,
            since_ms: now_ms.saturating_sub(for_ms),
            for_ms,
        }
    }
}

impl StartedBy {
    fn of(term: &Term, Runs { holder, recorded }: &Runs) -> Self {
        if holder.as_ref().is_some_and(|holder| holder.run == term.run) {
            Self::ActiveRun
        } else if recorded.iter().any(|run| run.id == term.run) {
            Self::EndedRun
        } else {
            Self::OtherCoordinator
        }
    }
}

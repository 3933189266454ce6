//! Plans: which steps of a procedure are pending, and what blocks them. Pure: values in, values
//! out.
//!
//! `builder` collects the steps of a procedure; `pending` keeps those that are pending; `rolling`
//! orders interruptions; `quorum` projects memberships of etcd; `confined` and `withheld` keep the
//! problem of one node from stopping the others; `lint` judges the result.

mod absence;
mod addons;
pub(crate) mod backup_password;
mod blocked;
mod builder;
mod ca_rotation;
mod clocks;
mod cluster_state;
mod confined;
mod edges;
mod encryption;
mod fitness;
pub(crate) mod hooks;
mod immutable;
mod kubelet_trust;
mod layout;
pub mod lint;
mod machines;
mod membership;
pub(crate) mod moves;
mod neighbours;
mod node_list;
mod pending;
mod quorum;
mod result;
mod rolling;
mod scope;
pub(crate) mod skew;
mod slots;
pub(crate) mod static_pods;
mod unchecked;
mod versions;
mod warnings;
mod withheld;
pub(crate) mod wrong_data;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::LazyLock;

pub use absence::{Absence, AbsenceCause};
pub(crate) use blocked::CLEAR;
pub use blocked::{Blocked, MemberAt};
pub(crate) use builder::StepsBuilder;
pub(crate) use clocks::Clocks;
pub(crate) use cluster_state::ClusterState;
pub(crate) use confined::check_apart;
pub use fitness::fitness_warnings;
pub(crate) use fitness::{containerd_releases, old_containerd, restricted_folders};
pub use immutable::Edit;
pub(crate) use immutable::{ADDRESSES, ENDPOINT, VERSION, VERSIONS, check as check_immutable};
pub(crate) use layout::check as check_layout;
use machines::runs_external_etcd;
pub(crate) use machines::{check as check_machines, check_without_clocks, runs_control_plane};
pub(crate) use membership::{check_joins, view as etcd_view, votes};
pub use node_list::{NodeList, Unlisted};
pub use pending::pending;
pub(crate) use pending::pending_apart;
use quorate_proto::goal::{
    ApplicationStop, ClusterGoal, DrainPurpose, EtcdGoal, Lifetime, Material,
};
use quorate_proto::{
    BackupRecord, EtcdData, EtcdFacts, Facts, Finding, Goal, NodeFacts, NodeName, StepId,
};
pub use quorum::{Change, Count, Refusal};
pub use result::{
    BlockedStep, LaterKind, LaterStage, PendingStep, Plan, SlotHolder, TakenSlot, Tolerance,
    Warning,
};
pub(crate) use rolling::{gates, interrupts_nothing, stop_each_once};
pub use scope::Scope;
use serde::{Deserialize, Serialize};
pub(crate) use versions::{
    bad_release, check as check_versions, check_etcd, check_kubelets, older_kubelets,
    workers_within_skew,
};
pub(crate) use withheld::Confinement;

use crate::spec::{ClusterSpec, Role};

/// A node, the goal that must be satisfied there, and the steps that come first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub id: StepId,
    pub goal: Goal,
    /// Steps of the same procedure that must be satisfied first.
    pub after: Vec<StepId>,
    pub group: ConcurrencyGroup,
    /// The service that it interrupts, such as "restarts containerd".
    pub restarts: Option<String>,
    /// Its effect is needed only during a run. Creating a bootstrap token is pending exactly while
    /// a lasting step that names it in `after` is pending; deleting the token is pending with it,
    /// and whenever its own check finds a remaining token. Draining a backend is pending exactly
    /// while a step stops that API server.
    pub transient: bool,
    /// It reverts a temporary change of an earlier step, such as a drained backend.
    #[serde(default)]
    pub restores: bool,
    /// Seconds after which the step is reported as overdue.
    pub deadline_s: u64,
}

impl Step {
    /// Whether the operation needs join material.
    pub fn needs_material(&self) -> bool {
        self.goal.material() != Material::None
    }

    /// The node that it removes from the cluster, in part or completely.
    fn removes(&self) -> Option<&NodeName> {
        if let Goal::Etcd(EtcdGoal::EtcdMemberRemoved(removal)) = &self.goal {
            return Some(&removal.node);
        }
        let Goal::Cluster(ClusterGoal::NodeRemoved(removal)) = &self.goal else { return None };
        Some(&removal.node)
    }

    /// Returns the node whose pods it moves.
    pub fn drained_node(&self) -> Option<&NodeName> {
        let Goal::Cluster(ClusterGoal::NodeDrained(drain)) = &self.goal else { return None };
        Some(&drain.node)
    }

    /// The node whose machine a person may switch off afterwards.
    fn hands_over(&self) -> Option<&NodeName> {
        let Goal::Cluster(ClusterGoal::NodeDrained(drain)) = &self.goal else { return None };
        (drain.purpose == DrainPurpose::Maintenance).then_some(&drain.node)
    }

    /// The node that leaves the cluster, or is handed over.
    fn takes_away(&self) -> Option<&NodeName> {
        self.removes().or_else(|| self.hands_over())
    }

    /// Whether it cleans up after the steps before it: it runs when they have ended, even if some
    /// of them failed.
    pub fn clears(&self) -> bool {
        self.restores || self.goal.traits().lifetime == Lifetime::Cleanup
    }
}

/// Steps of which only a limited number runs at the same time, over the whole cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ConcurrencyGroup {
    /// Limited only to one operation per node.
    Unlimited,
    /// Changes of etcd's membership: one at a time.
    Membership,
    /// Changes of load balancers: one at a time.
    LoadBalancers,
    /// Packages and images of nodes that run etcd: one at a time. While they are unpacked, etcd
    /// waits for the disk, and a majority that waits accepts no writes.
    EtcdDisks,
    /// Workers that join: at most `width` at a time.
    WorkerJoins { width: usize },
}

/// The answers of all nodes of the specification to Describe.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observed {
    /// An error is the reason why the node is unreachable: it may be running any operation.
    pub nodes: BTreeMap<NodeName, Result<Observation, Absence>>,
}

impl Observed {
    /// Returns the facts of a reachable node.
    pub fn facts(&self, node: &NodeName) -> Option<&Facts> {
        self.nodes.get(node)?.as_ref().ok().map(|observation| &*observation.facts)
    }

    /// Returns whether a node has answered with its facts.
    pub fn is_reachable(&self, node: &NodeName) -> bool {
        self.facts(node).is_some()
    }

    /// Returns the facts of all reachable nodes.
    pub fn all_facts(&self) -> impl Iterator<Item = &Facts> + Clone {
        self.nodes.keys().filter_map(|node| self.facts(node))
    }

    /// Returns the Nodes that the failover has taken out of service, as the control planes report them.
    pub(crate) fn out_of_service(&self) -> BTreeSet<&str> {
        self.all_facts()
            .flat_map(|facts| &facts.kubernetes.out_of_service)
            .map(String::as_str)
            .collect()
    }

    /// Returns what a reachable node has recorded of its backups.
    pub fn backups(&self, node: &NodeName) -> Option<&BackupRecord> {
        self.facts(node)?.kubernetes.backup.as_ref()
    }

    /// Returns why a node is unreachable, or `None` if it is reachable. A node that was not
    /// contacted counts as unreachable.
    pub fn absence(&self, node: &NodeName) -> Option<&Absence> {
        static NOT_CONTACTED: LazyLock<Absence> =
            LazyLock::new(|| AbsenceCause::Unknown.with("it was not contacted"));
        self.nodes.get(node).map_or(Some(&NOT_CONTACTED), |answer| answer.as_ref().err())
    }

    /// Returns the text of a node's absence.
    pub fn why_unreachable(&self, node: &NodeName) -> Option<&str> {
        self.absence(node).map(Absence::why)
    }

    /// Blocks a procedure that cannot do without this node while it is unreachable.
    pub(crate) fn require(&self, node: &NodeName) -> Result<(), Blocked> {
        let absent = |why: &str| Err(Blocked::NotBack { node: node.clone(), why: why.to_owned() });
        self.why_unreachable(node).map_or(Ok(()), absent)
    }

    /// Returns the reachable nodes that have this address.
    pub fn with_address(&self, address: IpAddr) -> impl Iterator<Item = &NodeName> {
        let has = move |node: &&NodeName| {
            self.facts(node).is_some_and(|facts| facts.machine.addresses.contains(&address))
        };
        self.nodes.keys().filter(has)
    }

    /// Returns the unreachable nodes, each with the reason.
    pub fn unreachable(&self) -> impl Iterator<Item = (&NodeName, &Absence)> {
        self.nodes.iter().filter_map(|(node, answer)| Some((node, answer.as_ref().err()?)))
    }

    /// Returns the Node objects that an API server reported; empty if none is reachable.
    pub(crate) fn cluster_nodes(&self) -> &[NodeFacts] {
        let reported = |node| self.facts(node)?.nodes.as_deref();
        self.nodes.keys().find_map(reported).unwrap_or_default()
    }

    /// Whether the node has a kubelet that belongs to a cluster, or a member of an external etcd.
    pub(crate) fn has_joined(&self, node: &NodeName) -> bool {
        let joined = |facts: &Facts| facts.kubernetes.kubelet_conf || runs_external_etcd(facts);
        self.facts(node).is_some_and(joined)
    }

    /// Returns whether the cluster is shut down on purpose; `None` if no control plane is reachable.
    /// The majority decides, because one may have been away during the shutdown or the resumption.
    pub(crate) fn is_shut_down(&self, spec: &ClusterSpec) -> Option<bool> {
        let planes = spec.with_role(Role::ControlPlane).filter_map(|node| self.facts(&node.name));
        let is_noted = |facts: &Facts| {
            facts.kubernetes.additions.iter().any(|name| name == ApplicationStop::NOTE)
        };
        let (noted, others): (Vec<_>, Vec<_>) = planes.partition(|facts| is_noted(facts));
        (noted.len() + others.len() > 0).then_some(noted.len() > others.len())
    }

    /// Returns the nodes of the cluster that are known not to be in the specification.
    pub(crate) fn unspecified(&self) -> impl Iterator<Item = &NodeFacts> {
        self.node_list().into_iter().flat_map(|nodes| nodes.unspecified())
    }

    /// Returns the most complete list of members that a member of etcd reported: one with a leader,
    /// and of these the longest. A member that serves another cluster than its node has recorded
    /// does not count.
    pub fn etcd(&self) -> Option<(&NodeName, &EtcdFacts)> {
        let is_own = |facts: &&Facts| {
            !facts.kubernetes.etcd_state.as_ref().is_some_and(EtcdData::serves_other_cluster)
        };
        let reported = |node| Some((node, self.facts(node).filter(is_own)?.etcd.as_ref()?));
        let answers = self.nodes.keys().filter_map(reported);
        answers.max_by_key(|(_, facts)| (facts.leader.is_some(), facts.members.len()))
    }

    /// Returns whether etcd has a leader with a quorum. A follower names a dead leader until its
    /// election timeout, so none counts if most voters answer neither that member nor the coordinator.
    pub(crate) fn has_etcd_leader(&self) -> bool {
        let Some((_, etcd)) = self.etcd() else { return false };
        let is_gone = |name: &str| {
            self.nodes.iter().any(|(node, answer)| node.as_str() == name && answer.is_err())
        };
        let left = etcd.voters().filter(|voter| voter.healthy || !is_gone(&voter.name));
        etcd.leader.is_some() && left.count() * 2 > etcd.voters().count()
    }
}

/// The answer of a reachable node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observation {
    pub facts: Box<Facts>,
    pub clock: ClockOffset,
}

#[cfg(test)]
impl Observation {
    /// An observation of which only the part about Kubernetes matters.
    fn of_kubernetes(node: NodeName, kubernetes: quorate_proto::KubernetesFacts) -> Self {
        let facts = Facts {
            node,
            agent_version: quorate_proto::VERSION.to_owned(),
            machine: quorate_proto::Machine::default(),
            term: quorate_proto::Term::default(),
            under_way: None,
            kubernetes,
            etcd: None,
            nodes: None,
            audit: None,
        };
        Self { facts: Box::new(facts), clock: ClockOffset::default() }
    }
}

/// The offset of a node's clock from that of the coordinator in milliseconds, as a range: the node
/// read its clock at some time between the request and the answer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClockOffset {
    pub least_ms: i64,
    pub most_ms: i64,
}

impl ClockOffset {
    /// Returns the smallest offset in the range, so that a slow answer does not count as a wrong
    /// clock.
    pub(crate) fn certain_ms(&self) -> i64 {
        if self.least_ms > 0 { self.least_ms } else { self.most_ms.min(0) }
    }
}

/// All steps of a procedure, including satisfied ones, in an order that respects `after`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredSteps {
    pub steps: Vec<Step>,
    /// How many workers may be interrupted simultaneously.
    pub max_unavailable: usize,
    /// The zones of workers. Those of different zones are not interrupted simultaneously.
    #[serde(default)]
    pub zones: BTreeMap<NodeName, String>,
    #[serde(default)]
    pub scope: Scope,
    /// What the procedure leaves undone, and the nodes whose steps are withheld.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

impl DesiredSteps {
    /// Returns the steps of each node that stay satisfied unless a person changes something. Waits
    /// do not, and the scheduler may put the pods of CoreDNS on one node.
    pub fn lasting(self) -> BTreeMap<NodeName, Vec<Step>> {
        let mut of_nodes: BTreeMap<NodeName, Vec<Step>> = BTreeMap::new();
        let passes =
            |goal: &Goal| goal.is_awaited() || *goal == Goal::Cluster(ClusterGoal::DnsSpread);
        for step in self.steps.into_iter().filter(|it| !it.transient && !passes(&it.goal)) {
            of_nodes.entry(step.id.node.clone()).or_default().push(step);
        }
        of_nodes
    }

    /// Removes the steps of nodes that satisfy them all.
    pub(crate) fn without_nodes(mut self, nodes: &BTreeSet<NodeName>) -> Self {
        self.steps.retain_mut(|step| {
            step.after.retain(|before| !nodes.contains(&before.node));
            !nodes.contains(&step.id.node)
        });
        self
    }

    /// Returns the steps that are not satisfied on reachable nodes. A missing bootstrap token is
    /// not a difference.
    pub fn differing<'a>(
        &'a self,
        findings: &'a Findings,
    ) -> impl Iterator<Item = (&'a Step, &'a Finding)> {
        let lasting = self.steps.iter().filter(|step| !step.transient || step.clears());
        let found = lasting.filter_map(|step| Some((step, findings.get(&step.id)?)));
        found.filter(|(_, finding)| !finding.is_satisfied())
    }
}

/// The answers of all reachable nodes to Check.
pub type Findings = HashMap<StepId, Finding>;

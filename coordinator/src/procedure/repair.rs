//! The runs of `quorate repair` and `quorate node rejoin`. Each changes only the nodes that it names.

use std::collections::BTreeSet;

use quorate_proto::goal::{
    Action, ClusterGoal, Drain, DrainPurpose, Entry, EtcdGoal, Evictions, HostGoal, Kind, KubeNode,
    MemberRemoval, Mending, Vacated, Vacating,
};
use quorate_proto::{
    Diagnostic, EtcdMember, Goal, NodeFacts, NodeName, Occasion, Role as OperatorRole, StepId,
};

use super::steps::ClusterSteps;
use super::{Removal, Steps, Then, Title, back_up, repair_scope};
use crate::plan::wrong_data::{agreement, identity};
use crate::plan::{
    Blocked, ClusterState, ConcurrencyGroup, DesiredSteps, Observed, Step, StepsBuilder, VERSIONS,
    check_apart,
};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// One run of a repair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Repair {
    /// The command that continues it.
    pub command: String,
    pub work: RepairWork,
    /// The steps that it leaves to a person.
    pub(crate) spared: BTreeSet<StepId>,
    /// Whether it refuses to remove a healthy member, because no person has named the node.
    pub(crate) spares_voter: bool,
}

/// What a run of a repair does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RepairWork {
    /// An action on these nodes or, without any, on a control plane that serves.
    Mend {
        id: String,
        nodes: BTreeSet<NodeName>,
        action: Action,
    },
    /// The steps of `quorate apply` for these nodes or, without any, for the objects of the cluster.
    /// With `joins` it also waits until they are Ready, and labels them.
    Settings {
        nodes: BTreeSet<NodeName>,
        joins: bool,
    },
    /// Gives a node a new etcd member during an unfinished upgrade. Its other components stay.
    Member(NodeName),
    /// The checks with which `quorate apply` ends.
    Verify,
    /// Removes the learner with this ID from etcd.
    RemoveLearner(u64),
    /// Removes the member of a node from etcd. `drain` is for a node that is reset afterwards.
    Leave {
        node: NodeName,
        drain: Option<Evictions>,
        backup: bool,
    },
    Vacate {
        node: NodeName,
        part: Vacated,
    },
    /// Those checks of [`Self::Verify`] that are about these nodes.
    VerifyNodes(BTreeSet<NodeName>),
    /// The nodes record the present data of the etcd cluster with this ID as the right ones.
    AcceptData {
        id: String,
        cluster_id: u64,
    },
    /// Takes a worker out of service whose BMC has confirmed that it is off. The specification of the
    /// run need not have the worker, whose timeouts would delay it.
    Fenced {
        id: String,
        node: NodeName,
    },
}

impl Repair {
    pub fn new(command: impl Into<String>, work: RepairWork) -> Self {
        Self { command: command.into(), work, spared: BTreeSet::new(), spares_voter: false }
    }
}

impl Steps for Repair {
    fn title(&self, cluster: &str) -> Title {
        let listed = |nodes: &BTreeSet<NodeName>| match nodes.first() {
            None => format!("cluster {cluster}"),
            Some(only) if nodes.len() == 1 => only.to_string(),
            Some(_) => format!("{} nodes", nodes.len()),
        };
        let (purpose, done) = match &self.work {
            RepairWork::Mend { action: Action::Release(node), .. }
            | RepairWork::Fenced { node, .. } => (
                format!("to release the pods of {node}"),
                format!(
                    "{node} is out of service: its pods without local volumes can move; run \
                     `quorate repair` once its machine is running again"
                ),
            ),
            RepairWork::Mend { action: Action::CopyFiles(_), nodes, .. } => (
                format!("to copy the files of {}", listed(nodes)),
                format!("files of {} copied to /etc/quorate", listed(nodes)),
            ),
            RepairWork::Mend { nodes, .. } => (
                format!("to repair {}", listed(nodes)),
                format!("remedy applied to {}", listed(nodes)),
            ),
            RepairWork::Settings { nodes, joins: true } => {
                (format!("to join {}", listed(nodes)), format!("{} joined", listed(nodes)))
            }
            RepairWork::Settings { nodes, .. } => (
                format!("to repair {}", listed(nodes)),
                format!("settings of {} written again", listed(nodes)),
            ),
            RepairWork::Member(node) => {
                (format!("to join {node}"), format!("{node} has a new etcd member"))
            }
            RepairWork::Verify => {
                ("to verify the cluster".to_owned(), format!("cluster {cluster} serves"))
            }
            RepairWork::VerifyNodes(nodes) => {
                (format!("to verify {}", listed(nodes)), format!("{} verified", listed(nodes)))
            }
            RepairWork::AcceptData { .. } => (
                "to accept etcd's data".to_owned(),
                format!("cluster {cluster} continues with the data that etcd has"),
            ),
            RepairWork::RemoveLearner(id) => {
                ("to remove a learner".to_owned(), format!("learner {id:x} removed from etcd"))
            }
            RepairWork::Leave { node, .. } => {
                (format!("to take {node} out of service"), format!("{node} is out of service"))
            }
            RepairWork::Vacate { node, part } => {
                (format!("to clear {node}"), format!("{node} is free of {}", part.row()))
            }
        };
        let (command, purpose) = (self.command.clone(), Some(purpose));
        Title { command, purpose, idle: done.clone(), done, ..Title::default() }
    }

    fn least_role(&self) -> OperatorRole {
        match self.work {
            RepairWork::Mend { .. }
            | RepairWork::Settings { .. }
            | RepairWork::Fenced { .. }
            | RepairWork::Member(_)
            | RepairWork::Verify
            | RepairWork::VerifyNodes(_) => OperatorRole::Operator,
            RepairWork::AcceptData { .. }
            | RepairWork::RemoveLearner(_)
            | RepairWork::Leave { .. }
            | RepairWork::Vacate { .. } => OperatorRole::Admin,
        }
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        match &self.work {
            RepairWork::Mend { id, nodes, action } => {
                if let Action::Release(node) = action {
                    require_unreachable(specified(spec, node)?, observed)?;
                }
                mend(id, nodes, action, spec, observed)
            }
            RepairWork::Fenced { id, node } => {
                mend(id, &BTreeSet::new(), &Action::Release(node.clone()), spec, observed)
            }
            RepairWork::Settings { nodes, joins } => {
                let desired = repair_scope::settings(nodes, *joins, spec, observed)?;
                Ok(repair_scope::retain(desired, |step| !self.spared.contains(&step.id)))
            }
            RepairWork::Member(node) => repair_scope::member(node, spec, observed),
            RepairWork::Verify => repair_scope::checks(spec, observed),
            RepairWork::VerifyNodes(nodes) => repair_scope::checks_of(nodes, spec, observed),
            RepairWork::AcceptData { id, cluster_id } => {
                accept_data(id, *cluster_id, spec, observed)
            }
            RepairWork::RemoveLearner(id) => remove_learner(*id, spec, observed),
            RepairWork::Leave { node, drain, backup } => {
                let desired = leave(specified(spec, node)?, *drain, *backup, spec, observed)?;
                if self.spares_voter { without_voter(node, desired) } else { Ok(desired) }
            }
            RepairWork::Vacate { node, part } => {
                let (others, seen) = without(node, spec, observed);
                let state = ClusterState::of_existing(&others, &seen)?;
                let on = kube(&StepsBuilder::new(spec, &state), &state, specified(spec, node)?);
                let goal = HostGoal::Vacated(Box::new(Vacating::new(on, *part)));
                Ok(DesiredSteps::single(node, Goal::Host(goal)))
            }
        }
    }
}

fn refused(node: &NodeName, why: String, hint: impl Into<String>) -> Blocked {
    Blocked::Withheld(vec![Diagnostic::new("repair-refused", why).on(node).hint(hint.into())])
}

fn specified<'a>(spec: &'a ClusterSpec, node: &NodeName) -> Result<&'a NodeSpec, Blocked> {
    let unknown = || format!("cluster {} has no node {node}", spec.name);
    spec.node(node).ok_or_else(|| refused(node, unknown(), "`quorate status` lists the nodes"))
}

/// Returns the cluster as it is without a node.
fn without(node: &NodeName, spec: &ClusterSpec, observed: &Observed) -> (ClusterSpec, Observed) {
    let (mut spec, mut observed) = (spec.clone(), observed.clone());
    spec.nodes.retain(|it| it.name != *node);
    observed.nodes.remove(node);
    (spec, observed)
}

pub(super) fn kube(builder: &StepsBuilder, state: &ClusterState, node: &NodeSpec) -> KubeNode {
    let entry = match node.main_role() {
        Role::ControlPlane => state.entry(&node.name),
        Role::Etcd => Entry::Member,
        Role::Worker => Entry::Worker,
        Role::LoadBalancer => Entry::LoadBalancer,
    };
    builder.kube(node, entry)
}

fn require_unreachable(
    NodeSpec { name, .. }: &NodeSpec,
    observed: &Observed,
) -> Result<(), Blocked> {
    if observed.facts(name).is_none() {
        return Ok(());
    }
    let why = format!("the agent of {name} answers, so its machine is running");
    Err(refused(name, why, format!("switch it off, or run `quorate node drain {name}`")))
}

fn mend(
    id: &str,
    nodes: &BTreeSet<NodeName>,
    action: &Action,
    spec: &ClusterSpec,
    observed: &Observed,
) -> Result<DesiredSteps, Blocked> {
    // The problem of a worker may be the one to repair.
    let (state, _) = check_apart(spec, observed, |it| ClusterState::of_existing(spec, it))?;
    let mut builder = StepsBuilder::new(spec, &state);
    let mut on = Vec::from_iter(nodes.iter().filter_map(|node| spec.node(node)));
    if nodes.is_empty() {
        on.push(state.primary(spec)?);
    }
    let mut previous = Vec::new();
    for node in on {
        let goal = Mending::new(id.to_owned(), kube(&builder, &state, node), action.clone());
        let goal = Goal::Host(HostGoal::Mended(Box::new(goal)));
        if *action == (Action::MoveCheckpoint { after_drain: true }) {
            add_drained(&mut builder, &node.name, goal);
            continue;
        }
        let step = builder.add(&node.name, goal, &previous);
        // The arbiter orders only what may still serve. Pods that do not also restart in turn.
        if action.component().is_none() && observed.facts(&node.name).is_some() {
            previous = vec![step];
        }
    }
    let mut desired = builder.finish();
    for step in desired.steps.iter_mut().filter(|step| step.goal.kind() == Kind::Mended) {
        let of_pods = action.interrupts().map(|_| "restarts the pod".to_owned());
        step.restarts =
            action.component().map(|component| format!("restarts {component}")).or(of_pods);
    }
    Ok(desired)
}

/// Adds a goal of a node between its drain and its return. The node drains itself, because only
/// it sees that its kubelet keeps exiting.
fn add_drained(builder: &mut StepsBuilder, node: &NodeName, goal: Goal) {
    let drain = Drain {
        node: node.clone(),
        purpose: DrainPurpose::Change,
        // A budget may wait for pods that only this remedy makes ready again.
        evictions: Evictions { timeout_s: 300, ..Evictions::DEFAULT },
        pods: Default::default(),
    };
    let drained = builder.add(node, Goal::Cluster(ClusterGoal::NodeDrained(drain)), &[]);
    let changed = builder.add(node, goal, std::slice::from_ref(&drained));
    builder.add(node, Goal::Cluster(ClusterGoal::NodeReturned(node.clone())), &[drained, changed]);
}

/// Lets each node that has recorded the cluster record its present data instead.
fn accept_data(
    id: &str,
    cluster_id: u64,
    spec: &ClusterSpec,
    observed: &Observed,
) -> Result<DesiredSteps, Blocked> {
    if agreement(spec, observed).is_none_or(|(_, etcd)| etcd.cluster_id != cluster_id) {
        let why = "not all etcd members of cluster.yaml are healthy voters with the same data";
        let hint = "start all members, and compare their names and peer URLs with cluster.yaml: see \
                    docs/runbooks/wrong-data.md";
        return Err(Blocked::Withheld(vec![Diagnostic::new("etcd-disagrees", why).hint(hint)]));
    }
    let state = ClusterState::of_existing(spec, observed)?;
    let mut builder = StepsBuilder::new(spec, &state);
    for node in &spec.nodes {
        if observed.facts(&node.name).and_then(identity).is_some() {
            let on = kube(&builder, &state, node);
            let goal = Mending::new(id.to_owned(), on, Action::AcceptData(cluster_id));
            builder.add(&node.name, Goal::Host(HostGoal::Mended(Box::new(goal))), &[]);
        }
    }
    Ok(builder.finish())
}

/// Rejects steps that remove a healthy member. It may have recovered since the diagnosis.
fn without_voter(node: &NodeName, desired: DesiredSteps) -> Result<DesiredSteps, Blocked> {
    let removes_voter = |step: &Step| matches!(&step.goal, Goal::Etcd(EtcdGoal::EtcdMemberRemoved(removal)) if removal.alive);
    if desired.steps.iter().any(removes_voter) {
        let hint = format!("to replace it nevertheless, run `quorate node rejoin {node}`");
        return Err(refused(node, format!("the etcd member of {node} votes"), hint));
    }
    Ok(desired)
}

fn remove_learner(
    id: u64,
    spec: &ClusterSpec,
    observed: &Observed,
) -> Result<DesiredSteps, Blocked> {
    let state = ClusterState::of_existing(spec, observed)?;
    let (primary, mut builder) = (state.primary(spec)?, StepsBuilder::new(spec, &state));
    let (_, etcd) = observed.etcd().ok_or(Blocked::EtcdUnreachable)?;
    let learner = etcd.members.iter().find(|member| member.id == id && member.is_joining());
    if let Some((learner, node)) = learner.zip(format!("learner-{id:x}").parse().ok()) {
        let removal = MemberRemoval {
            on: kube(&builder, &state, primary),
            node,
            id,
            peer_url: learner.peer_urls.first().cloned().unwrap_or_default(),
            alive: false,
        };
        let goal = Goal::Etcd(EtcdGoal::EtcdMemberRemoved(removal));
        builder.add_in_group(ConcurrencyGroup::Membership, &primary.name, goal, &[]);
    }
    Ok(builder.finish())
}

/// Returns the steps of a removal that keeps the Node object.
fn leave(
    node: &NodeSpec,
    drain: Option<Evictions>,
    backup: bool,
    spec: &ClusterSpec,
    observed: &Observed,
) -> Result<DesiredSteps, Blocked> {
    let name = &node.name;
    let Some(facts) = observed.facts(name) else {
        let why = observed.why_unreachable(name).unwrap_or_default();
        let hint = "start its machine and its agent, then run the same command again";
        return Err(refused(name, format!("{name} is unreachable ({why})"), hint));
    };
    let (others, seen) = without(name, spec, observed);
    if drain.is_some() && node.roles.contains(&Role::ControlPlane) {
        require_other_planes(name, facts.nodes.is_some(), &others, &seen)?;
        Removal::keep_static_pods(facts, &others, &seen)?;
    }
    // What would block the join has to be known while the node is still there. An unfinished upgrade
    // waits for a lost member, which must not wait for the upgrade in turn.
    ClusterSteps::checked(&others, &seen, if drain.is_some() { &[] } else { &VERSIONS })?;
    let is_member = |it: &EtcdMember| it.healthy && it.is_of(name, node.address);
    let removal = Removal {
        node: name.clone(),
        addresses: node.addresses().collect(),
        alive: drain.is_some() || seen.etcd().is_some_and(|it| it.1.members.iter().any(is_member)),
        evictions: drain.unwrap_or_default(),
        backup: false,
        then: Then::Nothing,
    };
    let mut desired = removal.steps(&others, &seen)?;
    if backup && spec.has_member(name) {
        // By the nodes that make backups anyway. Without this node, another one would begin to.
        let mut builder = StepsBuilder::new(spec, &ClusterState::of_existing(&others, &seen)?);
        let backups = back_up::before(Occasion::Removal, &mut builder, spec, &seen, &[]);
        desired.steps.iter_mut().for_each(|step| step.after.extend(backups.iter().cloned()));
        desired.steps.splice(..0, builder.finish().steps);
    }
    Ok(repair_scope::retain(desired, |step| {
        let kind = step.goal.kind();
        ![Kind::NodesBarred, Kind::NodeRemoved, Kind::SpecCopied].contains(&kind)
            && (kind != Kind::NodeDrained || drain.is_some())
    }))
}

/// Requires that another control plane has the authorities and serves. All have to, if this one does.
fn require_other_planes(
    node: &NodeName,
    serves: bool,
    others: &ClusterSpec,
    observed: &Observed,
) -> Result<(), Blocked> {
    let nodes = observed.node_list();
    let can_take_over = |it: &&NodeSpec| {
        let object = nodes.as_ref().ok().and_then(|all| all.get(&it.name));
        observed.facts(&it.name).is_some_and(|it| it.nodes.is_some() && it.kubernetes.ca_key)
            && !object.is_some_and(NodeFacts::in_maintenance)
    };
    let (working, down): (Vec<_>, Vec<_>) =
        others.with_role(Role::ControlPlane).partition(can_take_over);
    if working.is_empty() {
        let why =
            format!("no other control plane serves, and {node} may have the only authorities");
        return Err(refused(node, why, "repair or add another control plane first"));
    }
    match down.first().filter(|_| serves) {
        Some(it) => Err(Blocked::Disruption { node: node.clone(), missing: it.name.to_string() }),
        None => Ok(()),
    }
}

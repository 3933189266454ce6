//! Adds the edges that let one disruption follow the other.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};

use quorate_proto::goal::{AddonStage, ClusterGoal, Interruption, Kind};
use quorate_proto::{Goal, NodeFacts, NodeName, StepId};

use super::gates::Gatekeeper;
use super::{
    awaits_api, backend, interrupted_node, is_disruptive, is_down, replaces_static_pods,
    stops_api_server, stops_only_controllers,
};
use crate::plan::edges::{ancestors, greatest_before, positions};
use crate::plan::machines::{runs_control_plane, runs_external_etcd};
use crate::plan::{DesiredSteps, Observed, PendingStep, Step};

/// Until a kubelet watches its pods again after its API server has started: the time that the
/// server takes to become ready, and client-go's back-off of up to a minute.
const WATCH_DELAY_MS: u64 = 90_000;

/// Orders the disruptive steps by dependencies: first the conditions, then one control plane after
/// the other, then workers zone by zone, as many simultaneously as the specification allows.
pub(crate) fn order(steps: &mut Vec<PendingStep>, observed: &Observed, desired: &DesiredSteps) {
    let mut disruptions = disruptions(steps, observed);
    if disruptions.is_empty() {
        return;
    }
    let mut gates = Gatekeeper::new(desired, observed);
    let mut graph = Graph { before: positions(steps.iter().map(|it| &it.step)), steps };
    let mut conditions: Vec<usize> = (0..graph.steps.len()).collect();
    conditions.retain(|at| graph.is(*at, |it| is_condition(it, observed)));
    let mut serving: HashMap<NodeName, Vec<usize>> = HashMap::new();
    for (at, PendingStep { step, .. }) in conditions.iter().filter_map(|at| graph.at(*at)) {
        if matches!(step.goal, Goal::Etcd(_) | Goal::Kubeadm(..)) {
            serving.entry(step.id.node.clone()).or_default().push(at);
        }
    }
    for disruption in &disruptions {
        disruption.stop_between_drain_and_up(&mut graph);
        disruption.serve_afterwards(&mut graph, serving.get(&disruption.node).map_or(&[], |it| it));
    }
    let mut disrupting = disruptions.iter().flat_map(|it| &it.steps);
    if disrupting.all(|at| graph.is(*at, |it| stops_only_controllers(&it.step))) {
        conditions.clear();
    }
    let mut unmet = conditions.clone();
    unmet.retain(|at| graph.is(*at, |it| !it.finding.is_satisfied()));
    let awaited = ancestors(&graph.before, &unmet);
    // Nodes that are not serving come first, then those of an external etcd. Of these, as of
    // control planes, the leader comes last: its change loses writes that are on their way to it.
    disruptions.sort_by_cached_key(|disruption| {
        let waits = disruption.steps.iter().any(|at| awaited.contains(at));
        let serves =
            !waits && !disruption.is_down(graph.steps) && !gates.may_wait_for(&disruption.node);
        let is_plane = !disruption.worker;
        let stops_leader = serves && is_plane && disruption.stops_leader(graph.steps, observed);
        let is_member = observed.facts(&disruption.node).is_some_and(runs_external_etcd);
        let zone = desired.zones.get(&disruption.node);
        let delay_ms = disruption.drain_delay_ms(graph.steps, observed);
        let node = &disruption.node;
        tracing::debug!(%node, serves, is_plane, stops_leader, zone, "ordering an interruption");
        (disruption.phase, serves, !is_member, disruption.worker, stops_leader, delay_ms, zone)
    });
    let mut disruptions = after_their_dependencies(disruptions, &graph);

    let owned = disruptions.iter().enumerate().rev();
    let owned = owned.flat_map(|(place, it)| it.steps.iter().map(move |at| (*at, place)));
    let (lasts, mut first) = (greatest_before(&graph.before, owned), Vec::new());
    for condition in conditions {
        let last = lasts.get(&condition).and_then(|at| disruptions.get_mut(*at));
        last.map_or(&mut first, |it| &mut it.conditions).push(condition);
    }
    chain(&mut graph, disruptions, first, &mut gates, observed, desired);
    steps.append(&mut gates.added);
}

/// Returns the position of the disruption to which each disruptive step belongs.
fn owners(disruptions: &[Disruption]) -> HashMap<usize, usize> {
    let all = disruptions.iter().enumerate();
    all.flat_map(|(place, it)| it.steps.iter().map(move |at| (*at, place))).collect()
}

/// Moves a disruption before the first one that needs it: the other order would be a cycle.
fn after_their_dependencies(disruptions: Vec<Disruption>, graph: &Graph<'_>) -> Vec<Disruption> {
    let owners = owners(&disruptions);
    let mut open: Vec<(usize, bool)> = (0..disruptions.len()).rev().map(|at| (at, false)).collect();
    let mut rest: BTreeMap<usize, Disruption> = (0..).zip(disruptions).collect();
    let (mut seen, mut ordered) = (HashSet::new(), Vec::new());
    while let Some((place, has_dependencies)) = open.pop() {
        if has_dependencies {
            ordered.extend(rest.remove(&place));
        } else if let Some(disruption) = rest.get(&place).filter(|_| seen.insert(place)) {
            let needed = ancestors(&graph.before, &disruption.steps);
            let needed: BTreeSet<&usize> = needed.iter().filter_map(|at| owners.get(at)).collect();
            open.push((place, true));
            open.extend(needed.into_iter().rev().map(|other| (*other, false)));
        }
    }
    ordered
}

/// Returns how many workers may be interrupted simultaneously. Those that are down for another
/// reason count, and without the Node objects any number may be.
fn width(disruptions: &[Disruption], observed: &Observed, desired: &DesiredSteps) -> usize {
    let Ok(nodes) = observed.node_list() else { return 1 };
    let disrupted: HashSet<&str> = disruptions.iter().map(|it| it.node.as_str()).collect();
    let is_down = |node: &&NodeFacts| {
        (!node.ready || node.in_maintenance()) && !disrupted.contains(node.name.as_str())
    };
    desired.max_unavailable.saturating_sub(nodes.iter().filter(is_down).count()).max(1)
}

/// Lets the first disruption wait for `before`, and each other one for its predecessor.
fn chain(
    graph: &mut Graph<'_>,
    disruptions: Vec<Disruption>,
    mut before: Vec<usize>,
    gates: &mut Gatekeeper<'_>,
    observed: &Observed,
    desired: &DesiredSteps,
) {
    let workers = width(&disruptions, observed, desired);
    // Workers that may be interrupted simultaneously.
    let mut together: VecDeque<Vec<usize>> = VecDeque::new();
    let mut former_zone = None;
    // The wait for the gates that these workers share.
    let mut gate = None;
    for disruption in disruptions {
        // Nodes that are only load balancers are interrupted one at a time.
        let facts = observed.facts(&disruption.node);
        // Whatever rejects the request of one kubelet rejects those of all.
        let is_alone =
            disruption.steps.iter().any(|at| graph.is(*at, |it| changes_identity(&it.step)));
        let is_worker =
            disruption.worker && !is_alone && facts.is_some_and(|it| it.kubernetes.kubelet_conf);
        let zone = desired.zones.get(&disruption.node);
        let is_other_zone = std::mem::replace(&mut former_zone, zone) != zone;
        let own = disruption.steps.iter().filter_map(|at| Some(&graph.at(*at)?.1.step));
        let is_guarded = gates.guards(&disruption.node, own);
        // Gates would stay closed for as long as one of the workers before is interrupted.
        let needs_gate = is_guarded && (gate.is_none() || together.len() >= workers);
        let ends_zone = !together.is_empty() && (is_other_zone || !is_worker || needs_gate);
        let is_first = ends_zone || together.is_empty();
        let former = if ends_zone {
            together.drain(..).flatten().collect()
        } else if is_worker && together.len() < workers {
            before.clone()
        } else if is_worker {
            together.pop_front().unwrap_or_default()
        } else {
            std::mem::take(&mut before)
        };
        if ends_zone {
            // Other workers of this zone only follow its first step. If each listed the former
            // zone, the plan of a large cluster would be huge.
            before = disruption.steps.first().copied().into_iter().collect();
        }
        if is_first {
            let after =
                || former.iter().filter_map(|at| Some(graph.at(*at)?.1.step.id.clone())).collect();
            gate = is_guarded.then(|| gates.add(&disruption.node, after())).flatten();
        }
        for at in disruption.backend_drains.iter().chain(&disruption.steps) {
            graph.add_edges(*at, &former);
            graph.steps.get_mut(*at).into_iter().for_each(|it| it.step.after.extend(gate.clone()));
        }
        let last: Vec<usize> = disruption.steps.into_iter().chain(disruption.conditions).collect();
        if is_worker {
            together.push_back(last);
        } else {
            before = last;
        }
    }
}

/// The disruptive steps of one node, or the steps that remove or drain it.
struct Disruption {
    node: NodeName,
    phase: Phase,
    worker: bool,
    /// Steps that drain its backend at each load balancer.
    backend_drains: Vec<usize>,
    steps: Vec<usize>,
    ups: Vec<usize>,
    /// The steps that follow it, and must be satisfied before the next disruption.
    conditions: Vec<usize>,
}

impl Disruption {
    fn stop_between_drain_and_up(&self, graph: &mut Graph<'_>) {
        // Other steps, such as restarting containerd on a node that is also a load balancer, may
        // come before the drain.
        let stops = |at: &usize| graph.is(*at, |pending| stops_api_server(&pending.step));
        let (stopping, others): (Vec<usize>, Vec<usize>) =
            self.steps.iter().copied().partition(stops);
        for at in &stopping {
            graph.add_edges(*at, &self.backend_drains);
        }
        for at in &self.ups {
            graph.add_edges(*at, &self.backend_drains);
            graph.add_edges(*at, &stopping);
        }
        if stopping.iter().all(|at| graph.is(*at, |it| replaces_static_pods(&it.step))) {
            // A budget may hold the drain of the node for long, and the API server serves meanwhile.
            let mut drains = others;
            drains.retain(|at| graph.is(*at, |it| it.step.drained_node().is_some()));
            self.backend_drains.iter().for_each(|at| graph.add_edges(*at, &drains));
            return;
        }
        // Add-ons need a working control plane, and before its restart they would prolong the time
        // in which its backend is drained.
        let needed = ancestors(&graph.before, &stopping);
        for at in others.into_iter().filter(|at| !needed.contains(at)) {
            if graph.is(at, |it| matches!(it.step.goal, Goal::Cluster(_))) {
                graph.add_edges(at, &stopping);
            }
        }
    }

    /// Returns whether a component to change does not serve.
    fn is_down(&self, steps: &[PendingStep]) -> bool {
        let changes = self.steps.iter().filter_map(|at| steps.get(*at));
        let mut changes = changes.filter(|pending| pending.step.drained_node().is_none());
        changes.any(|pending| is_down(&pending.finding))
    }

    /// Returns how long a control plane's kubelet may still take to notice evictions, so that others
    /// have their turn meanwhile. `None`, which sorts first, if its drain has begun.
    fn drain_delay_ms(&self, steps: &[PendingStep], observed: &Observed) -> Option<u64> {
        let up_ms = observed.facts(&self.node).and_then(|it| it.kubernetes.api_server_up_ms);
        let Some(up_ms) = up_ms else { return Some(0) };
        if observed.node_list().is_ok_and(|it| it.get(&self.node).is_some_and(|it| it.drained)) {
            return None;
        }
        let mut own = self.steps.iter().filter_map(|at| steps.get(*at));
        let drains = own.any(|it| it.step.drained_node().is_some());
        Some(if drains { WATCH_DELAY_MS.saturating_sub(up_ms) } else { 0 })
    }

    fn stops_leader(&self, steps: &[PendingStep], observed: &Observed) -> bool {
        let stops_etcd = |at: &usize| {
            let Some(PendingStep { step, .. }) = steps.get(*at) else { return false };
            matches!(step.goal.interrupts(), Some(Interruption::Etcd | Interruption::Machine))
                || replaces_static_pods(step)
        };
        let is_leader = observed.etcd().is_some_and(|(_, facts)| {
            let leader = facts.members.iter().find(|member| Some(member.id) == facts.leader);
            leader.is_some_and(|leader| leader.name == self.node.as_str())
        });
        is_leader && self.steps.iter().any(stops_etcd)
    }

    /// The change may be needed to make the control plane serve again, so that is not awaited
    /// before it.
    fn serve_afterwards(&self, graph: &mut Graph<'_>, serving: &[usize]) {
        for condition in serving {
            let mut first = self.steps.clone();
            first.retain(|at| {
                graph.is(*at, |it| !awaits_api(&it.step, &it.finding))
                    && !ancestors(&graph.before, &[*at]).contains(condition)
            });
            graph.add_edges(*condition, &first);
        }
    }
}

/// When a disruption has its turn. A node can have one in each phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    First,
    AfterApiServers,
    /// Add-ons restart their pods only on nodes whose kubelets reach the API.
    AfterKubelets,
    /// The add-ons that need a working cluster.
    Last,
}

fn needs_working_cluster(goal: &Goal) -> bool {
    goal.kind() == Kind::AddonRemoved
        || matches!(goal, Goal::Cluster(ClusterGoal::AddonInstalled(it)) if it.stage == AddonStage::Last)
}

/// Returns whether a step needs working API servers, or changes a component that may not be newer
/// than they are.
fn follows_api_servers(PendingStep { step, finding }: &PendingStep) -> bool {
    let is_of_other = |before: &StepId| {
        matches!(before.goal.kind(), Some(Kind::StaticPods | Kind::Kubeconfigs))
            && before.node != step.id.node
    };
    let kinds = [
        Kind::NodeDrained,
        Kind::ContainerdVersion,
        Kind::KubeletCertificate,
        Kind::NodeRegistered,
    ];
    kinds.contains(&step.goal.kind())
        || awaits_api(step, finding)
        || step.after.iter().any(is_of_other)
}

/// Returns whether a step gives kube-proxy and CoreDNS a minor version that a kubelet still lacks.
/// After the restarts of its API server, a kubelet may not see changed pods for a minute, and drains
/// would move the new pods of CoreDNS again. A missing add-on does not wait: drains need it.
fn follows_kubelets(PendingStep { step, finding }: &PendingStep, observed: &Observed) -> bool {
    let Goal::Cluster(ClusterGoal::Addons(on)) = &step.goal else { return false };
    let mut kubelets = observed.all_facts().filter_map(|it| it.kubernetes.kubelet_version);
    !is_down(finding) && kubelets.any(|it| it.minor < on.cluster.version.minor)
}

fn changes_identity(step: &Step) -> bool {
    step.goal.kind() == Kind::KubeletCertificate
}

/// Returns the disruptions by node, in the order of the plan.
fn disruptions(steps: &[PendingStep], observed: &Observed) -> Vec<Disruption> {
    let rolls_identities =
        steps.iter().any(|it| changes_identity(&it.step) && is_disruptive(it, observed));
    // A node whose change has failed in an earlier run has its turn before the others.
    let registered = rolls_identities.then(|| observed.node_list());
    let has_failed = |step: &Step| {
        let nodes = registered.as_ref().filter(|_| changes_identity(step));
        nodes.is_some_and(|it| it.as_ref().map_or(true, |it| it.get(&step.id.node).is_some()))
    };
    let mut disruptions: Vec<Disruption> = Vec::new();
    let mut places: BTreeMap<(&NodeName, Phase), usize> = BTreeMap::new();
    let mut phases: HashMap<&StepId, Phase> = HashMap::new();
    for (at, pending @ PendingStep { step, .. }) in steps.iter().enumerate() {
        let node = step.removes().or_else(|| interrupted_node(pending, observed));
        let node = node.or_else(|| has_failed(step).then_some(&step.id.node));
        let is_addon =
            matches!(step.goal.kind(), Kind::Addons | Kind::Network | Kind::AddonInstalled);
        let own = match node {
            Some(_) if needs_working_cluster(&step.goal) => Phase::Last,
            Some(_) if is_addon && rolls_identities => Phase::AfterKubelets,
            Some(_) if follows_kubelets(pending, observed) => Phase::AfterKubelets,
            Some(_) if follows_api_servers(pending) => Phase::AfterApiServers,
            _ => Phase::First,
        };
        let phase = step.after.iter().filter_map(|id| phases.get(id).copied()).fold(own, Ord::max);
        phases.insert(&step.id, phase);
        let Some(node) = node else { continue };
        let place = *places.entry((node, phase)).or_insert(disruptions.len());
        if place == disruptions.len() {
            let worker = !observed.facts(node).is_some_and(runs_control_plane);
            let (backend_drains, ups) = (Vec::new(), Vec::new());
            disruptions.push(Disruption {
                node: node.clone(),
                phase,
                worker,
                backend_drains,
                steps: Vec::new(),
                ups,
                conditions: Vec::new(),
            });
        }
        disruptions.get_mut(place).into_iter().for_each(|disruption| disruption.steps.push(at));
    }
    for (at, pending) in steps.iter().enumerate() {
        let Some(node) = backend(&pending.step) else { continue };
        let stops = |at: &usize| steps.get(*at).is_some_and(|it| stops_api_server(&it.step));
        let is_it = |it: &&mut Disruption| it.node == *node && it.steps.iter().any(stops);
        let Some(disruption) = disruptions.iter_mut().find(is_it) else { continue };
        if pending.step.transient {
            disruption.backend_drains.push(at);
        } else {
            disruption.ups.push(at);
        }
    }
    disruptions
}

/// Returns whether a step must be satisfied before the next disruption.
fn is_condition(pending: &PendingStep, observed: &Observed) -> bool {
    pending.step.goal.traits().before_disruptions && !is_disruptive(pending, observed)
}

/// The steps of a plan, each with the positions of those that it depends on.
struct Graph<'a> {
    steps: &'a mut [PendingStep],
    before: Vec<Vec<usize>>,
}

impl Graph<'_> {
    fn at(&self, at: usize) -> Option<(usize, &PendingStep)> {
        Some((at, self.steps.get(at)?))
    }

    fn is(&self, at: usize, test: impl FnOnce(&PendingStep) -> bool) -> bool {
        self.steps.get(at).is_some_and(test)
    }

    /// Adds dependencies to a step.
    fn add_edges(&mut self, at: usize, needed: &[usize]) {
        let Some(before) = self.before.get_mut(at) else { return };
        let mut known: HashSet<usize> = before.iter().copied().collect();
        for other in needed.iter().copied().filter(|it| known.insert(*it)) {
            before.push(other);
            let id = self.steps.get(other).map(|pending| pending.step.id.clone());
            if let Some(pending) = self.steps.get_mut(at) {
                pending.step.after.extend(id);
            }
        }
    }
}

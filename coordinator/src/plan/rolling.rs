//! Orders disruptions: services on joined nodes are interrupted on one node at a time, control
//! planes first, and each node waits until the previous one is serving again. Several workers of
//! the same zone may be interrupted simultaneously if the specification allows it.
//!
//! Before an API server stops, its backend is drained at every load balancer, and it must be up
//! again there before the next node is disrupted. A procedure lists these steps for every control
//! plane; this module keeps the needed ones, and places them around the disruptive steps.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};

use quorate_proto::goal::{BalancerGoal, Interruption, Kind};
use quorate_proto::{EtcdFacts, Finding, Goal, NodeFacts, NodeName, StepId};

use super::machines::{runs_control_plane, runs_external_etcd};
use super::result::PendingStep;
use super::{Blocked, DesiredSteps, Observed, Plan, Step, membership};

/// Whether a step changes files that a running service of a joined node uses.
pub(super) fn is_disruptive(pending: &PendingStep, observed: &Observed) -> bool {
    observed.has_joined(&pending.step.id.node) && pending.finding.is_in_use()
}

/// Returns the joined node whose components or pods a step interrupts.
fn interrupted_node<'a>(pending: &'a PendingStep, observed: &Observed) -> Option<&'a NodeName> {
    let own = is_disruptive(pending, observed).then_some(&pending.step.id.node);
    pending.step.drained_node().or(own)
}

/// Returns the control plane whose backend a step drains or waits for.
pub(super) fn backend(step: &Step) -> Option<&NodeName> {
    let Goal::Balancer(BalancerGoal::BackendDrained(node) | BalancerGoal::BackendUp(node)) =
        &step.goal
    else {
        return None;
    };
    Some(node)
}

/// Returns the control planes whose API servers stop, temporarily or permanently.
fn stopped(steps: &[PendingStep], observed: &Observed) -> BTreeSet<NodeName> {
    let stops = |pending: &PendingStep| {
        let restarts = is_disruptive(pending, observed) && stops_api_server(&pending.step);
        let own = restarts.then_some(&pending.step.id.node);
        pending.step.takes_away().or(own).cloned()
    };
    steps.iter().filter_map(stops).collect()
}

/// Whether a step stops an API server, temporarily or permanently.
fn stops_api_server(step: &Step) -> bool {
    step.takes_away().is_some()
        || step.goal.interrupts().is_some_and(Interruption::stops_api_server)
}

/// Returns whether a step stops only the controller manager and the scheduler. No request needs
/// them, and others take over for them.
fn stops_only_controllers(step: &Step) -> bool {
    step.goal.interrupts() == Some(Interruption::Controllers)
}

/// Returns whether a component has other defects than its settings: it does not serve.
fn is_down(finding: &Finding) -> bool {
    matches!(finding, Finding::Drifted(drifts) if drifts.iter().any(|drift| !drift.in_use))
}

/// Rejects the disruption of a control plane while another one is down and no step brings it back,
/// or while an unreachable load balancer may send it connections.
///
/// Returns the missing control plane or the unreachable load balancer.
pub(super) fn check(
    plan: &Plan,
    desired: &DesiredSteps,
    observed: &Observed,
) -> Result<(), Blocked> {
    none_in_maintenance(plan, desired, observed)?;
    others_serve(plan, desired, observed)?;
    let stopped = stopped(&plan.steps, observed);
    for step in desired.steps.iter().filter(|step| step.transient) {
        let Some(node) = backend(step).filter(|node| stopped.contains(*node)) else { continue };
        if let Some(why) = observed.why_unreachable(&step.id.node) {
            let (node, balancer) = (node.clone(), step.id.node.clone());
            return Err(Blocked::BalancerUnreachable { node, balancer, why: why.to_owned() });
        }
    }
    Ok(())
}

/// Returns the node that a step interrupts or hands over, so that the others have to serve.
fn stops_serving<'a>(pending: &'a PendingStep, observed: &Observed) -> Option<&'a NodeName> {
    let step = &pending.step;
    let interrupts = is_disruptive(pending, observed) && !stops_only_controllers(step);
    step.hands_over().or_else(|| interrupts.then_some(&step.id.node))
}

/// Checks that no control plane is interrupted or removed while a person may switch off another
/// one.
fn none_in_maintenance(
    plan: &Plan,
    desired: &DesiredSteps,
    observed: &Observed,
) -> Result<(), Blocked> {
    let mut maintained = observed.cluster_nodes().iter().filter(|node| node.in_maintenance());
    if maintained.clone().next().is_none() {
        return Ok(());
    }
    let view = membership::view(observed);
    let voters = view.iter().flat_map(EtcdFacts::voters).map(|voter| voter.name.as_str());
    let serving = desired.steps.iter().filter(|step| step.goal.kind() == Kind::ApiServerReady);
    let running =
        observed.nodes.keys().filter(|node| observed.facts(node).is_some_and(runs_control_plane));
    let planes: BTreeSet<&str> = voters
        .chain(serving.map(|step| step.id.node.as_str()))
        .chain(running.map(NodeName::as_str))
        .collect();
    let stopped = plan
        .steps
        .iter()
        .filter_map(|pending| pending.step.removes().or_else(|| stops_serving(pending, observed)));
    let stopped: BTreeSet<&NodeName> =
        stopped.filter(|node| planes.contains(node.as_str())).collect();
    let conflict = maintained.find_map(|missing| {
        let is_plane = planes.contains(missing.name.as_str());
        let node = stopped.iter().find(|node| is_plane && node.as_str() != missing.name)?;
        Some(Blocked::InMaintenance { node: (*node).clone(), missing: missing.name.clone() })
    });
    conflict.map_or(Ok(()), Err)
}

/// Checks that no other control plane and no other voter of etcd is down.
fn others_serve(plan: &Plan, desired: &DesiredSteps, observed: &Observed) -> Result<(), Blocked> {
    let disrupted: BTreeSet<&NodeName> =
        plan.steps.iter().filter_map(|pending| stops_serving(pending, observed)).collect();
    let is_plane = |node: &NodeName| observed.facts(node).is_some_and(runs_control_plane);
    // The change of a member that does not vote can only bring it back.
    let lacks_member = |node: &NodeName| {
        let of_node = |pending: &&PendingStep| {
            pending.step.id.node == *node && pending.step.goal.kind() == Kind::EtcdMember
        };
        plan.steps.iter().find(of_node).is_some_and(|pending| is_down(&pending.finding))
    };
    let mut serving = disrupted.into_iter().filter(|node| is_plane(node) && !lacks_member(node));
    let Some(node) = serving.next() else { return Ok(()) };
    // An unreachable node may be running a disruptive operation. Other unhealthy voters are brought
    // back by a step or an operation; a satisfied check is newer than the observation.
    let is_unreachable = |name: &str| observed.unreachable().any(|(node, _)| node.as_str() == name);
    // These steps wait until the member serves, but a machine may be the last one to reboot.
    let stopped_by = |step: &StepId| step.goal.kind().and_then(|kind| kind.traits().interrupts);
    let awaits_member = |step: &StepId| {
        matches!(stopped_by(step), Some(Interruption::Etcd | Interruption::Machine))
    };
    let reboots = |pending: &&PendingStep| {
        pending.step.goal.interrupts() == Some(Interruption::Machine)
            && is_disruptive(pending, observed)
    };
    let pending = plan.steps.iter().filter(|it| !reboots(it)).map(|it| &it.step.id);
    let seen_to: Vec<&StepId> =
        plan.satisfied.iter().chain(pending).filter(|step| awaits_member(step)).collect();
    let is_seen_to = |name: &str| {
        plan.under_way.keys().any(|node| node.as_str() == name)
            || seen_to.iter().any(|step| step.node.as_str() == name)
    };
    // During an election etcd reports every member as unhealthy.
    let view = membership::view(observed);
    let mut voters = view.iter().flat_map(EtcdFacts::voters);
    let down = voters.find(|voter| {
        voter.name != node.as_str()
            && !voter.name.is_empty()
            && (is_unreachable(&voter.name) || (!voter.healthy && !is_seen_to(&voter.name)))
    });
    // With an external etcd, control planes are not voters.
    let planes = desired.steps.iter().filter(|step| step.goal.kind() == Kind::ApiServerReady);
    let others = planes.map(|step| &step.id.node).filter(|name| *name != node);
    let registered = |name: &str| observed.cluster_nodes().iter().any(|node| node.name == name);
    let lost = others.map(NodeName::as_str).find(|name| is_unreachable(name) && registered(name));
    match down.map(|voter| voter.name.as_str()).or(lost) {
        Some(missing) => {
            Err(Blocked::Disruption { node: node.clone(), missing: missing.to_owned() })
        }
        None => Ok(()),
    }
}

/// Removes disruptive steps of other nodes, and the steps that need them, while an operation of an
/// earlier run interrupts a service: they are planned again in the next round.
pub(super) fn wait_for_running(plan: &mut Plan, observed: &Observed) {
    let interrupting = plan.under_way.iter().filter(|(_, operation)| {
        operation.goal.kind().is_some_and(|kind| kind.traits().interrupts.is_some())
    });
    let nodes: BTreeSet<NodeName> = interrupting.map(|(node, _)| node.clone()).collect();
    if nodes.is_empty() {
        return;
    }
    let mut later: BTreeSet<StepId> = BTreeSet::new();
    plan.steps.retain(|pending| {
        let step = &pending.step;
        let waits = interrupted_node(pending, observed).is_some_and(|node| !nodes.contains(node));
        let has_effect = step.clears() && !(step.restores && pending.finding.is_satisfied());
        let follows = !has_effect && step.after.iter().any(|id| later.contains(id));
        if waits || follows {
            later.insert(step.id.clone());
        }
        !(waits || follows)
    });
}

/// Keeps the drains before a disruption, and the waits for the backend after it. These run in any
/// case: health checks decide about an API server that did not come back.
pub(super) fn keep_needed(plan: &mut Plan, observed: &Observed) {
    let stopped = stopped(&plan.steps, observed);
    let mut satisfied = Vec::new();
    plan.steps.retain_mut(|pending| {
        let Some(node) = backend(&pending.step) else { return true };
        let drains = pending.step.transient;
        if stopped.contains(node) {
            pending.step.restores = !drains;
            return true;
        }
        let is_satisfied = pending.finding.is_satisfied() && !drains;
        satisfied.extend(is_satisfied.then(|| pending.step.id.clone()));
        !drains && !is_satisfied
    });
    plan.satisfied.extend(satisfied);
    // `check` has verified that no blocked drain is needed.
    plan.blocked.retain(|it| it.step.goal.kind() != Some(Kind::BackendDrained));
}

/// Orders the disruptive steps by dependencies: first the conditions, then one control plane after
/// the other, then workers zone by zone, as many simultaneously as the specification allows.
pub(super) fn order(steps: &mut [PendingStep], observed: &Observed, desired: &DesiredSteps) {
    let mut disruptions = disruptions(steps, observed);
    if disruptions.is_empty() {
        return;
    }
    for disruption in &disruptions {
        disruption.stop_between_drain_and_up(steps);
        disruption.serve_afterwards(steps, observed);
    }
    let mut disrupting =
        disruptions.iter().flat_map(|it| &it.steps).filter_map(|at| steps.get(*at));
    let needs_conditions = disrupting.any(|pending| !stops_only_controllers(&pending.step));
    let conditions = if needs_conditions { conditions(steps, observed) } else { Vec::new() };
    // Nodes that are not serving come first, then those of an external etcd. Of these, as of
    // control planes, the leader comes last: its change loses writes that are on their way to it.
    disruptions.sort_by_key(|disruption| {
        let waits = conditions.iter().any(|it| it.unmet && it.waits_for(disruption));
        let serves = !waits && !disruption.is_down(steps);
        let stops_leader = serves && disruption.stops_leader(steps, observed);
        let is_member = observed.facts(&disruption.node).is_some_and(runs_external_etcd);
        let zone = desired.zones.get(&disruption.node);
        (disruption.follows, serves, !is_member, disruption.worker, stops_leader, zone)
    });

    let mut tails: Vec<Vec<usize>> = vec![Vec::new(); disruptions.len()];
    let mut before = Vec::new();
    for condition in conditions {
        let last = disruptions.iter().rposition(|disruption| condition.waits_for(disruption));
        last.and_then(|at| tails.get_mut(at)).unwrap_or(&mut before).push(condition.at);
    }
    // Workers that are down for another reason count.
    let is_down = |node: &&NodeFacts| {
        (!node.ready || node.in_maintenance())
            && !disruptions.iter().any(|disruption| disruption.node.as_str() == node.name)
    };
    let down = observed.cluster_nodes().iter().filter(is_down).count();
    let workers = desired.max_unavailable.saturating_sub(down).max(1);
    // Workers that may be interrupted simultaneously.
    let mut together: VecDeque<Vec<usize>> = VecDeque::new();
    let mut former_zone = None;
    for (disruption, tail) in disruptions.into_iter().zip(tails) {
        // Nodes that are only load balancers are interrupted one at a time.
        let facts = observed.facts(&disruption.node);
        let is_worker = disruption.worker && facts.is_some_and(|it| it.kubernetes.kubelet_conf);
        let zone = desired.zones.get(&disruption.node);
        let is_other_zone = std::mem::replace(&mut former_zone, zone) != zone;
        let ends_zone = !together.is_empty() && (is_other_zone || !is_worker);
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
        for at in disruption.backend_drains.iter().chain(&disruption.steps) {
            add_edges(steps, *at, &former);
        }
        let last: Vec<usize> = disruption.steps.into_iter().chain(tail).collect();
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
    /// It follows the restarts of all API servers, so a node can have two disruptions.
    follows: bool,
    worker: bool,
    /// Steps that drain its backend at each load balancer.
    backend_drains: Vec<usize>,
    steps: Vec<usize>,
    ups: Vec<usize>,
}

impl Disruption {
    fn stop_between_drain_and_up(&self, steps: &mut [PendingStep]) {
        // Other steps, such as restarting containerd on a node that is also a load balancer, may
        // come before the drain.
        let stops =
            |at: &usize| steps.get(*at).is_some_and(|pending| stops_api_server(&pending.step));
        let (stopping, others): (Vec<usize>, Vec<usize>) =
            self.steps.iter().copied().partition(stops);
        for at in &stopping {
            add_edges(steps, *at, &self.backend_drains);
        }
        for at in &self.ups {
            add_edges(steps, *at, &self.backend_drains);
            add_edges(steps, *at, &stopping);
        }
        // Add-ons need a working control plane, and before its restart they would prolong the time
        // in which its backend is drained.
        let needed: BTreeSet<usize> =
            stopping.iter().flat_map(|at| ancestors(steps, *at)).collect();
        for at in others.into_iter().filter(|at| !needed.contains(at)) {
            if steps.get(at).is_some_and(|it| matches!(it.step.goal, Goal::Cluster(_))) {
                add_edges(steps, at, &stopping);
            }
        }
    }

    /// Returns whether a component to change does not serve.
    fn is_down(&self, steps: &[PendingStep]) -> bool {
        let changes = self.steps.iter().filter_map(|at| steps.get(*at));
        let mut changes = changes.filter(|pending| pending.step.drained_node().is_none());
        changes.any(|pending| is_down(&pending.finding))
    }

    fn stops_leader(&self, steps: &[PendingStep], observed: &Observed) -> bool {
        let stops_etcd = |at: &usize| {
            let stopped = steps.get(*at).and_then(|pending| pending.step.goal.interrupts());
            matches!(stopped, Some(Interruption::Etcd | Interruption::Machine))
        };
        let is_leader = observed.etcd().is_some_and(|(_, facts)| {
            let leader = facts.members.iter().find(|member| Some(member.id) == facts.leader);
            leader.is_some_and(|leader| leader.name == self.node.as_str())
        });
        is_leader && self.steps.iter().any(stops_etcd)
    }

    /// The change may be needed to make the control plane serve again, so that is not awaited
    /// before it.
    fn serve_afterwards(&self, steps: &mut [PendingStep], observed: &Observed) {
        let serves = |pending: &PendingStep| {
            let own = matches!(pending.step.goal, Goal::Etcd(_) | Goal::Kubeadm(..));
            own && pending.step.id.node == self.node && is_condition(pending, observed)
        };
        let serving: Vec<usize> =
            (0..steps.len()).filter(|at| steps.get(*at).is_some_and(serves)).collect();
        for condition in serving {
            let first = |step: &usize| !ancestors(steps, *step).contains(&condition);
            let first: Vec<usize> = self.steps.iter().copied().filter(first).collect();
            add_edges(steps, condition, &first);
        }
    }
}

/// Returns whether a step waits for the API servers of other nodes, or for the drain that does: it
/// changes a component that may not be newer than they are, or containerd.
fn follows_api_servers(step: &Step) -> bool {
    let waits = |before: &StepId| match before.goal.kind() {
        Some(Kind::NodeDrained | Kind::ContainerdVersion) => true,
        kind => kind == Some(Kind::StaticPods) && before.node != step.id.node,
    };
    step.drained_node().is_some()
        || step.goal.kind() == Kind::ContainerdVersion
        || step.after.iter().any(waits)
}

/// Returns the disruptions by node, in the order of the plan.
fn disruptions(steps: &[PendingStep], observed: &Observed) -> Vec<Disruption> {
    let mut disruptions: Vec<Disruption> = Vec::new();
    let mut places: BTreeMap<(&NodeName, bool), usize> = BTreeMap::new();
    for (at, pending) in steps.iter().enumerate() {
        let node = pending.step.removes().or_else(|| interrupted_node(pending, observed));
        let Some(node) = node else { continue };
        let follows = follows_api_servers(&pending.step);
        let place = *places.entry((node, follows)).or_insert(disruptions.len());
        if place == disruptions.len() {
            let worker = !observed.facts(node).is_some_and(runs_control_plane);
            let (backend_drains, ups) = (Vec::new(), Vec::new());
            disruptions.push(Disruption {
                node: node.clone(),
                follows,
                worker,
                backend_drains,
                steps: Vec::new(),
                ups,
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

/// A step that must be satisfied before the next disruption.
struct Condition {
    at: usize,
    /// It is not satisfied yet.
    unmet: bool,
    /// The steps that it depends on, directly or indirectly.
    awaits: BTreeSet<usize>,
}

impl Condition {
    fn waits_for(&self, disruption: &Disruption) -> bool {
        disruption.steps.iter().any(|at| self.awaits.contains(at))
    }
}

fn conditions(steps: &[PendingStep], observed: &Observed) -> Vec<Condition> {
    let found = steps.iter().enumerate().filter(|(_, pending)| is_condition(pending, observed));
    found
        .map(|(at, pending)| {
            let unmet = !pending.finding.is_satisfied();
            Condition { at, unmet, awaits: ancestors(steps, at) }
        })
        .collect()
}

fn is_condition(pending: &PendingStep, observed: &Observed) -> bool {
    pending.step.goal.traits().before_disruptions && !is_disruptive(pending, observed)
}

/// Returns the steps that a step depends on, directly or indirectly.
fn ancestors(steps: &[PendingStep], at: usize) -> BTreeSet<usize> {
    let places: HashMap<&StepId, usize> =
        steps.iter().enumerate().map(|(at, pending)| (&pending.step.id, at)).collect();
    let before = |at: usize| {
        let after = steps.get(at).map(|pending| pending.step.after.as_slice()).unwrap_or_default();
        after.iter().filter_map(|id| places.get(id).copied())
    };
    let (mut found, mut open) = (BTreeSet::new(), vec![at]);
    while let Some(next) = open.pop() {
        open.extend(before(next).filter(|it| found.insert(*it)));
    }
    found
}

/// Adds dependencies to a step.
fn add_edges(steps: &mut [PendingStep], at: usize, before: &[usize]) {
    let ids = before.iter().filter_map(|it| steps.get(*it)).map(|pending| pending.step.id.clone());
    let ids: Vec<StepId> = ids.collect();
    let Some(pending) = steps.get_mut(at) else { return };
    let known: HashSet<StepId> = pending.step.after.iter().cloned().collect();
    pending.step.after.extend(ids.into_iter().filter(|id| !known.contains(id)));
}

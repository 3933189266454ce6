//! Lets a cluster follow machines that have got other addresses, while the previous ones are gone.
//!
//! The first run changes only addresses, and needs no API until it has started the servers. What it
//! restarts has lost its address or its endpoint, so the arbiter has nothing to order. The second
//! run is `quorate apply`, which updates the objects of the cluster.

use std::collections::HashSet;
use std::net::IpAddr;

use quorate_proto::goal::{ClusterGoal, Entry, HostGoal, Kind, KubeadmGoal, ServerMove};
use quorate_proto::{
    Diagnostic, Goal, NodeName, Restore, RestoreSource, Role as OperatorRole, StepId,
};

use super::bring_up::BringUp;
use super::restore_recovery::{OF_PODS, without};
use super::restore_start::Start;
use super::steps::ClusterSteps;
use super::{Steps, Title, restore, restore_source};
use crate::plan::{
    ADDRESSES, Blocked, ClusterState, ConcurrencyGroup, DesiredSteps, Observed, Step, moves,
};
use crate::spec::{ClusterSpec, NodeSpec, Role, first_few};

/// The part of a node's preparation that has addresses.
const WITH_ADDRESSES: [Kind; 3] = [Kind::Hosts, Kind::Firewall, Kind::LoadBalancer];

/// A run of `quorate cluster move`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Move {
    /// Gives the servers, the load balancers and the kubelets their new addresses.
    Nodes {
        /// The ID of the restore, if etcd has to be rebuilt.
        id: String,
        /// Whether etcd may be rebuilt from a minority of its members.
        from_survivor: bool,
    },
    /// Applies the specification.
    Objects,
}

impl Steps for Move {
    fn title(&self, cluster: &str) -> Title {
        let (purpose, done) = match self {
            Self::Nodes { .. } => (
                "to move the servers and the kubelets",
                format!("the nodes of cluster {cluster} have their new addresses"),
            ),
            Self::Objects => (
                "to complete the move",
                format!("cluster {cluster} has the addresses of its specification"),
            ),
        };
        let (command, purpose) = (moves::COMMAND.to_owned(), Some(purpose.to_owned()));
        Title { command, purpose, idle: done.clone(), done, ..Title::default() }
    }

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Admin
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        if *self == Self::Objects {
            let lacks_pods = observed.is_shut_down(spec) == Some(true)
                || observed.unspecified().next().is_some();
            let mut all = BringUp::DEFAULT.steps(spec, observed)?;
            // It does not wait for pods, which may lack a volume that the operator has to move.
            let ready = all.steps.iter().filter(|step| step.goal.kind() == Kind::NodesReady);
            let after = Vec::from_iter(ready.map(|step| step.id.clone()));
            let ended = spec.with_role(Role::ControlPlane).map(|node| Step {
                after: after.clone(),
                ..Step::new(&node.name, Goal::Host(HostGoal::MoveNoted(false)))
            });
            all.steps.extend(ended);
            return Ok(without(all, |step| lacks_pods && OF_PODS.contains(&step.goal.kind())));
        }
        check_machines(spec, observed)?;
        follow(self.rebuild(spec, observed)?.as_ref(), true, spec, observed)
    }
}

impl Move {
    /// Returns the restore that rebuilds etcd; `None` if the members that have stayed are a quorum.
    pub(crate) fn rebuild(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> Result<Option<Restore>, Blocked> {
        let Self::Nodes { id, from_survivor } = self else { return Ok(None) };
        if let Some(record) = restore::under_way(observed) {
            let is_own = record.restore.source == RestoreSource::Survivor;
            return if is_own {
                Ok(Some(record.restore.clone()))
            } else {
                Err(restore::incomplete(&record.restore, observed))
            };
        }
        let with_data = spec.etcd_members().filter(|node| {
            observed.facts(&node.name).is_some_and(|facts| facts.kubernetes.etcd_data)
        });
        let (moved, stayed): (Vec<_>, Vec<_>) =
            with_data.partition(|node| has_moved_server(node, observed));
        if !spec.manages_etcd() || moved.is_empty() || restore::has_leader(observed) {
            return Ok(None);
        }
        let recorded =
            observed.all_facts().filter_map(|facts| facts.kubernetes.etcd_state.as_ref()?.voters);
        let listed = observed.etcd().map(|(_, etcd)| etcd.voters().count());
        let voters =
            listed.or_else(|| recorded.max()).unwrap_or_else(|| spec.etcd_members().count());
        if stayed.len() * 2 > voters {
            let names =
                first_few(&Vec::from_iter(stayed.iter().map(|node| node.name.to_string())), 5);
            let message = format!(
                "etcd has no leader, although the members of {names} have not moved and are a quorum"
            );
            let hint = "wait until they run and reach each other at port 2380, then run the same command again";
            return Err(refusal("quorum-can-return", message, hint));
        }
        let found = moved.len() + stayed.len();
        if found * 2 <= voters && !from_survivor {
            let message = format!(
                "only {found} of the {voters} members of etcd are in cluster.yaml with their data, so these may lack acknowledged writes"
            );
            let hint = "add the other members to cluster.yaml or, if they are permanently lost, add --from-survivor";
            return Err(refusal("members-missing", message, hint));
        }
        let node = restore_source::survivor(None, true, spec, observed)?;
        let restore = Restore { id: id.clone(), source: RestoreSource::Survivor, node };
        let start = Start::of(&restore, spec, observed)?;
        if let Some(node) = servers(spec, observed).find(|node| !start.resumes(node)) {
            let message = format!(
                "{} could not start its servers again: a manifest is missing, a certificate has expired, or an upgrade is not complete",
                node.name
            );
            let hint = "remove it from cluster.yaml, or give the machines their previous addresses and run `quorate doctor`";
            return Err(refusal("servers-incomplete", message, hint));
        }
        Ok(Some(restore))
    }
}

fn refusal(kind: &'static str, message: String, hint: &str) -> Blocked {
    Blocked::Withheld(vec![Diagnostic::new(kind, message).hint(hint)])
}

/// Returns the nodes that have etcd or an API server.
fn servers<'a>(
    spec: &'a ClusterSpec,
    observed: &'a Observed,
) -> impl Iterator<Item = &'a NodeSpec> {
    // A stopped member of an external etcd has no data, and so does not count as joined.
    restore::members(spec).filter(|node| {
        observed.has_joined(&node.name)
            || observed.facts(&node.name).is_some_and(|facts| facts.kubernetes.servers.is_some())
    })
}

fn has_moved_server(node: &NodeSpec, observed: &Observed) -> bool {
    let used =
        observed.facts(&node.name).and_then(|facts| facts.kubernetes.in_force.server_address);
    used.is_some_and(|used| used != node.address)
}

/// Requires that each machine answers with its own certificate at its new address, and has left the
/// previous one. With both, it may connect from an address that its certificates no longer have.
fn check_machines(spec: &ClusterSpec, observed: &Observed) -> Result<(), Blocked> {
    let problem = |node: &NodeSpec| {
        let NodeSpec { name, address, .. } = node;
        let problem = |message: String, hint: &str| {
            Some(Diagnostic::new("not-moved", message).on(name).hint(hint))
        };
        let Some(facts) = observed.facts(name) else {
            let why = observed.why_unreachable(name).unwrap_or_default();
            let hint = "correct its address in cluster.yaml or start its machine; to move without it, remove it from cluster.yaml";
            return problem(format!("{name} does not answer at {address}: {why}"), hint);
        };
        let has = |address: &IpAddr| facts.machine.addresses.contains(address);
        let previous = moves::previous(node, facts);
        if let Some(missing) =
            node.addresses().find(|address| !previous.is_empty() && !has(address))
        {
            return problem(
                format!("{name} has no interface with the address {missing}"),
                "give the machine that address, or correct cluster.yaml",
            );
        }
        // The address of an only control plane may become the virtual one.
        let is_virtual =
            |address: &IpAddr| spec.virtual_ip().is_some_and(|ip| ip.address == *address);
        let kept = previous.iter().find(|address| has(address) && !is_virtual(address))?;
        problem(
            format!("{name} still has its previous address {kept}"),
            "remove that address from the machine, or correct cluster.yaml",
        )
    };
    let problems = Vec::from_iter(spec.nodes.iter().filter_map(problem));
    if problems.is_empty() { Ok(()) } else { Err(Blocked::Withheld(problems)) }
}

/// Lists the steps of the first run. With `notes`, the second one has to follow.
pub(super) fn follow(
    rebuild: Option<&Restore>,
    notes: bool,
    spec: &ClusterSpec,
    observed: &Observed,
) -> Result<DesiredSteps, Blocked> {
    ClusterState::of_existing(spec, observed)?;
    let mut steps = ClusterSteps::checked(spec, observed, &ADDRESSES)?;
    let has_joined = |node: &&NodeSpec| observed.has_joined(&node.name);
    let planes = Vec::from_iter(spec.with_role(Role::ControlPlane).filter(has_joined));
    let note = |node: &&NodeSpec| {
        steps.builder.add(&node.name, Goal::Host(HostGoal::MoveNoted(true)), &[])
    };
    let noted = Vec::from_iter(planes.iter().filter(|_| notes).map(note));

    let prepared = steps.builder.count();
    steps.prepare_machines(spec.nodes.iter().filter(|node| {
        has_joined(node) || !node.has_kubelet() || node.roles.contains(&Role::LoadBalancer)
    }));
    let prepared = prepared..steps.builder.count();
    let balancers = steps.configure_load_balancers();
    let serving = move_servers(&mut steps, rebuild, &noted)?;
    move_kubelets(&mut steps, &planes, &balancers, &serving);
    restore::end(&mut steps.builder, observed, &serving);

    let desired = steps.builder.finish();
    // A new load balancer needs its packages.
    let is_new = |node: &NodeName| {
        spec.node(node).is_some_and(|node| node.roles.contains(&Role::LoadBalancer))
            && observed.facts(node).is_some_and(|facts| !facts.kubernetes.in_force.balances)
    };
    let of_preparation = desired.steps.get(prepared).unwrap_or_default().iter();
    let waiting = of_preparation
        .filter(|step| !WITH_ADDRESSES.contains(&step.goal.kind()) && !is_new(&step.id.node));
    let waiting = HashSet::<StepId>::from_iter(waiting.map(|step| step.id.clone()));
    Ok(without(desired, |step| waiting.contains(&step.id)))
}

/// Adds the steps after which etcd and all API servers serve at their new addresses, and returns
/// the last ones.
fn move_servers(
    steps: &mut ClusterSteps<'_>,
    rebuild: Option<&Restore>,
    noted: &[StepId],
) -> Result<Vec<StepId>, Blocked> {
    let (spec, observed) = (steps.spec, steps.observed);
    let start = rebuild.map(|restore| Start::of(restore, spec, observed)).transpose()?;
    let servers = Vec::from_iter(servers(spec, observed));
    let mut ready = [noted, &steps.firewalls_of_members()].concat();
    // To stop the members again would discard later changes.
    let has_data = restore::restored_member(observed).is_some();
    let restored = start
        .as_ref()
        .filter(|_| !has_data)
        .map(|start| restore::replace_data(&mut steps.builder, start, noted.to_vec(), false));
    let mut moved = Vec::new();
    for node in &servers {
        let on = if node.has_kubelet() {
            steps.kube(node)
        } else {
            steps.builder.kube(node, Entry::Member)
        };
        let certified = if node.has_kubelet() {
            Some(steps.builder.add(
                &node.name,
                Goal::Kubeadm(KubeadmGoal::Certificates, on.clone()),
                noted,
            ))
        } else {
            steps.certify_for_external_etcd(node)
        };
        let mut after = Vec::from_iter(ready.iter().cloned().chain(certified));
        // Until then `quorate restore --abort` may put the manifests back, beside the previous data.
        after.extend(restored.clone());
        let changes_members = rebuild.is_none() && spec.has_member(&node.name);
        let group = if changes_members {
            ConcurrencyGroup::Membership
        } else {
            ConcurrencyGroup::Unlimited
        };
        let goal = HostGoal::ServersMoved(Box::new(ServerMove { on, restore: rebuild.cloned() }));
        moved.push(steps.builder.add_in_group(group, &node.name, Goal::Host(goal), &after));
    }
    ready.extend(moved.into_iter().chain(restored));
    if let Some(start) = &start {
        let resumed = start.resume(&mut steps.builder, &ready);
        ready.extend(resumed);
    }
    let planes = servers.into_iter().filter(|node| node.has_kubelet());
    let serving = planes.map(|node| {
        let goal = Goal::Kubeadm(KubeadmGoal::ApiServerReady, steps.kube(node));
        // The first API server serves while the other stacked members still join.
        let is_needed = |step: &&StepId| {
            step.node == node.name
                || step.goal.kind() != Some(Kind::ServersResumed)
                || !spec.is_stacked()
        };
        let after = Vec::from_iter(ready.iter().filter(is_needed).cloned());
        steps.builder.add(&node.name, goal, &after)
    });
    Ok(serving.collect())
}

/// Adds the steps with which the kubelets follow once the endpoint leads to an API server.
fn move_kubelets(
    steps: &mut ClusterSteps<'_>,
    planes: &[&NodeSpec],
    balancers: &[StepId],
    serving: &[StepId],
) {
    let (spec, observed) = (steps.spec, steps.observed);
    let of = |node: &NodeSpec| serving.iter().find(|step| step.node == node.name).cloned();
    let mut opened = Vec::from_iter(balancers.iter().cloned().chain(of(steps.primary)));
    for node in planes.iter().filter(|_| !spec.custom.static_pods.is_empty()) {
        // One of them may provide the endpoint.
        let Some(serves) = of(node) else { continue };
        steps.start_further_pods(node, &serves);
        opened.push(StepId::new(&node.name, Kind::FurtherPods));
    }
    let endpoint = steps.await_endpoint(&opened);
    let redirected = steps.on_primary(
        ClusterGoal::ProxyRedirected(steps.kube(steps.primary)),
        std::slice::from_ref(&endpoint),
    );
    for node in spec.kubernetes_nodes().filter(|node| observed.has_joined(&node.name)) {
        let is_plane = node.roles.contains(&Role::ControlPlane);
        let on = if is_plane { steps.kube(node) } else { steps.builder.kube(node, Entry::Worker) };
        let own = steps.preparation(&node.name).into_iter().chain(of(node));
        let after = Vec::from_iter(own.chain([endpoint.clone(), redirected.clone()]));
        steps.builder.add(&node.name, Goal::Kubeadm(KubeadmGoal::KubeletMoved, on), &after);
    }
}

//! Builders of the steps that several procedures share. Each takes the steps that come first, and
//! returns those that later ones need: the order is in the file of the procedure.
//!
//! Nothing runs here. Nodes work in parallel, and each executes one step at a time: if several of
//! its steps can start, the one that was added first does.

pub(super) mod additions;
mod addons;
pub(super) mod admission;
pub(super) mod balancers;
mod bootstrap;
mod checks;
mod control_plane;
mod drains;
mod etcd;
pub(super) mod kubelets;
pub(super) mod packages;
pub(super) mod prepare;
mod transfer;
pub(super) mod workers;

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::goal::{ClusterGoal, HostGoal, KubeNode};
use quorate_proto::{Diagnose as _, Facts, Goal, NodeName, StepId};

pub(super) use self::control_plane::{Chain, ControlPlanes};
use self::prepare::{Prepared, prepare};
use super::{back_up, restore};
use crate::plan::skew;
use crate::plan::{
    Blocked, Clocks, ClusterState, DesiredSteps, NodeList, Observed, StepsBuilder, Unlisted,
    Warning, check_apart, check_etcd, check_immutable, check_layout, check_versions,
    check_without_clocks, older_kubelets, static_pods,
};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// The steps of a procedure that concerns all nodes, as far as they are listed.
pub(crate) struct ClusterSteps<'a> {
    pub(crate) spec: &'a ClusterSpec,
    pub(crate) observed: &'a Observed,
    pub(crate) state: ClusterState,
    /// The control plane that runs cluster-wide steps.
    pub(crate) primary: &'a NodeSpec,
    pub(crate) builder: StepsBuilder,
    nodes: Result<NodeList<'a>, Unlisted>,
    prepared: BTreeMap<&'a NodeName, Prepared>,
    /// Nodes whose kubelet has another minor version than the specification.
    older_kubelets: BTreeSet<NodeName>,
    /// The control planes that have requested the authorities of a new cluster.
    recipients: Vec<&'a NodeSpec>,
    /// The nodes that get steps: all, unless some were left out.
    listed: Vec<&'a NodeSpec>,
    /// The step that labels namespaces for Pod Security, once it is listed.
    exemption: Option<StepId>,
}

impl<'a> ClusterSteps<'a> {
    /// Begins after the checks of machines, versions and immutable fields, of which the procedure
    /// changes those in `changed`. Nodes with a problem of their own are withheld.
    pub(crate) fn checked(
        spec: &'a ClusterSpec,
        observed: &'a Observed,
        changed: &[&str],
    ) -> Result<Self, Blocked> {
        let other_layout = check_layout(observed.all_facts()).map_err(Blocked::Withheld)?;
        let (state, withheld) = check_apart(spec, observed, |observed| {
            check_without_clocks(spec, observed)?;
            // A rollback has its own rules for versions.
            let checks_versions = !spec.custom.rolls_back;
            if checks_versions {
                check_etcd(spec, observed)?;
            }
            let state = ClusterState::of(spec, observed)?;
            if state.initialised {
                check_immutable(spec, observed, changed)?;
                if checks_versions {
                    check_versions(spec, observed)?;
                }
            } else if let Some(first) = spec.version.first_for_new_clusters() {
                return Err(Blocked::PatchTooOld { found: spec.version, first });
            }
            Ok(state)
        })?;
        let Clocks { mut wrong, warnings } = Clocks::of(spec, observed)?;
        if !state.initialised
            && let Some((_, first)) = wrong.first().cloned()
        {
            // Certificates of the wrong time could be invalid once the clocks are right.
            let has_right_clock = |node: &&NodeSpec| wrong.iter().all(|it| it.0 != node.name);
            let signers = spec.with_role(Role::ControlPlane).chain(spec.with_role(Role::Etcd));
            let signers = Vec::from_iter(signers.filter(has_right_clock));
            wrong.extend(signers.into_iter().map(|node| (node.name.clone(), first.clone())));
        }
        let mut steps = Self::new(spec, observed, state)?;
        steps
            .builder
            .warn(other_layout.into_iter().map(|why| Warning::Risk { reason: Box::new(why) }));
        let of_clock = |(node, why): (NodeName, Blocked)| Warning::Withheld {
            node,
            reason: Box::new(why.diagnostic()),
        };
        steps
            .builder
            .warn(warnings.into_iter().chain(withheld).chain(wrong.into_iter().map(of_clock)));
        Ok(steps)
    }

    /// Begins without any check.
    pub(crate) fn new(
        spec: &'a ClusterSpec,
        observed: &'a Observed,
        state: ClusterState,
    ) -> Result<Self, Blocked> {
        let mut builder = StepsBuilder::new(spec, &state);
        builder.warn(static_pods::missing(spec, observed, |it| !it.kubernetes.kubelet_conf));
        Ok(Self {
            spec,
            observed,
            primary: state.primary(spec)?,
            builder,
            state,
            nodes: observed.node_list(),
            prepared: BTreeMap::new(),
            older_kubelets: older_kubelets(spec, observed),
            recipients: Vec::new(),
            listed: spec.nodes.iter().collect(),
            exemption: None,
        })
    }

    /// Leaves out the workers whose steps can block no plan, since their agents are not too old.
    pub(crate) fn leave_out_current_workers(&mut self) {
        let is_current = |facts: &Facts| !skew::is_too_old(facts);
        self.listed.retain(|node| {
            !node.is_only_worker() || !self.observed.facts(&node.name).is_some_and(is_current)
        });
    }

    /// Lists no steps for these workers.
    pub(crate) fn leave_out(&mut self, workers: &BTreeSet<NodeName>) {
        self.listed.retain(|node| !workers.contains(&node.name));
    }

    /// Prepares all machines that are not left out.
    pub(crate) fn prepare_all_machines(&mut self) {
        self.prepare_machines(self.listed.clone());
    }

    /// Downloads the kubelet of each node whose kubelet changes, so that no drain waits for that.
    pub(crate) fn download_kubelets(&mut self) {
        for node in self.spec.kubernetes_nodes() {
            let Some(goal) = packages::next_kubelet(node, self.spec, self.observed) else {
                continue;
            };
            // dnf empties its cache after an installation.
            let after = self.installation(&node.name);
            let downloaded = self.builder.add(&node.name, goal, &after);
            self.prepared
                .get_mut(&node.name)
                .into_iter()
                .for_each(|it| it.all.push(downloaded.clone()));
        }
    }

    /// Prepares machines in parallel. Later steps of these nodes wait for that.
    pub(crate) fn prepare_machines(&mut self, nodes: impl IntoIterator<Item = &'a NodeSpec>) {
        for node in nodes {
            let steps = prepare(&mut self.builder, self.spec, self.observed, node);
            self.prepared.insert(&node.name, steps);
        }
    }

    /// Returns the steps that prepare a node.
    pub(crate) fn preparation(&self, node: &NodeName) -> Vec<StepId> {
        self.prepared.get(node).map(|steps| steps.all.clone()).unwrap_or_default()
    }

    /// Returns the part of a node's preparation that does not wait for containerd.
    pub(crate) fn installation(&self, node: &NodeName) -> Vec<StepId> {
        self.prepared.get(node).map(|steps| steps.installed.clone()).unwrap_or_default()
    }

    /// Returns the data of a control plane for the goals of kubeadm.
    pub(crate) fn kube(&self, plane: &NodeSpec) -> KubeNode {
        self.builder.kube(plane, self.state.entry(&plane.name))
    }

    /// Adds a cluster-wide step.
    pub(crate) fn on_primary(&mut self, goal: ClusterGoal, after: &[StepId]) -> StepId {
        self.builder.add(&self.primary.name, Goal::Cluster(goal), after)
    }

    /// Ends a restore once the cluster is `verified`, schedules backups, and returns all steps.
    pub(crate) fn finish(mut self, planes: &ControlPlanes<'_>, verified: StepId) -> DesiredSteps {
        for node in self.listed.iter().filter(|it| it.has_kubelet()) {
            additions::harden(&mut self.builder, self.spec, self.observed, node, &verified);
        }
        self.configure_failover(planes);
        let members = planes.members();
        restore::end(&mut self.builder, self.observed, &[&members[..], &[verified]].concat());
        let filled = &planes.bootstrap.access;
        back_up::schedule(&mut self.builder, self.spec, self.observed, &members, filled);
        self.synchronise_clocks();
        self.builder.finish()
    }

    /// Adds time synchronisation with the lowest priority, so that a control plane can recover
    /// while its NTP servers are unreachable. Nodes with a wrong clock wait for it.
    fn synchronise_clocks(&mut self) {
        for node in &self.listed {
            // The other packages are installed before, since apt locks its database.
            let mut prepared = self.preparation(&node.name);
            let servers = additions::time_servers(self.spec, self.observed, node);
            prepared.extend(servers.map(|goal| self.builder.add(&node.name, goal, &prepared)));
            if self.spec.time_sync {
                self.builder.add(&node.name, Goal::Host(HostGoal::TimeSync), &prepared);
            }
        }
    }
}

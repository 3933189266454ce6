//! Finds the steps that wait because of a problem of one node. `pending` adds those that need them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use quorate_proto::goal::Kind;
use quorate_proto::{Diagnostic, Finding, Goal, NodeName, StepId};

use super::blocked::{CLOCKS_APART, refusal};
use super::{Blocked, DesiredSteps, Findings, Observed, Plan, Step, Warning, rolling};

/// The steps by which a node counts as more than a worker.
const OF_SERVERS: [Kind; 4] =
    [Kind::ApiServerReady, Kind::EtcdMember, Kind::BackendDrained, Kind::VirtualIp];
/// A refusal of these on a server is about the cluster's data or its authorities.
const OF_DATA: [Kind; 6] = [
    Kind::EtcdMember,
    Kind::EtcdSealed,
    Kind::EtcdFolder,
    Kind::EtcdCertificate,
    Kind::Certificates,
    Kind::EncryptionConfig,
];
/// Waits for all nodes.
const OF_ALL_NODES: [Kind; 3] = [Kind::NodesReady, Kind::SystemPodsReady, Kind::PodNetwork];

/// Which refusals of checks leave the rest of a plan to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Confinement {
    /// None: the procedure is only safe as a whole.
    None,
    /// Those of a node. One of a drain or of the network plugin stops a change that should not stay half done.
    Nodes,
    /// Also those of drains and add-ons, which withhold only the steps that need them.
    Steps,
}

/// The problems of single nodes and steps.
#[derive(Debug, Default)]
pub(super) struct Withheld {
    nodes: BTreeSet<NodeName>,
    /// Steps of the cluster, each with the node that it concerns.
    steps: HashMap<StepId, NodeName>,
    servers: BTreeSet<NodeName>,
    /// Those that the findings have shown, and not the facts.
    found: Vec<(NodeName, Diagnostic)>,
    /// What blocks the plan if no other step can run.
    reasons: Vec<Blocked>,
}

impl Withheld {
    /// # Errors
    /// If a refusal concerns the whole cluster.
    pub(super) fn of(
        desired: &DesiredSteps,
        refusals: &[(&Step, &str)],
        observed: &Observed,
        confinement: Confinement,
    ) -> Result<Self, Blocked> {
        let servers = desired.steps.iter().filter(|it| OF_SERVERS.contains(&it.goal.kind()));
        let mut withheld = Self {
            nodes: desired.withheld().map(|(node, _)| node.clone()).collect(),
            servers: servers.map(|step| step.id.node.clone()).collect(),
            reasons: Vec::from_iter(desired.require_all_nodes().err()),
            ..Self::default()
        };
        // A new cluster is only begun if it can be completed.
        let exists = observed.all_facts().any(super::runs_control_plane);
        let (known, mut refused, mut is_confined) = (withheld.nodes.clone(), Vec::new(), exists);
        for (step, why) in refusals {
            let node = &step.id.node;
            let is_of_data = withheld.servers.contains(node) && OF_DATA.contains(&step.goal.kind());
            if exists && known.contains(node) && !is_of_data {
                continue;
            }
            let concerned = step.drained_node().unwrap_or(node);
            if matches!(step.goal, Goal::Cluster(_)) {
                is_confined &= confinement == Confinement::Steps;
                withheld.steps.insert(step.id.clone(), concerned.clone());
            } else {
                is_confined &= confinement >= Confinement::Nodes && !is_of_data;
                withheld.nodes.insert(node.clone());
            }
            // Several goals of a node may report the same reason.
            let reason = (node.clone(), (*why).to_owned());
            if !refused.contains(&reason) {
                withheld.found.push((concerned.clone(), refusal(node, why)));
                refused.push(reason);
            }
        }
        if refused.is_empty() {
            return Ok(withheld);
        }
        withheld.reasons.push(Blocked::Refused(refused));
        withheld.whole().filter(|_| !is_confined).map_or(Ok(withheld), Err)
    }

    /// Withholds a worker whose check has no result. Returns whether the plan is worth another try.
    pub(super) fn add(&mut self, blocked: &Blocked) -> bool {
        let Blocked::Undetermined { step: StepId { node, .. }, .. } = blocked else { return false };
        let is_new = !self.servers.contains(node) && self.nodes.insert(node.clone());
        if is_new {
            self.found.extend(blocked.diagnostics().into_iter().map(|it| (node.clone(), it)));
            self.reasons.push(blocked.clone());
        }
        is_new
    }

    /// Returns all reasons as one; `None` if there is none.
    pub(super) fn whole(&self) -> Option<Blocked> {
        match &self.reasons[..] {
            [] => None,
            [only] => Some(only.clone()),
            all => Some(Blocked::Withheld(all.iter().flat_map(Blocked::diagnostics).collect())),
        }
    }

    /// Returns the unsatisfied steps that must not run, each with the node that is the reason.
    pub(super) fn steps<'a>(
        &self,
        desired: &'a DesiredSteps,
        findings: &Findings,
        observed: &Observed,
    ) -> HashMap<&'a StepId, NodeName> {
        if self.reasons.is_empty() {
            return HashMap::new();
        }
        let exempt = self.synchronisation(desired);
        // Servers are interrupted first, and only while all others can take over.
        let server = self.nodes.intersection(&self.servers).next();
        let nodes = observed.node_list();
        let is_ready = |node: &NodeName| nodes.as_ref().is_ok_and(|all| all.is_ready(node));
        let unready = self.nodes.iter().find(|node| !is_ready(node));
        let reason = |step: &'a Step| {
            let finding = findings.get(&step.id);
            if finding.is_some_and(|it| has_remains(step, it))
                || exempt.contains(&step.id)
                || finding.is_some_and(Finding::is_satisfied)
            {
                return None;
            }
            let interrupts = finding.is_some_and(|it| rolling::interrupts(step, it, observed));
            let own = self.nodes.get(&step.id.node).or_else(|| self.steps.get(&step.id));
            let other = server.filter(|_| interrupts);
            let awaited = unready.filter(|_| OF_ALL_NODES.contains(&step.goal.kind()));
            Some((&step.id, own.or(other).or(awaited)?.clone()))
        };
        desired.steps.iter().filter_map(reason).collect()
    }

    /// Returns the steps that start NTP on the nodes whose only problem is their clock.
    fn synchronisation<'a>(&self, desired: &'a DesiredSteps) -> HashSet<&'a StepId> {
        let mut is_only_clock: BTreeMap<&NodeName, bool> = BTreeMap::new();
        for (node, reason) in desired.withheld().chain(self.found.iter().map(|it| (&it.0, &it.1))) {
            *is_only_clock.entry(node).or_insert(true) &= reason.kind == CLOCKS_APART;
        }
        let mut needed = HashSet::new();
        for step in desired.steps.iter().rev() {
            let starts_ntp = step.goal.kind() == Kind::TimeSync
                && is_only_clock.get(&step.id.node) == Some(&true);
            if starts_ntp || needed.contains(&step.id) {
                needed.insert(&step.id);
                needed.extend(step.after.iter().filter(|id| id.node == step.id.node));
            }
        }
        needed
    }

    /// Adds the reasons to a plan.
    ///
    /// # Errors
    /// If the plan has nothing else to change.
    pub(super) fn finish(self, mut plan: Plan) -> Result<Plan, Blocked> {
        let changes = plan.steps.iter().any(|it| {
            has_remains(&it.step, &it.finding) || !(it.step.transient || it.step.goal.is_awaited())
        });
        if let Some(blocked) = self.whole().filter(|_| !changes && plan.under_way.is_empty()) {
            return Err(blocked);
        }
        let found = self.found.into_iter();
        plan.warnings.extend(found.map(|(node, it)| Warning::Withheld { node, reason: it.into() }));
        Ok(plan)
    }
}

/// Returns whether a step is known to have something of an earlier run to clear.
fn has_remains(step: &Step, finding: &Finding) -> bool {
    step.clears() && matches!(finding, Finding::Drifted(_))
}

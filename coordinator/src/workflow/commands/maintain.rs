//! Decides which nodes reboot, so that none does twice for one request, and reboots them.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use jiff::Timestamp;
use quorate_proto::goal::{DrainedPods, Evictions, Service};
use quorate_proto::{Machine, NodeName, Role as OperatorRole};
use serde::{Deserialize, Serialize};

use crate::plan::Observed;
use crate::procedure::{Maintenance, Procedure};
use crate::run::Outcome;
use crate::run::driver::now_ms;
use crate::spec::{ClusterSpec, NodeSpec, Role};
use crate::workflow::{
    Flow, Notice, Observer, Problem, Selection, Session, Workflow, WorkflowError,
};

/// A boot ID that no machine has: the node has rebooted, and only has to serve again.
pub(crate) const FORMER: &str = "former";

/// A request to reboot nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintainRequest {
    pub nodes: Selection,
    /// Whether only the nodes reboot that report the need.
    pub if_required: bool,
    /// The service that runs on each node before its reboot.
    pub first: Option<Service>,
    /// Nodes that have booted since then are skipped. Milliseconds since 1970.
    pub booted_before_ms: Option<u64>,
    pub evictions: Evictions,
    #[serde(default, skip_serializing_if = "DrainedPods::is_default")]
    pub pods: DrainedPods,
}

/// The state of the machines when a maintenance began.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintainProgress {
    /// Milliseconds since 1970.
    pub since_ms: Option<u64>,
    /// Unlike uptimes, boot IDs do not depend on the clock of the coordinator.
    pub boots: BTreeMap<NodeName, String>,
}

#[async_trait]
impl Workflow for MaintainRequest {
    const KIND: &str = "maintain";
    const COMMAND: &str = "quorate node maintain";
    type Progress = MaintainProgress;
    /// `None` if no node needs a reboot.
    type Course = Option<Procedure>;

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Operator
    }

    fn continues(&self, former: &Self) -> bool {
        self.nodes == former.nodes
            && self.if_required == former.if_required
            && self.first == former.first
    }

    async fn judge(
        &self,
        session: &Session,
        progress: &mut MaintainProgress,
        observer: &dyn Observer,
    ) -> Result<Option<Procedure>, WorkflowError> {
        let observed = session.observe().await;
        let machines = self.machines(&session.loaded.spec, &observed)?;
        let now_ms = now_ms();
        let since_ms = self.since_ms(progress, observer).unwrap_or(now_ms);
        // The command that continues has whole seconds. Another time is another request.
        if progress.since_ms.map(|ms| ms / 1_000) != Some(since_ms / 1_000) {
            *progress = MaintainProgress { since_ms: Some(since_ms), boots: BTreeMap::new() };
        }
        let objects = observed.node_list();
        let mut boots = BTreeMap::new();
        for (name, machine) in machines {
            let has_rebooted = progress.has_rebooted(name, machine, now_ms);
            if !has_rebooted && (machine.reboot_required || !self.if_required) {
                boots.insert(name.clone(), machine.boot_id.clone());
            } else if has_rebooted
                || objects.as_ref().map_err(|why| *why)?.get(name).is_some_and(|it| it.drained)
            {
                // A node that a former run has drained still has to accept pods again.
                boots.insert(name.clone(), FORMER.to_owned());
            }
        }
        if boots.is_empty() {
            observer.notify(Notice::Result("no node needs a reboot"));
            return Ok(None);
        }
        let (first, evictions) = (self.first.clone(), self.evictions);
        let maintenance = Maintenance { boots, first, evictions, command: self.command(since_ms) };
        Ok(Some(Procedure::Maintain(maintenance).with_drained_pods(self.pods.clone())))
    }

    async fn run(
        &self,
        course: Option<Procedure>,
        flow: &mut Flow<'_, MaintainProgress>,
    ) -> Result<Outcome, WorkflowError> {
        flow.expect_runs(1);
        match course {
            Some(procedure) => flow.run(procedure).await,
            None => Ok(Outcome::Satisfied),
        }
    }
}

impl MaintainRequest {
    /// Returns the request without options.
    pub fn of(nodes: Selection) -> Self {
        Self {
            nodes,
            if_required: false,
            first: None,
            booted_before_ms: None,
            evictions: Evictions::DEFAULT,
            pods: DrainedPods::default(),
        }
    }

    /// Returns the command that continues, also from another state folder.
    pub(crate) fn command(&self, since_ms: u64) -> String {
        let option = if self.if_required { "--reboot-if-required" } else { "--reboot" };
        let first = self.first.as_ref().map(|service| format!(" --run {}", service.unit));
        let (nodes, first, since) = (&self.nodes, first.unwrap_or_default(), time(since_ms));
        let command =
            format!("quorate node maintain {nodes} {option}{first} --booted-before {since:.0}");
        self.evictions.added_to(&command)
    }

    /// Returns the time since which a boot counts as the requested one; `None` for a new request.
    fn since_ms(&self, progress: &MaintainProgress, observer: &dyn Observer) -> Option<u64> {
        if self.booted_before_ms.is_some() {
            return self.booted_before_ms;
        }
        let since_ms = progress.since_ms;
        if let Some(since) = since_ms.map(time) {
            observer.notify(Notice::Note(&format!(
                "continuing an interrupted run: nodes that have booted since {since:.0} are not \
                 rebooted again"
            )));
        }
        since_ms
    }

    /// Returns the machines of the selected nodes.
    pub(in crate::workflow) fn machines<'a>(
        &self,
        spec: &'a ClusterSpec,
        observed: &'a Observed,
    ) -> Result<Vec<(&'a NodeName, &'a Machine)>, Problem> {
        let is_balancer = |node: &NodeSpec| node.main_role() == Role::LoadBalancer;
        let has_one_balancer = spec.with_role(Role::LoadBalancer).count() == 1;
        let mut machines = Vec::new();
        for node in self.nodes.of(spec, |node| !(has_one_balancer && is_balancer(node)))? {
            let name = &node.name;
            let Some(facts) = observed.facts(name) else {
                let why = observed.why_unreachable(name).unwrap_or_default();
                let hint =
                    "wait until it has booted, or start its agent; then run the same command again";
                let problem = Problem::failed(format!("{name} is unreachable ({why})"));
                return Err(problem.unchanged().hint(hint));
            };
            let balances = is_balancer(node) && facts.kubernetes.in_force.balances;
            if balances || observed.has_joined(name) {
                machines.push((name, &facts.machine));
            } else if self.nodes != Selection::All {
                let hint = "`quorate apply` joins it, and `systemctl reboot` there reboots it";
                let problem = Problem::invalid(format!("{name} has not joined the cluster"));
                return Err(problem.unchanged().hint(hint));
            }
        }
        Ok(machines)
    }
}

impl MaintainProgress {
    /// Compares a machine with its recorded boot ID, and records one if there is none.
    fn has_rebooted(&mut self, node: &NodeName, machine: &Machine, now_ms: u64) -> bool {
        // The clocks of nodes may be wrong, but not their uptime.
        let booted_ms = now_ms.saturating_sub(machine.up_ms);
        let is_newer = machine.up_ms > 0 && self.since_ms.is_some_and(|since| booted_ms >= since);
        let before = if is_newer { FORMER } else { &machine.boot_id };
        *self.boots.entry(node.clone()).or_insert_with(|| before.to_owned()) != machine.boot_id
    }
}

fn time(ms: u64) -> Timestamp {
    Timestamp::UNIX_EPOCH.checked_add(Duration::from_millis(ms)).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::SPEC;
    use crate::workflow::{HandOverRequest, ProblemKind};

    #[test]
    fn unsuitable_nodes_are_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("cluster.yaml");
        let balancer = "  - {name: lb-1, address: 10.0.0.9, roles: [load-balancer]}\n";
        let spec = SPEC.replace("{host: 10.0.0.11}", "{host: 10.0.0.9}");
        std::fs::write(&file, format!("{spec}{balancer}")).unwrap();
        let spec = crate::spec::load(&file).unwrap().spec;

        let named = |node: &str| Selection::Named([node.parse().unwrap()].into());
        let kind = |node| {
            MaintainRequest::of(named(node)).machines(&spec, &Observed::default()).unwrap_err().kind
        };
        assert_eq!(kind("cp-9"), ProblemKind::Invalid);
        let hand_over = HandOverRequest::of(named("lb-1"));
        assert_eq!(hand_over.names(&spec).unwrap_err().kind, ProblemKind::Invalid);
        // Its agent does not answer.
        assert_eq!(kind("cp-1"), ProblemKind::Failed);
    }

    #[test]
    fn continued_command_reboots_only_the_others() {
        let (node, now_ms) = ("cp-1".parse().unwrap(), 1_800_000_000_000);
        // The agent of the last one does not report its uptime yet.
        let rebooted = |since_ms| {
            [7_200_000, 60_000, 0].map(|up_ms| {
                let machine = Machine { up_ms, boot_id: "id".to_owned(), ..Machine::default() };
                let mut progress = MaintainProgress { since_ms, boots: BTreeMap::new() };
                progress.has_rebooted(&node, &machine, now_ms)
            })
        };
        assert_eq!(rebooted(Some(now_ms)), [false; 3]);
        assert_eq!(rebooted(Some(now_ms - 600_000)), [false, true, false]);
    }
}

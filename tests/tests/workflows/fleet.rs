//! A fleet over the simulated cluster, which records the operations that it receives.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use quorate::fleet::FleetError;
use quorate::plan::AbsenceCause;
use quorate::run::driver::now_ms;
use quorate_proto::backup_objects::{Part, Query, Wanted};
use quorate_proto::diagnosis::{Evidence, Objects, Probes};
use quorate_proto::drill::{Measurement, STEADY, Sample};
use quorate_proto::goal::{ClusterGoal, DrainPurpose, EtcdGoal, HostGoal, Kind, KubeadmGoal};
use quorate_proto::inquiry::{Inquiry, Item};
use quorate_proto::wire::OperationRequest;
use quorate_proto::{
    Activity, ActivityKind, Drift, EtcdDatabase, Event, Facts, Finding, Goal, InstalledAgent,
    NodeName, Occasion, PackageForm, RepositoryFile, Sha256, StepId, Term,
};
use quorate_tests::sim::{Random, SimCluster};
use serde_json::{Value, json};
use tokio::sync::mpsc::{Sender, UnboundedSender};
use tokio::time::sleep;

use crate::doctor::evidence_of;

/// The ID of a backup from before an upgrade.
pub(super) const BEFORE_UPGRADE: &str = "2";

pub(super) struct SimFleet(Mutex<Nodes>);

pub(super) struct Nodes {
    pub world: SimCluster,
    pub operations: Vec<(NodeName, Goal)>,
    /// The nodes that are drained for a person, and whether they are still cordoned.
    pub handed_over: BTreeMap<NodeName, bool>,
    /// Goals, as in steps, whose operations fail without an effect.
    pub failing: BTreeSet<String>,
    /// Goals that their checks refuse.
    pub refused: BTreeSet<String>,
    pub machines: BTreeMap<NodeName, Extras>,
    /// Whether the files of encryption keys and etcd's databases are modelled.
    pub models_encryption: bool,
    random: Random,
}

/// The parts of a machine that the simulation does not have.
#[derive(Default)]
pub(super) struct Extras {
    /// The number of its backups.
    pub backups: i64,
    /// The last of them that has preceded an upgrade.
    pub before_upgrade: Option<Value>,
    /// The package of its agent, and the one that it has received.
    pub installed: Vec<u8>,
    pub received: Vec<u8>,
    /// Its agent is 0.1.0.
    pub is_old: bool,
    /// It does not send its repository.
    pub withholds: bool,
}

impl Nodes {
    fn check(&self, node: &NodeName, goal: &Goal) -> Finding {
        if self.refused.contains(&goal.id().to_string()) {
            return Finding::Refused { why: "the test refuses it".to_owned() };
        }
        match self.own_check(node, goal) {
            Some(true) => Finding::Satisfied,
            Some(false) if goal.kind() == Kind::EtcdDefragmented => {
                Finding::Drifted(vec![Drift::new("database", "as before", "defragmented").in_use()])
            }
            Some(false) => Finding::Drifted(vec![Drift::new("operation", "missing", "done")]),
            None => self.world.answer_check(node, goal),
        }
    }

    /// Checks the goals that are modelled here: those with a person, and those that happen once.
    fn own_check(&self, node: &NodeName, goal: &Goal) -> Option<bool> {
        if let Goal::Etcd(EtcdGoal::BackupMade(request)) = goal {
            let made = self.machines.get(node).map_or(0, |it| it.backups);
            return Some(made > request.former.unwrap_or(0));
        }
        if matches!(goal.kind(), Kind::AgentInstalled | Kind::AgentConfirmed) {
            let is_done = self.operations.iter().any(|(on, done)| on == node && done == goal);
            return Some(is_done && !self.failing.contains(&goal.id().to_string()));
        }
        if self.models_encryption {
            if goal.kind() == Kind::EtcdDisarmed {
                return Some(true);
            }
            let mut own = self.operations.iter().filter(|(on, _)| on == node).map(|(_, done)| done);
            if goal.kind() == Kind::EtcdDefragmented {
                return Some(own.any(|done| done == goal));
            }
            if let Some(keys) = written_keys(goal) {
                return Some(
                    own.any(|done| done.kind() == goal.kind() && written_keys(done) == Some(keys)),
                );
            }
        }
        if let Some((node, wanted)) = hand_over(goal) {
            return Some(self.handed_over.contains_key(node) == wanted);
        }
        matches!(goal, Goal::Host(HostGoal::FaultSurvived(_) | HostGoal::Reset(_)))
            .then(|| self.operations.iter().any(|(_, done)| done == goal))
    }

    fn start(&mut self, node: &NodeName, request: OperationRequest) {
        let goal = request.goal.clone();
        match hand_over(&goal) {
            _ if self.failing.contains(&goal.id().to_string()) => {}
            Some((node, true)) => drop(self.handed_over.insert(node.clone(), true)),
            Some((node, false)) => drop(self.handed_over.remove(node)),
            None if self.own_check(node, &goal).is_some() => {
                let machine = self.machines.entry(node.clone()).or_default();
                machine.backups += i64::from(goal.kind() == Kind::BackupMade);
                if let Goal::Etcd(EtcdGoal::BackupMade(request)) = &goal
                    && request.before == Some(Occasion::Upgrade)
                {
                    let version = self.world.answer_describe(node).kubernetes.in_force.version;
                    machine.before_upgrade = Some(json!({
                        "id": BEFORE_UPGRADE, "node": node, "at_s": now_ms() / 1_000,
                        "kubernetes": version, "before": "upgrade",
                        "etcd": {"version": "v3.6.8", "revision": 1, "keys": 1},
                    }));
                }
                if goal.kind() == Kind::AgentInstalled {
                    machine.installed = std::mem::take(&mut machine.received);
                }
            }
            None => self.world.start_operation(node, request),
        }
        if let Goal::Cluster(ClusterGoal::NodeRemoved(removal)) = &goal {
            // The simulation compares etcd and the nodes with its own specification.
            self.world.spec.nodes.retain(|it| it.name != removal.node);
        }
        self.operations.push((node.clone(), goal));
    }

    fn advance(&mut self, node: &NodeName) -> bool {
        self.world.advance_operation(node, &mut self.random)
    }

    /// Lets the operations end for which no run waits any more.
    pub(super) fn finish_operations(&mut self) {
        for node in self.world.spec.nodes.clone() {
            while self.advance(&node.name) {}
        }
    }

    /// Returns the steps of all operations whose step contains a text.
    pub(super) fn sent(&self, part: &str) -> Vec<String> {
        let steps = self
            .operations
            .iter()
            .map(|(node, goal)| StepId { node: node.clone(), goal: goal.id() });
        steps.map(|step| step.to_string()).filter(|step| step.contains(part)).collect()
    }
}

/// Returns the encryption keys that a goal writes to a file, or names in kubeadm's configuration.
fn written_keys(goal: &Goal) -> Option<&[u16]> {
    let (Goal::Kubeadm(KubeadmGoal::EncryptionConfig, node)
    | Goal::Cluster(ClusterGoal::ClusterConfig(node))) = goal
    else {
        return None;
    };
    Some(&node.cluster.encryption)
}

/// Returns the node that a goal hands over to a person (`true`), or takes back.
fn hand_over(goal: &Goal) -> Option<(&NodeName, bool)> {
    if let Goal::Cluster(ClusterGoal::NodeDrained(drain)) = goal {
        return (drain.purpose == DrainPurpose::Maintenance).then_some((&drain.node, true));
    }
    let Goal::Cluster(ClusterGoal::NodeScheduling(scheduling)) = goal else { return None };
    Some((&scheduling.node, false))
}

impl SimFleet {
    pub(super) fn of(world: SimCluster) -> Self {
        let (operations, handed_over, failing, refused, machines) = Default::default();
        Self(Mutex::new(Nodes {
            world,
            operations,
            handed_over,
            failing,
            refused,
            machines,
            models_encryption: false,
            random: Random::new(1),
        }))
    }

    pub(super) fn nodes(&self) -> MutexGuard<'_, Nodes> {
        self.0.lock().unwrap()
    }

    fn reach(&self, node: &NodeName) -> Result<MutexGuard<'_, Nodes>, FleetError> {
        let nodes = Some(self.nodes()).filter(|nodes| !nodes.world.is_unreachable(node));
        nodes.ok_or_else(|| FleetError::Unreachable {
            node: node.clone(),
            absence: AbsenceCause::Silent.with("no route to host"),
        })
    }
}

#[async_trait]
impl quorate::fleet::RestrictedFleet for SimFleet {
    async fn describe(&self, node: &NodeName, _: Option<&Term>) -> Result<Facts, FleetError> {
        let nodes = self.reach(node)?;
        let mut facts = nodes.world.answer_describe(node);
        facts.machine.clock_ms = now_ms();
        if nodes.models_encryption && facts.kubernetes.etcd_data {
            let version = "3.6.8".to_owned();
            facts.kubernetes.etcd_database =
                Some(EtcdDatabase { version, has_leader: true, ..EtcdDatabase::default() });
        }
        if let Some(Extras { backups, before_upgrade, is_old, .. }) = nodes.machines.get(node) {
            facts.machine.architecture = "x86_64".to_owned();
            if *is_old {
                "0.2.0".clone_into(&mut facts.agent_version);
            }
            let backup = json!({"id": "1", "node": node, "at_s": backups});
            let all = Vec::from_iter([&backup].into_iter().chain(before_upgrade));
            let record = json!({"at_s": backups, "backups": all});
            facts.kubernetes.backup = serde_json::from_value(record).ok().filter(|_| *backups > 0);
        }
        for object in facts.nodes.iter_mut().flatten() {
            if let Some(cordoned) = nodes.handed_over.get(&object.name.parse::<NodeName>().unwrap())
            {
                (object.handed_over, object.unschedulable) = (true, *cordoned);
            }
        }
        Ok(facts)
    }

    async fn check(&self, node: &NodeName, goals: &[Goal]) -> Result<Vec<Finding>, FleetError> {
        let nodes = self.reach(node)?;
        Ok(goals.iter().map(|goal| nodes.check(node, goal)).collect())
    }

    async fn ensure(
        &self,
        node: &NodeName,
        request: OperationRequest,
        events: UnboundedSender<Event>,
    ) -> Result<(), FleetError> {
        let goal = request.goal.clone();
        self.reach(node)?.start(node, request);
        events.send(Event::Started { attached: false }).ok();
        if let Goal::Host(HostGoal::FaultSurvived(injection)) = &goal {
            let activity = Activity::new(ActivityKind::Own, "injecting".to_owned());
            events.send(Event::Activity(activity)).ok();
            sleep(Duration::from_secs(u64::from(injection.seconds) + 1) + STEADY).await;
        }
        while self.nodes().advance(node) {
            sleep(Duration::from_millis(1)).await;
        }
        events.send(Event::Ended { finding: self.nodes().check(node, &goal), failure: None }).ok();
        Ok(())
    }

    /// The simulated cluster has no tenants.
    async fn inquire(&self, node: &NodeName, inquiry: Inquiry) -> Result<Vec<Item>, FleetError> {
        if matches!(
            inquiry,
            Inquiry::EmptyDirs(_) | Inquiry::LocalVolumes(_) | Inquiry::LastReplicas { .. }
        ) {
            return Ok(Vec::new());
        }
        Err(FleetError::Refused {
            node: node.clone(),
            why: "it does not support this call".to_owned(),
        })
    }

    /// One object was created since each backup, and another one after cp-1 stopped for a restore.
    async fn read_backup(
        &self,
        node: &NodeName,
        query: Query,
        parts: Sender<Vec<Part>>,
    ) -> Result<(), FleetError> {
        let object = |name: &str| Part::object(&json!({"metadata": {"name": name}}));
        let mut answer = Vec::new();
        if let Wanted::Discarded(after) = query.wanted {
            if node.as_str() != "cp-1" && after < u64::MAX {
                answer.extend([Part::Revision(u64::MAX), object("late")]);
            }
        } else {
            answer.push(object("early"));
        }
        answer.push(Part::Ended { failure: None });
        parts.send(answer).await.ok();
        Ok(())
    }

    async fn repository_files(&self, node: &NodeName) -> Result<Vec<RepositoryFile>, FleetError> {
        if self.reach(node)?.machines[node].withholds {
            return Err(FleetError::Refused {
                node: node.clone(),
                why: "it is damaged".to_owned(),
            });
        }
        Ok(vec![RepositoryFile::CONFIG.to_owned().try_into().unwrap()])
    }

    async fn repository_part(
        &self,
        node: &NodeName,
        _: &RepositoryFile,
        offset: u64,
    ) -> Result<Vec<u8>, FleetError> {
        let backups = self.reach(node)?.machines[node].backups;
        Ok(if offset == 0 { backups.to_string().into_bytes() } else { Vec::new() })
    }

    async fn agent_package(&self, node: &NodeName) -> Result<InstalledAgent, FleetError> {
        let Extras { installed, received, .. } = &self.reach(node)?.machines[node];
        Ok(InstalledAgent {
            form: PackageForm::Rpm,
            version: "0.2.0-1".to_owned(),
            installed: [Sha256::of(installed)].into(),
            received: Some(Sha256::of(received)),
        })
    }

    async fn put_package(
        &self,
        node: &NodeName,
        offset: u64,
        part: &[u8],
    ) -> Result<(), FleetError> {
        let mut nodes = self.reach(node)?;
        let received = &mut nodes.machines.get_mut(node).unwrap().received;
        received.truncate(offset.try_into().unwrap());
        received.extend(part);
        Ok(())
    }

    async fn examine(&self, node: &NodeName, _: &Probes) -> Result<Evidence, FleetError> {
        let spec = &self.reach(node)?.world.spec;
        Ok(evidence_of(spec, spec.node(node).unwrap()))
    }

    async fn objects(&self, _: &NodeName) -> Result<Objects, FleetError> {
        Ok(crate::doctor::objects_of(&self.nodes().world.spec))
    }

    async fn measure(
        &self,
        _: &NodeName,
        _: &Measurement,
        samples: UnboundedSender<Sample>,
    ) -> Result<(), FleetError> {
        let mut at_ms = 0;
        while samples
            .send(Sample { at_ms, endpoint_ms: Some(1), service_ms: Some(1), leader: None })
            .is_ok()
        {
            sleep(Duration::from_millis(100)).await;
            at_ms += 100;
        }
        Ok(())
    }
}

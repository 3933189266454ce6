//! A fleet over the simulated cluster, with the facts and logs that a page shows.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use quorate::fleet::FleetError;
use quorate::plan::AbsenceCause;
use quorate::run::driver::now_ms;
use quorate::spec::Role;
use quorate_proto::diagnosis::{Evidence, Objects, PortState, Probes};
use quorate_proto::goal::ApplicationStop;
use quorate_proto::inquiry::{Inquiry, Item};
use quorate_proto::team::{Holder, Reading, TeamState};
use quorate_proto::victims::VictimFacts;
use quorate_proto::wire::OperationRequest;
use quorate_proto::{
    CertificateFacts, Drift, Event, Facts, Failure, Finding, Goal, LogLine, LogRequest, Machine,
    NodeFacts, NodeName, Secret, StepId, Term, Vitals,
};
use quorate_tests::sim::{Random, SimCluster, name};
use serde_json::json;
use tokio::sync::mpsc::{Sender, UnboundedSender};
use tokio::time::sleep;

use crate::doctor::{evidence_of, objects_of};

pub(super) const MARKUP: &str = "<img src=x onerror=alert(1)>";
/// It has the shape of a bootstrap token.
pub(super) const TOKEN: &str = "abcdef.canary0123456789";
const DAY_S: i64 = 86_400;

pub(super) struct StageFleet(Mutex<Nodes>);

pub(super) struct Nodes {
    pub world: SimCluster,
    /// Further workers, which answer as worker-1 does. The simulation of thousands takes minutes.
    pub copies: BTreeSet<NodeName>,
    /// Operations whose step contains this text do not end.
    pub held: Option<String>,
    /// Steps that contain this text differ, and their operations fail.
    pub broken: Option<String>,
    /// The usual duration of an operation.
    pub pace: Duration,
    /// Whether Describe answers.
    pub is_frozen: bool,
    /// Whether the control planes have the note of `quorate cluster shutdown`.
    pub is_shut_down: bool,
    /// The command of another operator that holds the Lease.
    pub holder: Option<Holder>,
    pub vitals: Vitals,
    pub victims: Option<VictimFacts>,
    /// The calls of Describe to cp-1.
    pub described: usize,
    pub operations: usize,
    began_s: i64,
    random: Random,
}

impl StageFleet {
    pub(super) fn of(world: SimCluster) -> Self {
        Self(Mutex::new(Nodes {
            world,
            copies: BTreeSet::new(),
            held: None,
            broken: None,
            pace: Duration::ZERO,
            is_frozen: false,
            is_shut_down: false,
            holder: None,
            vitals: Vitals { serves_dns: true, ..Vitals::default() },
            victims: None,
            described: 0,
            operations: 0,
            began_s: (now_ms() / 1000).try_into().unwrap(),
            random: Random::new(1),
        }))
    }

    pub(super) fn nodes(&self) -> MutexGuard<'_, Nodes> {
        self.0.lock().unwrap()
    }

    fn reach(&self, node: &NodeName) -> Result<MutexGuard<'_, Nodes>, FleetError> {
        let nodes = Some(self.nodes()).filter(|it| !it.world.is_unreachable(&it.original(node)));
        let why = "no route to host".to_owned();
        nodes.ok_or_else(|| FleetError::Unreachable {
            node: node.clone(),
            absence: AbsenceCause::Silent.with(&why),
        })
    }
}

fn names(part: Option<&str>, node: &NodeName, goal: &Goal) -> bool {
    part.is_some_and(|part| StepId::new(node, goal.id()).to_string().contains(part))
}

impl Nodes {
    fn original(&self, node: &NodeName) -> NodeName {
        if self.copies.contains(node) { name("worker-1") } else { node.clone() }
    }

    fn check(&self, node: &NodeName, goal: &Goal) -> Finding {
        if names(self.broken.as_deref(), node, goal) {
            let secret =
                Drift::new("annotation example.com/api-token", "canary-found", "canary-wanted");
            Finding::Drifted(vec![
                Drift::new("annotation example.com/owner", "none", MARKUP),
                secret,
            ])
        } else if self.copies.is_empty() {
            self.world.answer_check(node, goal)
        } else {
            Finding::Satisfied
        }
    }

    fn facts(&self, node: &NodeName) -> Facts {
        let (world, original) = (&self.world, self.original(node));
        let (mut facts, spec) =
            (world.answer_describe(&original), world.spec.node(&original).unwrap());
        let mut balancers = world.spec.with_role(Role::LoadBalancer);
        let holder =
            balancers.find(|it| !world.is_unreachable(&it.name)).filter(|it| it.name == *node);
        let held = holder.and_then(|_| world.spec.virtual_ip()).map(|it| it.address);
        facts.node = node.clone();
        facts.machine = Machine {
            machine_id: node.to_string(),
            clock_ms: now_ms(),
            up_ms: 41 * 86_400_000,
            os: "Debian GNU/Linux 13 (trixie)".to_owned(),
            kernel: "6.12.48+deb13-amd64".to_owned(),
            architecture: "x86_64".to_owned(),
            addresses: held.map(|held| vec![spec.address, held]).unwrap_or_default(),
            ..facts.machine
        };
        let kubernetes = &mut facts.kubernetes;
        kubernetes.in_force.kubelet_node.iter_mut().for_each(|it| *it = node.to_string());
        if spec.roles.contains(&Role::ControlPlane) {
            kubernetes
                .static_pods
                .extend(["kube-controller-manager", "kube-scheduler"].map(str::to_owned));
            let certificate = |(file, days): (&str, i64)| CertificateFacts {
                path: format!("/etc/kubernetes/{file}"),
                expires_s: self.began_s + days * DAY_S,
            };
            let all = [("pki/apiserver.crt", 212), ("admin.conf", 212), ("pki/ca.crt", 3_497)];
            kubernetes.certificates = all.map(certificate).into();
            let (at_s, etcd) =
                (self.began_s - 7_500, json!({"version": "v3.6.5", "revision": 2, "keys": 912}));
            let backup = json!({"id": node, "node": node, "at_s": at_s, "etcd": etcd});
            let drilled_s = self.began_s - 3 * DAY_S;
            let drill = json!({"backup": "1", "at_s": drilled_s, "took_ms": 9_000, "objects": 9, "in_cluster": 9});
            let record = json!({"at_s": at_s, "backups": [backup], "drill": drill});
            kubernetes.backup = serde_json::from_value(record).unwrap();
            kubernetes
                .additions
                .extend(self.is_shut_down.then(|| ApplicationStop::NOTE.to_owned()));
            kubernetes.vitals = facts.nodes.as_ref().map(|_| self.vitals.clone());
            kubernetes.victims.clone_from(&self.victims);
        }
        if let Some(objects) = &mut facts.nodes {
            let model = objects.iter().find(|it| it.name == "worker-1").unwrap().clone();
            let copy = |name: &NodeName| NodeFacts { name: name.to_string(), ..model.clone() };
            objects.extend(self.copies.iter().map(copy));
        }
        facts
    }

    fn advance(&mut self, node: &NodeName) -> bool {
        self.world.advance_operation(node, &mut self.random)
    }

    fn port(&self, address: IpAddr) -> PortState {
        let mut nodes = self.world.spec.nodes.iter();
        let is_down = nodes.any(|it| it.address == address && self.world.is_unreachable(&it.name));
        if is_down { PortState::Unreachable } else { PortState::Open }
    }
}

#[async_trait]
impl quorate::fleet::RestrictedFleet for StageFleet {
    async fn describe(&self, node: &NodeName, _: Option<&Term>) -> Result<Facts, FleetError> {
        self.nodes().described += usize::from(node.as_str() == "cp-1");
        while self.nodes().is_frozen {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(self.reach(node)?.facts(node))
    }

    async fn check(&self, node: &NodeName, goals: &[Goal]) -> Result<Vec<Finding>, FleetError> {
        let nodes = self.reach(node)?;
        Ok(goals.iter().map(|goal| nodes.check(node, goal)).collect())
    }

    async fn inquire(&self, node: &NodeName, inquiry: Inquiry) -> Result<Vec<Item>, FleetError> {
        let is_before_drain = matches!(
            inquiry,
            Inquiry::EmptyDirs(_) | Inquiry::LocalVolumes(_) | Inquiry::LastReplicas { .. }
        );
        let why = "the stage does not answer this".to_owned();
        is_before_drain
            .then(Vec::new)
            .ok_or_else(|| FleetError::Refused { node: node.clone(), why })
    }

    async fn ensure(
        &self,
        node: &NodeName,
        request: OperationRequest,
        events: UnboundedSender<Event>,
    ) -> Result<(), FleetError> {
        let goal = request.goal.clone();
        let pause = {
            let mut nodes = self.reach(node)?;
            nodes.operations += 1;
            nodes.pace * u32::try_from(goal.doing().len() % 5 + 1).unwrap() / 3
        };
        events.send(Event::Started { attached: false }).ok();
        sleep(pause).await;
        while names(self.nodes().held.as_deref(), node, &goal) {
            sleep(Duration::from_millis(10)).await;
        }
        let fails = names(self.nodes().broken.as_deref(), node, &goal);
        if !fails {
            self.nodes().world.start_operation(node, request);
        }
        while self.nodes().advance(node) {
            sleep(Duration::from_millis(1)).await;
        }
        let failure = fails.then(|| Failure {
            causes: vec![format!("the webhook has answered {MARKUP}")],
            journal: vec![format!("a line of the journal with {TOKEN}")],
            ..Failure::default()
        });
        events.send(Event::Ended { finding: self.nodes().check(node, &goal), failure }).ok();
        Ok(())
    }

    async fn team_state(&self, node: &NodeName, _: Reading) -> Result<TeamState, FleetError> {
        Ok(TeamState { holder: self.reach(node)?.holder.clone(), ..TeamState::default() })
    }

    async fn kubeconfig(&self, _: &NodeName) -> Result<Secret, FleetError> {
        panic!("the page must not request a kubeconfig")
    }

    async fn examine(&self, node: &NodeName, probes: &Probes) -> Result<Evidence, FleetError> {
        let nodes = self.reach(node)?;
        let spec = &nodes.world.spec;
        let ports = probes.ports.iter().map(|at| (*at, nodes.port(at.ip()))).collect();
        let mut evidence = evidence_of(spec, spec.node(&nodes.original(node)).unwrap());
        let mut planes = spec.with_role(Role::ControlPlane);
        if planes.all(|plane| nodes.world.answer_describe(&plane.name).nodes.is_none()) {
            for readiness in evidence.endpoint.iter_mut().chain(&mut evidence.api_server) {
                readiness.problem = Some("etcd failed".to_owned());
            }
        }
        Ok(Evidence { ports, ..evidence })
    }

    async fn objects(&self, _: &NodeName) -> Result<Objects, FleetError> {
        Ok(objects_of(&self.nodes().world.spec))
    }

    async fn audit(&self, node: &NodeName, lines: Sender<String>) -> Result<(), FleetError> {
        drop(self.reach(node)?);
        for number in 1..=400 {
            lines.send(format!("entry {number} of {node}.")).await.unwrap();
        }
        Ok(())
    }

    async fn logs(
        &self,
        node: &NodeName,
        request: LogRequest,
        lines: Sender<Vec<LogLine>>,
    ) -> Result<(), FleetError> {
        drop(self.reach(node)?);
        let texts = [
            format!("{} has started on {node}", request.component),
            format!("</pre>{MARKUP}<script>alert(2)</script>"),
            format!("\u{1b}[31mjoining with {TOKEN}"),
        ];
        let at_us = i64::try_from(now_ms()).unwrap() * 1000;
        lines.send(texts.map(|text| LogLine { at_us, text }).into()).await.unwrap();
        Ok(())
    }
}

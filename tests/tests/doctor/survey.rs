//! Surveys of new machines on a modelled network.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use insta::assert_snapshot;
use quorate::doctor::{Gathered, PathState, measure};
use quorate::fleet::{Fleet, FleetError};
use quorate::spec::Plugin;
use quorate::ui::doctor_text;
use quorate_proto::diagnosis::{
    Connection, Fsync, PathMtu, Port, Protocol, SurveyReply, SurveyStep,
};
use quorate_proto::goal::BalancerProgram;
use quorate_proto::wire::OperationRequest;
use quorate_proto::{Drift, Event, Facts, Finding, Goal, KubernetesFacts, NodeName, Secret, Term};
use quorate_tests::sim::{Rules, SimCluster, name, observe, sample};
use tokio::sync::mpsc::UnboundedSender;

use super::Examined;
use crate::plan::facts_mut;

/// A node, one of its ports, and what other nodes get there.
type Fault = (&'static str, u16, Connection);

#[derive(Default)]
struct Network {
    faults: Vec<Fault>,
    has_firewalls: bool,
    /// A run closes all ports before the attempts.
    is_interrupted: bool,
    slow_disk: &'static str,
}

struct Agents<'a> {
    network: Network,
    cluster: &'a Examined,
    open: Mutex<BTreeMap<NodeName, SurveyReply>>,
}

fn rejected<T>(node: &NodeName) -> Result<T, FleetError> {
    Err(FleetError::Refused { node: node.clone(), why: "rejected".to_owned() })
}

impl Agents<'_> {
    fn attempt(&self, from: &NodeName, number: usize, port: Port) -> Option<(usize, Connection)> {
        let Examined { spec, gathered } = self.cluster;
        let to = &spec.nodes.iter().find(|it| it.address == port.at.ip()).unwrap().name;
        let mut faults = self.network.faults.iter().filter(|_| from != to);
        let fault = faults.find(|it| (it.0, it.1) == (to.as_str(), port.at.port())).map(|it| it.2);
        let mut open = self.open.lock().unwrap();
        let listener = open.get_mut(to).filter(|it| it.held.contains(&port));
        if port.protocol == Protocol::Udp {
            listener.filter(|_| fault.is_none())?.arrived.insert(number);
            return None;
        }
        let serves = !gathered.survey.observed.facts(to).unwrap().kubernetes.is_bare();
        let full = Connection::Open(Some(PathMtu { bytes: 1_500, loses_larger: false }));
        let usual = if serves || listener.is_some() { full } else { Connection::Refused };
        Some((number, fault.unwrap_or(usual)))
    }
}

#[tonic::async_trait]
impl Fleet for Agents<'_> {
    async fn describe(&self, node: &NodeName, _: Option<&Term>) -> Result<Facts, FleetError> {
        rejected(node)
    }

    async fn check(&self, _: &NodeName, _: &[Goal]) -> Result<Vec<Finding>, FleetError> {
        let drift = self.network.has_firewalls.then(|| Drift::new("traffic", "closed", "open"));
        Ok(vec![Finding::from_drifts(drift)])
    }

    async fn ensure(
        &self,
        node: &NodeName,
        _: OperationRequest,
        _: UnboundedSender<Event>,
    ) -> Result<(), FleetError> {
        rejected(node)
    }

    async fn kubeconfig(&self, node: &NodeName) -> Result<Secret, FleetError> {
        rejected(node)
    }

    async fn survey(&self, node: &NodeName, step: &SurveyStep) -> Result<SurveyReply, FleetError> {
        let mut reply = SurveyReply::default();
        match step {
            SurveyStep::Listen { .. } if self.network.is_interrupted => {}
            SurveyStep::Listen { ports, .. } => {
                let held = SurveyReply { held: ports.clone(), ..SurveyReply::default() };
                self.open.lock().unwrap().insert(node.clone(), held);
            }
            SurveyStep::Send { attempts, .. } => {
                assert!(attempts.iter().all(|it| it.0 < SurveyStep::MOST_ATTEMPTS));
                reply
                    .connections
                    .extend(attempts.iter().filter_map(|it| self.attempt(node, it.0, it.1)));
            }
            SurveyStep::Close { .. } => {
                return self.open.lock().unwrap().remove(node).map_or_else(|| rejected(node), Ok);
            }
            SurveyStep::Fsync => {
                let factor = if node.as_str() == self.network.slow_disk { 400 } else { 20 };
                reply.fsync = Fsync::of((1..=100).map(|it| it * factor).collect());
            }
        }
        Ok(reply)
    }
}

impl Examined {
    fn bare(workers: u16) -> Self {
        let mut world = SimCluster::new(sample(3, workers), false);
        let mut gathered = Gathered::default();
        gathered.survey.observed = observe(&mut world, Rules::ALL);
        Self { spec: world.spec, gathered }.with_flannel()
    }

    fn with_flannel(mut self) -> Self {
        if let Plugin::Manifest { manifest, .. } = &mut self.spec.plugin {
            manifest.yaml = include_str!("../../../packaging/flannel.yaml").to_owned();
        }
        self
    }

    async fn survey(&mut self, network: Network) {
        let agents = Agents { network, cluster: self, open: Mutex::default() };
        let found = measure(&agents, &self.spec, &self.gathered.survey.observed).await;
        assert!(agents.open.lock().unwrap().is_empty(), "ports were left open");
        self.gathered.measurements = found;
    }

    fn states(&self) -> BTreeSet<PathState> {
        self.report().survey.unwrap().paths.iter().map(|it| it.state).collect()
    }
}

#[tokio::test]
async fn each_fault_is_named_with_its_node() {
    let mut cluster = Examined::bare(2);
    let lossy = Connection::Open(Some(PathMtu { bytes: 1_300, loses_larger: true }));
    let faults = vec![
        ("cp-2", 2380, Connection::TimedOut),
        ("cp-3", 6443, Connection::Refused),
        ("worker-1", 8472, Connection::TimedOut),
        ("worker-2", 10250, lossy),
    ];
    cluster.survey(Network { faults, slow_disk: "cp-1", ..Network::default() }).await;
    assert_snapshot!(doctor_text::text(&cluster.report()));
}

#[tokio::test]
async fn firewall_is_a_fault_only_if_it_is_left() {
    for opens in [true, false] {
        let mut cluster = Examined::bare(2);
        cluster.spec.firewall = opens;
        let faults = vec![("cp-2", 2380, Connection::Rejected)];
        cluster.survey(Network { faults, has_firewalls: true, ..Network::default() }).await;
        assert_eq!(cluster.report().is_healthy(), opens);
        assert_eq!(cluster.states().contains(&PathState::AwaitsFirewall), opens);
    }
}

#[tokio::test]
async fn interrupted_survey_concludes_nothing() {
    let mut cluster = Examined::bare(2);
    cluster.survey(Network { is_interrupted: true, ..Network::default() }).await;
    assert_eq!(cluster.states(), [PathState::Unknown].into());
    assert_eq!((cluster.findings(), cluster.report().is_complete), (Vec::new(), false));
}

#[tokio::test]
async fn old_agent_is_left_out() {
    let mut cluster = Examined::bare(2);
    facts_mut(&mut cluster.gathered.survey.observed, "cp-2").capabilities.clear();
    cluster.survey(Network::default()).await;
    let report = cluster.report();
    assert_eq!((report.is_healthy(), report.not_examined.len()), (true, 1));
    assert!(
        report.survey.unwrap().paths.iter().all(|it| ![&it.from, &it.to].contains(&&name("cp-2")))
    );
}

#[tokio::test]
async fn each_worker_adds_the_same_paths() {
    for workers in [2, 100] {
        let mut cluster = Examined::bare(workers);
        cluster.survey(Network::default()).await;
        assert_eq!(cluster.states(), [PathState::Open].into());
        assert_eq!(cluster.report().survey.unwrap().paths.len(), 36 + 14 * usize::from(workers));
    }
}

#[tokio::test]
async fn new_node_is_measured_beside_a_cluster() {
    let mut cluster = Examined::healthy().with_flannel();
    facts_mut(&mut cluster.gathered.survey.observed, "lb-1").kubernetes.in_force.balances = true;
    cluster.survey(Network::default()).await;
    assert_eq!(cluster.report().survey, None);

    facts_mut(&mut cluster.gathered.survey.observed, "cp-3").kubernetes =
        KubernetesFacts::default();
    let faults = vec![("cp-1", 2380, Connection::Refused)];
    cluster.survey(Network { faults, ..Network::default() }).await;
    assert_eq!(cluster.findings(), ["port-blocked cp-1", "node-not-joined cp-3"]);
    assert_eq!(cluster.states(), [PathState::Open, PathState::Rejected].into());

    // nginx would send clients to an open port.
    cluster.spec.load_balancer.as_mut().unwrap().program = BalancerProgram::Nginx;
    cluster.survey(Network::default()).await;
    for path in cluster.report().survey.unwrap().paths {
        let is_backend = path.to == name("cp-3") && path.port.at.port() == 6443;
        assert_eq!(path.state == PathState::Unknown, is_backend, "{path:?}");
    }
}

//! Probes of nodes whose pods have the paths that a test gives them.

use std::net::IpAddr;
use std::sync::Mutex;

use async_trait::async_trait;
use quorate_proto::Goal;
use quorate_proto::diagnosis::{PathReport, PathResult, PathTests, PodPath, ProbePod, ProbeResult};
use quorate_proto::inquiry::{Inquiry, Item};

use super::*;
use crate::fleet::FleetError;

const NODES: [&str; 5] = ["cp-1", "cp-2", "cp-3", "worker-1", "worker-2"];

/// One test of a path.
struct Attempt<'a> {
    from: &'a str,
    path: PodPath,
    /// The node of the pod at its end.
    to: Option<&'a str>,
    is_first: bool,
}

struct Agents {
    result: fn(&Attempt<'_>) -> PathResult,
    policy: Vec<PodPath>,
    filters: Vec<String>,
    service: Result<IpAddr, String>,
    has_proxy: bool,
    asked: Mutex<Vec<(String, Inquiry)>>,
}

fn fails_if(is_blocked: bool) -> PathResult {
    if is_blocked {
        PathResult::Fails { why: "ADDRESS: No route to host".to_owned() }
    } else {
        PathResult::Works
    }
}

impl Agents {
    fn with(result: fn(&Attempt<'_>) -> PathResult) -> Self {
        Self {
            result,
            policy: Vec::new(),
            filters: Vec::new(),
            service: Ok([10, 96, 0, 77].into()),
            has_proxy: true,
            asked: Mutex::default(),
        }
    }

    async fn diagnose(&self) -> (PodProbe, Diagnosis) {
        let mut cluster = Examined::healthy();
        let proxies = NODES.map(|node| PodObject {
            name: format!("kube-system/kube-proxy-{node}"),
            node: node.to_owned(),
            ..PodObject::default()
        });
        cluster.objects().pods.extend(proxies.into_iter().filter(|_| self.has_proxy));
        let Examined { site, gathered } = cluster;
        let nodes = site.spec.nodes.iter().map(|node| node.name.clone()).collect();
        let probe =
            Box::pin(PodProbe::with_paths(self, &site.survey.observed, &site.spec, &nodes, 30))
                .await;
        let mut gathered = Gathered { survey: site.survey, ..gathered };
        probe.add_to(&mut gathered);
        let known = Known { probe: Some(&probe), ..Known::default() };
        let diagnosis = Diagnosis::of(&site.spec, &gathered, known, NOW);
        (probe, diagnosis)
    }

    async fn findings(&self) -> Vec<String> {
        findings(&Box::pin(self.diagnose()).await.1)
    }

    fn report(&self, from: &str, tests: &PathTests) -> PathReport {
        let asked = self.asked.lock().unwrap();
        let is_first = !asked
            .iter()
            .any(|(node, inquiry)| node == from && matches!(inquiry, Inquiry::TestFromPod(_)));
        let listener = |address: &IpAddr| {
            let listens = |(_, inquiry): &&(String, Inquiry)| matches!(inquiry, Inquiry::ListenInPod(pod) if pod.address == *address);
            asked.iter().find(listens).unwrap().0.as_str()
        };
        let peers = tests.peers.iter().map(|(path, address)| (*path, Some(listener(address))));
        let others =
            [PodPath::Api, PodPath::InsideName, PodPath::OutsideName].map(|path| (path, None));
        let new = tests.new_service.map(|_| (PodPath::NewService, None));
        let mut report = PathReport::default();
        for (path, to) in peers.chain(others).chain(new) {
            report.results.insert(path, (self.result)(&Attempt { from, path, to, is_first }));
        }
        report.filters.clone_from(&self.filters);
        report.node_reaches_api = Some(true);
        report
    }
}

#[async_trait]
impl crate::fleet::RestrictedFleet for Agents {
    async fn inquire(&self, node: &NodeName, inquiry: Inquiry) -> Result<Vec<Item>, FleetError> {
        let mut items = Vec::new();
        if let Inquiry::StartProbe { nodes, .. } = &inquiry {
            items.push(Item::ProbeService(self.service.clone()));
            for (subnet, node) in (0..).zip(nodes) {
                items.push(Item::Probed(node.clone(), ProbeResult::Started));
                let pod =
                    |host| ProbePod::new("id".to_owned(), IpAddr::from([10_u8, 244, subnet, host]));
                items.extend([2, 3].map(|host| Item::ProbePod(node.clone(), pod(host))));
            }
        } else if let Inquiry::TestFromPod(tests) = &inquiry {
            items.push(Item::Paths(self.report(node.as_str(), tests)));
        } else if matches!(inquiry, Inquiry::ProbePolicies(_)) {
            items.push(Item::Policy("NetworkPolicy deny".to_owned(), self.policy.clone()));
        }
        self.asked.lock().unwrap().push((node.to_string(), inquiry));
        Ok(items)
    }
}

#[tokio::test]
async fn healthy_probe_has_one_round_and_ends() {
    let agents = Agents::with(|_| PathResult::Works);
    assert_eq!(agents.findings().await, [""; 0]);
    let asked = agents.asked.into_inner().unwrap();
    assert_eq!(asked.len(), 2 + 2 * NODES.len());
    assert!(matches!(asked.last(), Some((_, Inquiry::EndProbe(_)))));
    for (_, inquiry) in asked {
        Goal::validate_part(&serde_json::json!(inquiry)).unwrap();
    }
}

#[tokio::test]
async fn firewall_is_named_only_with_its_rule() {
    let without_api =
        |test: &Attempt<'_>| fails_if(test.from == "worker-2" && test.path == PodPath::Api);
    assert_eq!(Agents::with(without_api).findings().await, ["pod-path-blocked worker-2"]);
    let filters = vec!["`reject` in chain forward of table ip site".to_owned()];
    let (probe, diagnosis) = Agents { filters, ..Agents::with(without_api) }.diagnose().await;
    assert_eq!(findings(&diagnosis), ["pod-traffic-filtered worker-2"]);
    assert_snapshot!(probe.lines().join("\n") + "\n\n" + &text(diagnosis));
}

#[tokio::test]
async fn failure_has_to_repeat() {
    assert_eq!(Agents::with(|test| fails_if(test.is_first)).findings().await, [""; 0]);
}

#[tokio::test]
async fn second_round_finds_nothing_new() {
    let agents = Agents::with(|test| {
        let path = if test.is_first { PodPath::Api } else { PodPath::OtherNode };
        fails_if(test.from == "worker-1" && test.path == path)
    });
    assert_eq!(agents.findings().await, [""; 0]);
}

#[tokio::test]
async fn neighbour_of_a_filtering_node_is_not_blamed() {
    let agents = Agents::with(|test| {
        fails_if(test.from == "worker-1" && [PodPath::Api, PodPath::OtherNode].contains(&test.path))
    });
    assert_eq!(agents.findings().await, ["pod-path-blocked worker-1"]);
}

#[tokio::test]
async fn policy_that_applies_late_is_no_fault() {
    let agents = Agents::with(|test| fails_if(test.from != "worker-1" || !test.is_first));
    assert_eq!(Agents { policy: PodPath::ALL.to_vec(), ..agents }.findings().await, [""; 0]);
}

#[tokio::test]
async fn one_node_is_blamed_for_both_directions() {
    fn crosses(test: &Attempt<'_>) -> bool {
        test.path == PodPath::OtherNode && [Some(test.from), test.to].contains(&Some("worker-1"))
    }
    let blocked = Agents::with(|test| fails_if(crosses(test)));
    assert_eq!(blocked.findings().await, ["pod-network-blocked worker-1"]);
    let lossy =
        Agents::with(
            |test| if crosses(test) { PathResult::LosesLargePackets } else { PathResult::Works },
        );
    assert_eq!(lossy.findings().await, ["pod-mtu worker-1"]);
}

#[tokio::test]
async fn policy_excuses_only_what_no_worker_reaches() {
    let with_policy = |result| Agents { policy: vec![PodPath::Api], ..Agents::with(result) };
    let of_workers =
        with_policy(|test| fails_if(test.path == PodPath::Api && test.from.starts_with("worker")));
    assert_eq!(of_workers.findings().await, [""; 0]);
    let of_one = with_policy(|test| fails_if(test.path == PodPath::Api && test.from == "worker-1"));
    assert_eq!(of_one.findings().await, ["pod-path-blocked worker-1"]);
}

#[tokio::test]
async fn air_gap_is_no_fault() {
    let everywhere = Agents::with(|test| fails_if(test.path == PodPath::OutsideName));
    assert_eq!(everywhere.findings().await, [""; 0]);
    let on_one =
        Agents::with(|test| fails_if(test.path == PodPath::OutsideName && test.from == "cp-2"));
    assert_eq!(on_one.findings().await, ["pod-names-unresolved cp-2"]);
}

#[tokio::test]
async fn stale_services_blame_kube_proxy_if_it_runs() {
    let stale = || {
        Agents::with(|test| fails_if(test.path == PodPath::NewService && test.from == "worker-2"))
    };
    assert_eq!(stale().findings().await, ["kube-proxy-stale worker-2"]);
    let replaced = Agents { has_proxy: false, ..stale() };
    assert_eq!(replaced.findings().await, ["pod-path-blocked worker-2"]);
    let rejected = Agents { service: Err("exceeded quota".to_owned()), ..stale() };
    assert_eq!(rejected.findings().await, [""; 0]);
}

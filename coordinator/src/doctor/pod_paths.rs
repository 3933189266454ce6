//! Has each node test the paths of a pod, from the pods that a probe has started there.
//!
//! One pod of a node listens, and the other one connects to it, to the listener of the next node,
//! to the API's Service, to a new Service and to its name server.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use futures_util::future::join_all;
use quorate_proto::diagnosis::{PathReport, PathResult, PathTests, PodPath, ProbePod};
use quorate_proto::inquiry::{Inquiry, Item};
use quorate_proto::{NodeName, plain};
use serde::Serialize;
use tracing::debug;

use crate::fleet::Fleet;
use crate::spec::{ClusterSpec, Role, first_few, plural};

/// How long a failing path is tried in the first round, and in the one that confirms it.
const FIRST_S: u8 = 2;
const SECOND_S: u8 = 5;

/// The paths of the pods on each node on which one has started.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct PodPaths(pub(super) BTreeMap<NodeName, NodePaths>);

/// The results from one node.
#[derive(Debug, Clone, Default, Serialize)]
pub(super) struct NodePaths {
    #[serde(flatten)]
    pub(super) report: PathReport,
    /// The node at the end of the path to another one.
    pub(super) other_node: Option<NodeName>,
}

/// A probe whose pods are running.
pub(super) struct Held<'a> {
    pub(super) fleet: &'a dyn Fleet,
    pub(super) spec: &'a ClusterSpec,
    pub(super) id: &'a str,
    /// The control plane that has started them.
    pub(super) by: &'a NodeName,
    /// One or two for each node.
    pub(super) pods: BTreeMap<NodeName, Vec<ProbePod>>,
    /// The address of its own Service, or why it has none.
    pub(super) service: Result<IpAddr, String>,
}

/// The address of each node's listener, or why it has none.
type Listeners<'a> = BTreeMap<&'a NodeName, Result<IpAddr, String>>;

impl Held<'_> {
    /// Tests all paths. A failure counts only if a second round has it too.
    pub(super) async fn test(&self) -> PodPaths {
        let mut paths = self.round(FIRST_S).await;
        paths.excuse_air_gap();
        if paths.failing().next().is_none() {
            return paths;
        }
        let policies = self.policies().await;
        paths.excuse_policies(&policies, self.spec);
        let failing = Vec::from_iter(paths.failing());
        if !failing.is_empty() {
            debug!(?failing, "testing the paths again, because they fail on these nodes");
            paths.confirm(self.round(SECOND_S).await, &policies);
            paths.excuse_air_gap();
            paths.excuse_policies(&policies, self.spec);
        }
        paths
    }

    /// Each round asks for the listeners, so that a pod that was evicted meanwhile is no target.
    async fn round(&self, patience_s: u8) -> PodPaths {
        let mut listening = Vec::new();
        for node in self.pods.keys() {
            listening.push(self.listen(node));
        }
        let listeners: Listeners<'_> = self.pods.keys().zip(join_all(listening).await).collect();
        let mut tests = Vec::new();
        for node in self.pods.keys() {
            tests.push(self.test_from(node, &listeners, patience_s));
        }
        PodPaths(self.pods.keys().cloned().zip(join_all(tests).await).collect())
    }

    async fn ask(&self, node: &NodeName, inquiry: Inquiry) -> Result<Vec<Item>, String> {
        self.fleet.inquire(node, inquiry).await.map_err(|error| error.why())
    }

    async fn listen(&self, node: &NodeName) -> Result<IpAddr, String> {
        let pod = self.pods.get(node).and_then(|pods| pods.last()).ok_or("it has no pod")?;
        self.ask(node, Inquiry::ListenInPod(pod.clone())).await.map(|_| pod.address)
    }

    async fn test_from(
        &self,
        node: &NodeName,
        listeners: &Listeners<'_>,
        patience_s: u8,
    ) -> NodePaths {
        let Some(from) = self.pods.get(node).and_then(|pods| pods.first()) else {
            return NodePaths::not_tested("it has no pod");
        };
        let own = match listeners.get(node) {
            Some(Ok(address)) if *address != from.address => Ok(*address),
            Some(Err(why)) => Err(why.as_str()),
            Some(Ok(_)) | None => Err("only one pod has started there"),
        };
        let next = next_listener(node, listeners);
        let other = next.map(|(_, address)| address).ok_or("no other node has a listening pod");
        let peers = [(PodPath::SameNode, own), (PodPath::OtherNode, other)];
        let api = SocketAddr::new(self.spec.network.service_subnet.address(1), 443);
        let mut tests = PathTests::new(from.clone(), api, patience_s);
        tests.new_service = self.service.as_ref().ok().copied();
        tests.peers.extend(peers.iter().filter_map(|(path, peer)| Some((*path, peer.ok()?))));
        let mut report =
            match self.ask(node, Inquiry::TestFromPod(Box::new(tests))).await.as_deref() {
                Ok([Item::Paths(report)]) => report.clone(),
                Ok(_) => return NodePaths::not_tested("its agent has returned no result"),
                Err(why) => return NodePaths::not_tested(why),
            };
        let lacking =
            peers.iter().filter_map(|(path, peer)| Some((*path, not_tested(peer.err()?))));
        report.results.extend(lacking);
        if let Err(why) = &self.service {
            report.results.insert(PodPath::NewService, not_tested(why));
        }
        NodePaths { report, other_node: next.map(|(other, _)| other.clone()) }
    }

    /// Returns for each path that a policy can forbid the reason not to judge it.
    async fn policies(&self) -> BTreeMap<PodPath, String> {
        let items = match self.ask(self.by, Inquiry::ProbePolicies(self.id.to_owned())).await {
            Ok(items) => items,
            Err(why) => {
                let why = format!("it fails, and it is unknown whether a policy forbids it: {why}");
                return PodPath::ALL.iter().map(|path| (*path, why.clone())).collect();
            }
        };
        let mut reasons = BTreeMap::new();
        for item in items {
            let Item::Policy(name, paths) = item else { continue };
            for path in paths {
                reasons
                    .entry(path)
                    .or_insert_with(|| format!("it fails, but {name} may forbid it"));
            }
        }
        reasons
    }
}

/// Returns the listener that follows a node in a ring, so that each node is also a target.
fn next_listener<'a>(node: &NodeName, listeners: &Listeners<'a>) -> Option<(&'a NodeName, IpAddr)> {
    let mut all =
        listeners.iter().filter_map(|(other, address)| Some((*other, *address.as_ref().ok()?)));
    all.clone().find(|(other, _)| *other > node).or_else(|| all.find(|(other, _)| *other < node))
}

fn not_tested(why: &str) -> PathResult {
    PathResult::NotTested { why: why.to_owned() }
}

impl NodePaths {
    fn not_tested(why: &str) -> Self {
        let mut paths = Self::default();
        paths.report.results.extend(PodPath::ALL.iter().map(|path| (*path, not_tested(why))));
        paths
    }

    pub(super) fn result(&self, path: PodPath) -> Option<&PathResult> {
        self.report.results.get(&path)
    }
}

impl PodPaths {
    /// Notes a reason for the nodes that have no result.
    pub(super) fn add_untested<'a>(
        &mut self,
        nodes: impl Iterator<Item = &'a NodeName>,
        why: &str,
    ) {
        for node in nodes {
            self.0.entry(node.clone()).or_insert_with(|| NodePaths::not_tested(why));
        }
    }

    pub(super) fn failing(&self) -> impl Iterator<Item = &NodeName> {
        let nodes = self.0.iter();
        nodes
            .filter(|(_, paths)| paths.report.results.values().any(PathResult::is_failure))
            .map(|(node, _)| node)
    }

    /// Replaces each failure by the result of a second round. A policy may take a moment to apply to a
    /// new pod, so a path that it can forbid has to work in both rounds.
    fn confirm(&mut self, second: Self, policies: &BTreeMap<PodPath, String>) {
        for (node, again) in second.0 {
            let Some(first) = self.0.get_mut(&node) else { continue };
            if first.report.results.values().any(PathResult::is_failure) {
                first.report.filters.clone_from(&again.report.filters);
                first.report.node_reaches_api = again.report.node_reaches_api;
                first.other_node.clone_from(&again.other_node);
            }
            for (path, result) in &mut first.report.results {
                let Some(later) = again.result(*path) else {
                    if result.is_failure() {
                        *result = not_tested("the second round has not reached it");
                    }
                    continue;
                };
                if result.is_failure() {
                    *result = later.clone();
                } else if let Some(why) = policies.get(path).filter(|_| later.is_failure()) {
                    *result = not_tested(why);
                }
            }
        }
    }

    /// Unless it works on some node, an outside name may not be meant to resolve. The diagnosis
    /// itself compares CoreDNS with the name servers of the nodes.
    fn excuse_air_gap(&mut self) {
        let why = "no pod resolves one, as in an air-gapped network";
        self.excuse(PodPath::OutsideName, why, |_| true);
    }

    /// A policy is the same on all nodes, so it is not to blame for a path that works on one. For the
    /// API, a control plane proves nothing: no policy keeps its pods from their own node.
    fn excuse_policies(&mut self, reasons: &BTreeMap<PodPath, String>, spec: &ClusterSpec) {
        let is_worker =
            |node: &NodeName| spec.node(node).is_some_and(|own| own.main_role() == Role::Worker);
        for (path, why) in reasons {
            let leads_to_api = matches!(path, PodPath::Api | PodPath::NewService);
            self.excuse(*path, why, |node| !leads_to_api || is_worker(node));
        }
    }

    /// Withdraws the failures of a path, unless it works on a node that is a witness.
    fn excuse(&mut self, path: PodPath, why: &str, is_witness: impl Fn(&NodeName) -> bool) {
        if self
            .0
            .iter()
            .any(|(node, paths)| is_witness(node) && paths.result(path) == Some(&PathResult::Works))
        {
            return;
        }
        let results = self.0.values_mut().filter_map(|paths| paths.report.results.get_mut(&path));
        for result in results.filter(|result| matches!(result, PathResult::Fails { .. })) {
            *result = not_tested(why);
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        let mut results = self.0.values().flat_map(|paths| &paths.report.results);
        // An air-gapped cluster would never be examined completely.
        results.all(|(path, result)| {
            *path == PodPath::OutsideName || !matches!(result, PathResult::NotTested { .. })
        })
    }

    /// Returns a line for the paths that work, and one for each other result.
    pub(super) fn lines(&self) -> Vec<String> {
        let (mut working, mut all) = (0, 0);
        let mut others = BTreeMap::<(Vec<&str>, Option<&str>), Vec<String>>::new();
        for (node, paths) in &self.0 {
            let mut own = BTreeMap::<Option<&str>, Vec<&str>>::new();
            for (path, result) in &paths.report.results {
                all += 1;
                if let PathResult::NotTested { why } = result {
                    own.entry(Some(why)).or_default().push(path.row());
                } else if result.is_failure() {
                    own.entry(None).or_default().push(path.row());
                } else {
                    working += 1;
                }
            }
            for (why, names) in own {
                others.entry((names, why)).or_default().push(node.to_string());
            }
        }
        let others = others.into_iter().map(|((names, why), nodes)| {
            let nodes = first_few(&nodes, 4);
            let names = if names.len() == PodPath::ALL.len() {
                "all paths".to_owned()
            } else {
                names.join(", ")
            };
            match why {
                Some(why) => format!("probe: not tested on {nodes}: {names}: {}", plain(why)),
                None => format!("probe: failed on {nodes}: {names}"),
            }
        });
        let count = (all > 0)
            .then(|| format!("probe: from these pods, {working} of {} work", plural(all, "path")));
        count.into_iter().chain(others).collect()
    }
}

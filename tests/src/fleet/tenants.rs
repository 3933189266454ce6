//! Pods that take long to end, with their controller and their budget.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use quorate_agent::host::fake::cluster::Cluster;
use serde_json::{Value, json};

const PODS: &str = "/api/v1/namespaces/shop/pods/";
const BUDGET: &str = "/apis/policy/v1/namespaces/shop/poddisruptionbudgets/shop";
const NODES: &str = "/api/v1/nodes/";

/// The pods of a cluster, and the worst that has happened to them.
#[derive(Debug)]
pub struct Tenants {
    cluster: Cluster,
    grace: Duration,
    /// Since when each terminating pod does so.
    ending: BTreeMap<String, Instant>,
    /// The most at the same time.
    pub most_ending: usize,
    pub most_cordoned: usize,
    pub most_zones: usize,
    pub evicted: usize,
}

impl Tenants {
    /// Starts one pod on each node, of which `budget` may be unavailable.
    pub fn on<'a>(
        nodes: impl Iterator<Item = &'a str>,
        cluster: &Cluster,
        grace: Duration,
        budget: usize,
    ) -> Self {
        let objects = &mut cluster.shared().objects;
        objects.insert(BUDGET.to_owned(), json!({"status": {"disruptionsAllowed": budget}}));
        for node in nodes {
            let owner = json!({"kind": "ReplicaSet", "controller": true});
            let spec = json!({"nodeName": node, "terminationGracePeriodSeconds": grace.as_secs()});
            let pod = json!({"metadata": {"uid": node, "ownerReferences": [owner]}, "spec": spec});
            objects.insert(format!("{PODS}{node}"), pod);
        }
        let (cluster, ending) = (cluster.clone(), BTreeMap::new());
        Self { cluster, grace, ending, most_ending: 0, most_cordoned: 0, most_zones: 0, evicted: 0 }
    }

    /// Ends the evicted pods after their grace period. Their successors run elsewhere.
    pub async fn run(&mut self) -> std::convert::Infallible {
        loop {
            self.look();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    fn look(&mut self) {
        let objects = &mut self.cluster.shared().objects;
        let with = |start: &'static str, field: &'static str| {
            let all = objects.iter().filter(move |(path, _)| path.starts_with(start));
            all.filter(move |(_, object)| object.pointer(field).is_some())
        };
        for (path, _) in with(PODS, "/metadata/deletionTimestamp") {
            self.ending.entry(path.clone()).or_insert_with(Instant::now);
        }
        let cordoned = Vec::from_iter(with(NODES, "/spec/unschedulable").map(|(_, node)| node));
        let zone = "/metadata/labels/topology.kubernetes.io~1zone";
        let zones = cordoned.iter().map(|node| node.pointer(zone).and_then(Value::as_str));
        self.most_zones = self.most_zones.max(BTreeSet::from_iter(zones).len());
        self.most_cordoned = self.most_cordoned.max(cordoned.len());
        self.most_ending = self.most_ending.max(self.ending.len());
        for (path, _) in self.ending.extract_if(.., |_, since| since.elapsed() >= self.grace) {
            objects.remove(&path);
            self.evicted += 1;
            let allowed =
                objects.get_mut(BUDGET).and_then(|it| it.pointer_mut("/status/disruptionsAllowed"));
            let allowed = allowed.expect("the budget stays");
            *allowed = (allowed.as_u64().unwrap_or_default() + 1).into();
        }
    }
}

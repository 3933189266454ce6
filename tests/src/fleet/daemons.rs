//! The pods of kube-proxy, with the DaemonSet controller and the kubelets that replace them.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::{Duration, Instant};

use quorate_agent::host::fake::cluster::Cluster;
use serde_json::{Value, json};

use super::Fleet;

const SET: &str = "/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy";
const PODS: &str = "/api/v1/namespaces/kube-system/pods/kube-proxy-";
const IMAGE: &str = "/spec/template/spec/containers/0/image";
const PREVIOUS: &str = "previous";

/// A rollout of kube-proxy.
#[derive(Debug)]
pub struct Daemons {
    cluster: Cluster,
    /// The time from the deletion of a pod until its successor is ready.
    start: Duration,
    outdated: BTreeSet<String>,
    /// Since when each of these nodes has had no ready pod.
    starting: BTreeMap<String, Instant>,
    /// The nodes that had no ready pod at the same time, in order.
    pub waves: Vec<Vec<String>>,
}

impl Daemons {
    /// Gives each node a pod with an image that the next `quorate apply` replaces.
    pub fn outdated(fleet: &Fleet, start: Duration) -> Self {
        let outdated = BTreeSet::from_iter(fleet.machines.iter().map(|node| node.name.to_string()));
        let objects = &mut fleet.cluster.shared().objects;
        objects.extend(outdated.iter().map(|node| pod(node, "1", "True")));
        let set = objects.get_mut(SET).expect("the cluster has kube-proxy");
        *set.pointer_mut(IMAGE).expect("an image") = PREVIOUS.into();
        // In advance, because the fake API server does not count templates.
        let generation = json!({"deprecated.daemonset.template.generation": "2"});
        let all = outdated.len();
        let status = json!({"desiredNumberScheduled": all, "numberReady": all, "updatedNumberScheduled": all});
        for (parent, name, value) in
            [("/metadata", "annotations", generation), ("", "status", status)]
        {
            let fields = set.pointer_mut(parent).and_then(Value::as_object_mut);
            fields.expect("an object").insert(name.to_owned(), value);
        }
        let cluster = fleet.cluster.clone();
        Self { cluster, start, outdated, starting: BTreeMap::new(), waves: Vec::new() }
    }

    /// Replaces deleted pods and, with `RollingUpdate`, deletes one outdated pod at a time.
    pub async fn run(&mut self) -> Infallible {
        loop {
            self.reconcile();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    fn reconcile(&mut self) {
        let objects = &mut self.cluster.shared().objects;
        let started = self.starting.extract_if(.., |_, since| since.elapsed() >= self.start);
        objects.extend(started.map(|(node, _)| pod(&node, "2", "True")));
        let field = |pointer| objects.get(SET)?.pointer(pointer)?.as_str();
        let is_rolling = field(IMAGE) != Some(PREVIOUS)
            && field("/spec/updateStrategy/type") != Some("OnDelete");
        if let Some(next) = self.outdated.first().filter(|_| is_rolling && self.starting.is_empty())
        {
            objects.remove(&format!("{PODS}{next}"));
        }
        let is_deleted = |node: &String| !objects.contains_key(&format!("{PODS}{node}"));
        for node in Vec::from_iter(self.outdated.extract_if(.., is_deleted)) {
            objects.extend([pod(&node, "2", "False")]);
            match self.waves.last_mut().filter(|_| !self.starting.is_empty()) {
                Some(wave) => wave.push(node.clone()),
                None => self.waves.push(vec![node.clone()]),
            }
            self.starting.insert(node, Instant::now());
        }
    }

    /// Returns the most zones in a wave.
    pub fn most_zones(&self) -> usize {
        let objects = &self.cluster.shared().objects;
        let zone = |node: &String| {
            let node = objects.get(&format!("/api/v1/nodes/{node}"))?;
            node.pointer("/metadata/labels/topology.kubernetes.io~1zone")?.as_str()
        };
        let zones = |wave: &Vec<String>| BTreeSet::from_iter(wave.iter().filter_map(zone)).len();
        self.waves.iter().map(zones).max().unwrap_or_default()
    }
}

fn pod(node: &str, generation: &str, ready: &str) -> (String, Value) {
    let pod = json!({
        "metadata": {"labels": {"k8s-app": "kube-proxy", "pod-template-generation": generation}},
        "spec": {"nodeName": node},
        "status": {"conditions": [{"type": "Ready", "status": ready}]},
    });
    (format!("{PODS}{node}"), pod)
}

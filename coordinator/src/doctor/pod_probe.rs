//! Has a control plane start a short-lived pod on some nodes. This is the only part of a diagnosis
//! that writes to the cluster.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::diagnosis::{Cause, Malfunction, ProbeResult};
use quorate_proto::inquiry::{Inquiry, Item};
use quorate_proto::{Capability, NodeName};
use serde::Serialize;

use super::Gathered;
use crate::fleet::Fleet;
use crate::plan::Observed;
use crate::spec::{ClusterSpec, first_few, plural};

/// The results of one probe.
#[derive(Debug, Default, Serialize)]
pub(crate) struct PodProbe {
    nodes: BTreeMap<NodeName, ProbeResult>,
    /// The number of further nodes, which the sample has left out.
    not_sampled: usize,
    /// The control plane that has started the pods.
    #[serde(skip)]
    by: Option<NodeName>,
}

impl PodProbe {
    /// Probes these nodes, or a sample of many.
    pub(crate) async fn of(
        fleet: &dyn Fleet,
        observed: &Observed,
        spec: &ClusterSpec,
        wanted: &BTreeSet<NodeName>,
        timeout_s: u16,
    ) -> Self {
        let mut probe = Self::default();
        let nodes = probe.select(wanted, observed);
        let mut planes = observed.all_facts().filter(|facts| facts.nodes.is_some());
        let plane = planes.find(|facts| facts.supports(Capability::HARMLESS_PROBE));
        let Some(plane) = plane.filter(|_| !nodes.is_empty()) else {
            probe.skip(&nodes, "the control planes need `quorate agent upgrade`");
            return probe;
        };
        probe.by = Some(plane.node.clone());
        let image = spec.containerd.sandbox_image.clone();
        match fleet
            .inquire(&plane.node, Inquiry::Probe { nodes: nodes.clone(), image, timeout_s })
            .await
        {
            Ok(items) => {
                probe.skip(&nodes, "it has no result");
                for item in items {
                    if let Item::Probed(node, result) = item {
                        probe.nodes.insert(node, result);
                    }
                }
            }
            Err(error) => probe.skip(&nodes, &format!("{}: {}", plane.node, error.why())),
        }
        probe
    }

    /// Returns the nodes that get a pod, and notes why the others do not.
    fn select(&mut self, wanted: &BTreeSet<NodeName>, observed: &Observed) -> Vec<NodeName> {
        let objects = observed.node_list();
        let mut eligible = Vec::new();
        for node in wanted {
            let why = match objects.as_ref().map(|objects| objects.get(node)) {
                Err(_) => "no API server lists the nodes",
                Ok(None) => "not joined",
                Ok(Some(object)) if object.in_maintenance() => "in maintenance",
                Ok(Some(object)) if !object.ready => "not Ready, or without a network plugin",
                Ok(Some(_)) if observed.facts(node).is_none() => "unreachable",
                Ok(Some(_)) => {
                    eligible.push(node);
                    continue;
                }
            };
            self.skip(std::slice::from_ref(node), why);
        }
        // Evenly spaced, because the nodes of a pool have similar names.
        let size = eligible.len().min(ProbeResult::MOST);
        self.not_sampled = eligible.len() - size;
        (0..size)
            .filter_map(|place| eligible.get(place * eligible.len() / size).copied().cloned())
            .collect()
    }

    fn skip(&mut self, nodes: &[NodeName], why: &str) {
        let skipped = ProbeResult::Skipped { why: why.to_owned() };
        self.nodes.extend(nodes.iter().map(|node| (node.clone(), skipped.clone())));
    }

    pub(crate) fn has_started(&self, node: &NodeName) -> bool {
        self.nodes.get(node) == Some(&ProbeResult::Started)
    }

    pub(crate) fn failures(&self) -> impl Iterator<Item = (&NodeName, &Malfunction)> {
        self.nodes.iter().filter_map(|(node, result)| {
            if let ProbeResult::Failed(malfunction) = result {
                Some((node, malfunction))
            } else {
                None
            }
        })
    }

    /// Returns a line for the pods that have started, and one for each reason to skip a node.
    pub(crate) fn lines(&self) -> Vec<String> {
        let started = self.nodes.values().filter(|result| **result == ProbeResult::Started).count();
        let mut line = format!(
            "probe: a pod has started on {started} of {}",
            plural(self.nodes.len(), "node")
        );
        if self.not_sampled > 0 {
            line = format!("{line}, a sample of {}", self.nodes.len() + self.not_sampled);
        }
        let mut skipped = BTreeMap::<&str, Vec<String>>::new();
        for (node, result) in &self.nodes {
            if let ProbeResult::Skipped { why } = result {
                skipped.entry(why).or_default().push(node.to_string());
            }
        }
        let reasons = skipped.iter().map(|(why, nodes)| {
            format!("probe: skipped on {}: {}", first_few(nodes, 4), quorate_proto::plain(why))
        });
        [line].into_iter().chain(reasons).collect()
    }

    /// Adds the failures to a diagnosis. A node that starts this pod is not to blame for another one.
    pub(crate) fn add_to(&self, gathered: &mut Gathered) {
        let is_refuted = |found: &Malfunction| {
            let node = found.node.as_deref().and_then(|node| node.parse::<NodeName>().ok());
            found.cause == Cause::PodsDoNotStart.id()
                && node.is_some_and(|node| self.has_started(&node))
        };
        for evidence in gathered.evidence.values_mut() {
            evidence
                .outcomes
                .cluster
                .iter_mut()
                .for_each(|all| all.retain(|found| !is_refuted(found)));
            evidence.outcomes.young.retain(|young| !is_refuted(&young.malfunction));
        }
        // Without the evidence of a control plane, the diagnosis is incomplete anyway.
        if let Some(evidence) = self.by.as_ref().and_then(|by| gathered.evidence.get_mut(by)) {
            let failures = self.failures().map(|(_, malfunction)| malfunction.clone());
            evidence.outcomes.cluster.get_or_insert_default().extend(failures);
        }
    }
}

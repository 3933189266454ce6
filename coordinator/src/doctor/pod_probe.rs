//! Has a control plane start a short-lived pod on some nodes. This is the only part of a diagnosis
//! that writes to the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use quorate_proto::NodeName;
use quorate_proto::diagnosis::{Cause, Malfunction, ProbePod, ProbeResult};
use quorate_proto::inquiry::{Inquiry, Item};
use serde::Serialize;
use uuid::Uuid;

use super::Gathered;
use super::pod_paths::{Held, PodPaths};
use crate::fleet::Fleet;
use crate::plan::Observed;
use crate::spec::{ClusterSpec, first_few, plural};

/// The results of one probe.
#[derive(Debug, Default, Serialize)]
pub(crate) struct PodProbe {
    nodes: BTreeMap<NodeName, ProbeResult>,
    /// The number of further nodes, which the sample has left out.
    not_sampled: usize,
    /// `None` if only the start of the pods was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    paths: Option<PodPaths>,
    /// The control plane that has started the pods.
    #[serde(skip)]
    by: Option<NodeName>,
}

impl PodProbe {
    /// Enough for the election of the controllers, and a second attempt at a sandbox.
    pub(crate) const DIAGNOSIS_S: u16 = 30;
    /// For a probe that confirms a failure, or follows a change. A busy cluster may only be slow,
    /// and after a restore or an upgrade the controllers wait for their election.
    pub(crate) const PATIENT_S: u16 = 120;

    /// Starts a pod on these nodes, or on a sample of many.
    pub(crate) async fn of(
        fleet: &dyn Fleet,
        observed: &Observed,
        spec: &ClusterSpec,
        wanted: &BTreeSet<NodeName>,
        timeout_s: u16,
    ) -> Self {
        let mut probe = Self::default();
        let Some((by, nodes)) = &probe.starter(observed, wanted) else {
            return probe;
        };
        let image = spec.containerd.sandbox_image.clone();
        let inquiry = Inquiry::Probe { nodes: nodes.clone(), image, timeout_s };
        drop(probe.start(fleet, by, inquiry, nodes).await);
        probe
    }

    /// Does the same, and tests the paths that a pod needs.
    pub(crate) async fn with_paths(
        fleet: &dyn Fleet,
        observed: &Observed,
        spec: &ClusterSpec,
        wanted: &BTreeSet<NodeName>,
        timeout_s: u16,
    ) -> Self {
        let mut probe = Self::default();
        let Some((by, nodes)) = &probe.starter(observed, wanted) else {
            return probe;
        };
        let id = format!("{:.12}", Uuid::new_v4().simple().to_string());
        let image = spec.containerd.sandbox_image.clone();
        let inquiry =
            Inquiry::StartProbe { id: id.clone(), nodes: nodes.clone(), image, timeout_s };
        let (pods, service) = probe.start(fleet, by, inquiry, nodes).await;
        let mut paths = Held { fleet, spec, id: &id, by, pods, service }.test().await;
        if let Err(error) = fleet.inquire(by, Inquiry::EndProbe(id)).await {
            tracing::warn!(
                "the pods of the probe stay until their deadline: {by}: {}",
                error.why()
            );
        }
        let started = probe.nodes.keys().filter(|node| probe.has_started(node));
        paths.add_untested(started, "its pod has no address of its own");
        Self { paths: Some(paths), ..probe }
    }

    /// Selects the control plane that starts the pods, and their nodes.
    fn starter(
        &mut self,
        observed: &Observed,
        wanted: &BTreeSet<NodeName>,
    ) -> Option<(NodeName, Vec<NodeName>)> {
        let nodes = self.select(wanted, observed);
        let plane = observed.all_facts().find(|facts| facts.nodes.is_some());
        let plane = plane.filter(|_| !nodes.is_empty());
        self.by = plane.map(|facts| facts.node.clone());
        Some((self.by.clone()?, nodes))
    }

    /// Takes the results of the pods' start, and returns those that keep running, and their Service.
    async fn start(
        &mut self,
        fleet: &dyn Fleet,
        plane: &NodeName,
        inquiry: Inquiry,
        nodes: &[NodeName],
    ) -> (BTreeMap<NodeName, Vec<ProbePod>>, Result<IpAddr, String>) {
        let mut service = Err("the probe has no Service".to_owned());
        let mut pods = BTreeMap::<NodeName, Vec<ProbePod>>::new();
        self.skip(nodes, "it has no result");
        match fleet.inquire(plane, inquiry).await {
            Ok(items) => {
                for item in items {
                    if let Item::Probed(node, result) = item {
                        self.nodes.insert(node, result);
                    } else if let Item::ProbePod(node, pod) = item {
                        pods.entry(node).or_default().push(pod);
                    } else if let Item::ProbeService(created) = item {
                        service = created;
                    }
                }
            }
            Err(error) => self.skip(nodes, &format!("{plane}: {}", error.why())),
        }
        (pods, service)
    }

    /// Returns whether no node was skipped, and no path of a started pod is left untested.
    pub(crate) fn is_complete(&self) -> bool {
        !self.nodes.values().any(|result| matches!(result, ProbeResult::Skipped { .. }))
            && self.paths.as_ref().is_some_and(PodPaths::is_complete)
    }

    pub(super) fn paths(&self) -> Option<&PodPaths> {
        self.paths.as_ref()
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
        [line]
            .into_iter()
            .chain(reasons)
            .chain(self.paths.iter().flat_map(PodPaths::lines))
            .collect()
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

//! Judges the parts on which all applications depend: DNS, the pod network, kube-proxy and the
//! controllers.

use quorate_proto::{LackingWorkload, NodeName, Vitals};

use super::{BOOT_MS, Fault, NodeFault, has_just_booted};
use crate::plan::Observed;
use crate::spec::ClusterSpec;

/// A component that has crashed during a boot counts as recovered two minutes later.
const SETTLED_MS: u64 = 2 * BOOT_MS;

/// Returns the vitals that a control plane reports; `None` if they are unknown.
pub(crate) fn vitals(observed: &Observed) -> Option<&Vitals> {
    observed.all_facts().find_map(|facts| facts.kubernetes.vitals.as_ref())
}

/// Returns the faults of the cluster as a whole.
pub(super) fn faults(spec: &ClusterSpec, observed: &Observed, vitals: &Vitals) -> Vec<Fault> {
    let mut faults = Vec::new();
    let kubeadm = &spec.custom.kubeadm;
    if !vitals.serves_dns && !kubeadm.dns.image.disabled {
        faults.push(Fault::NoDns);
    }
    let excused = nodes_without_pods(spec, observed);
    let counts = |workload: &&LackingWorkload| match workload.desired {
        None => workload.name != "kube-proxy" || spec.kubeadm.kube_proxy != Some(false),
        Some(desired) => desired.saturating_sub(workload.ready) > excused,
    };
    faults.extend(vitals.lacking.iter().filter(counts).cloned().map(Fault::Workload));
    // The Leases are as old as the outage that has just ended.
    let uptimes = observed.all_facts().filter_map(|facts| facts.kubernetes.api_server_up_ms);
    if uptimes.max().is_none_or(|up_ms| up_ms >= BOOT_MS) {
        faults.extend(vitals.leaderless.iter().cloned().map(Fault::Leaderless));
    }
    faults
}

/// Returns the faults of a reachable node.
pub(super) fn of_node(node: &NodeName, observed: &Observed, vitals: &Vitals) -> Vec<NodeFault> {
    let is_settled = observed.facts(node).is_some_and(|facts| facts.machine.up_ms >= SETTLED_MS);
    let crashing = vitals.crashing.get(node.as_str()).filter(|_| is_settled);
    let crashing = crashing.into_iter().flatten().cloned().map(NodeFault::Crashing);
    crashing.chain(vitals.tainted.contains(node.as_str()).then_some(NodeFault::Tainted)).collect()
}

/// Counts the nodes whose own state explains that their system pods are not ready.
fn nodes_without_pods(spec: &ClusterSpec, observed: &Observed) -> usize {
    let out_of_service = observed.out_of_service();
    let nodes = observed.cluster_nodes().iter();
    let failed = nodes.filter(|node| !node.ready || out_of_service.contains(node.name.as_str()));
    let facts = spec.kubernetes_nodes().filter_map(|node| observed.facts(&node.name));
    failed.count() + facts.filter(|facts| has_just_booted(facts)).count()
}

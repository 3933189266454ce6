//! Judges the parts on which all applications depend: DNS, the pod network, kube-proxy and the
//! controllers.

use std::collections::BTreeSet;

use quorate_proto::{Facts, LackingWorkload, VERSION, Vitals};

use super::{BOOT_MS, Fault, NodeFault, has_just_booted};
use crate::plan::Observed;
use crate::spec::ClusterSpec;

/// A component that has crashed during a boot counts as recovered two minutes later.
const SETTLED_MS: u64 = 2 * BOOT_MS;
/// A controller exits when its API server restarts, and counts as recovered within ten minutes.
const CONTROLLER_SETTLED_MS: u64 = 660_000;

/// Returns the vitals that a control plane reports; `None` if they are unknown.
pub(crate) fn vitals(observed: &Observed) -> Option<&Vitals> {
    observed.all_facts().find_map(|facts| facts.kubernetes.vitals.as_ref())
}

/// Returns the faults of the cluster as a whole.
pub(super) fn faults(spec: &ClusterSpec, observed: &Observed) -> Vec<Fault> {
    let Some(vitals) = vitals(observed) else {
        return Vec::from_iter(
            observed.all_facts().any(owes_vitals).then_some(Fault::VitalsUnknown),
        );
    };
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

/// Returns whether a control plane that should report the vitals has failed to read them.
pub(crate) fn owes_vitals(facts: &Facts) -> bool {
    let is_able = facts.nodes.is_some() && facts.under_way.is_none();
    is_able && facts.agent_version == VERSION && facts.kubernetes.vitals.is_none()
}

/// Returns the faults of a reachable node.
pub(super) fn of_node(facts: &Facts, vitals: &Vitals) -> Vec<NodeFault> {
    let is_settled = |component: &&String| match component.as_str() {
        "etcd" | "kube-apiserver" => facts.machine.up_ms >= SETTLED_MS,
        _ => facts.kubernetes.api_server_up_ms >= Some(CONTROLLER_SETTLED_MS),
    };
    let node = facts.node.as_str();
    let crashing = vitals.crashing.get(node).into_iter().flatten().filter(is_settled);
    let tainted = vitals.tainted.contains(node).then_some(NodeFault::Tainted);
    crashing.cloned().map(NodeFault::Crashing).chain(tainted).collect()
}

/// Counts the nodes whose own state explains that their system pods are not ready.
fn nodes_without_pods(spec: &ClusterSpec, observed: &Observed) -> usize {
    let mut nodes: BTreeSet<&str> = observed.out_of_service();
    let not_ready = observed.cluster_nodes().iter().filter(|node| !node.ready);
    nodes.extend(not_ready.map(|node| node.name.as_str()));
    let facts = spec.kubernetes_nodes().filter_map(|node| observed.facts(&node.name));
    nodes.extend(facts.filter(|facts| has_just_booted(facts)).map(|facts| facts.node.as_str()));
    nodes.len()
}

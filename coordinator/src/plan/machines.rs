//! Checks that the machines can form a cluster: they are different, their clocks agree, and they
//! are large enough.

use std::collections::BTreeMap;

use quorate_proto::{Facts, NodeName};

use super::{Blocked, Clocks, Observed};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// kubeadm's own preflight check `NumCPU`.
const CONTROL_PLANE_CPUS: u32 = 2;
/// kubeadm's own preflight check `Mem`.
const CONTROL_PLANE_MIB: u64 = 1_700;
/// The default quota of the etcd database: with less, the disk is full before the quota is reached.
const ETCD_DISK_MIB: u64 = 2_048;

/// Checks all reachable nodes.
pub(crate) fn check(spec: &ClusterSpec, observed: &Observed) -> Result<(), Blocked> {
    check_without_clocks(spec, observed)?;
    Clocks::of(spec, observed)?.wrong.into_iter().next().map_or(Ok(()), |(_, wrong)| Err(wrong))
}

/// Checks what no step can change.
pub(crate) fn check_without_clocks(spec: &ClusterSpec, observed: &Observed) -> Result<(), Blocked> {
    different(spec, observed)?;
    for node in &spec.nodes {
        observed.facts(&node.name).map(|facts| spec.check_sources(node, facts)).transpose()?;
    }
    spec.nodes.iter().try_for_each(|node| large_enough(spec, observed, node))
}

fn different(spec: &ClusterSpec, observed: &Observed) -> Result<(), Blocked> {
    let mut known: BTreeMap<&str, &NodeName> = BTreeMap::new();
    for node in &spec.nodes {
        let Some(facts) = observed.facts(&node.name) else { continue };
        let machine_id = facts.machine.machine_id.as_str();
        if machine_id.is_empty() {
            continue;
        }
        if let Some(other) = known.insert(machine_id, &node.name) {
            return Err(Blocked::SameMachine {
                node: other.clone(),
                other: node.name.clone(),
                machine_id: machine_id.to_owned(),
            });
        }
    }
    Ok(())
}

/// Checks a node that will run etcd or an API server.
fn large_enough(spec: &ClusterSpec, observed: &Observed, node: &NodeSpec) -> Result<(), Blocked> {
    let Some(facts) = observed.facts(&node.name) else { return Ok(()) };
    let is_plane = node.roles.contains(&Role::ControlPlane);
    if !(is_plane || node.roles.contains(&Role::Etcd)) || runs_control_plane(facts) {
        return Ok(());
    }
    let checked = |check: &str| {
        let ignored = &spec.kubeadm.ignore_preflight_errors;
        is_plane && !ignored.iter().any(|name| name.eq_ignore_ascii_case(check) || name == "all")
    };
    let too_small = |what, found, needed, or| {
        Err(Blocked::TooSmall { node: node.name.clone(), what, found, needed, or })
    };
    let machine = &facts.machine;
    if machine.cpus < CONTROL_PLANE_CPUS && checked("NumCPU") {
        let or = "add NumCPU to spec.kubeadm.ignorePreflightErrors";
        return too_small("CPU cores", machine.cpus.into(), CONTROL_PLANE_CPUS.into(), or);
    }
    if machine.memory_mib < CONTROL_PLANE_MIB && checked("Mem") {
        let or = "add Mem to spec.kubeadm.ignorePreflightErrors";
        return too_small("MiB of memory", machine.memory_mib, CONTROL_PLANE_MIB, or);
    }
    if machine.disk_free_mib < ETCD_DISK_MIB {
        let or = "free space in /var/lib";
        return too_small("MiB of free disk", machine.disk_free_mib, ETCD_DISK_MIB, or);
    }
    Ok(())
}

/// Whether the node runs an API server or a member of etcd.
pub(crate) fn runs_control_plane(facts: &Facts) -> bool {
    runs_api_server(facts) || facts.kubernetes.etcd_data
}

/// Whether the node is a member of external etcd: control planes have the cluster's authority.
pub(super) fn runs_external_etcd(facts: &Facts) -> bool {
    facts.kubernetes.etcd_data && facts.kubernetes.ca.is_none()
}

/// Whether an API server with these etcd servers uses the stacked member of its own node, which is
/// the only stacked member that it ever uses.
pub(super) fn uses_own_etcd(servers: &str) -> bool {
    servers == "https://127.0.0.1:2379" || servers == "https://[::1]:2379"
}

/// Whether the node has the manifest of an API server.
pub(super) fn runs_api_server(facts: &Facts) -> bool {
    facts.kubernetes.static_pods.iter().any(|pod| pod == "kube-apiserver")
}

//! Checks that the components of a running cluster can change to the specified version, and finds
//! the kubelets that change to another minor version.

use std::collections::BTreeSet;

use quorate_proto::{Diagnostic, NodeName, Version};

use super::{Blocked, NodeList, Observed, Warning};
use crate::spec::{ClusterSpec, Role};

/// How many minor versions an API server may be older than the others.
const API_SERVER: u16 = 1;
/// How many minor versions a kubelet may be older than the API servers.
const KUBELET: u16 = 3;

/// The first minor version of Kubernetes whose kubeadm installs etcd v3.6.
const WITH_ETCD_3_6: u16 = 34;

/// The oldest patch versions of etcd that its upgrade guides accept for the next minor version.
const ETCD: [Version; 2] =
    [Version { major: 3, minor: 5, patch: 32 }, Version { major: 3, minor: 6, patch: 11 }];

/// Checks the external etcd of each node.
pub(crate) fn check_etcd(spec: &ClusterSpec, observed: &Observed) -> Result<(), Blocked> {
    let Some(release) = &spec.external_etcd else { return Ok(()) };
    let wanted = release.version;
    for (node, facts) in
        observed.nodes.keys().filter_map(|node| Some((node, observed.facts(node)?)))
    {
        if let Some(found) = facts.kubernetes.in_force.etcd_version
            && let Some(next) = etcd_stop_over(found, wanted)
        {
            return Err(Blocked::EtcdVersion { node: node.clone(), found, wanted, next });
        }
    }
    Ok(())
}

/// Checks the API server and the kubelet of each node.
pub(crate) fn check(spec: &ClusterSpec, observed: &Observed) -> Result<(), Blocked> {
    check_components(spec, observed, true)?;
    check_unspecified(spec, observed)
}

/// Checks the kubelets of nodes that are not in the specification, such as those of an autoscaler,
/// before the first API server changes its minor version. They stop no other change.
fn check_unspecified(spec: &ClusterSpec, observed: &Observed) -> Result<(), Blocked> {
    let wanted = spec.version;
    let newest = observed.all_facts().filter_map(|it| it.kubernetes.in_force.version).max();
    if newest.is_none_or(|newest| newest.minor >= wanted.minor) {
        return Ok(());
    }
    let too_old = observed.node_list()?.unspecified().into_iter().filter_map(|node| {
        let found =
            node.kubelet_version.filter(|it| wanted.minor.saturating_sub(it.minor) > KUBELET)?;
        Some(format!("{} ({found})", node.name))
    });
    let nodes = Vec::from_iter(too_old);
    if nodes.is_empty() { Ok(()) } else { Err(Blocked::UnspecifiedKubelets { nodes, wanted }) }
}

/// Warns if kubeadm will take a stacked etcd to v3.6 from an older patch version than etcd's guide
/// accepts. It cannot block: the last kubeadm of v1.33 may have no newer one.
pub(super) fn old_stacked_etcd(spec: &ClusterSpec, observed: &Observed) -> Option<Warning> {
    let [least, _] = ETCD;
    let found = observed.all_facts().filter_map(|it| it.kubernetes.servers.as_ref()?.etcd).min()?;
    let changes = spec.is_stacked() && spec.version.minor >= WITH_ETCD_3_6;
    (changes && found < least).then_some(Warning::OldEtcd { found, least })
}

/// Returns the known fault of a release in an upgrade from another one.
pub(crate) fn bad_release(from: Version, to: Version) -> Option<Diagnostic> {
    // kubernetes/kubernetes#134773
    (from.minor == 33 && to.minor == 34 && to.patch < 2).then(|| {
        let message =
            format!("{to} restarts the pods of all StatefulSets after an upgrade from {from}");
        Diagnostic::new("bad-release", message).hint("upgrade to v1.34.2 or newer instead")
    })
}

/// Checks only the kubelets, for a procedure that replaces all API servers together.
pub(crate) fn check_kubelets(spec: &ClusterSpec, observed: &Observed) -> Result<(), Blocked> {
    check_components(spec, observed, false)
}

fn check_components(
    spec: &ClusterSpec,
    observed: &Observed,
    with_api_servers: bool,
) -> Result<(), Blocked> {
    let wanted = spec.version;
    for node in &spec.nodes {
        let Some(facts) = observed.facts(&node.name) else { continue };
        let running = &facts.kubernetes;
        let of = |component, found: Option<Version>, minors| Some((component, found?, minors));
        let api_server = running.in_force.version.filter(|_| with_api_servers);
        let api_server = of("kube-apiserver", api_server, API_SERVER);
        // Before its join, a node may have any version.
        let kubelet = running.kubelet_version.filter(|_| running.kubelet_conf);
        let kubelet = of("kubelet", kubelet, KUBELET);
        for (component, found, minors) in api_server.into_iter().chain(kubelet) {
            if !found.can_change_to(wanted, minors) {
                let node = node.name.clone();
                return Err(Blocked::OtherVersion { node, component, found, wanted });
            }
        }
    }
    Ok(())
}

/// Returns the version to which etcd has to change first; `None` if it can change directly. Patch
/// versions change in both directions, minor versions only to the next one.
fn etcd_stop_over(found: Version, wanted: Version) -> Option<Version> {
    let least = |minor| ETCD.into_iter().find(|version| version.minor == minor);
    if wanted.minor < found.minor {
        Some(found)
    } else if wanted.minor == found.minor {
        None
    } else if let Some(least) = least(found.minor).filter(|least| found < *least) {
        Some(least)
    } else {
        least(found.minor + 1).filter(|next| next.minor < wanted.minor)
    }
}

/// Returns the joined nodes whose kubelet changes to another minor version, which Kubernetes
/// supports only after all API servers have changed, and without pods.
pub(crate) fn older_kubelets(spec: &ClusterSpec, observed: &Observed) -> BTreeSet<NodeName> {
    let is_older = |version: &Version| version.minor != spec.version.minor;
    let installed = observed.nodes.keys().filter(|node| {
        let running = observed.facts(node).map(|facts| &facts.kubernetes);
        let joined = running.filter(|running| running.kubelet_conf);
        joined.and_then(|running| running.kubelet_version.as_ref()).is_some_and(is_older)
    });
    // After an interrupted change, the running kubelet is older than the installed one. On a node
    // that is not Ready none may be running, and the API server there needs the installed one.
    // Without the list, only a repair of the API restarts a kubelet.
    let nodes = observed.node_list();
    let running = nodes.iter().flat_map(NodeList::iter).filter(|node| node.ready);
    let running = running.filter(|node| node.kubelet_version.as_ref().is_some_and(is_older));
    let running = running.filter_map(|node| NodeName::try_from(node.name.as_str()).ok());
    installed.cloned().chain(running).collect()
}

/// Returns the workers whose kubelet Kubernetes still supports with API servers of version `next`.
/// kube-proxy may be newer than a kubelet by as many minor versions.
pub(crate) fn workers_within_skew(
    spec: &ClusterSpec,
    observed: &Observed,
    next: Version,
) -> BTreeSet<NodeName> {
    let nodes = observed.node_list();
    let is_supported = |node: &NodeName| {
        let installed = observed.facts(node).and_then(|facts| facts.kubernetes.kubelet_version);
        // After an interrupted change, the running kubelet is older than the installed one.
        let running = nodes.as_ref().ok().and_then(|all| all.get(node)?.kubelet_version);
        let oldest = installed.into_iter().chain(running).min();
        oldest.is_some_and(|oldest| oldest.can_change_to(next, KUBELET))
    };
    let workers = spec.nodes.iter().filter(|node| node.main_role() == Role::Worker);
    workers.map(|node| node.name.clone()).filter(is_supported).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcd_changes_in_the_steps_of_its_upgrade_guides() {
        let stop_over = |found: &str, wanted: &str| {
            let next = etcd_stop_over(found.parse().unwrap(), wanted.parse().unwrap());
            next.map(|version| version.to_string())
        };
        for direct in [("v3.5.24", "v3.5.36"), ("v3.6.14", "v3.6.11"), ("v3.5.32", "v3.6.14")] {
            assert_eq!(stop_over(direct.0, direct.1), None, "{direct:?}");
        }
        assert_eq!(stop_over("v3.6.11", "v3.7.1"), None);
        assert_eq!(stop_over("v3.5.24", "v3.6.14").as_deref(), Some("v3.5.32"));
        assert_eq!(stop_over("v3.5.36", "v3.7.1").as_deref(), Some("v3.6.11"));
        assert_eq!(stop_over("v3.7.1", "v3.6.14").as_deref(), Some("v3.7.1"));
    }
}

//! Warns about machines that do not fit their roles: an old containerd, and restricted folders.

use std::collections::BTreeMap;

use quorate_proto::diagnosis::RestrictedFolder;
use quorate_proto::{NodeName, Version};

use super::{NodeList, Observed, Warning};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// The first recommended release of each branch of containerd, by the minor version of Kubernetes.
/// From "Kubernetes Support" in RELEASES.md of containerd 2.4.3, and of 2.1 for the first two rows.
const RECOMMENDED: [(u16, &[[u16; 3]]); 9] = [
    (30, &[[1, 6, 28], [1, 7, 13], [2, 0, 0]]),
    (31, &[[1, 6, 34], [1, 7, 20], [2, 0, 0]]),
    (32, &[[1, 6, 36], [1, 7, 24], [2, 0, 1]]),
    (33, &[[1, 6, 36], [1, 7, 24], [2, 0, 4]]),
    (34, &[[1, 6, 39], [1, 7, 28], [2, 0, 6], [2, 1, 3]]),
    (35, &[[1, 7, 28], [2, 1, 5]]),
    (36, &[[2, 2, 0]]),
    (37, &[[2, 3, 0]]),
    // containerd has not published this row yet, so it repeats the previous one.
    (38, &[[2, 3, 0]]),
];

/// Returns the warnings about the reachable machines. Their number does not grow with the nodes.
pub fn fitness_warnings(spec: &ClusterSpec, observed: &Observed) -> Vec<Warning> {
    let folders = restricted_folders(spec, observed).into_iter();
    let folders =
        folders.map(|(it, nodes)| Warning::RestrictedFolder { nodes, folder: it.clone() });
    let running = observed.all_facts().filter_map(|it| it.kubernetes.in_force.version).min();
    let fault = running.and_then(|from| super::bad_release(from, spec.version));
    folders
        .chain(fault.map(|it| Warning::Risk { reason: Box::new(it) }))
        .chain(old_containerd(spec, observed))
        .chain(super::versions::old_stacked_etcd(spec, observed))
        .collect()
}

/// Returns the restricted folders, each with the nodes that need it.
pub(crate) fn restricted_folders<'a>(
    spec: &ClusterSpec,
    observed: &'a Observed,
) -> BTreeMap<&'a RestrictedFolder, Vec<NodeName>> {
    let needs = |node: &NodeSpec, it: &RestrictedFolder| match it.folder.as_str() {
        RestrictedFolder::ETCD => spec.has_member(&node.name),
        RestrictedFolder::ETCD_PROGRAMS => node.main_role() == Role::Etcd,
        // An external etcd has its programs elsewhere.
        RestrictedFolder::BACKUPS => {
            let is_used = it.is_read_only || node.has_kubelet();
            spec.backups.is_some() && spec.has_member(&node.name) && is_used
        }
        _ => node.has_kubelet(),
    };
    let mut found: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for node in &spec.nodes {
        let Some(facts) = observed.facts(&node.name) else { continue };
        for folder in facts.kubernetes.restricted_folders.iter().filter(|it| needs(node, it)) {
            found.entry(folder).or_default().push(node.name.clone());
        }
    }
    found
}

/// Returns the release of containerd that each node has after `apply`, as far as it is known.
pub(crate) fn containerd_releases<'a>(
    spec: &'a ClusterSpec,
    observed: &Observed,
) -> Vec<(&'a NodeName, [u16; 3])> {
    // Kubelets report the release that runs, also for a node whose agent is unreachable.
    let nodes = observed.node_list();
    let reported = nodes.iter().flat_map(NodeList::iter).filter_map(|node| {
        Some((node.name.as_str(), node.runtime.as_ref()?.strip_prefix("containerd://")?))
    });
    let reported: BTreeMap<&str, &str> = reported.collect();
    let specified = spec.packages.containerd_version.map(|it| [it.major, it.minor, it.patch]);
    let releases = spec.kubernetes_nodes().filter_map(|NodeSpec { name, .. }| {
        let installed = || observed.facts(name)?.kubernetes.containerd_version.as_deref();
        let found = reported.get(name.as_str()).copied().or_else(installed);
        Some((name, specified.or_else(|| release(found?))?))
    });
    releases.collect()
}

/// Returns one warning for all nodes whose containerd is older than its makers recommend.
pub(crate) fn old_containerd(spec: &ClusterSpec, observed: &Observed) -> Option<Warning> {
    let firsts = recommended(spec.version)?;
    let all = containerd_releases(spec, observed).into_iter();
    let old = all.filter(|(_, found)| !is_recommended(*found, firsts));
    let (nodes, mut found): (Vec<_>, Vec<_>) = old.map(|(node, it)| (node.clone(), it)).unzip();
    found.sort_unstable();
    found.dedup();
    let text = |[major, minor, patch]: &[u16; 3]| format!("{major}.{minor}.{patch}");
    (!nodes.is_empty()).then(|| Warning::OldContainerd {
        nodes,
        found: found.iter().map(text).collect(),
        kubernetes: spec.version,
        recommended: firsts.iter().map(text).collect(),
    })
}

fn recommended(kubernetes: Version) -> Option<&'static [[u16; 3]]> {
    RECOMMENDED.iter().find(|(minor, _)| *minor == kubernetes.minor).map(|(_, firsts)| *firsts)
}

fn is_recommended(found: [u16; 3], firsts: &[[u16; 3]]) -> bool {
    firsts.iter().any(|it| found >= *it && (found[..2] == it[..2] || firsts.last() == Some(it)))
}

/// Reads versions of programs and packages, such as `v2.1.0` and `1:1.6.20~ds1-1`.
fn release(text: &str) -> Option<[u16; 3]> {
    let text = text.rsplit(':').next()?.trim_start_matches('v');
    let mut numbers = text.split(|it: char| !it.is_ascii_digit()).map(|it| it.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_supported_minor_has_a_row() {
        assert!(Version::MINORS.eq(RECOMMENDED.map(|(minor, _)| minor)));
    }

    #[test]
    fn each_branch_has_its_own_limit() {
        let firsts = recommended("v1.35.4".parse().unwrap()).unwrap();
        let is_good = |text| is_recommended(release(text).unwrap(), firsts);
        assert_eq!(["1.6.40", "1.7.24~ds1", "2.0.7", "v2.1.4"].map(is_good), [false; 4]);
        assert_eq!(["1.7.28", "1:2.1.9+ds1-5", "v2.2.0", "3.0.0"].map(is_good), [true; 4]);
    }
}

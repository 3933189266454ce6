//! The keys with which API servers encrypt Secrets. No API server writes with a key that another
//! one does not know, so a change takes two rounds of restarts: first all learn the key, then they
//! use it.

use quorate_proto::goal::encryption_keys;

use super::Observed;
use super::machines::runs_api_server;
use crate::spec::{ClusterSpec, Role};

/// The encryption of Secrets in a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Encryption {
    /// The keys that all API servers should have now, in the order of
    /// [`Cluster::encryption`](quorate_proto::goal::Cluster::encryption).
    pub(crate) keys: Vec<u16>,
    /// Whether all API servers write with the specified key.
    pub(crate) is_used: bool,
}

impl Encryption {
    pub(super) fn of(spec: &ClusterSpec, observed: &Observed) -> Self {
        let Some(wanted) = spec.encryption else { return Self::default() };
        let planes = spec.with_role(Role::ControlPlane);
        let planes = planes.filter_map(|node| observed.facts(&node.name));
        let in_use = planes.filter(|facts| runs_api_server(facts)).map(|facts| {
            let path = facts.kubernetes.in_force.encryption.as_deref();
            path.and_then(encryption_keys).unwrap_or_else(|| vec![0])
        });
        let in_use: Vec<Vec<u16>> = in_use.collect();
        let writers = || in_use.iter().filter_map(|keys| keys.first()).copied();
        // The API server of an unreachable node may run without the key.
        let mut planes = spec.with_role(Role::ControlPlane);
        let is_known = planes.all(|node| observed.facts(&node.name).is_some())
            && in_use.iter().all(|keys| keys.contains(&wanted));
        // An API server without the argument may have been restored from a backup.
        let first = if is_known { wanted } else { writers().max().unwrap_or(wanted) };
        // A restored snapshot of etcd may need a former key.
        let highest = in_use.iter().flatten().copied().max().unwrap_or_default().max(wanted);
        let others = (0..=highest).rev().filter(|key| *key != first);
        let keys = std::iter::once(first).chain(others).collect();
        Self { keys, is_used: writers().all(|key| key == wanted) }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use quorate_proto::KubernetesFacts;
    use quorate_proto::goal::encryption_path;

    use super::*;
    use crate::cli::SPEC;
    use crate::plan::Observation;
    use crate::spec::parse;

    /// Returns the next keys if the API servers of a cluster have these.
    fn next(wanted: u16, in_use: [Option<&[u16]>; 3]) -> Vec<u16> {
        let spec = SPEC.replace("name: cp-1", "name: 'cp-[1-3]'");
        let spec = format!("{spec}  encryption: {{key: {wanted}}}\n");
        let spec = parse(&spec, "cluster.yaml", Path::new("")).unwrap().spec;
        let mut observed = Observed::default();
        for (node, keys) in spec.nodes.iter().zip(in_use) {
            let mut kubernetes = KubernetesFacts::default();
            kubernetes.static_pods.extend(keys.map(|_| "kube-apiserver".to_owned()));
            kubernetes.in_force.encryption =
                keys.filter(|keys| !keys.is_empty()).map(encryption_path);
            let observation = Observation::of_kubernetes(node.name.clone(), kubernetes);
            observed.nodes.insert(node.name.clone(), Ok(observation));
        }
        Encryption::of(&spec, &observed).keys
    }

    #[test]
    fn all_api_servers_know_a_key_before_one_writes_with_it() {
        // A new cluster has nothing to read.
        assert_eq!(next(1, [None; 3]), [1, 0]);
        assert_eq!(next(1, [Some(&[]); 3]), [0, 1]);
        assert_eq!(next(1, [Some(&[0, 1]), Some(&[]), Some(&[0, 1])]), [0, 1]);
        assert_eq!(next(1, [Some(&[0, 1]); 3]), [1, 0]);
        assert_eq!(next(1, [Some(&[1, 0]), Some(&[0, 1]), Some(&[0, 1])]), [1, 0]);
        // The third control plane joins.
        assert_eq!(next(1, [Some(&[1, 0]), Some(&[1, 0]), None]), [1, 0]);
        assert_eq!(next(1, [Some(&[]), Some(&[1, 0]), Some(&[1, 0])]), [1, 0]);
        assert_eq!(next(2, [Some(&[1, 0]); 3]), [1, 2, 0]);
        assert_eq!(next(2, [Some(&[1, 2, 0]); 3]), [2, 1, 0]);
        assert_eq!(next(3, [None; 3]), [3, 2, 1, 0]);
    }
}

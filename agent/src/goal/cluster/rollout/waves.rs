//! The order in which nodes get a new pod: control planes singly, then workers zone by zone.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use kube::api::ListParams;
use kube::core::PartialObjectMeta;

use crate::host::{Host, Result};
use crate::kubernetes::{all, list, nodes};

const ZONE: &str = "topology.kubernetes.io/zone";

/// Nodes that may be in one wave. Smaller ones come first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    ControlPlane(String),
    Workers { zone: Option<String> },
}

/// The group of each node.
#[derive(Default)]
pub(super) struct Waves(BTreeMap<String, Group>);

impl Waves {
    pub(super) async fn read(host: &dyn Host) -> Result<Self> {
        let grouped = |node: PartialObjectMeta<Node>| {
            let group = if node.labels().contains_key(nodes::CONTROL_PLANE) {
                Group::ControlPlane(node.name_any())
            } else {
                Group::Workers { zone: node.labels().get(ZONE).cloned() }
            };
            Some((node.name_any(), group))
        };
        let nodes = list(all(host).await?, ListParams::default(), grouped).await?;
        Ok(Self(nodes.into_iter().collect()))
    }

    /// Returns those of some pods, each with its node, that belong to the first group.
    pub(super) fn first<'a>(&self, pods: &[(&'a str, &str)]) -> Vec<&'a str> {
        let first = pods.iter().map(|(_, node)| self.0.get(*node)).min();
        let due = pods.iter().filter(|(_, node)| Some(self.0.get(*node)) == first);
        due.map(|(pod, _)| *pod).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planes_go_singly_and_workers_by_zone() {
        let zone = |zone: &str| Group::Workers { zone: Some(zone.to_owned()) };
        let plane = |name: &'static str| (name, Group::ControlPlane(name.to_owned()));
        let nodes = [
            ("w-1", zone("b")),
            plane("z-1"),
            ("w-2", zone("a")),
            ("w-3", zone("b")),
            plane("z-2"),
        ];
        let mut pods = Vec::from_iter(nodes.iter().map(|(name, _)| (*name, *name)));
        let waves = Waves(nodes.map(|(name, group)| (name.to_owned(), group)).into());
        for expected in [&["z-1"][..], &["z-2"], &["w-2"], &["w-1", "w-3"], &[]] {
            assert_eq!(waves.first(&pods), expected);
            pods.retain(|(pod, _)| !expected.contains(pod));
        }
    }
}

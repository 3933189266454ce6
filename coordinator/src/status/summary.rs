//! The cluster in one line.

use std::collections::BTreeMap;

use quorate_proto::NodeName;

use super::names;
use super::node::{NodeStatus, Stage};
use crate::plan::Absence;
use crate::plan::wrong_data::WrongData;
use crate::spec::Role;

/// Returns how many nodes run, which do not and why, and the operations that run now.
pub(super) fn of(nodes: &[NodeStatus], wrong: Option<&WrongData>) -> String {
    let mut parts = vec![control_planes(nodes)];
    let is_wrong = |node: &NodeStatus| wrong.is_some_and(|it| it.concerns(&node.node));
    parts.extend(group("WRONG ETCD DATA", nodes, is_wrong));
    for (stage, label) in GROUPS {
        parts.extend(group(label, nodes, |node| node.stage == *stage && !is_wrong(node)));
    }
    for word in ["out of order", "unreachable"] {
        parts.extend(group(word, nodes, |node| {
            node.unreachable.as_ref().map(Absence::word) == Some(word)
        }));
    }
    parts.extend(group("not Ready", nodes, |node| {
        let stages = [Stage::Joined, Stage::Serving, Stage::Running];
        node.ready == Some(false) && stages.contains(&node.stage)
    }));
    let workers = nodes.iter().filter(|node| node.is(Role::Worker));
    let joined = workers.clone().filter(|node| node.stage == Stage::Joined).count();
    if joined > 0 {
        parts.push(format!("{joined} of {} workers joined", workers.count()));
    }
    parts.push(operations(nodes));
    parts.join("; ")
}

fn control_planes(nodes: &[NodeStatus]) -> String {
    let planes = nodes.iter().filter(|node| node.is(Role::ControlPlane));
    if planes.clone().any(|node| node.stage >= Stage::MemberUnstarted) {
        let runs = |node: &&NodeStatus| matches!(node.stage, Stage::Serving | Stage::Running);
        let running = planes.clone().filter(runs).count();
        return format!("{running} of {} control planes running", planes.count());
    }
    if planes.clone().all(|node| node.unreachable.is_some()) {
        return "no control plane answers".to_owned();
    }
    let unseen = planes.clone().any(|node| node.unreachable.is_some());
    if unseen { "no cluster found on reachable nodes" } else { "not initialised" }.to_owned()
}

/// Nodes that have not reached their final state, the most advanced first.
const GROUPS: &[(Stage, &str)] = &[
    (Stage::NoApiServer, "without API server pod"),
    (Stage::MemberRemoved, "etcd member removed"),
    (Stage::MemberDown, "etcd member down"),
    (Stage::Learner, "etcd learner"),
    (Stage::MemberUnstarted, "etcd member never started"),
    (Stage::PodsInPlace, "not in etcd yet"),
    (Stage::Joining, "joining"),
    (Stage::Configured, "kubeconfigs written"),
    (Stage::Certified, "certificates installed"),
    (Stage::Installed, "packages installed"),
    (Stage::Bare, "no kubelet installed"),
    (Stage::NoMember, "not in etcd"),
];

/// Returns `label: node, node` for the nodes that match, if any does.
fn group(
    label: &str,
    nodes: &[NodeStatus],
    matches: impl Fn(&NodeStatus) -> bool,
) -> Option<String> {
    let found: Vec<&NodeName> =
        nodes.iter().filter(|node| matches(node)).map(|node| &node.node).collect();
    (!found.is_empty()).then(|| format!("{label}: {}", names(found)))
}

fn operations(nodes: &[NodeStatus]) -> String {
    let mut running: BTreeMap<&str, Vec<&NodeName>> = BTreeMap::new();
    for node in nodes {
        if let Some(under_way) = &node.under_way {
            running.entry(&under_way.doing).or_default().push(&node.node);
        }
    }
    if running.is_empty() {
        return "no operation is running".to_owned();
    }
    let groups = running.into_iter().map(|(doing, nodes)| format!("{doing} on {}", names(nodes)));
    format!("now {}", groups.collect::<Vec<_>>().join(", "))
}

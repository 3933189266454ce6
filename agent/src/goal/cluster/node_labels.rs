//! Goal: the labels, annotations and taints of nodes match the specification.
//!
//! An annotation of each Node lists the names that quorate has set. Names that are specified no
//! longer are removed, and those of others are left alone.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::goal::{NodeLabels, Taint};
use quorate_proto::{Drift, Finding, NodeName};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{kubectl, read};
use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubeadm::config::CONTROL_PLANE_TAINT;

const MANAGED: &str = "quorate.dev/managed";

type Wanted = BTreeMap<NodeName, NodeLabels>;

pub(super) async fn check(host: &dyn Host, wanted: &Wanted) -> Result<Finding> {
    let changes = changes(host, wanted).await?;
    Ok(Finding::from_drifts(changes.into_iter().flat_map(|change| change.drifts)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, wanted: &Wanted) -> Result<()> {
    for Change { node, patch, .. } in changes(host, wanted).await? {
        kubectl::patch_node(host, work, &node, &patch).await?;
    }
    Ok(())
}

/// The differences of one node, and the merge patch that ends them.
struct Change {
    node: NodeName,
    drifts: Vec<Drift>,
    patch: Value,
}

/// The names that quorate has set on a Node.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Managed {
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    labels: BTreeSet<String>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    annotations: BTreeSet<String>,
    /// `KEY:EFFECT`
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    taints: BTreeSet<String>,
}

impl Managed {
    fn of(wanted: &NodeLabels) -> Self {
        // `kubeadm upgrade` needs the annotation of the former version.
        let stays = |name: &&String| name.starts_with("kubeadm.alpha.kubernetes.io/");
        Self {
            labels: wanted.labels.keys().cloned().collect(),
            annotations: wanted.annotations.keys().filter(|name| !stays(name)).cloned().collect(),
            taints: wanted.taints.iter().map(Taint::id).collect(),
        }
    }

    fn read(metadata: &Value) -> Self {
        let text = metadata.get("annotations").and_then(|all| all.get(MANAGED)?.as_str());
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }
}

/// Returns the nodes that differ. A node that is not registered yet is skipped: it gets its labels
/// when it has joined.
async fn changes(host: &dyn Host, wanted: &Wanted) -> Result<Vec<Change>> {
    let mut changes = Vec::new();
    for metadata in read::node_metadata(host).await? {
        let name = read::text(&metadata, "/name");
        let Some((node, wanted)) = wanted.iter().find(|(node, _)| node.as_str() == name) else {
            continue;
        };
        let managed = Managed::read(&metadata);
        let taints = if managed.taints.is_empty() && wanted.taints.is_empty() && !wanted.untainted {
            Value::Null
        } else {
            let object = read::node(host, node).await?;
            object.unwrap_or_default().pointer("/spec/taints").cloned().unwrap_or_default()
        };
        changes.extend(change(node, &metadata, &taints, &managed, wanted));
    }
    Ok(changes)
}

fn change(
    node: &NodeName,
    metadata: &Value,
    taints: &Value,
    managed: &Managed,
    wanted: &NodeLabels,
) -> Option<Change> {
    let mut drifts = Vec::new();
    let mut compare =
        |kind: &str, field: &str, wanted: &BTreeMap<String, String>, former: &BTreeSet<String>| {
            let found = |name: &str| metadata.get(field)?.get(name)?.as_str();
            let mut patch = Map::new();
            let removed = former.iter().filter(|name| !wanted.contains_key(*name));
            let wanted = wanted.iter().map(|(name, value)| (name, Some(value.as_str())));
            for (name, value) in wanted.chain(removed.map(|name| (name, None))) {
                if found(name) != value {
                    let text = |value: Option<&str>| value.unwrap_or("not set").to_owned();
                    let what = format!("{kind} {name} of node {node}");
                    drifts.push(Drift::new(what, text(found(name)), text(value)));
                    patch.insert(name.clone(), json!(value));
                }
            }
            patch
        };
    let labels = compare("label", "labels", &wanted.labels, &managed.labels);
    let mut annotations =
        compare("annotation", "annotations", &wanted.annotations, &managed.annotations);
    let mut patch = Map::new();
    let mut changes = Map::from_iter([("labels".to_owned(), Value::Object(labels))]);

    let found: Vec<Taint> = serde_json::from_value(taints.clone()).unwrap_or_default();
    let record = Managed::of(wanted);
    let is_foreign = |taint: &&Taint| {
        let id = taint.id();
        let is_removed = wanted.untainted && id == CONTROL_PLANE_TAINT;
        !(is_removed || record.taints.contains(&id) || managed.taints.contains(&id))
    };
    let all: Vec<Taint> = found.iter().filter(is_foreign).chain(&wanted.taints).cloned().collect();
    if all.iter().collect::<BTreeSet<_>>() != found.iter().collect() {
        let text = |taints: &[Taint]| {
            let texts: Vec<String> = taints.iter().map(ToString::to_string).collect();
            if texts.is_empty() { "none".to_owned() } else { texts.join(", ") }
        };
        drifts.push(Drift::new(format!("taints of node {node}"), text(&found), text(&all)));
        patch.insert("spec".to_owned(), json!({"taints": all}));
        // Others may change the taints meanwhile: the API server rejects an older list.
        let version = metadata.get("resourceVersion").cloned().unwrap_or_default();
        changes.insert("resourceVersion".to_owned(), version);
    }
    if record != *managed {
        let record = json!(record).to_string();
        annotations.insert(MANAGED.to_owned(), json!((record != "{}").then_some(record)));
        if drifts.is_empty() {
            let what = format!("annotation {MANAGED} of node {node}");
            drifts.push(Drift::new(what, "content differs", "as specified"));
        }
    }
    changes.insert("annotations".to_owned(), Value::Object(annotations));
    patch.insert("metadata".to_owned(), Value::Object(changes));
    let patch = Value::Object(patch);
    (!drifts.is_empty()).then(|| Change { node: node.clone(), drifts, patch })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(labels: &[(&str, &str)], taints: &[&str]) -> NodeLabels {
        let pair = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        NodeLabels {
            labels: labels.iter().map(pair).collect(),
            taints: taints.iter().map(|taint| taint.parse().unwrap()).collect(),
            ..NodeLabels::default()
        }
    }

    /// Returns the patch for a node with the labels of `former` and a taint of Kubernetes.
    fn patch(former: &NodeLabels, wanted: &NodeLabels) -> Option<Value> {
        let record = json!(Managed::of(former)).to_string();
        let metadata = json!({
            "resourceVersion": "7", "labels": former.labels, "annotations": {MANAGED: record},
        });
        let unreachable: Taint = "node.kubernetes.io/unreachable:NoExecute".parse().unwrap();
        let taints: Vec<&Taint> = former.taints.iter().chain([&unreachable]).collect();
        let node = "worker-1".try_into().unwrap();
        let managed = Managed::of(former);
        Some(change(&node, &metadata, &json!(taints), &managed, wanted)?.patch)
    }

    #[test]
    fn only_own_names_are_removed() {
        let former = labels(&[("disk", "ssd"), ("a", "1")], &["gpu=true:NoSchedule"]);
        assert_eq!(patch(&former, &former), None);
        let patch = patch(&former, &labels(&[("disk", "hdd")], &[])).unwrap();
        assert_eq!(patch["metadata"]["labels"], json!({"disk": "hdd", "a": null}));
        let taints = json!([{"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"}]);
        assert_eq!(patch["spec"]["taints"], taints);
        assert_eq!(patch["metadata"]["resourceVersion"], "7");
        assert_eq!(patch["metadata"]["annotations"][MANAGED], r#"{"labels":["disk"]}"#);
    }

    #[test]
    fn taint_of_kubeadm_is_removed_on_request() {
        let taints = json!([CONTROL_PLANE_TAINT.parse::<Taint>().unwrap()]);
        let patch = |untainted| {
            let (node, managed) = ("cp-1".try_into().unwrap(), Managed::default());
            let wanted = NodeLabels { untainted, ..NodeLabels::default() };
            change(&node, &json!({}), &taints, &managed, &wanted).map(|change| change.patch)
        };
        assert_eq!(patch(false), None);
        assert_eq!(patch(true).unwrap()["spec"]["taints"], json!([]));
    }

    #[test]
    fn record_is_removed_with_the_last_name() {
        let patch = patch(&labels(&[("a", "1")], &[]), &NodeLabels::default()).unwrap();
        assert_eq!(patch["metadata"]["annotations"], json!({MANAGED: null}));
    }
}

//! Goal: the labels, annotations and taints of nodes match the specification.
//!
//! An annotation of each Node lists the names that quorate has set. Names that are specified no
//! longer are removed, and those of others are left alone.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use k8s_openapi::api::core::v1::{Node, Taint as NodeTaint};
use kube::api::{ListParams, ObjectMeta};
use kube::core::PartialObjectMeta;
use quorate_proto::goal::{NodeLabels, Taint};
use quorate_proto::{ActivityKind, Drift, Finding, NodeName};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubeadm::config::CONTROL_PLANE_TAINT;
use crate::kubernetes::{all, list, nodes};

const MANAGED: &str = "quorate.dev/managed";
/// Simultaneous requests.
const PATCHES: usize = 8;

type Texts = BTreeMap<String, String>;
type Wanted = BTreeMap<NodeName, NodeLabels>;

pub(super) async fn check(host: &dyn Host, wanted: &Wanted) -> Result<Finding> {
    let changes = changes(host, wanted).await?;
    Ok(Finding::from_drifts(changes.into_iter().flat_map(|change| change.drifts)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, wanted: &Wanted) -> Result<()> {
    let patch = |Change { node, patch, .. }| async move {
        work.progress.doing(ActivityKind::Own, format!("patching node {node}"));
        nodes::patch(host, &node, patch).await
    };
    stream::iter(changes(host, wanted).await?).map(Ok).try_for_each_concurrent(PATCHES, patch).await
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

    fn read(metadata: &ObjectMeta) -> Self {
        let text = metadata.annotations.as_ref().and_then(|all| all.get(MANAGED));
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }
}

/// Returns the nodes that differ. A node that is not registered yet is skipped: it gets its labels
/// when it has joined.
async fn changes(host: &dyn Host, wanted: &Wanted) -> Result<Vec<Change>> {
    let specified = |metadata: &ObjectMeta| {
        wanted.get_key_value(&NodeName::try_from(metadata.name.as_deref()?).ok()?)
    };
    // Only taints need whole Nodes.
    let mut has_taints = wanted.values().any(|it| it.untainted || !it.taints.is_empty());
    if !has_taints {
        let of_metadata = |PartialObjectMeta::<Node> { metadata, .. }| {
            let ((node, wanted), managed) = (specified(&metadata)?, Managed::read(&metadata));
            has_taints |= !managed.taints.is_empty();
            change(node, &metadata, &[], &managed, wanted)
        };
        let changes = list(all(host).await?, ListParams::default(), of_metadata).await?;
        if !has_taints {
            return Ok(changes);
        }
    }
    let of_node = |Node { metadata, spec, .. }| {
        let (node, wanted) = specified(&metadata)?;
        let taints = spec.and_then(|spec| spec.taints).unwrap_or_default();
        change(node, &metadata, &taints, &Managed::read(&metadata), wanted)
    };
    list(all(host).await?, ListParams::default(), of_node).await
}

/// Returns taints as `kubectl taint` takes them, in a fixed order.
fn text(taints: &[NodeTaint]) -> String {
    let text = |NodeTaint { key, value, effect, .. }: &NodeTaint| match value {
        Some(value) => format!("{key}={value}:{effect}"),
        None => format!("{key}:{effect}"),
    };
    let texts = Vec::from_iter(BTreeSet::from_iter(taints.iter().map(text)));
    if texts.is_empty() { "none".to_owned() } else { texts.join(", ") }
}

fn change(
    node: &NodeName,
    metadata: &ObjectMeta,
    taints: &[NodeTaint],
    managed: &Managed,
    wanted: &NodeLabels,
) -> Option<Change> {
    let mut drifts = Vec::new();
    let mut compare =
        |kind: &str, found: &Option<Texts>, wanted: &Texts, former: &BTreeSet<String>| {
            let found = |name: &str| found.as_ref()?.get(name).map(String::as_str);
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
    let labels = compare("label", &metadata.labels, &wanted.labels, &managed.labels);
    let mut annotations =
        compare("annotation", &metadata.annotations, &wanted.annotations, &managed.annotations);
    let mut patch = Map::new();
    let mut changes = Map::from_iter([("labels".to_owned(), Value::Object(labels))]);

    let record = Managed::of(wanted);
    let is_foreign = |taint: &&NodeTaint| {
        let id = format!("{}:{}", taint.key, taint.effect);
        let is_removed = wanted.untainted && id == CONTROL_PLANE_TAINT;
        !(is_removed || record.taints.contains(&id) || managed.taints.contains(&id))
    };
    let own = wanted.taints.iter().cloned().map(|Taint { key, value, effect }| NodeTaint {
        key,
        value,
        effect: format!("{effect:?}"),
        time_added: None,
    });
    let all: Vec<NodeTaint> = taints.iter().filter(is_foreign).cloned().chain(own).collect();
    if text(&all) != text(taints) {
        drifts.push(Drift::new(format!("taints of node {node}"), text(taints), text(&all)));
        patch.insert("spec".to_owned(), json!({"taints": all}));
        // Others may change the taints meanwhile: the API server rejects an older list.
        changes.insert("resourceVersion".to_owned(), json!(metadata.resource_version));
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
        let metadata = ObjectMeta::deserialize(metadata).unwrap();
        let taints = Vec::deserialize(json!(taints)).unwrap();
        Some(change(&node, &metadata, &taints, &managed, wanted)?.patch)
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
        let taints = Vec::deserialize(taints).unwrap();
        let patch = |untainted| {
            let (node, managed) = ("cp-1".try_into().unwrap(), Managed::default());
            let wanted = NodeLabels { untainted, ..NodeLabels::default() };
            change(&node, &ObjectMeta::default(), &taints, &managed, &wanted)
                .map(|change| change.patch)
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

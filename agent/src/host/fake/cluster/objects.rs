//! The objects of the fake cluster, as the API returns them.

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::Shared;
use crate::host::fake::State;
use crate::kubeadm::manifest::COMPONENTS;
use crate::kubeadm::paths::KUBELET_FLAGS;

const NODES: &str = "/api/v1/nodes";
/// Most items of a page. An API server may return fewer than the limit of a request, too.
const PAGE: usize = 3;

/// Returns an object, or a page of a list if the path is a collection.
pub(super) fn get(shared: &Shared, path: &str, query: &str) -> Option<Value> {
    if let Some(object) = shared.objects.get(path) {
        return Some(completed(shared, path, object));
    }
    if path.ends_with("/namespaces/kube-system/endpointslices") {
        return Some(slices_of_dns(shared));
    }
    if !is_list(path) {
        return discovery(path);
    }
    let is_listed = |key: &str| {
        let (folder, _) = key.rsplit_once('/').unwrap_or_default();
        let namespace = format!("/namespaces/{}", namespace(key).unwrap_or_default());
        folder == path || folder.replace(&namespace, "") == path
    };
    let option = |name: &str| query.split('&').find_map(|it| it.strip_prefix(name));
    let node = option("fieldSelector=spec.nodeName=");
    let is_selected = |item: &Value| {
        node.is_none_or(|node| is_on(item, node)) && has_labels(item, option("labelSelector="))
    };
    // Thousands of Nodes must not slow down the lists of other kinds.
    let (group, _) = path.rsplit_once('/').unwrap_or_default();
    let start = |folder: String| below(shared, folder).filter(|(key, _)| is_listed(key));
    let listed = start(format!("{path}/")).chain(start(format!("{group}/namespaces/")));
    let listed = listed.filter(|(_, object)| is_selected(object));
    let mirrors = if path.ends_with("/pods") { mirror_pods(shared) } else { Vec::new() };
    let mirrors = mirrors.iter().filter(|it| is_selected(it)).map(|it| (None, it));
    let from: usize = option("continue=").and_then(|it| it.parse().ok()).unwrap_or_default();
    let mut rest = listed.map(|(key, object)| (Some(key), object)).chain(mirrors).skip(from);
    let page = rest.by_ref().take(shared.page.unwrap_or(PAGE));
    let items = Vec::from_iter(
        page.map(|(key, it)| key.map_or_else(|| it.clone(), |key| completed(shared, key, it))),
    );
    let next = rest.next().map(|_| (from + items.len()).to_string()).unwrap_or_default();
    Some(json!({"metadata": {"continue": next}, "items": items}))
}

fn slices_of_dns(shared: &Shared) -> Value {
    let coredns = shared.objects.get("/apis/apps/v1/namespaces/kube-system/deployments/coredns");
    let endpoints = Vec::from_iter(coredns.map(|_| json!({"addresses": ["10.244.0.2"]})));
    json!({"metadata": {}, "items": [{"addressType": "IPv4", "endpoints": endpoints}]})
}

/// Returns the objects whose paths start with a text.
fn below(shared: &Shared, start: String) -> impl Iterator<Item = (&String, &Value)> {
    shared.objects.range(start.clone()..).take_while(move |(key, _)| key.starts_with(&start))
}

fn namespace(path: &str) -> Option<&str> {
    path.split_once("/namespaces/")?.1.split('/').next()
}

fn is_on(pod: &Value, node: &str) -> bool {
    pod.pointer("/spec/nodeName").is_some_and(|found| found == node)
}

fn has_labels(object: &Value, selector: Option<&str>) -> bool {
    let mut labels = selector.unwrap_or_default().split(',').filter_map(|it| it.split_once('='));
    labels
        .all(|(name, value)| object.pointer("/metadata/labels").is_some_and(|it| it[name] == value))
}

/// Returns an object with the name and the namespace of its path, and with its status.
fn completed(shared: &Shared, path: &str, object: &Value) -> Value {
    let mut named = json!({"metadata": {"name": path.rsplit('/').next()}});
    merge(&mut named, &json!({"metadata": {"namespace": namespace(path)}}));
    merge(&mut named, object);
    with_status(shared, path, named)
}

/// Returns the nodes as `kubectl get nodes -o wide` lists them.
pub(super) fn table_of_nodes(shared: &Shared, nodes: &Value) -> Value {
    let columns = ["Name", "Status", "Version", "Internal-IP"].map(|name| json!({"name": name}));
    let rows = nodes.get("items").and_then(Value::as_array).into_iter().flatten().map(|node| {
        let is_ready = node.pointer("/status/conditions/0/status") == Some(&json!("True"));
        let ready = if is_ready { "Ready" } else { "NotReady" };
        let name = node.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default();
        let version = shared.kubelets.get(name).map_or("v1.35.4", String::as_str);
        let is_cordoned = node.pointer("/spec/unschedulable") == Some(&json!(true));
        let ready =
            if is_cordoned { format!("{ready},SchedulingDisabled") } else { ready.to_owned() };
        let cells = json!([name, ready, version, "<none>"]);
        json!({"cells": cells, "object": {"metadata": node.get("metadata")}})
    });
    json!({"metadata": nodes["metadata"], "columnDefinitions": columns, "rows": Vec::from_iter(rows)})
}

/// Returns the kinds of an API group, if this is its path.
fn discovery(path: &str) -> Option<Value> {
    let kinds: &[&str] = match path {
        "/api/v1" => &["ConfigMap", "Namespace", "Secret", "Service", "ServiceAccount"],
        "/apis/apps/v1" => &["DaemonSet", "Deployment", "StatefulSet"],
        "/apis/rbac.authorization.k8s.io/v1" => &["ClusterRole", "ClusterRoleBinding"],
        _ => return None,
    };
    let resources = kinds.iter().map(|kind| {
        let namespaced = *kind != "Namespace" && !kind.starts_with("Cluster");
        let name = kind.to_lowercase();
        json!({
            "name": format!("{name}s"), "singularName": name, "kind": kind,
            "namespaced": namespaced, "verbs": [],
        })
    });
    Some(json!({"groupVersion": path, "resources": Vec::from_iter(resources)}))
}

/// A budget that allows no eviction holds all pods.
pub(super) fn has_full_budget(shared: &Shared) -> bool {
    below(shared, "/apis/policy/".to_owned())
        .any(|(_, budget)| budget.pointer("/status/disruptionsAllowed") == Some(&json!(0)))
}

/// Applies a merge patch (RFC 7386).
pub(in crate::host::fake) fn merge(object: &mut Value, patch: &Value) {
    let Value::Object(fields) = patch else {
        *object = patch.clone();
        return;
    };
    if !object.is_object() {
        *object = json!({});
    }
    for (name, value) in fields {
        let Some(object) = object.as_object_mut() else { continue };
        if value.is_null() {
            object.remove(name);
        } else {
            merge(object.entry(name.as_str()).or_insert(Value::Null), value);
        }
    }
}

fn is_list(path: &str) -> bool {
    let lists = [
        "certificatesigningrequests",
        "namespaces",
        "nodes",
        "pods",
        "persistentvolumes",
        "volumeattachments",
        "secrets",
        "configmaps",
        "controllerrevisions",
        "daemonsets",
        "deployments",
        "statefulsets",
        "replicasets",
        "replicationcontrollers",
        "cronjobs",
        "jobs",
        "clusterrolebindings",
        "poddisruptionbudgets",
        "tigerastatuses",
        "mutatingwebhookconfigurations",
        "validatingwebhookconfigurations",
    ];
    path.rsplit('/').next().is_some_and(|last| lists.contains(&last))
}

/// Adds the status that controllers and kubelets would have written, unless a test has given one to
/// a workload.
fn with_status(shared: &Shared, path: &str, mut object: Value) -> Value {
    let networked =
        |key: &String| key.contains("/daemonsets/") && !key.ends_with("/daemonsets/kube-proxy");
    let mut workloads = below(shared, "/apis/apps/".to_owned()).map(|(key, _)| key);
    let ready = if workloads.any(networked) { "True" } else { "False" };
    let lost = path.rsplit('/').next().is_some_and(|node| shared.lost.contains(node));
    let ready = if lost { "Unknown" } else { ready };
    let status = if path.starts_with(NODES) {
        json!({"conditions": [{"type": "Ready", "status": ready, "message": "cni plugin"}]})
    } else if path.contains("/daemonsets/") {
        json!({"desiredNumberScheduled": 1, "numberReady": 1, "updatedNumberScheduled": 1})
    } else if path.contains("/deployments/") {
        json!({"readyReplicas": 1, "updatedReplicas": 1})
    } else {
        return object;
    };
    if path.starts_with(NODES) || object.get("status").is_none() {
        merge(&mut object, &json!({"status": status}));
    }
    object
}

/// Adds the last report of this machine's kubelet to its Node. With an argument that it does not
/// know, the node is not Ready.
pub(super) fn reported(state: &State, path: &str, mut node: Value) -> Value {
    let is_own = path.strip_prefix("/api/v1/nodes/") == Some(&state.node);
    if let Some(ready) = node.pointer_mut("/status/conditions/0").filter(|_| is_own) {
        let starts = state.systemd.invocation("kubelet");
        let now = state.real_time.and_then(|_| i64::try_from(state.machine.clock_ms / 1_000).ok());
        let now = now.and_then(|now_s| Timestamp::from_second(now_s).ok());
        let time =
            now.map_or_else(|| format!("2026-12-31T12:00:{starts:02}Z"), |it| it.to_string());
        ready["lastHeartbeatTime"] = time.into();
        if state.text(KUBELET_FLAGS).contains("--broken=") {
            ready["status"] = "False".into();
        }
    }
    node
}

/// Returns the mirror pods of the running control planes, whose names start with `cp-`.
fn mirror_pods(shared: &Shared) -> Vec<Value> {
    let nodes =
        below(shared, format!("{NODES}/cp-")).filter_map(|(path, _)| path.rsplit('/').next());
    let running = nodes.filter(|node| !shared.lost.contains(*node));
    let mirrors = running.flat_map(|node| {
        COMPONENTS.map(|component| {
            json!({
                "metadata": {
                    "name": format!("{component}-{node}"),
                    "annotations": {"kubernetes.io/config.mirror": "1"},
                },
                "spec": {"nodeName": node},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]},
            })
        })
    });
    mirrors.collect()
}

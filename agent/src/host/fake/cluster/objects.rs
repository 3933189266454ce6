//! The objects of the fake cluster, as the API returns them, and the commands of kubectl.

use serde_json::{Value, json};

use super::{Shared, put};
use crate::host::fake::{State, failed, printed};
use crate::host::{HostError, Output};
use crate::kubeadm::manifest::COMPONENTS;
use crate::kubeadm::paths::KUBELET_FLAGS;

const NODES: &str = "/api/v1/nodes";
const PODS: &str = "/api/v1/namespaces/kube-system/pods/";
/// Most items of a page. An API server may return fewer than the limit of a request, too.
const PAGE: usize = 3;

/// Returns an object, or a page of a list if the path is a collection.
pub(super) fn get(shared: &Shared, path: &str, query: &str) -> Option<Value> {
    if let Some(object) = shared.objects.get(path) {
        return Some(completed(shared, path, object));
    }
    if !is_list(path) {
        return None;
    }
    let is_listed = |key: &str| {
        let (folder, _) = key.rsplit_once('/').unwrap_or_default();
        let namespace = format!("/namespaces/{}", namespace(key).unwrap_or_default());
        folder == path || folder.replace(&namespace, "") == path
    };
    let listed = shared.objects.iter().filter(|(key, _)| is_listed(key));
    let mut items = Vec::from_iter(listed.map(|(key, object)| completed(shared, key, object)));
    if path.ends_with("/pods") {
        items.extend(mirror_pods(shared));
    }
    let option = |name: &str| query.split('&').find_map(|it| it.strip_prefix(name));
    let node = option("fieldSelector=spec.nodeName=");
    items.retain(|item| {
        node.is_none_or(|node| is_on(item, node)) && has_labels(item, option("labelSelector="))
    });
    Some(page(&items, option("continue=").unwrap_or_default()))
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

/// Returns a few items of a list, from the number in `from`.
fn page(items: &[Value], from: &str) -> Value {
    let from: usize = from.parse().unwrap_or_default();
    let to = (from + PAGE).min(items.len());
    let next = if to < items.len() { to.to_string() } else { String::new() };
    json!({"metadata": {"continue": next}, "items": items.get(from..to)})
}

/// Returns the nodes as `kubectl get nodes -o wide` lists them.
pub(super) fn table_of_nodes(nodes: &Value) -> Value {
    let columns = ["Name", "Status", "Version", "Internal-IP"].map(|name| json!({"name": name}));
    let rows = nodes.get("items").and_then(Value::as_array).into_iter().flatten().map(|node| {
        let is_ready = node.pointer("/status/conditions/0/status") == Some(&json!("True"));
        let ready = if is_ready { "Ready" } else { "NotReady" };
        let cells = json!([node.pointer("/metadata/name"), ready, "v1.35.4", "<none>"]);
        json!({"cells": cells, "object": {"metadata": node.get("metadata")}})
    });
    json!({"metadata": nodes["metadata"], "columnDefinitions": columns, "rows": Vec::from_iter(rows)})
}

/// Runs `kubectl` with `apply` or `drain`.
pub(super) fn kubectl(state: &mut State, args: &[&str]) -> Result<Output, HostError> {
    match args {
        [.., file] if args.contains(&"apply") => apply(state, file),
        [_, _, "drain", node, options @ ..] => drain(state, node, options),
        _ => Ok(failed(1, "kubectl: this is not modelled\n")),
    }
}

fn drain(state: &mut State, node: &str, options: &[&str]) -> Result<Output, HostError> {
    let is_full = |budget: &Value| budget.pointer("/status/disruptionsAllowed") == Some(&json!(0));
    if state.cluster.shared().objects.values().any(is_full)
        && !options.contains(&"--disable-eviction")
    {
        if state.cluster.shared().behind_dead_webhook.contains("eviction") {
            return Ok(failed(1, "failed calling webhook: context deadline exceeded\n"));
        }
        state.uptime_ms += 1_800_000;
        return Ok(failed(1, "error when evicting pods: global timeout reached: 30m0s\n"));
    }
    let selector = options.iter().find_map(|it| it.strip_prefix("--pod-selector="));
    let is_on = |pod: &Value| is_on(pod, node) && has_labels(pod, selector);
    let cluster = state.cluster.clone();
    let pods = |shared: &Shared| {
        let pods = shared.objects.iter().filter(|(path, pod)| path.starts_with(PODS) && is_on(pod));
        pods.map(|(path, _)| path.clone()).collect::<Vec<_>>()
    };
    let pods = pods(&cluster.shared());
    for pod in pods {
        state.change(format!("evicting {pod}"))?;
        cluster.shared().objects.remove(&pod);
    }
    Ok(printed("node drained\n"))
}

/// Applies a merge patch (RFC 7386).
pub(super) fn merge(object: &mut Value, patch: &Value) {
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

fn apply(state: &mut State, file: &str) -> Result<Output, HostError> {
    let documents: Vec<Value> = serde_saphyr::from_multiple(&state.text(file)).unwrap_or_default();
    for mut document in documents {
        let text = |pointer| document.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let (namespace, name) = (text("/metadata/namespace"), text("/metadata/name"));
        let path = match text("/kind") {
            "DaemonSet" => format!("/apis/apps/v1/namespaces/{namespace}/daemonsets/{name}"),
            "ConfigMap" => format!("/api/v1/namespaces/{namespace}/configmaps/{name}"),
            kind => format!("/fake/{kind}/{namespace}/{name}"),
        };
        merge(&mut document, &json!({"metadata": {"managedFields": [{"manager": "quorate"}]}}));
        let former = state.cluster.shared().objects.get(&path).cloned();
        if let Some(fields) = former.as_ref().and_then(|it| it.pointer("/metadata/managedFields")) {
            merge(&mut document, &json!({"metadata": {"managedFields": fields}}));
        }
        put(state, &path, document)?;
    }
    Ok(printed("serverside-applied\n"))
}

fn is_list(path: &str) -> bool {
    let lists = [
        "certificatesigningrequests",
        "nodes",
        "pods",
        "volumeattachments",
        "secrets",
        "configmaps",
        "daemonsets",
        "deployments",
        "statefulsets",
        "clusterrolebindings",
        "poddisruptionbudgets",
    ];
    path.rsplit('/').next().is_some_and(|last| lists.contains(&last))
}

/// Adds the status that controllers and kubelets would have written, unless a test has given one to
/// a workload.
fn with_status(shared: &Shared, path: &str, mut object: Value) -> Value {
    let networked =
        |key: &String| key.contains("/daemonsets/") && !key.ends_with("/daemonsets/kube-proxy");
    let ready = if shared.objects.keys().any(networked) { "True" } else { "False" };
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
        ready["lastHeartbeatTime"] = format!("2026-12-31T12:00:{starts:02}Z").into();
        if state.text(KUBELET_FLAGS).contains("--broken=") {
            ready["status"] = "False".into();
        }
    }
    node
}

/// Returns the mirror pods of the running nodes.
fn mirror_pods(shared: &Shared) -> Vec<Value> {
    let nodes = shared.objects.keys().filter_map(|path| path.strip_prefix("/api/v1/nodes/"));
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

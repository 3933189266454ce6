//! Reads the Kubernetes API for checks.

use std::fmt;

use quorate_proto::goal::KubeNode;
use quorate_proto::{Drift, NodeFacts, NodeName};
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::facts;
use crate::host::{ApiMethod, ApiRequest, ApiServer, Host, HostError, Result};

/// Reads an object from the API server of this node; `None` if it does not exist.
///
/// # Errors
/// If the API server is unreachable or returns an unexpected status: the state of the goal is
/// unknown then.
pub(crate) async fn get(host: &dyn Host, path: &str) -> Result<Option<Value>> {
    send(host, ApiMethod::Get, path).await
}

/// Reads a Node object; `None` if it does not exist.
pub(in crate::goal) async fn node(
    host: &dyn Host,
    name: impl fmt::Display,
) -> Result<Option<Value>> {
    get(host, &format!("/api/v1/nodes/{name}")).await
}

/// Reads a Node object at another API server; `None` if it does not exist.
pub(in crate::goal) async fn node_at(
    host: &dyn Host,
    at: ApiServer,
    name: &NodeName,
) -> Result<Option<Value>> {
    send_to(host, at, ApiMethod::Get, &format!("/api/v1/nodes/{name}")).await
}

/// Reads the Node object of this machine with the kubelet's credentials, which workers have too.
/// It is null if the node is not registered.
pub(crate) async fn own_node(host: &dyn Host, name: &NodeName) -> Result<Value> {
    Ok(node_at(host, ApiServer::OfKubelet, name).await?.unwrap_or_default())
}

/// Reads the items of a list.
pub(super) async fn list(host: &dyn Host, path: &str) -> Result<Vec<Value>> {
    let list = get(host, path).await?.unwrap_or_default();
    Ok(list.get("items").and_then(Value::as_array).cloned().unwrap_or_default())
}

/// Lists the pods that have not ended. `selector` selects them by labels, as part of a URL.
pub(super) async fn pods(host: &dyn Host, namespace: &str, selector: &str) -> Result<Vec<Value>> {
    let path = format!("/api/v1/namespaces/{namespace}/pods?labelSelector={selector}");
    let mut pods = list(host, &path).await?;
    pods.retain(|pod| !has_ended(pod));
    Ok(pods)
}

/// Returns the owner references of a pod.
pub(crate) fn owners(pod: &Value) -> impl Iterator<Item = &Value> {
    pod.pointer("/metadata/ownerReferences").and_then(Value::as_array).into_iter().flatten()
}

pub(crate) fn has_ended(pod: &Value) -> bool {
    ["Failed", "Succeeded"].contains(&text(pod, "/status/phase"))
}

/// Lists the cluster's nodes as `kubectl get nodes` does, which transfers only a fraction of their
/// objects.
pub(super) async fn nodes(host: &dyn Host) -> Result<Vec<NodeFacts>> {
    let table = send(host, ApiMethod::Table, "/api/v1/nodes").await?.unwrap_or_default();
    facts::rows(&table).ok_or_else(|| HostError::unreachable(SERVICE, "the nodes are not a table"))
}

/// Returns the metadata of all nodes, in the same short form.
pub(super) async fn node_metadata(host: &dyn Host) -> Result<Vec<Value>> {
    let table = send(host, ApiMethod::Table, "/api/v1/nodes").await?.unwrap_or_default();
    let rows = table.get("rows").and_then(Value::as_array).into_iter().flatten();
    Ok(rows.filter_map(|row| row.pointer("/object/metadata").cloned()).collect())
}

/// Deletes the object at a path, if there is one.
pub(super) async fn delete(host: &dyn Host, path: &str) -> Result<()> {
    send(host, ApiMethod::Delete, path).await.map(drop)
}

const SERVICE: &str = "the Kubernetes API";

async fn send(host: &dyn Host, method: ApiMethod, path: &str) -> Result<Option<Value>> {
    send_to(host, ApiServer::Own, method, path).await
}

async fn send_to(
    host: &dyn Host,
    at: ApiServer,
    method: ApiMethod,
    path: &str,
) -> Result<Option<Value>> {
    let request = ApiRequest { method, path: path.to_owned(), at };
    let answer = host.api(&request).await?;
    match answer.status {
        200 | 202 => Ok(Some(answer.body)),
        404 => Ok(None),
        403 => Err(HostError::NoRights),
        status => {
            let message = text(&answer.body, "/message");
            let source = format!("{method:?} {path} returned status {status} {message}");
            Err(HostError::unreachable(SERVICE, source))
        }
    }
}

/// Returns the text at a pointer; empty if there is none.
pub(crate) fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Returns a condition, such as `Ready` of a Node or a Pod.
pub(crate) fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    let conditions = object.pointer("/status/conditions").and_then(Value::as_array)?;
    conditions.iter().find(|condition| text(condition, "/type") == kind)
}

/// Returns whether a pod is ready.
pub(crate) fn is_ready(pod: &Value) -> bool {
    condition(pod, "Ready").is_some_and(|ready| text(ready, "/status") == "True")
}

/// Returns a time of the Kubernetes API in seconds since 1970; `None` if the text is none.
pub(crate) fn seconds(time: &str) -> Option<i64> {
    OffsetDateTime::parse(time, &Rfc3339).ok().map(OffsetDateTime::unix_timestamp)
}

/// Returns the difference if a kubeconfig in a ConfigMap does not lead to the endpoint.
pub(super) fn server_drift(config_map: &Value, key: &str, node: &KubeNode) -> Option<Drift> {
    let kubeconfig = embedded(config_map, key);
    let found = text(&kubeconfig, "/clusters/0/cluster/server");
    let wanted = format!("https://{}", node.cluster.endpoint);
    let what = || format!("server in ConfigMap {}", text(config_map, "/metadata/name"));
    (!found.is_empty() && found != wanted).then(|| Drift::new(what(), found, &wanted))
}

/// Returns a YAML document from a ConfigMap.
pub(super) fn embedded(config_map: &Value, key: &str) -> Value {
    let yaml =
        config_map.get("data").map(|data| text(data, &format!("/{key}"))).unwrap_or_default();
    serde_saphyr::from_str(yaml).unwrap_or_default()
}

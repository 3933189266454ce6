//! Node objects, and their short form as rows of a table.

use std::collections::BTreeMap;
use std::net::IpAddr;

use http::header::{ACCEPT, HeaderValue};
use k8s_openapi::api::core::v1::{
    Node, NodeCondition, NodeSelector, NodeSelectorRequirement, Taint,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ListMeta;
use kube::api::{ListParams, Patch};
use kube::{Api, ResourceExt as _};
use quorate_proto::inquiry::NodeMachine;
use quorate_proto::{NodeFacts, NodeName};
use serde::Deserialize;
use serde_json::Value;

use super::{PAGE, by_quorate};
use crate::host::{ApiMethod, ApiRequest, ApiServer, Host, HostError, Result};
use crate::kubeadm::CONTROLLER_MANAGER_CONF;

/// The annotation of drained nodes. Its value says who uncordons them.
pub(crate) const DRAINED: &str = "quorate.dev/drained";
/// quorate does, after a change.
pub(crate) const FOR_CHANGE: &str = "true";
/// A person does, after work on the machine.
pub(crate) const FOR_MAINTENANCE: &str = "maintenance";
/// `quorate cluster resume` does.
pub(crate) const FOR_SHUTDOWN: &str = "shutdown";
/// The taint with which the pods and volumes of a machine that is off move to other nodes.
pub(crate) const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// The annotation that quorate sets with that taint, because the table of nodes has no taints.
pub(crate) const RELEASED: &str = "quorate.dev/released";
/// The taint that Kubernetes gives to a node whose kubelet does not report.
pub(crate) const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
/// kubeadm's label and taint of control planes.
pub(crate) const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
const AS_TABLE: HeaderValue =
    HeaderValue::from_static("application/json;as=Table;v=v1;g=meta.k8s.io");

/// Returns where this machine reads and changes a Node. A worker has the rights of its kubelet, for
/// its own Node and pods.
pub(crate) async fn server(host: &dyn Host) -> Result<ApiServer> {
    let is_worker = host.read(CONTROLLER_MANAGER_CONF).await?.is_none();
    Ok(if is_worker { ApiServer::OfKubelet } else { ApiServer::Own })
}

/// Returns a Node; `None` if it is not registered.
pub(crate) async fn get(host: &dyn Host, name: &NodeName) -> Result<Option<Node>> {
    get_at(host, &ApiServer::Own, name).await
}

/// Returns the Node of this machine, with the kubelet's credentials, which workers have too.
pub(crate) async fn own(host: &dyn Host, name: &NodeName) -> Result<Option<Node>> {
    get_at(host, &ApiServer::OfKubelet, name).await
}

/// Returns whether the kubelet's API server is ready for it. Otherwise the node cannot be Ready.
pub(crate) async fn is_served(host: &dyn Host) -> bool {
    let (path, at) = ("/readyz".to_owned(), ApiServer::OfKubelet);
    host.api(&ApiRequest { method: ApiMethod::Get, path, at })
        .await
        .is_ok_and(|it| it.status == 200)
}

pub(crate) async fn get_at(
    host: &dyn Host,
    at: &ApiServer,
    name: &NodeName,
) -> Result<Option<Node>> {
    Ok(Api::all(host.client(at).await?).get_opt(name.as_str()).await?)
}

/// Applies a merge patch (RFC 7386).
pub(crate) async fn patch(host: &dyn Host, name: &NodeName, patch: Value) -> Result<()> {
    patch_at(host, &ApiServer::Own, name, patch).await
}

pub(crate) async fn patch_at(
    host: &dyn Host,
    at: &ApiServer,
    name: &NodeName,
    patch: Value,
) -> Result<()> {
    let nodes = Api::<Node>::all(host.client(at).await?);
    nodes.patch(name.as_str(), &by_quorate(), &Patch::Merge(patch)).await?;
    Ok(())
}

pub(crate) fn conditions(node: &Node) -> impl Iterator<Item = &NodeCondition> {
    node.status.iter().flat_map(|status| status.conditions.iter().flatten())
}

/// Returns the condition `Ready`; `None` if the kubelet has not reported yet.
pub(crate) fn readiness(node: &Node) -> Option<&NodeCondition> {
    conditions(node).find(|condition| condition.type_ == "Ready")
}

pub(crate) fn is_ready(node: &Node) -> bool {
    readiness(node).is_some_and(|ready| ready.status == "True")
}

/// Returns whether the network plugin reports that it has not set the node up. Calico does so from
/// the end of its pod until the next one is ready, although the node is Ready.
pub(crate) fn lacks_network(node: &Node) -> bool {
    conditions(node)
        .any(|condition| condition.type_ == "NetworkUnavailable" && condition.status == "True")
}

/// Returns whether Kubernetes has stopped waiting for a report of the node's kubelet.
pub(crate) fn is_unreachable(node: &Node) -> bool {
    readiness(node).is_some_and(|ready| ready.status == "Unknown")
}

/// Returns the time of the kubelet's last report, in seconds since 1970.
pub(crate) fn reported_s(node: &Node) -> Option<i64> {
    Some(readiness(node)?.last_heartbeat_time.as_ref()?.0.as_second())
}

/// Returns the internal addresses that the kubelet has reported.
pub(crate) fn addresses(node: &Node) -> impl Iterator<Item = IpAddr> {
    let all = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
    all.filter(|entry| entry.type_ == "InternalIP").filter_map(|entry| entry.address.parse().ok())
}

pub(crate) fn is_control_plane(node: &Node) -> bool {
    node.labels().contains_key(CONTROL_PLANE)
}

pub(crate) fn is_cordoned(node: &Node) -> bool {
    node.spec.as_ref().is_some_and(|spec| spec.unschedulable == Some(true))
}

/// Returns the taints that keep pods off a node.
pub(crate) fn repelling_taints(node: &Node) -> impl Iterator<Item = &Taint> {
    let taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    taints.filter(|taint| taint.effect != "PreferNoSchedule")
}

/// Returns whether a node has the out-of-service taint.
pub(crate) fn is_out_of_service(node: &Node) -> bool {
    repelling_taints(node).any(|taint| taint.key == OUT_OF_SERVICE)
}

/// Returns whether a selector matches the node with this name and these labels.
pub(crate) fn selects(
    selector: &NodeSelector,
    name: &String,
    labels: &BTreeMap<String, String>,
) -> bool {
    selector.node_selector_terms.iter().any(|term| {
        let mut expressions = term.match_expressions.iter().flatten();
        expressions.all(|expression| meets(labels.get(&expression.key), expression))
            && term.match_fields.iter().flatten().all(|field| meets(Some(name), field))
    })
}

fn meets(value: Option<&String>, requirement: &NodeSelectorRequirement) -> bool {
    let values = requirement.values.as_deref().unwrap_or_default();
    let numbers = value
        .zip(values.first())
        .and_then(|(value, bound)| Some((value.parse::<i64>().ok()?, bound.parse::<i64>().ok()?)));
    match requirement.operator.as_str() {
        "In" => value.is_some_and(|it| values.contains(it)),
        "NotIn" => value.is_none_or(|it| !values.contains(it)),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(value, bound)| value > bound),
        _ => numbers.is_some_and(|(value, bound)| value < bound),
    }
}

/// Returns the value of the annotation for drained nodes.
pub(crate) fn drained(node: &Node) -> Option<&str> {
    node.annotations().get(DRAINED).map(String::as_str)
}

/// Returns the names of the nodes that pass a test.
pub(crate) async fn names(host: &dyn Host, test: impl Fn(&Node) -> bool) -> Result<Vec<NodeName>> {
    let name = |node: Node| test(&node).then(|| node.name_any().parse().ok()).flatten();
    super::list(super::all(host).await?, ListParams::default(), name).await
}

/// Returns the machine of each node.
pub(crate) async fn machines(host: &dyn Host) -> Result<Vec<NodeMachine>> {
    let machine = |node: Node| {
        let system = node.status.as_ref().and_then(|status| status.node_info.as_ref());
        Some(NodeMachine {
            node: node.name_any(),
            is_unreachable: is_unreachable(&node),
            is_out_of_service: is_out_of_service(&node),
            uuid: system.map(|system| system.system_uuid.clone()).unwrap_or_default(),
        })
    };
    super::list(super::all(host).await?, ListParams::default(), machine).await
}

/// Lists all nodes as `kubectl get nodes -o wide` does, which transfers a fraction of their objects.
pub(crate) async fn list(host: &dyn Host) -> Result<Vec<NodeFacts>> {
    list_by_pages(host, || ()).await
}

/// Like [`list`], and reports each page.
pub(crate) async fn list_by_pages(
    host: &dyn Host,
    got_page: impl Fn() + Send,
) -> Result<Vec<NodeFacts>> {
    let client = host.client(&ApiServer::Own).await?;
    let (mut selection, mut nodes) = (ListParams::default().limit(PAGE), Vec::new());
    loop {
        let request = kube::core::Request::new("/api/v1/nodes").list(&selection);
        let mut request = request.map_err(kube::Error::BuildRequest)?;
        request.headers_mut().insert(ACCEPT, AS_TABLE);
        let table: Table = client.request(request).await?;
        let lacking = || HostError::Refused("the table of nodes lacks a column".to_owned());
        nodes.extend(table.nodes().ok_or_else(lacking)?);
        got_page();
        selection.continue_token = table.metadata.continue_.filter(|token| !token.is_empty());
        if selection.continue_token.is_none() {
            return Ok(nodes);
        }
    }
}

/// A page of a list as a table, which k8s-openapi has no type for.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Table {
    #[serde(default)]
    metadata: ListMeta,
    column_definitions: Vec<Column>,
    rows: Option<Vec<Row>>,
}

#[derive(Deserialize)]
struct Column {
    name: String,
}

#[derive(Deserialize)]
struct Row {
    cells: Vec<Value>,
    object: Option<kube::core::PartialObjectMeta<Node>>,
}

impl Table {
    fn nodes(&self) -> Option<Vec<NodeFacts>> {
        let node = |row: &Row| {
            let cell = |name: &str| {
                let column = self.column_definitions.iter().position(|it| it.name == name)?;
                row.cells.get(column)?.as_str()
            };
            let status: Vec<&str> = cell("Status")?.split(',').collect();
            let drained = row.object.as_ref()?.annotations().get(DRAINED).map(String::as_str);
            Some(NodeFacts {
                name: cell("Name")?.to_owned(),
                ready: status.contains(&"Ready"),
                kubelet_version: cell("Version")?.parse().ok(),
                address: cell("Internal-IP")?.parse().ok(),
                runtime: cell("Container-Runtime").map(str::to_owned),
                drained: drained == Some(FOR_CHANGE),
                handed_over: drained == Some(FOR_MAINTENANCE),
                unschedulable: status.contains(&"SchedulingDisabled"),
                released: row.object.as_ref()?.annotations().contains_key(RELEASED),
            })
        };
        self.rows.iter().flatten().map(node).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nodes_are_read_from_the_table_of_kubectl() {
        let columns = ["Name", "Status", "Age", "Version", "Internal-IP"];
        let columns = columns.map(|name| json!({"name": name}));
        let node = |status: &str| {
            let cells = ["cp-1", status, "3d", "v1.35.4", "10.0.0.11"];
            let rows = json!([{"cells": cells, "object": {"metadata": {}}}]);
            let table = Table::deserialize(json!({"columnDefinitions": columns, "rows": rows}));
            table.unwrap().nodes().unwrap().remove(0)
        };
        assert!(node("Ready").ready && node("Ready,SchedulingDisabled").ready);
        assert!(!node("NotReady").ready && !node("NotReady,SchedulingDisabled").ready);
        assert_eq!(node("Ready").kubelet_version, "v1.35.4".parse().ok());
        assert_eq!(node("Ready").address, "10.0.0.11".parse().ok());
        assert!(Table::deserialize(json!({"kind": "NodeList", "items": []})).is_err());
    }
}

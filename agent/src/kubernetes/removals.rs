//! The cluster's record of the nodes that were removed from it, which their machines read if they
//! ever run again.
//!
//! It lists removals, not members: an empty, restored or unreachable cluster must not make a member
//! believe that it was removed. Each has its time, so a node that joins again is not affected.

use std::time::Duration;

use futures_util::future::join_all;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use kube::api::Patch;
use quorate_proto::NodeName;
use serde_json::{Value, json};

use super::{by_quorate, namespaced};
use crate::host::{ApiMethod, ApiRequest, ApiServer, Host, Result, within};
use crate::kubeadm::paths::CA;

const PUBLIC: &str = "kube-public";
/// The name of the ConfigMap, and of its Role and RoleBinding. Its keys are the names of nodes, and
/// its values milliseconds since 1970. Another form gets another name.
pub(crate) const NAME: &str = "quorate-removed-nodes";
/// keepalived waits for the first answers when a machine boots.
const PATIENCE: Duration = Duration::from_secs(2);

/// What API servers say about a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Answer {
    Unknown,
    NeverRemoved,
    /// Milliseconds since 1970.
    RemovedAt(u64),
}

/// Returns when a node was last removed, from the API server of this node.
pub(crate) async fn removed_ms(host: &dyn Host, node: &NodeName) -> Result<Option<u64>> {
    let map = namespaced::<ConfigMap>(host, PUBLIC).await?.get_opt(NAME).await?;
    Ok(map.and_then(|map| map.data?.get(node.as_str())?.parse().ok()))
}

/// Records the removal of a node, and keeps those of others.
pub(crate) async fn record(host: &dyn Host, node: &NodeName, at_ms: u64) -> Result<()> {
    let maps = namespaced::<ConfigMap>(host, PUBLIC).await?;
    let mut data = maps.get_opt(NAME).await?.and_then(|map| map.data).unwrap_or_default();
    data.insert(node.to_string(), at_ms.to_string());
    let map =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": NAME}, "data": data});
    maps.patch(NAME, &by_quorate().force(), &Patch::Apply(map)).await?;
    Ok(())
}

/// Returns whether machines without credentials may read the record.
pub(crate) async fn is_public(host: &dyn Host) -> Result<bool> {
    let bindings = namespaced::<RoleBinding>(host, PUBLIC).await?;
    Ok(bindings.get_opt(NAME).await?.is_some())
}

/// Lets anybody read the record, as kubeadm does with cluster-info beside it.
pub(crate) async fn publish(host: &dyn Host) -> Result<()> {
    const GROUP: &str = "rbac.authorization.k8s.io";
    let (version, metadata) = (format!("{GROUP}/v1"), json!({"name": NAME}));
    let rule = json!({"apiGroups": [""], "resources": ["configmaps"], "resourceNames": [NAME], "verbs": ["get"]});
    let role =
        json!({"apiVersion": version, "kind": "Role", "metadata": metadata, "rules": [rule]});
    let binding = json!({
        "apiVersion": version, "kind": "RoleBinding", "metadata": metadata,
        "roleRef": {"apiGroup": GROUP, "kind": "Role", "name": NAME},
        "subjects": [{"apiGroup": GROUP, "kind": "User", "name": "system:anonymous"}],
    });
    let options = by_quorate().force();
    namespaced::<Role>(host, PUBLIC).await?.patch(NAME, &options, &Patch::Apply(role)).await?;
    let bindings = namespaced::<RoleBinding>(host, PUBLIC).await?;
    bindings.patch(NAME, &options, &Patch::Apply(binding)).await?;
    Ok(())
}

/// Asks all these servers, `HOST:PORT`, with the credentials that this node has. The latest removal
/// counts: control planes that were removed together may still serve their old data.
pub(crate) async fn ask(host: &dyn Host, servers: &[String], node: &NodeName) -> Answer {
    // A dedicated load balancer has no CA, so it trusts its backends as its health checks do.
    let has_ca = !matches!(host.read(CA).await, Ok(None));
    let ask_one = async |server: &String| {
        let path = format!("/api/v1/namespaces/{PUBLIC}/configmaps/{NAME}");
        let unverified = server.parse().ok().filter(|_| !has_ca).map(ApiServer::Controller);
        let at = unverified.unwrap_or_else(|| ApiServer::Endpoint(server.clone()));
        let request = ApiRequest { method: ApiMethod::Get, path, at };
        let answer = within(host, PATIENCE, host.api(&request)).await?.ok()?;
        let entry = answer.body.get("data").and_then(|data| data.get(node.as_str()));
        let at_ms = entry.and_then(Value::as_str).and_then(|it| it.parse().ok());
        [200, 404]
            .contains(&answer.status)
            .then(|| at_ms.map_or(Answer::NeverRemoved, Answer::RemovedAt))
    };
    let answers = join_all(servers.iter().map(ask_one)).await;
    answers.into_iter().flatten().max().unwrap_or(Answer::Unknown)
}

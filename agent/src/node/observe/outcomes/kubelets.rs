//! Whether the API server can call kubelets, as it does for `kubectl logs` and `kubectl exec`.

use std::time::Duration;

use futures_util::future::join_all;
use quorate_proto::diagnosis::{Cause, Malfunction};

use crate::host::{ApiMethod, ApiRequest, ApiServer, Host, HostError, Result, within};
use crate::kubernetes::events::quoted;
use crate::kubernetes::nodes;

/// Most kubelets that are called.
const SAMPLE: usize = 24;
/// The kernel reports an address that no machine has after 3 s.
const PATIENCE: Duration = Duration::from_secs(4);

pub(super) async fn unreachable(host: &dyn Host) -> Result<Vec<Malfunction>> {
    let mut ready = nodes::list(host).await?;
    // Virtual kubelets report no such runtime.
    ready.retain(|node| {
        node.ready && node.runtime.iter().any(|runtime| runtime.starts_with("containerd:"))
    });
    let step = ready.len().div_ceil(SAMPLE).max(1);
    let names = Vec::from_iter(ready.into_iter().step_by(step).map(|node| node.name));
    let mut calls = Vec::new();
    for name in &names {
        calls.push(within(host, PATIENCE, failure(host, name)));
    }
    let mut found = Vec::new();
    let mut late = None;
    for (name, answer) in names.iter().zip(join_all(calls).await) {
        match answer {
            Some(failure) => found.extend(failure?),
            // Its machine may only be busy.
            None => late = Some(name),
        }
    }
    match late.filter(|_| found.is_empty()) {
        Some(name) => Err(HostError::WaitTimeout(format!(
            "whether the kubelet of {name} serves logs: no answer in time"
        ))),
        None => Ok(found),
    }
}

async fn failure(host: &dyn Host, node: &str) -> Result<Option<Malfunction>> {
    let path = format!("/api/v1/nodes/{node}/proxy/healthz/ping");
    let answer = host.api(&ApiRequest { method: ApiMethod::Get, path, at: ApiServer::Own }).await?;
    // The Node was just deleted, or the API server sheds load.
    if [200, 404, 429].contains(&answer.status) {
        return Ok(None);
    }
    let why = answer.body.get("message").unwrap_or(&answer.body).as_str().unwrap_or_default();
    let message = format!("status {}: {}", answer.status, quoted(why.trim()));
    Ok(Some(Malfunction::new(Cause::LogsUnavailable, "", message).on(node)))
}

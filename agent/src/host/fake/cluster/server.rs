//! The fake API server: HTTP requests for the objects of the fake cluster. It has no watches.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{Request, Response, StatusCode};
use k8s_openapi::jiff::Timestamp;
use kube::client::Body;
use serde_json::{Value, json};

use super::{answer, api, kubeadm, objects, put, serving};
use crate::host::fake::{FakeHost, State};
use crate::host::{ApiAnswer, ApiMethod, ApiRequest, ApiServer, Result};
use crate::kubeadm::pki::first_certificate;

const TEAM_OBJECTS: [&str; 3] =
    ["/leases/quorate", "/configmaps/quorate-runs", "/secrets/quorate-applied"];

pub(in crate::host::fake) async fn serve(
    host: FakeHost,
    at: ApiServer,
    request: Request<Body>,
) -> Result<Response<Body>> {
    let (head, body) = request.into_parts();
    let body = serde_json::from_slice(&body.collect_bytes().await?).unwrap_or_default();
    let state = &mut *host.state();
    let is_table = head.headers.get("accept").is_some_and(|it| format!("{it:?}").contains("Table"));
    let method = match head.method.as_str() {
        "DELETE" => ApiMethod::Delete,
        _ if is_table => ApiMethod::Table,
        _ => ApiMethod::Get,
    };
    let escapes = [("%3D", "="), ("%2C", ","), ("%2F", "/"), ("%3A", ":")];
    let path = escapes.iter().fold(head.uri.to_string(), |path, (from, to)| path.replace(from, to));
    let mut answer = api(state, &ApiRequest { method, path: path.clone(), at })?;
    if ["POST", "PUT", "PATCH"].contains(&head.method.as_str())
        && [200, 404].contains(&answer.status)
    {
        let user = head.headers.get("impersonate-user").map(|user| user.as_bytes());
        let is_controller =
            user.is_some_and(|user| user.starts_with(b"system:serviceaccount:kube-system:"));
        let is_denied = path.contains("/pods?")
            && state.cluster.shared().behind_dead_webhook.contains("pods of people");
        answer = if is_denied && !is_controller {
            status(500, "failed calling webhook \"people.example.org\"")
        } else {
            write(state, head.method.as_str(), &path, body)?
        };
    }
    let text = answer.body.as_str().map_or_else(|| answer.body.to_string(), str::to_owned);
    let mut response = Response::new(Body::from(text.into_bytes()));
    *response.status_mut() = StatusCode::from_u16(answer.status).unwrap_or_default();
    if answer.status == 429 && !path.contains("/eviction") {
        response.headers_mut().insert("retry-after", 7.into());
    }
    Ok(response)
}

pub(super) fn status(code: u16, message: &str) -> ApiAnswer {
    answer(code, json!({"kind": "Status", "code": code, "message": message}))
}

pub(super) fn get(state: &State, path: &str) -> ApiAnswer {
    let (path, query) = path.split_once('?').unwrap_or((path, ""));
    let mut shared = state.cluster.shared();
    shared.requests += 1;
    shared.team_requests += usize::from(TEAM_OBJECTS.iter().any(|object| path.ends_with(object)));
    if shared.throttled > 0 {
        shared.throttled -= 1;
        return status(429, "too many requests");
    }
    if shared.objects.get(path).is_some_and(|it| it["kind"] == "Status") {
        return status(503, "the server is currently unable to handle the request");
    }
    if query.contains("watch=true") || (shared.pages_expire && query.contains("continue=")) {
        return status(410, "the version is too old");
    }
    let found = objects::get(&shared, path, query);
    found.map_or_else(
        || status(404, "not found"),
        |it| answer(200, objects::reported(state, path, it)),
    )
}

fn write(state: &mut State, method: &str, path: &str, mut body: Value) -> Result<ApiAnswer> {
    let (path, query) = path.split_once('?').unwrap_or((path, ""));
    if let Some(pod) = path.strip_suffix("/eviction") {
        return evict(state, pod);
    }
    let cluster = state.cluster.clone();
    if path.split('/').any(|resource| cluster.shared().behind_dead_webhook.contains(resource)) {
        return Ok(status(500, "failed calling webhook \"policy.example.org\""));
    }
    let mut key = path.trim_end_matches("/approval").trim_end_matches("/status").to_owned();
    if method == "POST" {
        let name = body
            .pointer("/metadata/name")
            .and_then(Value::as_str)
            .unwrap_or("generated")
            .to_owned();
        key = format!("{path}/{name}");
        objects::merge(&mut body, &json!({"metadata": {"name": name}}));
        if path.ends_with("/certificatesigningrequests") {
            let signed = STANDARD.encode(first_certificate(&kubeadm::kubelet_pem(state)));
            objects::merge(&mut body, &json!({"status": {"certificate": signed}}));
        }
    } else if method == "PATCH" {
        let found = cluster.shared().objects.get(&key).cloned();
        let Some(mut object) = found.or_else(|| query.contains("force=true").then(|| json!({})))
        else {
            return Ok(status(404, "not found"));
        };
        objects::merge(&mut object, &body);
        if query.contains("fieldValidation") && object.pointer("/metadata/managedFields").is_none()
        {
            objects::merge(
                &mut object,
                &json!({"metadata": {"managedFields": [{"manager": "quorate"}]}}),
            );
        }
        body = object;
        write_stale_secret(state, &key, &mut body)?;
    }
    if !query.contains("dryRun") {
        put(state, &key, body.clone())?;
    }
    if path.ends_with("/approval") {
        serving::sign(state, &body);
    }
    Ok(answer(200, body))
}

/// A pod with a grace period only gets the time of its end. A test has to remove it.
fn evict(state: &mut State, path: &str) -> Result<ApiAnswer> {
    let cluster = state.cluster.clone();
    let mut shared = cluster.shared();
    if shared.behind_dead_webhook.contains("eviction") {
        return Ok(status(500, "failed calling webhook: context deadline exceeded"));
    }
    if objects::has_full_budget(&shared) {
        return Ok(status(
            429,
            "Cannot evict pod as it would violate the pod's disruption budget.",
        ));
    }
    let pod = shared.objects.get_mut(path);
    let grace_s =
        pod.as_ref().and_then(|it| it.pointer("/spec/terminationGracePeriodSeconds")?.as_u64());
    let Some((pod, grace_s)) = pod.zip(grace_s) else {
        drop(shared);
        return delete(state, path);
    };
    let end_ms = i64::try_from(state.machine.clock_ms + 1_000 * grace_s).unwrap_or_default();
    let end = Timestamp::from_millisecond(end_ms).unwrap_or_default().to_string();
    objects::merge(pod, &json!({"metadata": {"deletionTimestamp": end}}));
    for (_, budget) in shared.objects.range_mut("/apis/policy/".to_owned()..) {
        if let Some(allowed) = budget.pointer_mut("/status/disruptionsAllowed") {
            *allowed = allowed.as_u64().unwrap_or_default().saturating_sub(1).into();
        }
    }
    Ok(status(200, "evicted"))
}

/// Stores a Secret with the current key. Its former revision stays until a compaction.
fn write_stale_secret(state: &mut State, path: &str, secret: &mut Value) -> Result<()> {
    let Some(bytes) = state.cluster.shared().stale_secrets.get(path).copied() else {
        return Ok(());
    };
    state.change(format!("encrypting {path}"))?;
    let mut shared = state.cluster.shared();
    objects::merge(secret, &json!({"metadata": {"resourceVersion": "2"}}));
    shared.stale_secrets.remove(path);
    shared.rewrites += 1;
    let database = &mut shared.database;
    database.history_bytes += bytes;
    database.free_bytes = database.free_bytes.saturating_sub(bytes);
    // The next compaction copies as much as it frees.
    let copied = database.history_bytes.saturating_sub(database.free_bytes);
    database.alarm |= (1..database.bytes() + copied).contains(&database.quota_bytes);
    Ok(())
}

pub(super) fn delete(state: &mut State, path: &str) -> Result<ApiAnswer> {
    let path = path.split('?').next().unwrap_or_default();
    let cluster = state.cluster.clone();
    if !cluster.shared().objects.contains_key(path) {
        return Ok(status(404, "not found"));
    }
    state.change(format!("deleting {path}"))?;
    let mut pod = cluster.shared().objects.remove(path).unwrap_or_default();
    // The controller of a pod creates its successor.
    let successor = if path.contains("/pods/coredns-") {
        json!({"metadata": {"name": null}, "spec": {"nodeName": "worker-1"}})
    } else if pod.pointer("/status/startTime").is_some() {
        let metadata = json!({"name": null, "labels": {"pod-template-generation": null}});
        json!({"metadata": metadata, "status": {"startTime": "2026-12-31T12:00:00Z"}})
    } else {
        return Ok(status(200, "deleted"));
    };
    objects::merge(&mut pod, &successor);
    if !cluster.shared().behind_dead_webhook.contains("pods") {
        cluster.shared().objects.insert(format!("{path}-new"), pod);
    }
    Ok(status(200, "deleted"))
}

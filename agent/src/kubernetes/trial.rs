//! Asks the API server whether it would admit a pod of a controller.
//!
//! Policies and webhooks can decide by the requester, so the administrator's answer proves nothing.

use http::HeaderValue;
use k8s_openapi::api::core::v1::Pod;
use kube::Resource as _;
use kube::api::PostParams;
use kube::core::Request;

use super::workloads::Kind;

/// Sends a dry run of a pod's creation, as the controller that creates the pods of this kind of
/// workload.
pub(crate) async fn create(
    client: &kube::Client,
    kind: Kind,
    namespace: &str,
    pod: &Pod,
) -> kube::Result<()> {
    let dry_run = PostParams { dry_run: true, ..PostParams::default() };
    let body = serde_json::to_vec(pod).map_err(kube::Error::SerdeError)?;
    let request = Request::new(Pod::url_path(&(), Some(namespace))).create(&dry_run, body);
    let mut request = request.map_err(kube::Error::BuildRequest)?;
    // The API server adds the groups of a service account itself.
    let controller = match kind {
        Kind::DaemonSet => "system:serviceaccount:kube-system:daemon-set-controller",
        Kind::Deployment => "system:serviceaccount:kube-system:replicaset-controller",
    };
    request.headers_mut().insert("impersonate-user", HeaderValue::from_static(controller));
    client.request_text(request).await.map(drop)
}

//! The files with which a control plane reaches an etcd that quorate does not manage.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::Drift;
use quorate_proto::goal::{KubeNode, UnmanagedEtcd};
use serde_json::{Value, json};

use crate::goal::Work;
use crate::host::{Command, Host, HostError, Result};
use crate::kubeadm::phase;

/// Returns the files that are missing.
pub(super) async fn missing(host: &dyn Host, node: &KubeNode) -> Result<Vec<Drift>> {
    let mut drifts = Vec::new();
    for path in node.cluster.custom.unmanaged_etcd.iter().flat_map(UnmanagedEtcd::files) {
        if host.sha256(path).await?.is_none() {
            drifts.push(Drift::new(path, "missing", "present"));
        }
    }
    Ok(drifts)
}

/// Returns why a node that cannot download the files does not reach etcd.
pub(super) async fn obstacle(host: &dyn Host, node: &KubeNode) -> Result<Option<String>> {
    let paths = Vec::from_iter(missing(host, node).await?.into_iter().map(|drift| drift.what));
    Ok((!paths.is_empty()).then(|| {
        format!(
            "{} lacks {} of spec.etcd.external: copy the files there, the key with mode 0600. \
             Control planes that join get them from this one",
            node.node,
            paths.join(", ")
        )
    }))
}

/// Downloads the shared certificates. kubeadm would replace a client certificate of the node's own
/// by that of another control plane.
pub(super) async fn download(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let files =
        Vec::from_iter(node.cluster.custom.unmanaged_etcd.iter().flat_map(UnmanagedEtcd::files));
    let is_complete = missing(host, node).await?.is_empty();
    let kept = |path: &str| format!("{path}.quorate-kept");
    for path in files.iter().filter(|_| is_complete) {
        // After an interruption, the copy is the only one of the node's own file.
        if host.sha256(&kept(path)).await?.is_none() {
            host.output_of(&Command::new("cp", &["--archive", "--", path, &kept(path)])).await?;
        }
    }
    let downloaded = phase::join(host, work, node, "control-plane-prepare download-certs").await;
    for path in files {
        if host.sha256(&kept(path)).await?.is_some() {
            host.output_of(&Command::new("mv", &["--", &kept(path), path])).await?;
        }
    }
    downloaded
}

/// Refuses a new cluster on an etcd with the objects of another one. An etcd without its gateway
/// for JSON cannot tell.
pub(super) async fn refuse_used(host: &dyn Host, node: &KubeNode) -> Result<()> {
    let Some(etcd) = &node.cluster.custom.unmanaged_etcd else { return Ok(()) };
    let prefix = node.cluster.extra_args.api_server.get("etcd-prefix").unwrap_or("/registry");
    let key = format!("/{}/namespaces/kube-system", prefix.trim_matches('/'));
    let request = json!({"key": STANDARD.encode(&key), "count_only": true}).to_string();
    let [ca, certificate, client_key] = etcd.files();
    let mut unanswered = Vec::new();
    for endpoint in &etcd.endpoints {
        let url = format!("{endpoint}/v3/kv/range");
        let tls = ["--cacert", ca, "--cert", certificate, "--key", client_key];
        let options =
            ["--silent", "--globoff", "--max-time", "5", "--data", &request, "--url", &url];
        let answer = host.run(&Command::new("curl", &[&tls[..], &options].concat())).await?;
        if answer.status != 0 {
            unanswered.push(format!("{endpoint} (curl ended with status {})", answer.status));
            continue;
        }
        let answer: Value = serde_json::from_str(&answer.stdout).unwrap_or_default();
        // Without a quorum, etcd answers with an error of gRPC, whose code 5 means "not found".
        if answer.get("code").is_some_and(|code| code != 5) {
            let why = answer.get("message").and_then(Value::as_str).unwrap_or_default();
            unanswered.push(format!("{endpoint} ({why})"));
        }
        if answer.get("count").is_some_and(|count| count != "0") {
            return Err(HostError::Refused(format!(
                "etcd at {endpoint} has {key} of another cluster: delete the keys below {prefix} \
                 if you do not need them, or set another etcd-prefix in \
                 spec.kubeadm.extraArgs.apiServer"
            )));
        }
    }
    if unanswered.len() < etcd.endpoints.len() {
        return Ok(());
    }
    Err(HostError::NotYet(format!(
        "it is unknown whether etcd has the objects of another cluster, because no endpoint \
         answers: {}",
        unanswered.join(", ")
    )))
}

#[cfg(test)]
mod tests {
    use quorate_proto::goal::Entry;

    use super::*;
    use crate::host::fake::FakeHost;
    use crate::kubeadm::sample;

    #[tokio::test]
    async fn etcd_that_does_not_answer_is_not_empty() {
        let mut node = sample::node(Entry::Init);
        node.cluster.custom.unmanaged_etcd = Some(sample::unmanaged_etcd());
        let error = refuse_used(&FakeHost::with_packages(&["curl"]), &node).await.unwrap_err();
        assert!(matches!(error, HostError::NotYet(why) if why.contains("curl ended with status")));
    }
}

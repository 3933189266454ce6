//! Ends a wait early whose cause is certain and does not heal: a crash loop with a known line in
//! its log, an image that does not exist, an expired certificate. A slow start shows none of these.

use std::sync::atomic::{AtomicU64, Ordering};

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{ListParams, LogParams};
use kube::core::Selector;
use quorate_proto::diagnosis::Cause;
use quorate_proto::{Finding, NodeName};

use super::kubeadm::{crashes, pods};
use crate::host::{Command, Host, Result};
use crate::kubeadm::{PKI, etcd_folder, journal, manifest, pki};
use crate::kubernetes::workloads::Id;
use crate::kubernetes::{full_name, namespaced};

/// Most waits end earlier, and cost no look at logs.
const FIRST_LOOK_MS: u64 = 8_000;
const PAUSE_MS: u64 = 4_000;
/// The kubelet may start the pod of a former manifest once more.
const FORMER_POD_MS: u64 = 3_000;
/// Causes in the manifest or the data of a static pod. An old crash shows them as well as a new
/// one, which the kubelet may delay for five minutes.
const LASTING: [Cause; 4] =
    [Cause::UnknownFlag, Cause::UnknownFeatureGate, Cause::EtcdDamaged, Cause::MemberRemoved];
/// The certificates without which a component has no clients.
const CERTIFICATES: [(&str, &str); 3] = [
    ("kube-apiserver", "apiserver.crt"),
    ("kube-apiserver", "apiserver-etcd-client.crt"),
    ("etcd", "etcd/server.crt"),
];
/// Most pods of a workload that are examined.
const PODS: u32 = 50;
/// Most characters of a quoted line.
const LINE: usize = 300;

/// Looks for such causes during one wait.
pub(super) struct Watch<'a> {
    host: &'a dyn Host,
    began_ms: u64,
    next_ms: AtomicU64,
}

impl<'a> Watch<'a> {
    pub(super) fn begin(host: &'a dyn Host) -> Self {
        let began_ms = host.uptime_ms();
        Self { host, began_ms, next_ms: (began_ms + FIRST_LOOK_MS).into() }
    }

    /// Returns the result of a check, or a refusal if one of these static pods cannot work.
    pub(super) async fn static_pods(
        &self,
        found: Result<Finding>,
        node: &NodeName,
        components: &[&str],
    ) -> Result<Finding> {
        if !self.is_due(&found) {
            return found;
        }
        for component in components {
            // A failed look is no cause.
            if let Ok(Some(why)) = Box::pin(self.of_static_pod(node, component)).await {
                return Ok(Finding::Refused { why });
            }
        }
        found
    }

    /// Returns the result of a check, or a refusal if a pod of these workloads cannot work.
    pub(super) async fn workloads(&self, found: Result<Finding>, ids: &[Id]) -> Result<Finding> {
        if !self.is_due(&found) {
            return found;
        }
        for id in ids {
            if let Ok(Some(why)) = Box::pin(self.of_workload(id)).await {
                return Ok(Finding::Refused { why });
            }
        }
        found
    }

    fn is_due(&self, found: &Result<Finding>) -> bool {
        let now_ms = self.host.uptime_ms();
        let is_open = !matches!(found, Ok(Finding::Satisfied | Finding::Refused { .. }));
        let is_due = is_open && now_ms >= self.next_ms.load(Ordering::Relaxed);
        if is_due {
            self.next_ms.store(now_ms + PAUSE_MS, Ordering::Relaxed);
        }
        is_due
    }

    async fn of_static_pod(&self, node: &NodeName, component: &str) -> Result<Option<String>> {
        let host = self.host;
        let Some(pod) = manifest::read(host, component).await? else { return Ok(None) };
        for (_, file) in CERTIFICATES.iter().filter(|(of, _)| *of == component) {
            let path = format!("{}/{file}", PKI.trim_end_matches('/'));
            let expires_s = host.read(&path).await?.and_then(|pem| pki::expires_s(&pem));
            if expires_s.is_some() && expires_s < Some(host.clock_s().await) {
                return Ok(Some(format!("{path} has expired: run `quorate certs renew`")));
            }
        }
        if !pods::processes(host, component, &pod.args).await?.is_empty() {
            return Ok(None);
        }
        let mut changed_ms = host.written_ms(&manifest::path(component)).await?;
        let Some((log, written_ms)) = crashes::newest_log(host, node, component).await? else {
            return Ok(missing_image(host, &pod.image).await);
        };
        changed_ms += if changed_ms > 0 { FORMER_POD_MS } else { 0 };
        if component == "etcd" {
            let database = format!("{}/snap/db", etcd_folder::member(host).await?);
            changed_ms = changed_ms.max(host.written_ms(&database).await?);
        }
        if written_ms == 0 || written_ms < changed_ms {
            return Ok(missing_image(host, &pod.image).await);
        }
        let end = host.run(&Command::new("tail", &["--bytes=65536", "--", &log])).await?.stdout;
        let is_current = |cause: &Cause| LASTING.contains(cause) || written_ms > self.began_ms;
        let found = fatal_line(end.lines().map(crashes::message)).filter(|it| is_current(&it.0));
        Ok(found.map(|(cause, line)| crash(component, cause, line)))
    }

    async fn of_workload(&self, id: &Id) -> Result<Option<String>> {
        let Some(workload) = id.get(self.host).await? else { return Ok(None) };
        let Ok(selector) = Selector::try_from(workload.selector) else { return Ok(None) };
        let api = namespaced::<Pod>(self.host, &id.namespace).await?;
        let pods = api.list(&ListParams::default().labels_from(&selector).limit(PODS)).await?;
        let wanted = workload.template.spec.iter().flat_map(|it| &it.containers);
        let wanted = Vec::from_iter(wanted.filter_map(|it| it.image.as_ref()));
        for pod in pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none()) {
            let statuses = pod.status.iter().flat_map(|it| it.container_statuses.iter().flatten());
            // The pods of a former template are about to be replaced.
            for status in statuses.filter(|it| wanted.contains(&&it.image)) {
                let Some(waiting) = status.state.as_ref().and_then(|it| it.waiting.as_ref()) else {
                    continue;
                };
                let [reason, message] =
                    [&waiting.reason, &waiting.message].map(|it| it.as_deref().unwrap_or_default());
                if lacks_image(&format!("{reason}: {message}")) {
                    return Ok(Some(no_image(&status.image, message)));
                }
                let ended = status
                    .last_state
                    .as_ref()
                    .and_then(|it| it.terminated.as_ref()?.finished_at.as_ref());
                let waited_s = i64::try_from((self.host.uptime_ms() - self.began_ms) / 1_000)
                    .unwrap_or_default();
                // An earlier crash may be of a ConfigMap that has been corrected since.
                let since_s = self.host.clock_s().await - waited_s;
                if reason == "CrashLoopBackOff"
                    && ended.is_some_and(|at| at.0.as_second() > since_s)
                {
                    let container = Some(status.name.clone());
                    let last =
                        LogParams { container, tail_lines: Some(20), ..LogParams::default() };
                    let log = api.logs(&pod.name_any(), &last).await?;
                    if let Some((cause, line)) = fatal_line(log.lines()) {
                        return Ok(Some(crash(&format!("pod {}", full_name(pod)), cause, line)));
                    }
                }
            }
        }
        Ok(None)
    }
}

/// Returns the last line with a cause that ends a component at each start. A port may only be in
/// use by the predecessor.
fn fatal_line<'a>(lines: impl DoubleEndedIterator<Item = &'a str>) -> Option<(Cause, &'a str)> {
    let is_certain = |cause: &Cause| cause.is_fatal() && *cause != Cause::PortInUse;
    lines.rev().find_map(|line| Some((Cause::in_log(line).filter(is_certain)?, line)))
}

fn crash(subject: &str, cause: Cause, line: &str) -> String {
    let why = cause.row().text.replace("{}", "it");
    format!("{subject} exits at each start, because {why}; its log has: {line:.LINE$}")
}

async fn missing_image(host: &dyn Host, image: &str) -> Option<String> {
    let errors = journal::journal(host, "kubelet").await;
    let line = errors.iter().find(|line| line.contains(image) && lacks_image(line))?;
    Some(no_image(image, line))
}

/// Returns whether a message of the kubelet says that no later pull can succeed. A registry that is
/// unreachable may return.
fn lacks_image(message: &str) -> bool {
    let is_pull = ["ErrImagePull", "ImagePullBackOff"].iter().any(|it| message.contains(it));
    ["InvalidImageName", "ErrImageNeverPull"].iter().any(|it| message.contains(it))
        || (is_pull && message.contains(": not found"))
}

fn no_image(image: &str, message: &str) -> String {
    format!(
        "the image {image} does not exist ({message:.LINE$}): correct its name, or add it to the \
         registry or to spec.images"
    )
}

#[cfg(test)]
mod tests {
    use quorate_proto::Drift;

    use super::*;
    use crate::host::fake::FakeHost;

    const MANIFEST: &str = "spec: {containers: [{image: a.test/kube-apiserver:v1}]}";
    const LOG: &str = "/var/log/pods/kube-system_kube-apiserver-cp-1_1a/kube-apiserver/3.log";
    const UNKNOWN_FLAG: &str = "2026-11-30T20:00:00Z stderr F Error: unknown flag: --x\n";

    /// Returns the refusal of a wait for an API server whose manifest is of second 100, and which
    /// has ended with this line.
    async fn refusal(line: &str, written_s: u64, waited_ms: u64) -> Option<String> {
        let (host, path) = (FakeHost::bare(), manifest::path("kube-apiserver"));
        {
            let mut state = host.state();
            state.put(&path, MANIFEST);
            state.put(LOG, line);
            state.started.insert("kube-apiserver".to_owned(), (MANIFEST.into(), u64::MAX));
            state.written_ms.extend([(path, 100_000), (LOG.to_owned(), written_s * 1_000)]);
            state.uptime_ms = 200_000;
        }
        let watch = Watch::begin(&host);
        host.state().uptime_ms += waited_ms;
        let waiting = Finding::Drifted(vec![Drift::new("API server", "not ready", "ready")]);
        let node = "cp-1".try_into().unwrap();
        let found = watch.static_pods(Ok(waiting), &node, &["kube-apiserver"]).await.unwrap();
        found.refusals().next().map(str::to_owned)
    }

    #[tokio::test]
    async fn known_crash_ends_the_wait_with_its_line() {
        let why = refusal(UNKNOWN_FLAG, 150, FIRST_LOOK_MS).await.unwrap();
        assert!(why.ends_with("unknown flag: --x"), "{why}");
    }

    #[tokio::test]
    async fn etcd_of_an_application_does_not_hide_the_crash_of_the_member() {
        let pod = "spec: {containers: [{image: a.test/etcd:3, command: [etcd, --name=cp-1]}]}";
        let log = "/var/log/pods/kube-system_etcd-cp-1_1a/etcd/3.log";
        let host = FakeHost::bare();
        {
            let mut state = host.state();
            state.put(&manifest::path("etcd"), pod);
            state.put(log, UNKNOWN_FLAG);
            state.started.insert("etcd".to_owned(), (pod.into(), u64::MAX));
            state.written_ms.extend([(manifest::path("etcd"), 100_000), (log.to_owned(), 150_000)]);
            state.in_pods.push(("etcd".to_owned(), vec!["--name=shop-0".to_owned()]));
        }
        let node = "cp-1".try_into().unwrap();
        let why = Watch::begin(&host).of_static_pod(&node, "etcd").await.unwrap().unwrap();
        assert!(why.ends_with("unknown flag: --x"), "{why}");
    }

    #[tokio::test]
    async fn start_that_may_succeed_gets_its_time() {
        assert_eq!(refusal(UNKNOWN_FLAG, 150, 0).await, None, "just begun");
        assert_eq!(refusal(UNKNOWN_FLAG, 90, 60_000).await, None, "of the previous manifest");
        for line in ["dial tcp 127.0.0.1:2379: connection refused", "bind: address already in use"]
        {
            assert_eq!(refusal(line, 210, 60_000).await, None, "{line}");
        }
    }

    #[test]
    fn unreachable_registry_is_no_missing_image() {
        assert!(lacks_image("ErrImagePull: a.test/b:1: not found"));
        assert!(!lacks_image("ErrImagePull: dial tcp 10.0.0.1:443: i/o timeout"));
    }
}

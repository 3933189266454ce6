//! Whether the cluster does its job, as far as its API shows. All requests are reads or dry runs.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, RuleWithOperations, ValidatingWebhookConfiguration,
    WebhookClientConfig,
};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Event, Pod};
use k8s_openapi::kube_aggregator::pkg::apis::apiregistration::v1::APIService;
use kube::ResourceExt as _;
use kube::api::{ListParams, PostParams};
use quorate_proto::Redactor;
use quorate_proto::diagnosis::{Cause, Malfunction};
use serde_json::json;

use crate::host::{Host, HostError, Result, within};
use crate::kubeadm::manifest;
use crate::kubernetes::{SYSTEM, all, full_name, list, namespaced, pods};

const READING: Duration = Duration::from_secs(5);
/// The coordinator waits 9 s for all evidence, and the API server 10 s for a webhook.
const ADMISSION: Duration = Duration::from_secs(7);
/// A leader renews its Lease every 2 s, and loses it after 15 s.
const LEADERLESS_S: i64 = 90;
/// The first sandboxes of a node fail until its network plugin has started.
const SANDBOX_S: i64 = 45;
/// Most pods whose events are read.
const SAMPLE: usize = 16;
/// Most characters of a message. Its end often says what to do.
const MESSAGE: usize = 1_000;
/// A pod's own settings that make its sandbox fail on a healthy node.
const OF_THE_POD: [&str; 7] =
    ["OOM", "memory limit", "init-p", "final child", "bandwidth", "sethostname", "sysctl"];

/// Returns the result of each check. One that hangs does not hide the others.
pub(super) async fn malfunctions(host: &dyn Host) -> Vec<Result<Vec<Malfunction>>> {
    let now_s = host.clock_s().await;
    let checks = [
        ("the admission of a pod", ADMISSION, admission(host).boxed()),
        ("the list of APIServices", READING, discovery(host).boxed()),
        ("the Leases of the controllers", READING, leaders(host, now_s).boxed()),
        ("the list of pending pods", READING, sandboxes(host, now_s).boxed()),
    ];
    let mut bounded = Vec::new();
    for (what, deadline, check) in checks {
        let late = move || {
            HostError::WaitTimeout(format!("{what} took more than {} s", deadline.as_secs()))
        };
        bounded.push(within(host, deadline, check).map(move |result| result.ok_or_else(late)?));
    }
    join_all(bounded).await
}

fn quoted(message: &str) -> String {
    Redactor::default().text(message).replace('\n', " ").chars().take(MESSAGE).collect()
}

/// Finds a webhook that keeps pods out because it cannot be called. One that rejects a pod works.
async fn admission(host: &dyn Host) -> Result<Vec<Malfunction>> {
    let webhooks = webhooks(host).await?;
    let dry_run = PostParams { dry_run: true, ..PostParams::default() };
    // Many webhooks leave kube-system out.
    for namespace in [SYSTEM, "default"].into_iter().filter(|_| !webhooks.is_empty()) {
        let (pods, pod) = (namespaced::<Pod>(host, namespace).await?, probe());
        let (why, failed): (String, Vec<&Webhook>) =
            match within(host, READING, pods.create(&dry_run, &pod)).await {
                Some(Err(kube::Error::Api(status))) => {
                    let failed =
                        webhooks.iter().filter(|webhook| webhook.has_failed(&status.message));
                    (quoted(&status.message), failed.collect())
                }
                Some(_) => continue,
                None => {
                    let why = format!(
                        "no answer within {} s; this or another webhook for pods hangs",
                        READING.as_secs()
                    );
                    (why, webhooks.iter().filter(|webhook| webhook.checks_pods).collect())
                }
            };
        let message = format!("a new pod in {namespace} gets: {why}");
        let down = |webhook: &Webhook| {
            Malfunction::new(Cause::WebhookDown, &webhook.configuration, message.clone())
        };
        let found = Vec::from_iter(failed.into_iter().map(down));
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Ok(Vec::new())
}

/// Returns a pod that passes the strictest level of Pod Security, which precedes validating webhooks.
fn probe() -> Pod {
    let security = json!({"runAsNonRoot": true, "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}});
    let container = json!({"name": "probe", "image": "probe", "securityContext": security});
    let pod = json!({"metadata": {"generateName": "quorate-probe-"}, "spec": {"containers": [container]}});
    serde_json::from_value(pod).unwrap_or_default()
}

/// A webhook whose failure rejects a request.
struct Webhook {
    name: String,
    /// As kubectl names it.
    configuration: String,
    /// The name of its Service in the API server's URL. Several configurations may have one name.
    host: Option<String>,
    checks_pods: bool,
}

impl Webhook {
    fn of(
        name: &str,
        configuration: String,
        client: &WebhookClientConfig,
        rules: Option<&[RuleWithOperations]>,
    ) -> Self {
        let host = client
            .service
            .as_ref()
            .map(|service| format!("//{}.{}.svc", service.name, service.namespace));
        let mut resources =
            rules.into_iter().flatten().flat_map(|rule| rule.resources.iter().flatten());
        let checks_pods =
            resources.any(|resource| ["pods", "*", "*/*"].contains(&resource.as_str()));
        Self { name: name.to_owned(), configuration, host, checks_pods }
    }

    fn has_failed(&self, message: &str) -> bool {
        message.contains(&format!("failed calling webhook {:?}", self.name))
            && self
                .host
                .as_ref()
                .is_none_or(|host| message.contains(host) || !message.contains("://"))
    }
}

async fn webhooks(host: &dyn Host) -> Result<Vec<Webhook>> {
    let mut found = Vec::new();
    for one in
        list::<ValidatingWebhookConfiguration, _>(all(host).await?, ListParams::default(), Some)
            .await?
    {
        found.extend(one.webhooks.iter().flatten().filter_map(|hook| {
            let configuration = format!("validatingwebhookconfiguration {}", one.name_any());
            (hook.failure_policy.as_deref() != Some("Ignore")).then(|| {
                Webhook::of(&hook.name, configuration, &hook.client_config, hook.rules.as_deref())
            })
        }));
    }
    for one in
        list::<MutatingWebhookConfiguration, _>(all(host).await?, ListParams::default(), Some)
            .await?
    {
        found.extend(one.webhooks.iter().flatten().filter_map(|hook| {
            let configuration = format!("mutatingwebhookconfiguration {}", one.name_any());
            (hook.failure_policy.as_deref() != Some("Ignore")).then(|| {
                Webhook::of(&hook.name, configuration, &hook.client_config, hook.rules.as_deref())
            })
        }));
    }
    Ok(found)
}

async fn discovery(host: &dyn Host) -> Result<Vec<Malfunction>> {
    let unavailable = |service: APIService| {
        let mut conditions = service.status.as_ref()?.conditions.iter().flatten();
        let failed = conditions
            .find(|condition| condition.type_ == "Available" && condition.status == "False")?;
        let message = quoted(failed.message.as_deref().unwrap_or_default());
        Some(Malfunction::new(Cause::ApiServiceDown, &service.name_any(), message))
    };
    list(all(host).await?, ListParams::default(), unavailable).await
}

async fn leaders(host: &dyn Host, now_s: i64) -> Result<Vec<Malfunction>> {
    let (leases, mut found) = (namespaced::<Lease>(host, SYSTEM).await?, Vec::new());
    for name in ["kube-controller-manager", "kube-scheduler"] {
        // The Lease of an earlier election stays.
        if host
            .text(&manifest::path(name))
            .await?
            .is_some_and(|text| text.contains("--leader-elect=false"))
        {
            continue;
        }
        let renewed = leases.get_opt(name).await?.and_then(|lease| lease.spec?.renew_time);
        if let Some(age_s) =
            renewed.map(|time| now_s - time.0.as_second()).filter(|age_s| *age_s > LEADERLESS_S)
        {
            let message = format!("the Lease {SYSTEM}/{name} was last renewed {age_s} s ago");
            found.push(Malfunction::new(Cause::ControllerIdle, name, message));
        }
    }
    Ok(found)
}

/// Finds the nodes on which an ordinary pod gets no sandbox. Its images and volumes play no part in that.
async fn sandboxes(host: &dyn Host, now_s: i64) -> Result<Vec<Malfunction>> {
    // From the API server's cache, so that etcd does not read all pods.
    let pending = ListParams::default().fields("status.phase=Pending").match_any();
    let waiting = |pod: Pod| {
        let node = pods::node(&pod).filter(|_| lacks_sandbox(&pod, now_s))?.to_owned();
        Some((node, pod.namespace()?, pod.uid()?, full_name(&pod)))
    };
    let mut waiting = list(all(host).await?, pending, waiting).await?;
    // Each node gets a turn before any gets a second one.
    let mut turns: BTreeMap<String, usize> = BTreeMap::new();
    waiting.sort_by_cached_key(|(node, ..)| {
        *turns.entry(node.clone()).and_modify(|turn| *turn += 1).or_default()
    });
    let mut found = BTreeMap::new();
    for (node, namespace, uid, name) in waiting.into_iter().take(SAMPLE) {
        let own = ListParams::default().fields(&format!("involvedObject.uid={uid}"));
        let events = list(namespaced::<Event>(host, &namespace).await?, own, Some).await?;
        if let Some(why) = sandbox_failure(&events) {
            let mut malfunction =
                Malfunction::new(Cause::PodsDoNotStart, "", format!("{name}: {}", quoted(why)));
            malfunction.node = Some(node.clone());
            found.entry(node).or_insert(malfunction);
        }
    }
    Ok(found.into_values().collect())
}

fn lacks_sandbox(pod: &Pod, now_s: i64) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let failed = conditions.find(|condition| {
        condition.type_ == "PodReadyToStartContainers" && condition.status == "False"
    });
    let since = failed.and_then(|condition| condition.last_transition_time.as_ref());
    let is_special = pod.spec.iter().any(|spec| spec.runtime_class_name.is_some())
        || pod.annotations().keys().any(|key| {
            key.ends_with("/networks") || key.contains("/ipAddrs") || key.ends_with("pools")
        });
    since.is_some_and(|since| now_s - since.0.as_second() >= SANDBOX_S)
        && !is_special
        && !pods::is_terminating(pod)
}

/// Returns the message of a pod's last event, if the node is to blame for it.
fn sandbox_failure(events: &[Event]) -> Option<&str> {
    // The kubelet and Multus log these at each attempt.
    let is_telling = |event: &&Event| {
        !matches!(
            event.reason.as_deref(),
            Some("SandboxChanged" | "AddedInterface" | "FailedKillPod")
        )
    };
    let last = events
        .iter()
        .filter(is_telling)
        .max_by_key(|event| event.last_timestamp.as_ref().map(|time| time.0))?;
    let message = last
        .message
        .as_deref()
        .filter(|_| last.reason.as_deref() == Some("FailedCreatePodSandBox"))?;
    (!OF_THE_POD.iter().any(|word| message.contains(word))).then_some(message)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn event(second: u8, reason: &str, message: &str) -> Event {
        let time = format!("1970-01-01T00:00:0{second}Z");
        let event = json!({"metadata": {}, "involvedObject": {}, "lastTimestamp": time, "reason": reason, "message": message});
        serde_json::from_value(event).unwrap()
    }

    #[test]
    fn only_a_current_failure_of_the_node_counts() {
        let failed = || event(2, "FailedCreatePodSandBox", "no IP addresses available");
        assert!(sandbox_failure(&[failed(), event(1, "Scheduled", "")]).is_some());
        assert!(sandbox_failure(&[failed(), event(3, "SandboxChanged", "")]).is_some());
        assert_eq!(sandbox_failure(&[failed(), event(3, "Pulling", "")]), None);
        assert_eq!(sandbox_failure(&[event(2, "FailedMount", "secret not found")]), None);
        assert_eq!(
            sandbox_failure(&[event(2, "FailedCreatePodSandBox", "init was OOM-killed")]),
            None
        );
    }
}

//! Whether the cluster does its job, as far as its API shows. All requests are reads or dry runs.

use std::collections::BTreeMap;

use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingWebhookConfiguration,
};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Container, Event, Pod, PodSpec};
use k8s_openapi::kube_aggregator::pkg::apis::apiregistration::v1::APIService;
use kube::ResourceExt as _;
use kube::api::{ListParams, ObjectMeta, PostParams};
use quorate_proto::Redactor;
use quorate_proto::diagnosis::{Cause, Malfunction};

use crate::host::{Host, Result};
use crate::kubernetes::{SYSTEM, all, full_name, list, namespaced, pods};

/// A leader renews its Lease every 2 s, and loses it after 15 s.
const LEADERLESS_S: i64 = 90;
/// The first sandboxes of a node fail until its network plugin has started.
const SANDBOX_S: i64 = 45;
/// Most pods whose events are read.
const SAMPLE: usize = 16;
/// Most characters of a message. Its end often says what to do.
const MESSAGE: usize = 1_000;
/// A pod's own settings that make its sandbox fail on a healthy node.
const OF_THE_POD: [&str; 4] = ["OOM", "memory limit", "sethostname", "sysctl"];

pub(super) async fn malfunctions(host: &dyn Host) -> Result<Vec<Malfunction>> {
    let now_s = host.clock_s().await;
    let (admission, discovery, leaders, sandboxes) = tokio::try_join!(
        Box::pin(admission(host)),
        Box::pin(discovery(host)),
        Box::pin(leaders(host, now_s)),
        Box::pin(sandboxes(host, now_s)),
    )?;
    Ok([admission, discovery, leaders, sandboxes].concat())
}

fn quoted(message: &str) -> String {
    Redactor::default().text(message).replace('\n', " ").chars().take(MESSAGE).collect()
}

/// Finds a webhook that keeps pods out because it cannot be called. One that rejects a pod works.
async fn admission(host: &dyn Host) -> Result<Vec<Malfunction>> {
    let webhooks = webhooks(host).await?;
    let container = Container {
        name: "probe".to_owned(),
        image: Some("probe".to_owned()),
        ..Container::default()
    };
    let pod = Pod {
        metadata: ObjectMeta {
            generate_name: Some("quorate-probe-".to_owned()),
            ..ObjectMeta::default()
        },
        spec: Some(PodSpec { containers: vec![container], ..PodSpec::default() }),
        status: None,
    };
    let dry_run = PostParams { dry_run: true, ..PostParams::default() };
    // Many webhooks leave kube-system out.
    for namespace in [SYSTEM, "default"].into_iter().filter(|_| !webhooks.is_empty()) {
        let created = namespaced::<Pod>(host, namespace).await?.create(&dry_run, &pod).await;
        let Err(kube::Error::Api(status)) = created else { continue };
        let is_named =
            |name: &&String| status.message.contains(&format!("failed calling webhook {name:?}"));
        if let Some(configuration) =
            webhooks.keys().find(is_named).and_then(|name| webhooks.get(name))
        {
            let message = format!("a new pod in {namespace} gets: {}", quoted(&status.message));
            return Ok(vec![Malfunction::new(Cause::WebhookDown, configuration, message)]);
        }
    }
    Ok(Vec::new())
}

/// Returns the configuration of each webhook whose failure rejects a request, as kubectl names it.
async fn webhooks(host: &dyn Host) -> Result<BTreeMap<String, String>> {
    let rejects = |policy: Option<&str>| policy != Some("Ignore");
    let mut found = BTreeMap::new();
    for one in
        list::<ValidatingWebhookConfiguration, _>(all(host).await?, ListParams::default(), Some)
            .await?
    {
        let names =
            one.webhooks.iter().flatten().filter(|hook| rejects(hook.failure_policy.as_deref()));
        found.extend(names.map(|hook| {
            (hook.name.clone(), format!("validatingwebhookconfiguration {}", one.name_any()))
        }));
    }
    for one in
        list::<MutatingWebhookConfiguration, _>(all(host).await?, ListParams::default(), Some)
            .await?
    {
        let names =
            one.webhooks.iter().flatten().filter(|hook| rejects(hook.failure_policy.as_deref()));
        found.extend(names.map(|hook| {
            (hook.name.clone(), format!("mutatingwebhookconfiguration {}", one.name_any()))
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
    let pending = ListParams::default().fields("status.phase=Pending").match_any().limit(0);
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
        || pod.annotations().keys().any(|key| key.contains("cni."));
    since.is_some_and(|since| now_s - since.0.as_second() >= SANDBOX_S)
        && !is_special
        && !pods::is_terminating(pod)
}

/// Returns the message of a pod's last event, if the node is to blame for it.
fn sandbox_failure(events: &[Event]) -> Option<&str> {
    let last =
        events.iter().max_by_key(|event| event.last_timestamp.as_ref().map(|time| time.0))?;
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
        assert_eq!(sandbox_failure(&[failed(), event(3, "Pulling", "")]), None);
        assert_eq!(sandbox_failure(&[event(2, "FailedMount", "secret not found")]), None);
        assert_eq!(
            sandbox_failure(&[event(2, "FailedCreatePodSandBox", "init was OOM-killed")]),
            None
        );
    }
}

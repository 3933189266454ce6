//! Whether the pods of the cluster get their sandboxes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Event, Pod};
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::diagnosis::{Cause, Malfunction, YoungMalfunction};

use crate::host::{Host, Result};
use crate::kubernetes::events::{self, quoted};
use crate::kubernetes::{all, full_name, list, pods};

/// The first sandboxes of a node fail until its network plugin has started.
const SANDBOX_S: u64 = 45;
/// Most pods whose events are read.
const SAMPLE: usize = 16;
/// A pod's own settings that make its sandbox fail on a healthy node.
const OF_THE_POD: [&str; 7] =
    ["OOM", "memory limit", "init-p", "final child", "bandwidth", "sethostname", "sysctl"];

/// Finds the nodes on which an ordinary pod gets no sandbox. Its images and volumes play no part in that.
pub(super) async fn failing(host: &dyn Host, now_s: i64) -> Result<Vec<YoungMalfunction>> {
    // From the API server's cache, so that etcd does not read all pods.
    let pending = ListParams::default().fields("status.phase=Pending").match_any();
    let waiting = |pod: Pod| {
        let age_s = without_sandbox_s(&pod, now_s)?;
        Some((pods::node(&pod)?.to_owned(), age_s, pod.namespace()?, pod.uid()?, full_name(&pod)))
    };
    let mut waiting = list(all(host).await?, pending, waiting).await?;
    waiting.sort_by_key(|(_, age_s, ..)| Reverse(*age_s));
    // Each node gets a turn before any gets a second one, and new pods displace no old one.
    let mut turns: BTreeMap<String, usize> = BTreeMap::new();
    waiting.sort_by_cached_key(|(node, age_s, ..)| {
        let turn = *turns.entry(node.clone()).and_modify(|turn| *turn += 1).or_default();
        (*age_s < SANDBOX_S, turn)
    });
    let mut found = BTreeMap::new();
    for (node, age_s, namespace, uid, name) in waiting.into_iter().take(SAMPLE) {
        let events = events::of(host, &namespace, &uid).await?;
        if let Some(why) = sandbox_failure(&events) {
            let malfunction =
                Malfunction::new(Cause::PodsDoNotStart, "", format!("{name}: {}", quoted(why)))
                    .on(&node);
            found
                .entry(node)
                .or_insert_with(|| YoungMalfunction::new(malfunction, age_s, SANDBOX_S));
        }
    }
    Ok(found.into_values().collect())
}

/// Returns how long an ordinary pod has had no sandbox.
fn without_sandbox_s(pod: &Pod, now_s: i64) -> Option<u64> {
    let failed = pods::unmet(pod, "PodReadyToStartContainers");
    let since = failed.and_then(|condition| condition.last_transition_time.as_ref());
    let is_special = pod.spec.iter().any(|spec| spec.runtime_class_name.is_some())
        || pod.annotations().keys().any(|key| {
            key.ends_with("/networks") || key.contains("/ipAddrs") || key.ends_with("pools")
        });
    let age_s = u64::try_from(now_s - since?.0.as_second()).ok()?;
    (!is_special && !pods::is_terminating(pod)).then_some(age_s)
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

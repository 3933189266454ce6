//! The settings with which CoreDNS has last started and served. They are recorded in the cluster,
//! because any control plane may be asked to put them back.

use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::ResourceExt as _;
use kube::api::LogParams;
use quorate_proto::stored;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::host::{Host, HostError, Result};
use crate::kubernetes::workloads::Id;
use crate::kubernetes::{SYSTEM, config_maps, namespaced, pods};

pub(super) const NAME: &str = "coredns";
const WORKING: &str = "quorate-coredns-working";
const KEY: &str = "settings.json";
/// A kubelet updates the volume within 90 s, and the plugin `reload` reads it within 45 s.
const RELOADED_S: i64 = 150;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) corefile: String,
    pub(super) image: String,
    pub(super) replicas: usize,
}

/// Returns the present settings, and when the Corefile last changed, in seconds since 1970.
pub(super) async fn present(host: &dyn Host) -> Result<Option<(Settings, i64)>> {
    let Some(dns) = Id::coredns().get(host).await? else { return Ok(None) };
    let Some(map) = config_maps::get(host, NAME).await? else { return Ok(None) };
    let containers = dns.template.spec.iter().flat_map(|spec| &spec.containers);
    let image =
        containers.filter(|container| container.name == NAME).find_map(|own| own.image.clone());
    let corefile = map.data.as_ref().and_then(|data| data.get("Corefile")).cloned();
    let settings = |(corefile, image)| Settings { corefile, image, replicas: dns.desired };
    Ok(corefile.zip(image).map(|found| (settings(found), changed_s(&map))))
}

fn changed_s(map: &ConfigMap) -> i64 {
    let owners = map.managed_fields().iter().filter(|owner| {
        owner
            .fields_v1
            .as_ref()
            .is_some_and(|fields| fields.0.pointer("/f:data/f:Corefile").is_some())
    });
    let times = owners.filter_map(|owner| owner.time.clone()).chain(map.creation_timestamp());
    times.map(|time| time.0.as_second()).max().unwrap_or_default()
}

pub(super) async fn recorded(host: &dyn Host) -> Result<Option<Settings>> {
    let json = config_maps::value(host, WORKING, KEY).await?;
    let read = json.map(|json| stored::read(&format!("ConfigMap {WORKING}"), json.as_bytes()));
    read.transpose().map_err(|error| HostError::of_format(&error))
}

pub(super) async fn write(host: &dyn Host, name: &str, settings: &Settings) -> Result<()> {
    config_maps::record(host, name, json!({KEY: stored::document(settings).to_string()})).await
}

/// Records each setting with which a pod serves.
pub(super) async fn record(host: &dyn Host) -> Result<()> {
    let Some((present, changed_s)) = present(host).await? else { return Ok(()) };
    let known = recorded(host).await?;
    if known.as_ref() == Some(&present) || present.replicas == 0 {
        return Ok(());
    }
    let mut serving = pods::live_dns(host).await?;
    let is_rejected = serving.iter().any(|pod| has_given_up(pod, changed_s));
    serving.retain(pods::is_serving);
    let has_image = |pod: &Pod| {
        let mut containers = pod.spec.iter().flat_map(|spec| &spec.containers);
        containers.any(|container| container.image.as_ref() == Some(&present.image))
    };
    let image = if serving.iter().any(has_image) {
        Some(present.image.clone())
    } else {
        known.as_ref().map(|known| known.image.clone())
    };
    let mut corefile = known.as_ref().map(|known| known.corefile.clone());
    if corefile.as_ref() != Some(&present.corefile)
        && !is_rejected
        && has_loaded(host, &serving, changed_s).await
    {
        corefile = Some(present.corefile);
    }
    let Some((corefile, image)) = corefile.zip(image) else { return Ok(()) };
    let working = Settings { corefile, image, replicas: present.replicas };
    if known.as_ref() == Some(&working) { Ok(()) } else { write(host, WORKING, &working).await }
}

/// Returns whether CoreDNS has ended itself in a pod since a time. One that forwards to itself can be
/// ready for a moment after each start, and stays so in the API if its kubelet stops just then.
fn has_given_up(pod: &Pod, since_s: i64) -> bool {
    let states = pods::containers(pod).flat_map(|own| own.state.iter().chain(&own.last_state));
    let mut ends = states.filter_map(|state| state.terminated.as_ref());
    // A reboot or a lack of memory gives another code.
    ends.any(|end| {
        end.exit_code == 1 && end.finished_at.as_ref().is_none_or(|at| at.0.as_second() >= since_s)
    })
}

/// Returns whether one of these pods has loaded the Corefile of a time. A pod that rejects a new
/// Corefile stays ready with the previous one.
async fn has_loaded(host: &dyn Host, serving: &[Pod], changed_s: i64) -> bool {
    let started_s = |pod: &Pod| Some(pod.status.as_ref()?.start_time.as_ref()?.0.as_second());
    if serving.iter().any(|pod| started_s(pod) >= Some(changed_s)) {
        return true;
    }
    let age_s = host.clock_s().await - changed_s;
    let Some(pod) = serving.first().filter(|_| age_s > RELOADED_S) else { return false };
    let since = LogParams { since_seconds: Some(age_s), ..LogParams::default() };
    let log = log(host, pod, since).await;
    let is_about_reload = |line: &&str| {
        ["Reloading complete", "Restart failed", "reload failed", "Corefile parse failed"]
            .iter()
            .any(|text| line.contains(text))
    };
    // Until its volume is updated, a pod still rejects the previous Corefile.
    log.lines().rfind(is_about_reload).is_some_and(|line| !line.contains("failed"))
}

/// Returns the start of a part of a pod's log; empty if it cannot be read.
pub(super) async fn log(host: &dyn Host, pod: &Pod, part: LogParams) -> String {
    let Ok(all) = namespaced::<Pod>(host, SYSTEM).await else { return String::new() };
    let part = LogParams { container: Some(NAME.to_owned()), limit_bytes: Some(256 << 10), ..part };
    all.logs(&pod.name_any(), &part).await.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_pod_that_has_crashed_proves_nothing() {
        let pod = |code: i32| {
            let end = json!({"exitCode": code, "finishedAt": "1970-01-01T00:01:40Z"});
            let own = json!({
                "name": NAME, "image": "", "imageID": "", "ready": true, "restartCount": 1,
                "state": {"running": {}}, "lastState": {"terminated": end},
            });
            serde_json::from_value::<Pod>(json!({"status": {"containerStatuses": [own]}})).unwrap()
        };
        assert!(has_given_up(&pod(1), 100));
        assert!(!has_given_up(&pod(1), 101), "that was another Corefile");
        assert!(!has_given_up(&pod(255), 100));
    }

    #[test]
    fn first_format_is_read() {
        let json = include_bytes!("../../../../tests/compat/working-1/settings.json");
        assert_eq!(stored::read::<Settings>(KEY, json).unwrap().replicas, 2);
    }
}

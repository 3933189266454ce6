//! Finds the clients of removed APIs in the audit log of the node's API server.

use std::collections::BTreeMap;

use futures_util::TryStreamExt as _;
use quorate_proto::Version;
use quorate_proto::inquiry::Item;
use serde_json::Value;

use crate::host::{Command, Host, Result};
use crate::kubeadm::manifest::{self, StaticPod};

/// The annotation of requests for an API whose removal is planned.
const REMOVED: &str = "k8s.io/removed-release";
const MOST_CLIENTS: usize = 200;

/// The time of the last request by API, user, program and address.
type Clients = BTreeMap<[String; 4], String>;

pub(super) async fn of_removed_apis(host: &dyn Host, version: Version) -> Result<Vec<Item>> {
    let text = host.read(&manifest::path("kube-apiserver")).await?.unwrap_or_default();
    let pod = StaticPod::parse(&text).unwrap_or_default();
    let path = pod.arg("audit-log-path").map(|it| manifest::on_host(&manifest::yaml(&text), it));
    let Some((directory, name)) = path.as_deref().and_then(|it| it.rsplit_once('/')) else {
        return Ok(vec![Item::NoAuditLog]);
    };
    // Rotated logs have a time before the ending.
    let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
    let logs = host.list(directory).await?.into_iter().filter(|it| it.starts_with(stem));
    let logs = Vec::from_iter(logs.map(|name| format!("{directory}/{name}")));
    if logs.is_empty() {
        return Ok(vec![Item::NoAuditLog]);
    }
    // Status 1 means that no line matches.
    let script = "nice grep --no-filename --fixed-strings -- \"$@\"; [ $? -le 1 ]";
    let mut command = Command::new("sh", &["-c", script, "grep", REMOVED]);
    command.args.extend(logs);
    let (mut parts, mut rest, mut clients) =
        (host.stream(&command).await?, Vec::new(), Clients::new());
    while let Some(part) = parts.try_next().await? {
        rest.extend(part);
        let whole = rest.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let lines = Vec::from_iter(rest.drain(..whole));
        lines.split(|byte| *byte == b'\n').for_each(|line| note(&mut clients, line, version));
    }
    let items = clients.into_iter();
    let items = items.map(|([api, user, agent, address], last)| Item::Client {
        api,
        user,
        agent,
        address,
        last,
    });
    Ok(items.collect())
}

fn note(clients: &mut Clients, line: &[u8], version: Version) {
    let event: Value = serde_json::from_slice(line).unwrap_or_default();
    let text =
        |path: &str| format!("{:.100}", event.pointer(path).and_then(Value::as_str).unwrap_or(""));
    let release = text(&format!("/annotations/{}", REMOVED.replace('/', "~1")));
    if !format!("{release}.0").parse::<Version>().is_ok_and(|removed| removed <= version) {
        return;
    }
    let api = ["resource", "apiVersion", "apiGroup"].map(|it| text(&format!("/objectRef/{it}")));
    let client = [api.join("."), text("/user/username"), text("/userAgent"), text("/sourceIPs/0")];
    if clients.len() < MOST_CLIENTS || clients.contains_key(&client) {
        let last = clients.entry(client).or_default();
        *last = text("/requestReceivedTimestamp").max(std::mem::take(last));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_clients_of_apis_that_the_version_lacks_count() {
        let mut clients = Clients::new();
        for (release, time) in [("1.25", "2026-02"), ("1.25", "2026-01"), ("1.40", "2026-03")] {
            let event = json!({
                "annotations": {REMOVED: release}, "requestReceivedTimestamp": time,
                "objectRef": {"resource": "cronjobs", "apiVersion": "v1beta1", "apiGroup": "batch"},
                "user": {"username": "ci"}, "userAgent": "helm", "sourceIPs": ["10.0.0.9"],
            });
            note(&mut clients, event.to_string().as_bytes(), "v1.34.3".parse().unwrap());
        }
        let client = ["cronjobs.v1beta1.batch", "ci", "helm", "10.0.0.9"].map(str::to_owned);
        assert_eq!(clients, [(client, "2026-02".to_owned())].into());
    }
}

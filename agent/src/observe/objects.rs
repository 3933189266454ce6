//! Reads nodes, pods and budgets from the node's API server, and keeps what a diagnosis needs.

use std::collections::BTreeMap;

use quorate_proto::Redactor;
use quorate_proto::diagnosis::{Budget, NodeObject, Objects, PodObject, Resources};
use serde_json::Value;

use crate::goal::read::{self, text};
use crate::host::{Host, Result};

/// Objects of one request. As JSON values they take some 20 MiB.
const PAGE: usize = 200;
/// No further page is requested after this time.
const READING_MS: u64 = 2_500;
const DNS_PODS: &str = "/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-dns&";
/// Most characters of a message.
const MESSAGE: usize = 400;

/// Returns the objects of the cluster.
///
/// # Errors
/// If the API server of the node does not answer.
pub(crate) async fn objects(host: &dyn Host) -> Result<Objects> {
    let until_ms = host.uptime_ms() + READING_MS;
    let mut it = Objects::default();
    let mut complete = pages(host, DNS_PODS, until_ms, &mut |dns| it.pods.extend(pod(dns))).await?;
    complete &=
        pages(host, "/api/v1/nodes?", until_ms, &mut |one| it.nodes.push(node(one))).await?;
    let budgets = "/apis/policy/v1/poddisruptionbudgets?";
    complete &= pages(host, budgets, until_ms, &mut |one| it.budgets.push(budget(one))).await?;
    let mut other = |one: &Value| it.pods.extend(pod(one).filter(|pod| !pod.is_dns));
    complete &= pages(host, "/api/v1/pods?", until_ms, &mut other).await?;
    Ok(Objects { is_complete: complete, ..it })
}

/// Passes on the objects of a list, and returns whether these were all.
async fn pages(
    host: &dyn Host,
    query: &str,
    until_ms: u64,
    take: &mut (dyn FnMut(&Value) + Send),
) -> Result<bool> {
    let mut next = String::new();
    loop {
        let page = read::get(host, &format!("{query}limit={PAGE}&continue={next}")).await?;
        let page = page.unwrap_or_default();
        items(&page, "/items").for_each(&mut *take);
        // The token is base64 for URLs.
        next = text(&page, "/metadata/continue").to_owned();
        if next.is_empty() || host.uptime_ms() > until_ms {
            return Ok(next.is_empty());
        }
    }
}

fn items<'a>(object: &'a Value, pointer: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    object.pointer(pointer).and_then(Value::as_array).into_iter().flatten()
}

fn texts(object: &Value, pointer: &str) -> BTreeMap<String, String> {
    let entries = object.pointer(pointer).and_then(Value::as_object).into_iter().flatten();
    entries.map(|(key, value)| (key.clone(), text(value, "").to_owned())).collect()
}

fn full_name(object: &Value) -> String {
    format!("{}/{}", text(object, "/metadata/namespace"), text(object, "/metadata/name"))
}

/// Returns the reason and the message of a condition or a state.
fn message(state: &Value) -> String {
    let line = format!("{}: {}", text(state, "/reason"), text(state, "/message"));
    let line = Redactor::default().text(line.trim_end_matches([':', ' '])).replace('\n', " ");
    line.chars().take(MESSAGE).collect()
}

pub(super) fn node(node: &Value) -> NodeObject {
    let is_pressure =
        |it: &&Value| text(it, "/type").ends_with("Pressure") && text(it, "/status") == "True";
    let repels = |taint: &&Value| text(taint, "/effect") != "PreferNoSchedule";
    let ready = read::condition(node, "Ready");
    let pressures = items(node, "/status/conditions").filter(is_pressure);
    let taints = items(node, "/spec/taints").filter(repels);
    NodeObject {
        name: text(node, "/metadata/name").to_owned(),
        not_ready: (!read::is_ready(node)).then(|| ready.map(message).unwrap_or_default()),
        pressures: pressures.map(|it| text(it, "/type").to_owned()).collect(),
        labels: texts(node, "/metadata/labels"),
        taints: taints.map(|taint| text(taint, "/key").to_owned()).collect(),
        allocatable: resources(node, "/status/allocatable"),
    }
}

/// Returns `None` for a pod that has ended.
pub(super) fn pod(pod: &Value) -> Option<PodObject> {
    let requests = |container| resources(container, "/resources/requests");
    let mut running = Resources { pods: 1, ..Resources::default() };
    let mut starting = Resources::default();
    for container in items(pod, "/spec/initContainers") {
        // A sidecar keeps running beside the containers.
        if text(container, "/restartPolicy") == "Always" {
            running = running + requests(container);
        } else {
            starting = starting.at_least(requests(container));
        }
    }
    let running = items(pod, "/spec/containers").map(requests).fold(running, |sum, it| sum + it);
    let states = items(pod, "/status/initContainerStatuses");
    let mut states = states.chain(items(pod, "/status/containerStatuses"));
    let problem = states.find_map(|container| {
        let state = container.pointer("/state/waiting");
        let state = state.or_else(|| container.pointer("/state/terminated"))?;
        let is_usual = ["ContainerCreating", "PodInitializing", "Completed"];
        (!is_usual.contains(&text(state, "/reason"))).then(|| message(state))
    });
    let is_deleted = pod.pointer("/metadata/deletionTimestamp").is_some();
    let name = full_name(pod);
    (!read::has_ended(pod)).then(|| PodObject {
        is_dns: name.starts_with("kube-system/")
            && text(pod, "/metadata/labels/k8s-app") == "kube-dns",
        name,
        node: text(pod, "/spec/nodeName").to_owned(),
        owner: read::owners(pod).next().map(|it| text(it, "/kind").to_owned()).unwrap_or_default(),
        requests: running.at_least(starting),
        node_selector: texts(pod, "/spec/nodeSelector"),
        tolerations: items(pod, "/spec/tolerations")
            .map(|it| text(it, "/key").to_owned())
            .collect(),
        is_ready: read::is_ready(pod) && !is_deleted,
        address: text(pod, "/status/podIP").parse().ok(),
        problem: problem.filter(|_| !is_deleted),
    })
}

fn budget(budget: &Value) -> Budget {
    let number = |pointer| budget.pointer(pointer).and_then(Value::as_u64).unwrap_or_default();
    let (pods, allowed) = (number("/status/expectedPods"), number("/status/disruptionsAllowed"));
    Budget { name: full_name(budget), pods, allowed }
}

fn resources(object: &Value, pointer: &str) -> Resources {
    let of = |name| thousandths(text(object, &format!("{pointer}/{name}"))).unwrap_or_default();
    Resources {
        millicores: of("cpu"),
        memory_bytes: of("memory") / 1_000,
        pods: of("pods") / 1_000,
    }
}

/// Parses a quantity as the API server returns it, which has no fraction: `250m`, `2`, `16Gi`.
fn thousandths(quantity: &str) -> Option<u64> {
    let suffix = quantity.trim_start_matches(|letter: char| letter.is_ascii_digit());
    let number: u64 = quantity.strip_suffix(suffix)?.parse().ok()?;
    let power = |base: u64, prefixes: [&str; 4]| {
        let (exponent, _) = (1..).zip(prefixes).find(|(_, prefix)| *prefix == suffix)?;
        Some(base.pow(exponent))
    };
    let factor = match suffix.strip_prefix('e') {
        Some(exponent) => 10_u64.checked_pow(exponent.parse().ok()?)?,
        None if suffix == "m" => return Some(number),
        None if suffix.is_empty() => 1,
        None => {
            power(1_000, ["k", "M", "G", "T"]).or_else(|| power(1_024, ["Ki", "Mi", "Gi", "Ti"]))?
        }
    };
    Some(number.saturating_mul(factor).saturating_mul(1_000))
}

//! Reads nodes, pods and budgets from the node's API server, and keeps what a diagnosis needs.

use std::collections::BTreeMap;
use std::fmt::Debug;

use k8s_openapi::api::core::v1::{Container, Namespace, Node, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::diagnosis::{Budget, NodeObject, Objects, PodObject, Resources};
use quorate_proto::wire::MESSAGE_BYTES;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::stuck::Census;
use crate::host::{Host, Result};
use crate::kubernetes::events::line;
use crate::kubernetes::{Pages, SYSTEM, all, budgets, full_name, list, namespaced, nodes, pods};

/// No further page is requested after this time.
const READING_MS: u64 = 24_000;
/// Nor after so many bytes of the reply, which must fit into a message.
const REPLY_BYTES: usize = MESSAGE_BYTES / 4 * 3;
/// Nearly every pod tolerates these taints, which would fill a fifth of the reply. No diagnosis
/// places a pod on such a node.
const OF_LOST_NODES: [&str; 2] = ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];
const FLANNEL_ADDRESS: &str = "flannel.alpha.coreos.com/public-ip";

/// Returns the objects of the cluster.
///
/// # Errors
/// If the API server of the node does not answer.
pub(crate) async fn objects(host: &dyn Host) -> Result<Objects> {
    let mut reader = Reader { host, until_ms: host.uptime_ms() + READING_MS, bytes: 0 };
    let dns = Pages::of(namespaced(host, SYSTEM).await?, pods::of_dns());
    let (mut pods, has_dns) = reader.read(dns, pod).await?;
    let nodes = Pages::of(all(host).await?, ListParams::default());
    let (nodes, has_nodes) = reader.read(nodes, |one| Some(node(one))).await?;
    let budgets = Pages::of(all(host).await?, ListParams::default());
    let keep =
        |one: &PodDisruptionBudget| Some((budget(one), budgets::yields(one).then(|| one.clone())));
    let (all_budgets, has_budgets) = reader.read(budgets, keep).await?;
    let mut budgets = Vec::new();
    for (budget, yielding) in all_budgets {
        match yielding {
            Some(yielding) if !budgets::lacks_standby(host, &yielding).await? => {}
            _ => budgets.push(budget),
        }
    }
    let mut census = Census::at(host.clock_s().await);
    let terminating = ListParams::default().fields("status.phase=Terminating");
    let namespaces = list(all(host).await?, terminating, Some::<Namespace>).await?;
    namespaces.iter().for_each(|namespace| census.add_namespace(namespace));
    let others = Pages::of(all(host).await?, ListParams::default());
    let keep = |one: &Pod| {
        let object = pod(one);
        census.add_pod(one, object.as_ref().map(|object| object.requests).unwrap_or_default());
        object.filter(|object| !object.is_dns)
    };
    let (others, has_pods) = reader.read(others, keep).await?;
    pods.extend(others);
    Ok(Objects {
        nodes,
        pods,
        budgets,
        is_complete: has_dns && has_nodes && has_budgets && has_pods,
        stuck: census.finish(host).await,
    })
}

struct Reader<'a> {
    host: &'a dyn Host,
    until_ms: u64,
    bytes: usize,
}

impl Reader<'_> {
    /// Returns what `keep` makes of the objects of a list, and whether these were all.
    async fn read<K: Clone + Debug + DeserializeOwned, T: Serialize>(
        &mut self,
        mut pages: Pages<K>,
        mut keep: impl FnMut(&K) -> Option<T>,
    ) -> Result<(Vec<T>, bool)> {
        let mut kept = Vec::new();
        while let Some(page) = pages.next().await? {
            let page: Vec<T> = page.iter().filter_map(&mut keep).collect();
            self.bytes += serde_json::to_vec(&page).map_or(0, |text| text.len());
            kept.extend(page);
            if self.host.uptime_ms() > self.until_ms || self.bytes > REPLY_BYTES {
                break;
            }
        }
        Ok((kept, pages.is_complete()))
    }
}

pub(super) fn node(node: &Node) -> NodeObject {
    let why = nodes::readiness(node).map(|ready| line([&ready.reason, &ready.message]));
    let pressures =
        nodes::conditions(node).filter(|it| it.type_.ends_with("Pressure") && it.status == "True");
    NodeObject {
        name: node.name_any(),
        not_ready: (!nodes::is_ready(node)).then(|| why.unwrap_or_default()),
        pressures: pressures.map(|it| it.type_.clone()).collect(),
        labels: node.labels().clone(),
        taints: nodes::repelling_taints(node).map(|taint| taint.key.clone()).collect(),
        allocatable: resources(node.status.as_ref().and_then(|it| it.allocatable.as_ref())),
        flannel_address: node.annotations().get(FLANNEL_ADDRESS).and_then(|text| text.parse().ok()),
    }
}

/// Returns `None` for a pod that has ended.
pub(super) fn pod(pod: &Pod) -> Option<PodObject> {
    let spec = pod.spec.as_ref().filter(|_| !pods::has_ended(pod))?;
    let requests =
        |it: &Container| resources(it.resources.as_ref().and_then(|it| it.requests.as_ref()));
    let mut running = Resources { pods: 1, ..Resources::default() };
    let mut starting = Resources::default();
    for container in spec.init_containers.iter().flatten() {
        // A sidecar keeps running beside the containers.
        if container.restart_policy.as_deref() == Some("Always") {
            running = running + requests(container);
        } else {
            starting = starting.at_least(requests(container));
        }
    }
    let running = spec.containers.iter().map(requests).fold(running, |sum, it| sum + it);
    let is_dns = pod.metadata.namespace.as_deref() == Some(SYSTEM)
        && pod.labels().get("k8s-app").is_some_and(|app| app == "kube-dns");
    let tolerations = pods::tolerations(pod).map(|it| it.key.clone().unwrap_or_default());
    Some(PodObject {
        is_dns,
        name: full_name(pod),
        node: spec.node_name.clone().unwrap_or_default(),
        owner: pod.owner_references().first().map(|it| it.kind.clone()).unwrap_or_default(),
        requests: running.at_least(starting),
        node_selector: spec.node_selector.clone().unwrap_or_default(),
        tolerations: tolerations.filter(|key| !OF_LOST_NODES.contains(&key.as_str())).collect(),
        is_ready: pods::is_serving(pod),
        address: pod.status.as_ref().and_then(|status| status.pod_ip.as_ref()?.parse().ok()),
        problem: pods::problem(pod)
            .or_else(|| pods::why_unscheduled(pod).filter(|_| is_dns))
            .filter(|_| !pods::is_terminating(pod)),
        workload: pods::is_replica(pod).then(|| pods::workload(pod)),
    })
}

fn budget(budget: &PodDisruptionBudget) -> Budget {
    let status = budget.status.clone().unwrap_or_default();
    let [pods, allowed] =
        [status.expected_pods, status.disruptions_allowed].map(|it| it.unsigned_abs().into());
    Budget { name: full_name(budget), pods, allowed }
}

fn resources(quantities: Option<&BTreeMap<String, Quantity>>) -> Resources {
    let of = |name: &str| quantities.and_then(|it| thousandths(&it.get(name)?.0)).unwrap_or(0);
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

//! Reads whether the cluster does its job. Each Describe of a control plane asks, so no list here
//! grows with the cluster.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use k8s_openapi::api::core::v1::{ContainerStatus, Node, Pod};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::{LackingWorkload, Vitals};

use super::outcomes::leaders;
use crate::host::{Host, Result};
use crate::kubernetes::workloads::{self, Id, Kind};
use crate::kubernetes::{SYSTEM, list, namespaced, nodes, pods};

const CRASHES: i32 = 3;
/// The kubelet forgets the crashes of a container that has run for this time.
const STABLE_S: i64 = 600;
const LEAST_RECOVERY_S: i64 = 120;
/// After a boot, containerd reports the previous containers with this reason and the exit code 255.
const ENDED_BY_BOOT: &str = "Unknown";

/// Returns the vitals that do not depend on the list of nodes, which is slow in a large cluster.
pub(crate) async fn of_cluster(host: &dyn Host) -> Result<Vitals> {
    let now_s = host.clock_s().await;
    let (serves_dns, lacking, leases, crashing) = tokio::try_join!(
        Box::pin(serves_dns(host)),
        Box::pin(lacking(host)),
        Box::pin(leaders(host, now_s)),
        Box::pin(crashing(host, now_s)),
    )?;
    let expired = leases.into_iter().filter(|lease| lease.age_s >= lease.fault_from_s);
    let leaderless = expired.map(|lease| lease.malfunction.subject).collect();
    Ok(Vitals { serves_dns, lacking, leaderless, crashing, ..Vitals::default() })
}

/// Returns the vitals of the Nodes about which their table does not say enough.
pub(crate) fn of_nodes(objects: &[Node], now_s: i64) -> Vitals {
    let tainted = objects.iter().filter(|node| nodes::is_out_of_service(node));
    Vitals {
        tainted: tainted.map(Node::name_any).collect(),
        not_ready_s: objects.iter().filter_map(|node| not_ready_s(node, now_s)).collect(),
        ..Vitals::default()
    }
}

/// Selects objects from the API server's cache, which spares etcd a scan of their kind.
fn labelled(selector: &str) -> ListParams {
    ListParams::default().labels(selector).match_any()
}

async fn serves_dns(host: &dyn Host) -> Result<bool> {
    let serving = |slice: EndpointSlice| {
        let mut conditions = slice.endpoints.into_iter().map(|endpoint| endpoint.conditions);
        // An endpoint without this condition counts as ready.
        conditions.any(|known| known.and_then(|known| known.ready) != Some(false)).then_some(())
    };
    let selection = labelled("kubernetes.io/service-name=kube-dns");
    Ok(!list(namespaced(host, SYSTEM).await?, selection, serving).await?.is_empty())
}

async fn lacking(host: &dyn Host) -> Result<Vec<LackingWorkload>> {
    let mut ids = workloads::of_network(host).await?;
    if ids.iter().any(|id| id.name == workloads::CALICO_OPERATOR) {
        ids.push(Id::calico_node());
    }
    ids.push(Id::kube_proxy());
    let found = try_join_all(Vec::from_iter(ids.iter().map(|id| id.get(host)))).await?;
    let mut lacking = Vec::new();
    for (Id { kind, name, .. }, workload) in ids.into_iter().zip(found) {
        let ready = workload.as_ref().map_or(0, |workload| workload.ready);
        let desired = workload.map(|workload| workload.desired);
        let needed = if kind == Kind::Deployment { desired.min(Some(1)) } else { desired };
        if needed.is_none_or(|needed| ready < needed) {
            lacking.push(LackingWorkload { name, ready, desired });
        }
    }
    Ok(lacking)
}

async fn crashing(host: &dyn Host, now_s: i64) -> Result<BTreeMap<String, Vec<String>>> {
    let crashed = |pod: Pod| {
        let container = pods::containers(&pod).find(|status| keeps_crashing(status, now_s))?;
        Some((pods::node(&pod)?.to_owned(), container.name.clone()))
    };
    let mut by_node = BTreeMap::<_, Vec<_>>::new();
    let selection = labelled("tier=control-plane");
    for (node, component) in list(namespaced(host, SYSTEM).await?, selection, crashed).await? {
        by_node.entry(node).or_default().push(component);
    }
    Ok(by_node)
}

/// The number of restarts includes those of past years, so the last two runs decide.
fn keeps_crashing(container: &ContainerStatus, now_s: i64) -> bool {
    let last = container.last_state.as_ref().and_then(|state| state.terminated.as_ref());
    let last = last.filter(|last| last.reason.as_deref() != Some(ENDED_BY_BOOT));
    let lasted_s = last.filter(|last| last.exit_code != 0).and_then(|last| {
        Some(last.finished_at.as_ref()?.0.as_second() - last.started_at.as_ref()?.0.as_second())
    });
    let Some(lasted_s) = lasted_s.filter(|lasted_s| *lasted_s < STABLE_S) else { return false };
    let running = container.state.as_ref().and_then(|state| state.running.as_ref());
    let started = running.and_then(|running| running.started_at.as_ref());
    let needed_s = (2 * lasted_s).clamp(LEAST_RECOVERY_S, STABLE_S);
    let has_recovered = started.is_some_and(|at| now_s - at.0.as_second() >= needed_s);
    container.restart_count >= CRASHES && !has_recovered
}

fn not_ready_s(node: &Node, now_s: i64) -> Option<(String, u64)> {
    let readiness = nodes::readiness(node).filter(|_| !nodes::is_ready(node))?;
    let since_s = readiness.last_transition_time.as_ref()?.0.as_second();
    Some((node.name_any(), u64::try_from(now_s - since_s).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_recent_short_runs_are_a_crash_loop() {
        let at = |minute: u32| format!("1970-01-01T00:{minute:02}:00Z");
        let is_crashing = |restarts: u32, code: i32, last_start: u32, now_minute: i64| {
            let last = json!({"exitCode": code, "startedAt": at(last_start), "finishedAt": at(30)});
            let status = json!({
                "name": "kube-scheduler", "image": "", "imageID": "", "ready": true,
                "restartCount": restarts,
                "state": {"running": {"startedAt": at(31)}},
                "lastState": {"terminated": last},
            });
            keeps_crashing(&serde_json::from_value(status).unwrap(), now_minute * 60)
        };
        assert!(is_crashing(3, 1, 29, 32));
        assert!(is_crashing(3, 137, 25, 35), "it is killed every five minutes");
        assert!(!is_crashing(2, 1, 29, 32), "too few restarts");
        assert!(!is_crashing(3, 0, 29, 32), "it was stopped");
        assert!(!is_crashing(3, 1, 0, 32), "one failure after a long run");
        assert!(!is_crashing(3, 1, 29, 33), "it has recovered");
    }

    #[test]
    fn power_failure_is_no_crash() {
        let is_crashing = |reason: &str| {
            let last = json!({
                "exitCode": 255, "reason": reason,
                "startedAt": "1970-01-01T00:00:00Z", "finishedAt": "1970-01-01T00:05:00Z",
            });
            let status = json!({
                "name": "etcd", "image": "", "imageID": "", "ready": true, "restartCount": 3,
                "state": {"running": {"startedAt": "1970-01-01T00:05:00Z"}},
                "lastState": {"terminated": last},
            });
            keeps_crashing(&serde_json::from_value(status).unwrap(), 600)
        };
        assert_eq!(["Error", "Unknown"].map(is_crashing), [true, false]);
    }
}

//! Goal: the pods of the addons and of the network are ready. Each control plane checks its own
//! static pods.

use std::time::Duration;

use quorate_proto::{Drift, Finding};

use crate::goal::hopeless::Watch;
use crate::goal::{Work, wait};
use crate::host::{Host, Result};
use crate::kubernetes::nodes;
use crate::kubernetes::workloads::{self, Id, Kind, Strategy, Workload};

/// CoreDNS takes longest: it waits for the network, and its image may have to be pulled.
const TIMEOUT: wait::Timeout = wait::Timeout::SinceProgress(Duration::from_secs(300));

pub(super) async fn check(host: &dyn Host) -> Result<Finding> {
    let mut drifts = Vec::new();
    // Another goal checks the nodes. Kubernetes replaces the pods of a lost one after five minutes.
    let not_ready = nodes::list(host).await?.iter().filter(|node| !node.ready).count();
    for id in workloads::own(host).await? {
        // Other goals create a missing one, if the cluster has it at all.
        let Some(workload) = id.get(host).await? else { continue };
        let drift =
            |found| Drift::new(id.to_string(), found, format!("{} ready", workload.desired));
        drifts.extend(shortcoming(&workload, not_ready).map(drift));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>) -> Result<()> {
    // While the API server does not answer, the wait polls it.
    let ids = workloads::own(host).await.unwrap_or_default();
    let (watched, watch) = (ids.iter().map(Id::watched).collect(), Watch::begin(host));
    let ready = async || watch.workloads(check(host).await, &ids).await;
    wait::watching(watched, ready, host, work, "all system pods are ready", TIMEOUT).await
}

/// Returns why a workload lacks more pods than there are nodes that are not Ready.
pub(in crate::goal) fn shortcoming(workload: &Workload, not_ready: usize) -> Option<String> {
    let Workload { kind, strategy, is_observed, desired, updated, former, .. } = *workload;
    let ready = if workload.min_ready_s == 0 { workload.ready } else { workload.available };
    // During a surge, the ready pods may all be former ones.
    let has_former = former > not_ready || (former > 0 && ready <= former);
    let is_overdue = workload.is_overdue && not_ready == 0;
    let is_rolling = updated + not_ready < desired || has_former || is_overdue;
    if !is_observed || (is_rolling && strategy != Strategy::Manual) {
        let why = if is_observed && is_overdue {
            "past its progress deadline"
        } else {
            "not rolled out yet"
        };
        return Some(why.to_owned());
    }
    let is_down = kind == Kind::Deployment && ready == 0 && desired > 0;
    (is_down || ready + not_ready < desired.max(updated)).then(|| format!("{ready} ready"))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
    use serde::Deserialize as _;
    use serde_json::{Value, json};

    use super::*;

    fn daemon_set(set: &Value, not_ready: usize) -> Option<String> {
        shortcoming(&DaemonSet::deserialize(set).unwrap().into(), not_ready)
    }

    fn deployment(deployment: &Value, not_ready: usize) -> Option<String> {
        shortcoming(&Deployment::deserialize(deployment).unwrap().into(), not_ready)
    }

    #[test]
    fn daemon_set_needs_all_updated_pods() {
        let set = |ready: u64, updated: u64, seen: u64| {
            json!({"metadata": {"name": "kube-proxy", "namespace": "kube-system", "generation": 2},
                "status": {"desiredNumberScheduled": 5, "numberReady": ready,
                    "updatedNumberScheduled": updated, "observedGeneration": seen}})
        };
        assert_eq!(daemon_set(&set(5, 5, 2), 0), None);
        assert_eq!(daemon_set(&set(4, 5, 2), 0).unwrap(), "4 ready");
        assert_eq!(daemon_set(&set(4, 5, 2), 1), None, "the pod of a lost node");
        assert!(daemon_set(&set(5, 4, 2), 0).is_some());
        assert!(
            daemon_set(&set(5, 5, 1), 0).is_some(),
            "the status is older than the specification"
        );
    }

    #[test]
    fn former_pod_is_not_ready_for_its_successor() {
        let status = json!({"replicas": 2, "updatedReplicas": 1, "readyReplicas": 1});
        let surging = json!({"spec": {"replicas": 1}, "status": status});
        assert!(deployment(&surging, 0).is_some() && deployment(&surging, 1).is_some());
    }

    #[test]
    fn deployment_needs_all_replicas() {
        let coredns = |ready: u64| {
            let status = json!({"readyReplicas": ready, "updatedReplicas": 2});
            json!({"spec": {"replicas": 2}, "status": status})
        };
        assert_eq!(deployment(&coredns(2), 0), None);
        assert!(deployment(&coredns(1), 0).is_some());
        assert_eq!(deployment(&coredns(1), 1), None, "the pod of a lost node");
        assert!(deployment(&coredns(0), 3).is_some());
        assert!(deployment(&json!({"spec": {}, "status": {}}), 0).is_some());
        assert_eq!(deployment(&json!({"spec": {"replicas": 0}, "status": {}}), 0), None);
    }
}

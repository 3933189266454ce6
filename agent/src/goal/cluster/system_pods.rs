//! Goal: the pods of the addons and of the network are ready. Each control plane checks its own
//! static pods.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_proto::{Drift, Finding};
use serde_json::Value;

use super::addons::{COREDNS, KUBE_PROXY};
use super::{network, read, rollout};
use crate::goal::{Work, wait};
use crate::host::{Host, Result};

/// CoreDNS takes longest: it waits for the network, and its image may have to be pulled.
const TIMEOUT: Duration = Duration::from_secs(300);

pub(super) async fn check(host: &dyn Host) -> Result<Finding> {
    let mut drifts = Vec::new();
    // Another goal checks the nodes. Kubernetes replaces the pods of a lost one after five minutes.
    let not_ready = read::nodes(host).await?.iter().filter(|node| !node.ready).count();
    let not_ready = u64::try_from(not_ready).unwrap_or_default();
    for path in own_workloads(host).await? {
        // Other goals create a missing one, if the cluster has it at all.
        let Some(workload) = read::get(host, &path).await? else { continue };
        let judge = if path.contains("/daemonsets/") { daemon_set } else { deployment };
        drifts.extend(judge(&workload, not_ready));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>) -> Result<()> {
    wait::until(|| check(host), host, work, "all system pods are ready", TIMEOUT).await
}

/// Returns the paths of the workloads that quorate has installed. Those of others in the same
/// namespaces do not decide a run.
async fn own_workloads(host: &dyn Host) -> Result<BTreeSet<String>> {
    let record = read::get(host, network::RECORD).await?.unwrap_or_default();
    let of_network = read::text(&record, "/data/workloads").split(',').filter(|it| !it.is_empty());
    Ok(of_network.chain([COREDNS, KUBE_PROXY]).map(str::to_owned).collect())
}

/// Returns why a DaemonSet is not ready on all nodes but these.
fn daemon_set(set: &Value, not_ready: u64) -> Option<Drift> {
    let status = |key: &str| number(set, &format!("/status/{key}"));
    let (desired, ready) = (status("desiredNumberScheduled"), status("numberReady"));
    let seen = status("observedGeneration") == number(set, "/metadata/generation");
    let is_rolling = status("updatedNumberScheduled") < desired && !rollout::is_manual(set);
    let found = if !seen || is_rolling {
        "not rolled out yet".to_owned()
    } else if ready + not_ready < desired {
        format!("{ready} ready")
    } else {
        return None;
    };
    Some(Drift::new(label("DaemonSet", set), found, format!("{desired} ready")))
}

/// Returns why a Deployment lacks more pods than there are nodes that are not ready, or has none.
fn deployment(deployment: &Value, not_ready: u64) -> Option<Drift> {
    let wanted =
        deployment.pointer("/spec/replicas").map_or(1, |_| number(deployment, "/spec/replicas"));
    let ready = number(deployment, "/status/readyReplicas");
    let lacks = ready + not_ready < wanted || (ready == 0 && wanted > 0);
    lacks.then(|| {
        let found = format!("{ready} ready");
        Drift::new(label("Deployment", deployment), found, format!("{wanted} ready"))
    })
}

fn number(value: &Value, pointer: &str) -> u64 {
    value.pointer(pointer).and_then(Value::as_u64).unwrap_or(0)
}

fn label(kind: &str, object: &Value) -> String {
    let namespace = read::text(object, "/metadata/namespace");
    format!("{kind} {} in {namespace}", read::text(object, "/metadata/name"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn daemon_set_needs_all_updated_pods() {
        let set = |ready: u64, updated: u64, seen: u64| {
            json!({"metadata": {"name": "kube-proxy", "namespace": "kube-system", "generation": 2},
                "status": {"desiredNumberScheduled": 5, "numberReady": ready,
                    "updatedNumberScheduled": updated, "observedGeneration": seen}})
        };
        assert_eq!(daemon_set(&set(5, 5, 2), 0), None);
        assert_eq!(daemon_set(&set(4, 5, 2), 0).unwrap().found, "4 ready");
        assert_eq!(daemon_set(&set(4, 5, 2), 1), None, "the pod of a lost node");
        assert!(daemon_set(&set(5, 4, 2), 0).is_some());
        assert!(
            daemon_set(&set(5, 5, 1), 0).is_some(),
            "the status is older than the specification"
        );
    }

    #[test]
    fn deployment_needs_all_replicas() {
        let coredns =
            |ready: u64| json!({"spec": {"replicas": 2}, "status": {"readyReplicas": ready}});
        assert_eq!(deployment(&coredns(2), 0), None);
        assert!(deployment(&coredns(1), 0).is_some());
        assert_eq!(deployment(&coredns(1), 1), None, "the pod of a lost node");
        assert!(deployment(&coredns(0), 3).is_some());
        assert!(deployment(&json!({"spec": {}, "status": {}}), 0).is_some());
        assert_eq!(deployment(&json!({"spec": {"replicas": 0}, "status": {}}), 0), None);
    }
}

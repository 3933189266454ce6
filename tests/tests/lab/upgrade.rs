//! Upgrades of a running cluster with a writing client: to the next minor version, for which the
//! nodes are drained, then to a patch version of that.

use std::time::Duration;

use quorate_tests::lab::{FIRST, NEXT_MINOR, NEXT_PATCH, Watch, text};
use serde_json::{Value, json};

use crate::cluster::{CONTROL_PLANES, Cluster, MIRROR_POD_DELAY, WORKERS, until};
use crate::upgrade_chain::BUDGET;

/// While one of the nodes unpacks images, all of them share two slow cores and one disk.
pub(crate) const WRITE_GAP: Duration = Duration::from_secs(10);
pub(crate) const KUBELETS: &str = "{.items[*].status.nodeInfo.kubeletVersion}";
pub(crate) const CORDONED: &str = "{.items[*].spec.unschedulable}";

#[test]
#[ignore = "needs the lab"]
fn cluster_serves_during_upgrades() {
    let cluster = Cluster::lived_in();
    let watch = Watch::start(&cluster.lab);
    prepare(&cluster, FIRST, NEXT_MINOR);
    begin(&cluster, FIRST, NEXT_MINOR);
    cluster.must(&["upgrade", "--pause-after", "cp-3"]);
    stuck_node_is_skipped(&cluster, FIRST, NEXT_MINOR);
    finish(&cluster, &watch, FIRST, NEXT_MINOR);
    begin(&cluster, NEXT_MINOR, NEXT_PATCH);
    finish(&cluster, &watch, NEXT_MINOR, NEXT_PATCH);
    drop(watch);
    cluster.has_edits();
}

/// The budget stays, so that the last run has to delete the pod.
fn stuck_node_is_skipped(cluster: &Cluster, former: &str, next: &str) {
    let manifest = cluster.lab.site.join("web.yaml");
    let pinned = BUDGET.replace(
        "spec: {containers",
        "spec: {nodeSelector: {kubernetes.io/hostname: worker-1}, containers",
    );
    std::fs::write(&manifest, pinned).unwrap();
    cluster.kubectl(&["apply", "--filename", manifest.to_str().unwrap()]);
    cluster.kubectl(&["rollout", "status", "deployment/web"]);
    let skipped = cluster.quorate(&[
        "upgrade",
        "--drain-timeout=30s",
        "--pod-selector=app!=db",
        "--skip-after-timeout",
    ]);
    assert_eq!(skipped.status.code(), Some(1), "{}", text(&skipped));
    assert_eq!(of_nodes(cluster, KUBELETS), [next, next, next, former, next].join(" "));
    assert_eq!(of_nodes(cluster, CORDONED), "", "a node is still cordoned");
}

pub(crate) fn of_nodes(cluster: &Cluster, path: &str) -> String {
    cluster.kubectl(&["get", "nodes", &format!("--output=jsonpath={path}")])
}

pub(crate) fn api_version(cluster: &Cluster, node: &str) -> String {
    cluster.in_node(node, "curl --silent --insecure https://127.0.0.1:6443/version")
}

/// Fetches everything, and puts the version back in cluster.yaml.
fn prepare(cluster: &Cluster, former: &str, next: &str) {
    cluster.edit(&[(former, next)]);
    cluster.must(&["upgrade", "--prepare"]);
    assert_eq!(of_nodes(cluster, KUBELETS), [former; 5].join(" "));
    let planned = cluster.must(&["upgrade", "--dry-run", "--output=json"]);
    let planned: Value = serde_json::from_str(&planned).unwrap();
    let satisfied = planned.pointer("/plan/satisfied").and_then(Value::as_array).unwrap();
    for node in [&CONTROL_PLANES[..], &WORKERS].concat() {
        let cached = cluster.in_node(node, "ls /var/cache/apt/archives");
        assert!(
            cached.contains(&format!("kubelet_{}", next.trim_start_matches('v'))),
            "{node}: {cached}"
        );
        for goal in ["packages", "packages-downloaded", "images"] {
            assert!(satisfied.contains(&json!({"node": node, "goal": goal})), "{node}/{goal}");
        }
    }
    cluster.edit(&[(next, former)]);
}

/// Upgrades a canary.
fn begin(cluster: &Cluster, former: &str, next: &str) {
    cluster.edit(&[(former, next)]);
    let refused = cluster.quorate(&["apply"]);
    assert_eq!(refused.status.code(), Some(4), "{}", text(&refused));
    let planned = cluster.must(&["upgrade", "--dry-run"]);
    assert!(planned.contains(next), "{planned}");

    cluster.must(&["upgrade", "--canary", "cp-2"]);
    assert!(api_version(cluster, "cp-2").contains(next));
    assert!(api_version(cluster, "cp-1").contains(former));
    let again = cluster.must(&["upgrade", "--canary", "cp-2"]);
    assert!(again.contains("already upgraded"), "{again}");
}

fn finish(cluster: &Cluster, watch: &Watch, former: &str, next: &str) {
    let output =
        cluster.roll(watch, "upgrade --drain-timeout=10s --delete-after-timeout", WRITE_GAP);
    assert!(output.status.success(), "{}", text(&output));
    has_version(cluster, next, former);
}

fn has_version(cluster: &Cluster, next: &str, former: &str) {
    cluster.is_as_specified();
    assert_eq!(of_nodes(cluster, KUBELETS), [next; 5].join(" "));
    assert_eq!(of_nodes(cluster, CORDONED), "", "a node is still cordoned");
    for node in CONTROL_PLANES {
        let version = api_version(cluster, node);
        assert!(version.contains(next), "{node}: {version}");
        runs(cluster, node, "kube-controller-manager", next);
        runs(cluster, node, "kube-scheduler", next);
    }
    for node in [&CONTROL_PLANES[..], &WORKERS].concat() {
        let held = cluster.in_node(node, "apt-mark showhold && kubeadm version --output short");
        assert_eq!(held, format!("kubeadm\nkubectl\nkubelet\n{next}\n"), "{node}");
        runs(cluster, node, "kube-proxy", next);
    }
    let images = "--output=jsonpath={.items[*].spec.containers[*].image}";
    let images = || cluster.kubectl(&["get", "pods", "--namespace=kube-system", images]);
    let is_current = until(MIRROR_POD_DELAY, || (!images().contains(former)).then_some(()));
    assert!(is_current.is_some(), "{}", images());
}

/// Asks the running program, because a mirror pod may still name the former image.
pub(crate) fn runs(cluster: &Cluster, node: &str, program: &str, version: &str) {
    let running = cluster.in_node(node, &format!("/proc/$(pidof {program})/exe --version"));
    assert_eq!(running.trim(), format!("Kubernetes {version}"), "{program} on {node}");
}

//! Upgrades over several minor versions: `make upgrade-chain` runs them
//! and prints a row for each upgrade.

use std::time::{Duration, Instant};

use quorate::run::RunEvent;
use quorate_tests::lab::{Run, Watcher, text};

use crate::adopt::made_by_hand;
use crate::cluster::{Cluster, lab};

/// While one of the nodes unpacks images, all of them share two slow cores and one disk.
const WRITE_GAP: Duration = Duration::from_secs(10);
/// A longer gap passes, but its connections are printed, so that its cause can be found.
const USUAL_GAP: Duration = Duration::from_secs(3);
const STACKED: [&str; 6] = ["lb-1", "cp-1", "cp-2", "cp-3", "worker-1", "worker-2"];
const ONE_WORKER: [&str; 5] = ["lb-1", "cp-1", "cp-2", "cp-3", "worker-1"];
const EXTERNAL: [&str; 7] = ["lb-1", "etcd-1", "etcd-2", "etcd-3", "cp-1", "cp-2", "worker-1"];
/// A Deployment, and a budget that allows no eviction.
pub(crate) const BUDGET: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: 'registry.k8s.io/pause:3.10'}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec: {maxUnavailable: 0, selector: {matchLabels: {app: web}}}
";

/// From a patch version of v1.30 with which quorate creates no cluster, to v1.34.
#[test]
#[ignore = "make upgrade-chain builds the versions"]
fn adopted_cluster_passes_four_minor_versions() {
    let cluster = made_by_hand(&[]);
    cluster.must(&["apply"]);
    cluster.edit(&[("v1.30.3", "v1.31.4")]);
    upgrade(&cluster, "v1.30.3, adopted", &["upgrade"]);
    cluster.edit(&[("v1.31.4", "v1.34.3")]);
    upgrade(&cluster, "v1.31.4", &["upgrade", "--via", "v1.32.3", "--via", "v1.33.4"]);
    let nodes = cluster.kubectl(&["get", "nodes"]);
    assert_eq!(nodes.matches("v1.34.3").count(), 5, "{nodes}");
}

/// From v1.31 to v1.34.
#[test]
#[ignore = "make upgrade-chain builds the versions"]
fn three_minor_versions_drain_a_worker_once() {
    let cluster = Cluster::of(&ONE_WORKER, &[], &[]);
    cluster.typed("create deployment web --image=registry.k8s.io/pause:3.10");
    cluster.typed("rollout status deployment/web");
    cluster.edit(&[("v1.31.4", "v1.34.3")]);
    upgrade(&cluster, "v1.31.4", &["upgrade", "--via", "v1.32.3", "--via", "v1.33.4"]);
    all_kubelets_are(&cluster, "v1.34.3");
    cluster.typed("rollout status deployment/web --timeout=2m");
    let pods = cluster.typed("get events --field-selector=reason=SuccessfulCreate --no-headers");
    assert_eq!(pods.lines().count(), 2, "{pods}");
    cluster.lab.lab(&["down"]);
}

/// From v1.33 to v1.37, with the versions of etcd that its upgrade guides demand.
#[test]
#[ignore = "make upgrade-chain builds the versions"]
fn external_etcd_and_kubernetes_pass_four_minor_versions() {
    let lab = lab();
    lab.lab(&["prepare"]);
    let [first, second, third] = ["v3.5.36", "v3.6.16", "v3.7.4"]
        .map(|version| format!("etcd: {}", lab.lab(&["etcd", version]).trim()));
    let edits = [("etcd: stacked", &*first)];
    let cluster = Cluster::of(&EXTERNAL, &[], &edits);
    cluster.edit(&[("v1.33.4", "v1.35.4"), (&first, &second)]);
    upgrade(&cluster, "v1.33.4 with etcd v3.5.36", &["upgrade", "--via", "v1.34.3"]);
    cluster.edit(&[("v1.35.4", "v1.36.3")]);
    upgrade(&cluster, "v1.35.4", &["upgrade"]);
    cluster.edit(&[("v1.36.3", "v1.37.2"), (&second, &third)]);
    upgrade(&cluster, "v1.36.3 with etcd v3.6.16", &["upgrade"]);
    cluster.lab.lab(&["down"]);
}

/// From v1.34 to v1.35, whose kubelet restarts etcd too. Then to v1.36, with a kubelet that does
/// not start, a coordinator that is killed, and pods that may not be evicted.
#[test]
#[ignore = "make upgrade-chain builds the versions"]
fn troubled_upgrade_is_completed() {
    let cluster = Cluster::of(&STACKED, &[], &[]);
    cluster.edit(&[("v1.34.3", "v1.35.4")]);
    upgrade(&cluster, "v1.34.3", &["upgrade"]);

    let drop_in = "/etc/systemd/system/kubelet.service.d/99-broken.conf";
    let script = format!(
        "mkdir -p /etc/systemd/system/kubelet.service.d\n\
         printf '[Service]\\nExecStartPre=/bin/false\\n' >{drop_in}"
    );
    cluster.in_node("cp-2", &script);
    cluster.edit(&[("v1.35.4", "v1.36.3")]);
    let failed = cluster.quorate(&["upgrade"]);
    assert_eq!(failed.status.code(), Some(1), "{}", text(&failed));
    assert!(text(&failed).contains("kubelet"), "{}", text(&failed));
    cluster.in_node("cp-2", &format!("rm {drop_in}"));

    let manifest = cluster.lab.site.join("web.yaml");
    std::fs::write(&manifest, BUDGET.replace("pause:3.10", "pause:3.10.1")).unwrap();
    cluster.kubectl(&["apply", "--filename", manifest.to_str().unwrap()]);
    cluster.kubectl(&["rollout", "status", "deployment/web"]);
    let mut run = Run::start(&cluster.lab, &cluster.spec(), &["upgrade"]);
    let drains = |event: &RunEvent| matches!(event, RunEvent::Dispatched { step, .. } if step.to_string().contains("node-drained:worker"));
    assert!(run.until(drains), "no worker is drained");
    run.kill();
    cluster.kubectl(&["delete", "poddisruptionbudget", "web"]);
    upgrade(&cluster, "v1.35.4, interrupted", &["upgrade"]);
    cluster.lab.lab(&["down"]);
}

#[test]
#[ignore = "make upgrade-chain builds the versions"]
fn cluster_reaches_the_newest_version() {
    let cluster = Cluster::of(&ONE_WORKER, &[], &[]);
    cluster.edit(&[("v1.37.4", "v1.38.0")]);
    upgrade(&cluster, "v1.37.4", &["upgrade"]);
    all_kubelets_are(&cluster, "v1.38.0");
    cluster.lab.lab(&["down"]);
}

fn all_kubelets_are(cluster: &Cluster, version: &str) {
    let found = cluster.typed("get nodes -o jsonpath={.items[*].status.nodeInfo.kubeletVersion}");
    assert_eq!(found, [version; 4].join(" "));
}

/// Runs an upgrade with a writing client, and prints a row for it.
fn upgrade(cluster: &Cluster, from: &str, command: &[&str]) {
    let writes = Watcher::start(&cluster.lab, "writes");
    writes.expect(5, "before the upgrade");
    let began = Instant::now();
    let output = cluster.must(command);
    let took = began.elapsed().as_secs();
    writes.expect(5, "after the upgrade");
    let gap = writes.longest_gap(began, Instant::now());
    drop(writes);
    let to = output.lines().rev().find_map(|line| line.split_once("runs Kubernetes "));
    let (to, _) = to.unwrap().1.split_once(": ").unwrap();
    println!("| {from} | {to} | {took} s | {:.2} s |", gap.as_secs_f64());
    if gap > USUAL_GAP {
        println!("{output}\nslow connections:\n{}", cluster.connections());
    }
    assert!(gap < WRITE_GAP, "no write for {gap:?}");
    cluster.is_as_specified();
}

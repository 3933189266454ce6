//! Restores of etcd: from a backup, and from the only member that is left.

use std::fs;
use std::time::{Duration, Instant};

use quorate_tests::lab::Watcher;

use crate::cluster::Cluster;
use crate::runbook::Runbook;

/// Longest accepted time without writes, on two slow cores.
const WRITE_GAP: Duration = Duration::from_secs(90);
const PAUSE: &str = "--image=registry.k8s.io/pause:3.10";

#[test]
#[ignore = "needs the lab"]
fn cluster_returns_from_each_loss_of_etcd() {
    let cluster = Cluster::lived_in();
    backup_replaces_later_changes(&cluster);
    survivor_is_enough(&cluster);
}

/// Clients with caches, such as the kubelets, notice that later objects are gone.
fn backup_replaces_later_changes(cluster: &Cluster) {
    cluster.kubectl(&["create", "deployment", "kept", PAUSE, "--replicas=2"]);
    cluster.kubectl(&["rollout", "status", "deployment/kept", "--timeout=2m"]);
    cluster.must(&["backup", "now"]);
    cluster.kubectl(&["delete", "deployment", "kept"]);
    cluster.kubectl(&["create", "deployment", "ghost", PAUSE, "--replicas=4"]);
    cluster.kubectl(&["rollout", "status", "deployment/ghost", "--timeout=2m"]);

    let page = Runbook::of("objects-deleted");
    let refused = cluster.quorate(&["restore"]);
    assert_eq!(refused.status.code(), Some(4), "it discards data without --replace");
    let writes = Watcher::start(&cluster.lab, "writes");
    writes.expect(5, "before the restore");
    let began = Instant::now();
    page.run(cluster, "Revert the whole cluster");
    writes.expect(5, "after the restore");
    let gap = writes.longest_gap(began, Instant::now());
    println!("longest gap between writes {:.3} s", gap.as_secs_f64());
    assert!(gap < WRITE_GAP, "no write for {gap:?}");
    drop(writes);
    cluster.is_as_specified();
    cluster.backup_before("restore");

    cluster.kubectl(&["rollout", "status", "deployment/kept", "--timeout=2m"]);
    let pods = cluster.kubectl(&["get", "pods", "--output=name"]);
    assert!(!pods.contains("ghost"), "{pods}");
    for worker in ["worker-1", "worker-2"] {
        // The kubelet removes the logs with the last container of a pod.
        let gone =
            "timeout 60 bash -c 'while ls /var/log/pods | grep default_ghost; do sleep 1; done'";
        cluster.in_node(worker, gone);
    }
    cluster.kubectl(&["delete", "deployment", "kept"]);
}

/// Two machines are lost, and the third one has restarted: its member waits for a quorum, and
/// answers no client.
fn survivor_is_enough(cluster: &Cluster) {
    cluster.kubectl(&["create", "configmap", "newest"]);
    for node in ["cp-1", "cp-2", "cp-3"] {
        cluster.lab.lab(&["kill", node]);
    }
    cluster.lab.lab(&["boot", "cp-2"]);
    let page = Runbook::of("quorum-lost");
    page.be_sure(cluster);
    let spec = fs::read_to_string(cluster.spec()).unwrap();
    let all = r#""cp-[1-3]", address: "10.77.0.[11-13]""#;
    cluster.edit(&[(all, "cp-2, address: 10.77.0.12")]);
    page.repair(cluster);
    cluster.kubectl(&["get", "configmap", "newest"]);
    cluster.replace_machines(&["cp-1", "cp-3"]);
    fs::write(cluster.spec(), spec).unwrap();
    cluster.must(&["apply"]);
    cluster.is_as_specified();
    cluster.kubectl(&["delete", "configmap", "newest"]);
}

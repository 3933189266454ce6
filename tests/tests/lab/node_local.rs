//! Each node has a load balancer of its own, and no other machine has one. A control plane fails.

use std::time::Duration;

use crate::cluster::Cluster;

const NODES: [&str; 4] = ["cp-1", "cp-2", "cp-3", "worker-1"];
/// Longest accepted time without an answer. A connection to a machine that is off takes a second.
const GAP: Duration = Duration::from_secs(3);

#[test]
#[ignore = "needs the lab"]
fn worker_outlives_a_control_plane() {
    let edits = [
        ("endpoint: {host: 10.77.0.10, port: 6443}", "endpoint: {host: api.lab, port: 8443}"),
        ("loadBalancer: haproxy\n", "loadBalancer: {nodeLocal: true}\n"),
    ];
    let cluster = Cluster::of(&NODES, &[], &edits);
    let kubelet = cluster.in_node("worker-1", "grep server: /etc/kubernetes/kubelet.conf");
    assert!(kubelet.contains("https://api.lab:8443"), "{kubelet}");

    cluster.survives_loss("worker", GAP);
}

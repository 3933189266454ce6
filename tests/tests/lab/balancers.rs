//! Two load balancers share a virtual IP address. One of them fails, both reboot, and their program
//! changes.

use std::time::{Duration, Instant};

use quorate_tests::lab::Watcher;

use crate::cluster::Cluster;

const ADDRESS: &str = "10.77.0.100";
const NODES: [&str; 4] = ["lb-1", "lb-2", "cp-1", "worker-1"];
/// Longest accepted time between two writes if a load balancer fails. keepalived needs less than
/// two seconds.
const FAILOVER_GAP: Duration = Duration::from_secs(3);
/// The same for a planned change. If the program changes, the former one stops before the other one
/// starts.
const CHANGE_GAP: Duration = Duration::from_secs(3);

#[test]
#[ignore = "needs the lab"]
fn virtual_ip_moves_to_other_load_balancer() {
    let edits = [
        ("endpoint: {host: 10.77.0.10,", &*format!("endpoint: {{host: {ADDRESS},")),
        ("loadBalancer: haproxy\n", "loadBalancer: {haproxy: {}, virtualIP: {}}\n"),
        ("roles: [worker]}", "roles: [worker], zone: a, taints: ['gpu=true:NoSchedule']}"),
    ];
    let cluster = Cluster::of(&NODES, &[], &edits);
    let node =
        "--output=jsonpath={.metadata.labels.topology\\.kubernetes\\.io/zone} {.spec.taints}";
    let node = cluster.kubectl(&["get", "node", "worker-1", node]);
    assert!(node.starts_with("a ") && node.contains("gpu"), "{node}");

    let holder = cluster.address_holder();
    let gap = cluster.lose(&holder, "writes");
    println!("longest gap between writes {:.3} s", gap.as_secs_f64());
    assert!(gap < FAILOVER_GAP, "no write for {gap:?}");
    assert_ne!(cluster.address_holder(), holder, "the address has moved back");

    let writes = Watcher::start(&cluster.lab, "writes");
    writes.expect(10, "through the virtual IP address");
    for verb in ["kill", "boot"] {
        for balancer in &NODES[..2] {
            cluster.lab.lab(&[verb, balancer]);
        }
    }
    writes.expect(10, "after the loss of both load balancers");
    let socat = "echo 'show stat' | socat stdio /var/run/haproxy.sock";
    assert!(cluster.in_node("lb-1", socat).contains("kubernetes-backend,cp-1,"));
    let began = Instant::now();
    let reboot = ["node", "maintain", "lb-1", "lb-2", "--reboot"];
    cluster.lab.booting(&NODES[..2], || cluster.must(&reboot));
    writes.expect(5, "after the reboot of the load balancers");
    expect_gap(&writes, began);
    for (from, to) in [("haproxy: {}", "nginx: {}"), ("nginx: {}", "haproxy: {}")] {
        cluster.edit(&[(from, to)]);
        let began = Instant::now();
        cluster.must(&["apply"]);
        writes.expect(5, "after the change of the load balancer");
        expect_gap(&writes, began);
        cluster.is_as_specified();
    }
}

/// Checks the longest time between two writes since then.
fn expect_gap(writes: &Watcher, began: Instant) {
    let gap = writes.longest_gap(began, Instant::now());
    println!("longest gap between writes {:.3} s", gap.as_secs_f64());
    assert!(gap < CHANGE_GAP, "no write for {gap:?}");
}

//! Cluster DNS during the loss of the first control plane.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use quorate_tests::lab::{Watcher, text};

use crate::cluster::Cluster;

/// Longest accepted time without an answer. Until the lost node is marked unreachable, half of the
/// requests go to its pod, so that several can fail in a row. With both pods on the lost node it
/// was two minutes.
const NAME_GAP: Duration = Duration::from_secs(20);
/// Number of further answers. They take longer than Kubernetes needs to mark the node, whose grace
/// period is 50 s.
const AFTERWARDS: usize = 200;

#[test]
#[ignore = "needs the lab"]
fn dns_works_without_first_control_plane() {
    let cluster = Cluster::ready();
    let nodes = cluster.kubectl(&[
        "--namespace=kube-system",
        "get",
        "pods",
        "--selector=k8s-app=kube-dns",
        "--output=jsonpath={.items[*].spec.nodeName}",
    ]);
    // A pod that `apply` replaced may still terminate.
    let nodes: BTreeSet<&str> = nodes.split(' ').collect();
    assert_eq!(nodes.len(), 2, "CoreDNS is on {nodes:?}");

    let names = Watcher::start(&cluster.lab, "names");
    names.expect(20, "before the loss");
    let lost = Instant::now();
    cluster.lab.lab(&["kill", "cp-1"]);
    names.expect(AFTERWARDS, "after the loss of cp-1");
    let gap = names.longest_gap(lost, Instant::now());
    println!("longest time without an answer {:.3} s", gap.as_secs_f64());
    assert!(gap < NAME_GAP, "no name for {gap:?}");
    drop(names);

    cluster.lab.lab(&["boot", "cp-1"]);
    let apply = cluster.quorate(&["apply"]);
    assert!(apply.status.success(), "{}", text(&apply));
    cluster.must(&["verify"]);
}

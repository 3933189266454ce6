//! Loss and return of a control plane.

use std::time::{Duration, Instant};

use quorate_tests::lab::{Watch, text};

use crate::cluster::Cluster;

/// Longest accepted time between two writes. Connections are retried elsewhere after one second
/// while etcd elects a leader, which takes 1.6 s, and two writes in a row may time out.
const WRITE_GAP: Duration = Duration::from_secs(5);

#[test]
#[ignore = "needs the lab"]
fn loss_of_control_plane_is_tolerated() {
    let cluster = Cluster::ready();
    let watch = Watch::start(&cluster.lab);
    watch.writes.expect(5, "before the loss");
    // The second test of kubeadm's guide.
    cluster.in_node("cp-2", "systemctl stop kubelet");
    watch.writes.expect(20, "without the kubelet of cp-2");
    assert!(!cluster.quorate(&["verify"]).status.success());
    cluster.must(&["apply"]);
    cluster.must(&["verify"]);

    let lost = Instant::now();
    cluster.lab.lab(&["kill", "cp-1"]);
    watch.writes.expect(20, "after the loss of cp-1");
    watch.quorum.expect(5, "after the loss of cp-1");
    let gap = watch.writes.longest_gap(lost, Instant::now());
    println!("longest gap between writes {:.3} s", gap.as_secs_f64());
    assert!(gap < WRITE_GAP, "no write for {gap:?}");

    let verify = cluster.quorate(&["verify"]);
    assert_eq!(verify.status.code(), Some(1), "{}", text(&verify));
    assert!(text(&verify).contains("cp-1"), "verify does not name cp-1: {}", text(&verify));
    drop(watch);

    cluster.lab.lab(&["boot", "cp-1"]);
    cluster.must(&["apply"]);
    cluster.must(&["verify"]);
}

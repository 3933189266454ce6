//! etcd on nodes of its own: the bring-up, another control plane, two further members, other
//! arguments, the next minor version, and a lost member with its replacement.

use std::time::{Duration, Instant};

use quorate::run::RunEvent;
use quorate_tests::lab::{Run, Watcher, text};

use crate::cluster::{Cluster, external_etcd, lab};

const FORMER: &str = "v3.5.36";
const NODES: [&str; 6] = ["lb-1", "etcd-1", "etcd-2", "etcd-3", "cp-1", "worker-1"];
/// Longest accepted time between two writes. API servers retry another member after a second, and
/// the election of a leader takes up to two.
const WRITE_GAP: Duration = Duration::from_secs(5);

#[test]
#[ignore = "needs the lab"]
fn external_etcd_is_operated() {
    let lab = lab();
    let newer = external_etcd(&lab);
    let external = format!("etcd: {}", lab.lab(&["etcd", FORMER]).trim());
    let edits = [("etcd: stacked", &*external)];
    let cluster = Cluster::of(&NODES, &["cp-2", "etcd-4", "etcd-5", "etcd-6"], &edits);
    let writes = Watcher::start(&cluster.lab, "writes");
    let began = Instant::now();
    writes.expect(5, "after the bring-up");
    key_is_replaced(&cluster);

    let worker = "  - {name: worker-1,";
    let member =
        |name, host| format!("  - {{name: {name}, address: 10.77.0.{host}, roles: [etcd]}}\n");
    let plane = "  - {name: cp-2, address: 10.77.0.12, roles: [control-plane]}\n";
    let more = [plane, &member("etcd-4", 34), &member("etcd-5", 35)].concat();
    cluster.edit(&[(worker, &format!("{more}{worker}"))]);
    let mut run = Run::start(&cluster.lab, &cluster.spec(), &["apply"]);
    let joins = |event: &RunEvent| matches!(event, RunEvent::Dispatched { step, .. } if step.to_string() == "etcd-5/etcd-member");
    assert!(run.until(joins), "etcd-5 does not join");
    run.kill();
    cluster.must(&["apply"]);
    cluster.is_as_specified();
    cluster.run_explained();

    cluster.edit(&[(
        "  kubeadm:\n",
        "  kubeadm:\n    extraArgs: {etcd: {snapshot-count: \"5000\"}}\n",
    )]);
    cluster.must(&["apply"]);
    cluster.is_as_specified();
    let config = cluster.in_node("etcd-2", "cat /etc/etcd/etcd.yaml");
    assert!(config.contains("\"snapshot-count\": 5000"), "{config}");

    cluster.edit(&[(&external, &newer)]);
    let refused = cluster.quorate(&["apply"]);
    assert_eq!(refused.status.code(), Some(4), "{}", text(&refused));
    let program = |node| cluster.in_node(node, "pgrep --list-full etcd");
    assert!(program("etcd-1").contains(FORMER));
    cluster.must(&["upgrade", "--canary", "etcd-2"]);
    assert!(!program("etcd-2").contains(FORMER) && program("etcd-1").contains(FORMER));
    println!("{}", cluster.must(&["upgrade"]));
    assert!(!program("etcd-1").contains(FORMER));
    cluster.is_as_specified();

    cluster.lab.lab(&["kill", "etcd-3"]);
    writes.expect(20, "after the loss of a member");
    cluster.edit(&[(worker, &format!("{}{worker}", member("etcd-6", 36)))]);
    cluster.must(&["node", "replace", "etcd-3", "etcd-6"]);
    cluster.edit(&[(&member("etcd-3", 33), "")]);
    cluster.is_as_specified();

    writes.expect(5, "after the replacement of the member");
    let gap = writes.longest_gap(began, Instant::now());
    println!("longest gap between writes {:.3} s", gap.as_secs_f64());
    assert!(gap < WRITE_GAP, "no write for {gap:?}");
}

/// A running member has a copy of its key, which no certificate for a new one matches.
fn key_is_replaced(cluster: &Cluster) {
    let in_pki =
        |script| cluster.in_node("etcd-2", &format!("cd /etc/kubernetes/pki/etcd && {script}"));
    let previous = in_pki("cp -p server.key server.crt /root && rm server.key && cat server.crt");
    let refused = cluster.quorate(&["certs", "renew", "--expiring"]);
    assert!(text(&refused).contains("systemctl stop etcd"), "{}", text(&refused));
    assert_eq!(in_pki("cat server.crt"), previous);
    in_pki("systemctl stop etcd");
    cluster.must(&["apply"]);
    assert_ne!(in_pki("cat server.crt"), previous);

    // A renewal by hand leaves the request and the running member with another key.
    in_pki("cp -p /root/server.key /root/server.crt .");
    cluster.must(&["apply"]);
    assert_eq!(in_pki("cat server.crt"), previous);
    in_pki("cmp server.key /run/credentials/etcd.service/server.key");
    cluster.is_as_specified();
}

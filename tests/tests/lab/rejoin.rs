//! Nodes that are rebuilt in place, by `quorate node rejoin` and by `quorate repair`.
//! `ONLY=moved,edit` plays some parts.

use std::fs;
use std::time::Duration;

use quorate_tests::lab::{FIRST, NEXT_MINOR, Run, text};
use serde_json::Value;

use crate::cluster::{Cluster, Part, is_selected, until};
use crate::failures::Case;

const PARTS: [Part; 5] = [
    ("edit", pending_edit_is_neither_applied_nor_in_the_way),
    ("killed", killed_repair_continues),
    ("plane", first_control_plane_rejoins),
    ("off", machine_that_is_off_is_released),
    ("moved", worker_gets_another_address),
];
/// Kubernetes marks a node as NotReady after 50 s, and doctor sees a crash within a minute.
const NOTICED: Duration = Duration::from_secs(120);

#[test]
#[ignore = "needs the lab"]
fn nodes_are_rebuilt_in_place() {
    let cluster = Cluster::kept().unwrap_or_else(Cluster::ready);
    for (name, play) in PARTS.into_iter().filter(|(name, _)| is_selected(name)) {
        println!("== {name}");
        play(&cluster);
        cluster.must(&["repair", "--yes"]);
        cluster.must(&["verify"]);
    }
}

fn of_node(cluster: &Cluster, node: &str, path: &str) -> String {
    cluster.kubectl(&["get", "node", node, &format!("--output=jsonpath={path}")])
}

fn pending_edit_is_neither_applied_nor_in_the_way(cluster: &Cluster) {
    let applied = fs::read(cluster.spec()).unwrap();
    let more_pods = "kubeletConfiguration:\n      maxPods: 77\n";
    cluster.edit(&[(FIRST, NEXT_MINOR), ("kubeletConfiguration:\n", more_pods)]);
    Case::named("the configuration of the kubelet is broken").provoke(cluster);
    assert_eq!(cluster.quorate(&["repair"]).status.code(), Some(4), "it has not asked");
    cluster.must(&["repair", "--yes"]);
    cluster.in_node("worker-1", "! grep -e 'maxPods: 77' -e many /var/lib/kubelet/config.yaml");
    assert_eq!(of_node(cluster, "worker-1", "{.status.nodeInfo.kubeletVersion}"), FIRST);
    fs::write(cluster.spec(), applied).unwrap();
}

fn killed_repair_continues(cluster: &Cluster) {
    Case::named("the database of a member is damaged").provoke(cluster);
    let is_proposed = || {
        let output = cluster.quorate(&["repair", "--dry-run", "--output", "json"]);
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        (report.pointer("/remedies/0/remedy")? == "replace-member").then_some(())
    };
    until(NOTICED, is_proposed).unwrap();
    let mut run = Run::start(&cluster.lab, &cluster.spec(), &["repair", "--yes"]);
    assert!(run.until(|event| format!("{event:?}").contains("Vacated")));
    run.kill();
    run.end();
    cluster.must(&["repair", "--yes"]);
    cluster.in_node("cp-3", "ls -d /var/lib/etcd/before-*/member/wal");
}

fn first_control_plane_rejoins(cluster: &Cluster) {
    cluster.kubectl(&["label", "node", "cp-1", "example.org/rack=7", "--overwrite"]);
    cluster.kubectl(&["taint", "node", "cp-1", "example.org/slow:PreferNoSchedule", "--overwrite"]);
    let kept = "{.metadata.uid} {.metadata.labels} {.spec}";
    let key = || cluster.in_node("cp-1", "sha256sum /etc/kubernetes/pki/apiserver.key");
    let (before, previous_key) = (of_node(cluster, "cp-1", kept), key());
    cluster.must(&["node", "rejoin", "cp-1", "--yes"]);
    assert_eq!(of_node(cluster, "cp-1", kept), before);
    assert_ne!(key(), previous_key);
}

fn machine_that_is_off_is_released(cluster: &Cluster) {
    let release = || cluster.quorate(&["repair", "--powered-off", "worker-2", "--yes"]);
    let is_out = || of_node(cluster, "worker-2", "{.spec.taints}").contains("out-of-service");
    assert_eq!(release().status.code(), Some(4), "its machine is running");
    cluster.lab.lab(&["kill", "worker-2"]);
    until(NOTICED, || release().status.success().then_some(())).unwrap();
    assert!(is_out());
    cluster.lab.lab(&["boot", "worker-2"]);
    cluster.kubectl(&["wait", "node/worker-2", "--for=condition=Ready", "--timeout=2m"]);
    cluster.must(&["repair", "--yes"]);
    assert!(!is_out());
}

/// It leaves the cluster unlike the sample.
fn worker_gets_another_address(cluster: &Cluster) {
    cluster.in_node(
        "worker-2",
        "ip address del 10.77.0.22/24 dev host0 && ip address add 10.77.0.29/24 dev host0 &&
         ip route replace default via 10.77.0.1",
    );
    let spec = fs::read_to_string(cluster.spec()).unwrap();
    let both = spec.lines().find(|line| line.contains("worker-[1-2]")).unwrap();
    let each =
        [("1", "21"), ("2", "29")].map(|it| both.replace("[1-2]", it.0).replace("[21-22]", it.1));
    cluster.edit(&[(both, &each.join("\n"))]);
    cluster.must(&["certs", "renew", "--expiring", "--dry-run"]);
    for command in ["plan", "repair"] {
        assert!(text(&cluster.quorate(&[command])).contains("quorate node rejoin worker-2"));
    }
    let uid = of_node(cluster, "worker-2", "{.metadata.uid}");
    cluster.must(&["node", "rejoin", "worker-2", "--yes"]);
    let found = of_node(cluster, "worker-2", "{.metadata.uid} {.status.addresses[0].address}");
    assert_eq!(found, format!("{uid} 10.77.0.29"));
}

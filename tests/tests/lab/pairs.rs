//! A procedure stops halfway, then etcd loses its quorum. The printed hints lead to a verified
//! cluster.

use std::fs;
use std::time::Duration;

use quorate::run::RunEvent;
use quorate_proto::Event;
use quorate_proto::goal::Kind;
use quorate_tests::lab::{FIRST, NEXT_MINOR, Run, text};

use crate::cluster::{CONTROL_PLANES, Cluster, until};
use crate::parts::{Part, selected};
use crate::runbook::Runbook;
use crate::runbooks::FULL_ETCD;

const PARTS: [Part; 4] = [
    ("full", full_etcd_is_backed_up_and_repaired),
    ("edit", data_are_lost_during_an_edit),
    ("upgrade", machines_are_lost_after_a_failed_upgrade),
    ("join", joining_control_plane_is_lost),
];
const QUOTA: &str = "  kubeadm:\n    extraArgs: {etcd: {quota-backend-bytes: 33554432}}\n";
/// Kubernetes notices a lost node after 50 s.
const LIMIT: Duration = Duration::from_mins(3);

#[test]
#[ignore = "needs the lab"]
fn hints_lead_out_of_two_troubles() {
    let play = selected(PARTS);
    let nodes = ["lb-1", "cp-1", "cp-2", "cp-3", "worker-1"];
    let cluster =
        Cluster::continued(|| Cluster::saved_of(&nodes, &["worker-2"], &[("  kubeadm:\n", QUOTA)]));
    play(&cluster);
}

fn full_etcd_is_backed_up_and_repaired(cluster: &Cluster) {
    cluster.kubectl(&["create", "configmap", "saved"]);
    cluster.in_node("cp-3", FULL_ETCD);
    let page = Runbook::of("etcd-full");
    page.be_sure(cluster);
    cluster.must(&["backup", "now"]);
    page.repair(cluster);
    // Without the alarm, the load balancer drains each API server first.
    cluster.must(&["etcd", "defrag"]);
}

/// The backup has the alarm NOSPACE, and lacks worker-2.
fn data_are_lost_during_an_edit(cluster: &Cluster) {
    specify(cluster, "worker-2", "worker");
    cluster.must(&["apply"]);
    cluster.edit(&[("extraArgs: {", "extraArgs: {scheduler: {v: '3'}, ")]);
    apply_until(cluster, Kind::StaticPods);
    await_output(cluster, &["status"], |it| it.contains("no operation is running"));
    let before = CONTROL_PLANES.map(|node| manifests(cluster, node));
    assert!(before.iter().any(|it| !it.contains("--v=3")), "the edit is complete");
    for node in ["cp-2", "cp-3"] {
        let damage = "pkill -KILL -x etcd; truncate --size=10000 /var/lib/etcd/member/snap/db";
        cluster.in_node(node, damage);
    }
    await_no_leader(cluster);

    let restored = cluster.must(&["restore"]);
    assert_eq!(CONTROL_PLANES.map(|node| manifests(cluster, node)), before);
    assert!(cluster.must(&["etcd", "status"]).contains("alarms: none"));
    cluster.kubectl(&["delete", "configmap", "saved"]);
    cluster.kubectl(&["get", "node", "worker-2"]);
    assert!(restored.contains("next: run `quorate apply "), "{restored}");
    cluster.must(&["apply"]);
    cluster.must(&["verify"]);
}

/// The nodes have the new kubeadm and the new image of etcd, and no component has changed.
fn machines_are_lost_after_a_failed_upgrade(cluster: &Cluster) {
    let list = cluster.lab.site.join("images.yaml");
    let images = fs::read_to_string(&list).unwrap();
    fs::write(&list, without_lines(&images, NEXT_MINOR)).unwrap();
    let before = manifests(cluster, "cp-2");
    cluster.edit(&[(FIRST, NEXT_MINOR)]);
    assert_eq!(cluster.quorate(&["upgrade", "--no-backup"]).status.code(), Some(1));
    has_kubeadm(cluster, NEXT_MINOR);
    cluster.kubectl(&["create", "configmap", "newest"]);
    lose(cluster, &["cp-1", "cp-3"]);

    for (former, next) in [(NEXT_MINOR, FIRST), (FIRST, NEXT_MINOR)] {
        cluster.edit(&[(former, next)]);
        let plan = cluster.must(&["restore", "--from-survivor", "--dry-run"]);
        assert!(plan.contains(&format!("as they ran, with Kubernetes {FIRST}")), "{plan}");
        assert!(!plan.contains("bring the unhealthy voters back"), "{plan}");
    }
    let restored = cluster.must(&["restore", "--from-survivor"]);
    assert_eq!(manifests(cluster, "cp-2"), before);
    for hint in ["quorate node remove", "quorate upgrade", &format!("set it back to {FIRST}")] {
        assert!(restored.contains(hint), "{restored}");
    }
    remove(cluster, &["cp-1", "cp-3"]);
    cluster.edit(&[(NEXT_MINOR, FIRST)]);
    cluster.must(&["apply"]);
    has_kubeadm(cluster, FIRST);
    cluster.kubectl(&["get", "configmap", "newest"]);
    cluster.must(&["verify"]);
    fs::write(&list, images).unwrap();
}

/// It has just become the second voter.
fn joining_control_plane_is_lost(cluster: &Cluster) {
    cluster.replace_machines(&["cp-1"]);
    specify(cluster, "cp-1", "control-plane");
    apply_until(cluster, Kind::EtcdMember);
    lose(cluster, &["cp-1"]);
    let restored = cluster.must(&["restore", "--from-survivor"]);
    assert!(restored.contains("matches its specification"), "{restored}");
    if restored.contains("next: run `quorate node remove") {
        remove(cluster, &["cp-1"]);
        cluster.must(&["apply"]);
    }
    cluster.is_as_specified();
}

fn specify(cluster: &Cluster, node: &str, role: &str) {
    let address = cluster.lab.address(node);
    let nodes = format!("  nodes:\n  - {{name: {node}, address: {address}, roles: [{role}]}}\n");
    cluster.edit(&[("  nodes:\n", &nodes)]);
}

/// Kills `quorate apply` after its first step of a kind.
fn apply_until(cluster: &Cluster, kind: Kind) {
    let mut run = Run::start(&cluster.lab, &cluster.spec(), &["apply"]);
    let is_reached = run.until(|event| {
        let RunEvent::Progress { step, event: Event::Ended { finding, .. } } = event else {
            return false;
        };
        step.goal.kind() == Some(kind) && finding.is_satisfied()
    });
    run.kill();
    let end = run.end();
    assert!(is_reached, "{end:?}");
}

/// Kills machines, and removes them from cluster.yaml as the runbook says. In the first minutes,
/// `quorate status` names that page, and no restore.
fn lose(cluster: &Cluster, nodes: &[&str]) {
    nodes.iter().for_each(|node| drop(cluster.lab.lab(&["kill", node])));
    await_no_leader(cluster);
    for node in nodes {
        let status = cluster.must(&["status"]);
        let next = status.lines().find(|line| line.starts_with("next: ")).unwrap();
        assert!(next.starts_with(&format!("next: start the machines of {node}")), "{status}");
        assert!(next.ends_with("/runbooks/quorum-lost.md"), "{status}");
        assert!(!next.contains("quorate restore"), "{status}");
        let spec = fs::read_to_string(cluster.spec()).unwrap();
        fs::write(cluster.spec(), without_lines(&spec, &format!("{node},"))).unwrap();
    }
}

/// Removes lost nodes, which is refused while Kubernetes has them as Ready.
fn remove(cluster: &Cluster, nodes: &[&str]) {
    for node in nodes {
        let command = ["node", "remove", node, "--no-backup"];
        await_output(cluster, &command, |it| it.contains("removed from cluster lab"));
    }
}

fn await_no_leader(cluster: &Cluster) {
    let command = ["etcd", "status", "--output", "json"];
    await_output(cluster, &command, |it| !it.contains("\"leader\":true"));
}

fn await_output(cluster: &Cluster, command: &[&str], is_it: fn(&str) -> bool) {
    let found = until(LIMIT, || is_it(&text(&cluster.quorate(command))).then_some(()));
    assert!(found.is_some(), "quorate {}", command.join(" "));
}

fn manifests(cluster: &Cluster, node: &str) -> String {
    cluster.in_node(node, "cat /etc/kubernetes/manifests/*.yaml | grep -v -e --initial-cluster")
}

fn has_kubeadm(cluster: &Cluster, version: &str) {
    for node in ["cp-2", "worker-1"] {
        assert_eq!(cluster.in_node(node, "kubeadm version --output short").trim(), version);
    }
}

fn without_lines(text: &str, with: &str) -> String {
    text.split_inclusive('\n').filter(|line| !line.contains(with)).collect()
}

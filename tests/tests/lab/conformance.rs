//! Runs Kubernetes' conformance suite on a cluster that was upgraded, restored and repaired, and has
//! rotated its keys.

use std::path::Path;

use quorate_tests::lab::{FIRST, NEXT_PATCH};

use crate::cluster::{Cluster, WORKERS};
use crate::parts::{Part, selected};

const PARTS: [Part; 6] = [
    ("upgrade", is_upgraded),
    ("restore", is_restored),
    ("repair", is_repaired),
    ("keys", keys_are_rotated),
    ("parallel", |cluster| specs_pass(cluster, "--label-filter='Conformance && !Serial'", 6)),
    ("serial", |cluster| specs_pass(cluster, "--label-filter='Conformance && Serial'", 1)),
];
/// A machine outside the cluster, which has no route out of the lab.
const CLIENT: &str = "admin";
/// The spec of the aggregation layer starts it in a pod.
const AGGREGATOR_ETCD: &str = "image-etcd-3.6.4-0.tar";

#[test]
#[ignore = "needs the lab"]
fn operated_cluster_is_conformant() {
    let part = selected(PARTS);
    let nodes = ["lb-1", "cp-1", "cp-2", "cp-3", "worker-1", "worker-2"];
    let encryption = ("  nodes:\n", "  encryption: {key: 1}\n  nodes:\n");
    part(&Cluster::continued(|| Cluster::of(&nodes, &[], &[encryption])));
}

#[test]
#[ignore = "needs the lab"]
fn default_plugin_enforces_network_policies() {
    let cluster = Cluster::of(&["lb-1", "cp-1", "worker-1", "worker-2"], &[], &[]);
    // The lab's kernel has no SCTP.
    specs_pass(&cluster, "--focus=Netpol --skip=SCTP", 4);
}

fn is_upgraded(cluster: &Cluster) {
    cluster.edit(&[(FIRST, NEXT_PATCH)]);
    cluster.must(&["upgrade", "--yes"]);
    assert_eq!(cluster.typed("get nodes").matches(NEXT_PATCH).count(), 5);
}

fn is_restored(cluster: &Cluster) {
    cluster.typed("create secret generic kept");
    cluster.must(&["backup", "now"]);
    cluster.typed("delete secret kept");
    cluster.must(&["restore", "--replace"]);
    cluster.typed("delete secret kept");
}

fn is_repaired(cluster: &Cluster) {
    cluster.in_node("cp-2", "rm /etc/kubernetes/manifests/kube-apiserver.yaml");
    cluster.in_node("worker-1", "systemctl stop kubelet");
    assert!(!cluster.verifies());
    cluster.must(&["repair", "--yes"]);
    cluster.is_as_specified();
}

fn keys_are_rotated(cluster: &Cluster) {
    let published = || cluster.typed("get --raw /openid/v1/jwks");
    let before = published();
    cluster.must(&["certs", "rotate-keys", "--yes"]);
    assert_ne!(published(), before);
    cluster.is_as_specified();
}

/// Runs the specs that ginkgo's options select. One that skips itself has not passed.
fn specs_pass(cluster: &Cluster, selection: &str, processes: u8) {
    install_suite(cluster);
    let script = format!(
        "set -o pipefail; cd /root; export PATH=/root/suite:$PATH
         ginkgo --procs={processes} {selection} --timeout=3h --no-color suite/e2e.test -- \
             --kubeconfig /root/kubeconfig --provider=skeleton 2>&1 | tee ginkgo.log"
    );
    let mut suite = cluster.lab.command("lab");
    let status = suite.args(["exec", CLIENT, "--", "bash", "-c", &script]).status().unwrap();
    assert!(status.success(), "the suite has failed: its summary is above");
    let count =
        |pattern| cluster.in_node(CLIENT, &format!("grep -oP -m1 '{pattern}' /root/ginkgo.log"));
    let selected = count(r"^Will run \K\d+");
    let passed = count(r"! -- \K\d+(?= Passed)");
    println!("\n| specs that have passed | {} of {} |", passed.trim(), selected.trim());
    assert_eq!(passed, selected);
    assert_ne!(passed.trim(), "0");
    cluster.is_as_specified();
}

/// Gives the client the programs and a kubeconfig, and the workers the images.
fn install_suite(cluster: &Cluster) {
    let lab = &cluster.lab;
    lab.lab(&["conformance", NEXT_PATCH]);
    lab.lab(&["up", CLIENT]);
    let copy = |artefact: &str, node, to| {
        lab.copy(Path::new(lab.lab(&["cached", artefact]).trim()), node, to);
    };
    copy(&format!("conformance-programs-{NEXT_PATCH}"), CLIENT, "/root/suite");
    copy(&format!("kubectl-{NEXT_PATCH}"), CLIENT, "/root/suite/kubectl");
    lab.copy(&lab.site.join("kubeconfig"), CLIENT, "/root/kubeconfig");
    for worker in WORKERS {
        for archive in [&format!("conformance-images-{NEXT_PATCH}"), AGGREGATOR_ETCD] {
            copy(archive, worker, "/root/images.tar");
            cluster.in_node(worker, "ctr --namespace=k8s.io images import /root/images.tar");
        }
    }
}

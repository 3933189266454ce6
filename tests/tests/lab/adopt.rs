//! A cluster that kubeadm created is adopted, gets another endpoint, and encrypts its Secrets.

use std::fs;
use std::process::Command;
use std::time::Duration;

use quorate_tests::lab::{Lab, Watch, text};

use crate::cluster::{CONTROL_PLANES, Cluster, WORKERS, lab};

/// Components restart on one node after the other, while all nodes share two slow cores.
const WRITE_GAP: Duration = Duration::from_secs(6);
/// The settings of the lab that `adopt` does not know: nodes are containers, and a new one needs
/// the sources of packages and images.
const LAB: [(&str, &str); 3] = [
    ("systemdCgroup: false\n", "systemdCgroup: false\n    restrictOomScoreAdj: true\n"),
    ("  kubeadm:\n", "  kubeadm:\n    ignorePreflightErrors: [SystemVerification]\n"),
    (
        "  nodes:\n",
        "  packages:
    repository: {url: 'http://10.77.0.1:8080/core:/stable:/v{minor}/deb/', keyFile: key.asc}
  images: {archivesFile: images.yaml}
  nodes:\n",
    ),
];

#[test]
#[ignore = "needs the lab"]
fn cluster_of_kubeadm_is_adopted() {
    let cluster = made_by_hand(&["lb-2"]);
    let watch = Watch::start(&cluster.lab);
    roll(&cluster, &watch, "apply");
    change_endpoint(&cluster, &watch);
    encrypt_secrets(&cluster, &watch);
    drop(watch);
    // Nothing in the cluster needs the former endpoint.
    cluster.lab.lab(&["kill", "lb-1"]);
    cluster.lab.write_kubeconfig(&cluster.spec());
    cluster.is_as_specified();
    cluster.lab.lab(&["down"]);
}

/// Creates a cluster by the documented sequence, and adopts it. The spare nodes are only enrolled.
pub(crate) fn made_by_hand(spare: &[&str]) -> Cluster {
    let lab = lab();
    let nodes = [&["lb-1"], &CONTROL_PLANES[..], &WORKERS].concat();
    lab.start_bare(&[&nodes[..], spare].concat());
    for script in ["prepare-by-hand", "documented-sequence"] {
        let output = lab.script(script, &[]);
        assert!(output.status.success(), "{script}: {}", text(&output));
    }
    adopted(lab)
}

/// Writes the cluster.yaml of the cluster on the lab's nodes.
pub(crate) fn adopted(lab: Lab) -> Cluster {
    let cluster = Cluster { lab };
    let mut adopt = Command::new(cluster.lab.program("quorate"));
    let output = adopt.arg("adopt").arg("--state").arg(&cluster.lab.site).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    println!("{}", String::from_utf8_lossy(&output.stderr));
    fs::write(cluster.spec(), output.stdout).unwrap();
    cluster.edit(&LAB);
    println!("{}", fs::read_to_string(cluster.spec()).unwrap());
    cluster.must(&["plan", "--full"]);
    cluster.lab.write_kubeconfig(&cluster.spec());
    cluster
}

fn roll(cluster: &Cluster, watch: &Watch, command: &str) {
    let output = cluster.roll(watch, command, WRITE_GAP);
    assert!(output.status.success(), "{}", text(&output));
    cluster.is_as_specified();
}

/// Moves the cluster to a load balancer that quorate manages.
fn change_endpoint(cluster: &Cluster, watch: &Watch) {
    let balancer = "  nodes:\n  - {name: lb-2, address: 10.77.0.9, roles: [load-balancer]}\n";
    cluster.edit(&[("{host: \"10.77.0.10\"", "{host: 10.77.0.9"), ("  nodes:\n", balancer)]);
    assert_eq!(cluster.quorate(&["apply"]).status.code(), Some(4));
    assert_eq!(cluster.quorate(&["endpoint", "change"]).status.code(), Some(4));
    cluster.edit(&[("  kubeadm:\n", "  kubeadm:\n    certSANs: [10.77.0.10]\n")]);
    roll(cluster, watch, "endpoint change");
    for node in [&CONTROL_PLANES[..], &WORKERS].concat() {
        let servers = cluster.in_node(node, "grep -h server /etc/kubernetes/*.conf");
        assert!(!servers.contains("10.77.0.10"), "{node}: {servers}");
    }
}

fn encrypt_secrets(cluster: &Cluster, watch: &Watch) {
    cluster.kubectl(&["create", "secret", "generic", "word", "--from-literal=word=open-sesame"]);
    let stored = || {
        let get = ["exec", "etcd-cp-1", "--namespace=kube-system", "--", "etcdctl", "get"];
        let pki = "/etc/kubernetes/pki/etcd";
        let options = [
            format!("--cacert={pki}/ca.crt"),
            format!("--cert={pki}/server.crt"),
            format!("--key={pki}/server.key"),
            // The value may not be text.
            "--write-out=json".to_owned(),
        ];
        let options = options.each_ref().map(String::as_str);
        let key = ["/registry/secrets/default/word"];
        let answer = cluster.kubectl(&[&get[..], &options, &key].concat());
        let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
        let value = answer.pointer("/kvs/0/value").unwrap().as_str().unwrap().to_owned();
        cluster.in_node("cp-1", &format!("base64 --decode <<<{value} | tr -cd '[:print:]'"))
    };
    assert!(stored().contains("open-sesame"));
    cluster.edit(&[("  containerd:\n", "  encryption: {}\n  containerd:\n")]);
    roll(cluster, watch, "apply");
    let stored = stored();
    assert!(stored.contains("k8s:enc:secretbox:v1:key-1"), "{stored}");
    for node in CONTROL_PLANES {
        let kubectl =
            "kubectl --kubeconfig /etc/kubernetes/admin.conf --server https://127.0.0.1:6443";
        let word = cluster.in_node(
            node,
            &format!("{kubectl} get secret word -o jsonpath={{.data.word}} | base64 -d"),
        );
        assert_eq!(word, "open-sesame", "{node}");
    }
}

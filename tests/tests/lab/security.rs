//! A cluster without any option keeps its secrets, and lets no tenant, former operator or removed
//! machine in.

use std::fs;
use std::process::Command;
use std::time::Duration;

use quorate_tests::lab::{FIRST, text};
use serde_json::json;

use crate::cluster::{Cluster, until};
use crate::parts::{Part, selected};

const PARTS: [Part; 7] = [
    ("secrets", secret_is_encrypted),
    ("pods", pod_security_is_enforced),
    ("policies", network_policy_is_enforced),
    ("kubelets", kubelet_is_verified_and_renewed),
    ("operators", denial_ends_the_kubeconfig),
    ("bundle", inline_values_are_hidden),
    ("removal", removed_machines_keep_nothing),
];
/// The cluster of an earlier release has these too.
const PLANE: &str = "cp-2";
const WORKER: &str = "worker-1";
const MINUTE: Duration = Duration::from_mins(1);
/// The lines of cluster.yaml with which a cluster of 0.5.0 stays as it is.
pub(crate) const PREVIOUS: [(&str, &str); 2] = [
    (
        "  nodes:\n",
        "  encryption: none\n  podSecurity: none\n  verifyKubelets: false\n  failover: none\n  nodes:\n",
    ),
    ("  network:\n", "  network:\n    networkPolicy: none\n"),
];

#[test]
#[ignore = "needs the lab"]
fn defaults_keep_others_out() {
    let play = selected(PARTS);
    let cluster = Cluster::continued(Cluster::ready);
    play(&cluster);
}

/// Takes [`PREVIOUS`] out of the cluster.yaml of a running cluster that has tenants.
pub(crate) fn defaults_arrive(cluster: &Cluster) {
    cluster.typed("create namespace legacy");
    cluster.typed("-n legacy create secret generic early --from-literal=password=early-plain-text");
    let container = json!({"name": "agent", "image": image(), "command": ["sleep", "999"]});
    let template = json!({"metadata": {"labels": {"app": "agent"}}, "spec": {"hostNetwork": true, "containers": [container]}});
    let spec =
        json!({"replicas": 0, "selector": {"matchLabels": {"app": "agent"}}, "template": template});
    create(
        cluster,
        "legacy",
        &json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "agent"}, "spec": spec}),
    );
    create(cluster, "legacy", &denying("Ingress"));
    assert!(text(&cluster.quorate(&["doctor"])).contains("nothing enforces the NetworkPolicies"));

    cluster.edit(&PREVIOUS.map(|(without, with)| (with, without)));
    let blocked = cluster.quorate(&["apply"]);
    assert!(blocked.status.code() == Some(4) && text(&blocked).contains("legacy/deny"));
    cluster.edit(&[("  network:\n", "  network:\n    networkPolicy: kube-router\n")]);
    let plan = cluster.must(&["plan", "--full"]);
    assert!(plan.contains("hostNetwork in Deployment agent") && plan.contains("cannot be undone"));
    assert!(cluster.must(&["apply"]).contains("write-ahead logs of etcd on cp-2"));
    assert_eq!(files_with(cluster, PLANE, "early-plain-text", "/var/lib/etcd/member/snap"), "");
    cluster.typed("-n legacy scale deployment agent --replicas=1");
    cluster.typed("-n legacy rollout status deployment/agent --timeout=1m");
    cluster.typed("delete namespace legacy --wait=false");
    PARTS.iter().take(5).for_each(|(_, part)| part(cluster));
    // The parts do not wait for their deletions, and a pod without a controller blocks a drain.
    cluster.typed("delete namespace legacy tenant client logs --ignore-not-found --timeout=3m");
}

fn image() -> String {
    format!("registry.k8s.io/kube-proxy:{FIRST}")
}

fn create(cluster: &Cluster, namespace: &str, object: &serde_json::Value) {
    let file = cluster.lab.site.join("../object.json");
    fs::write(&file, object.to_string()).unwrap();
    cluster.kubectl(&["-n", namespace, "create", "--filename", file.to_str().unwrap()]);
}

fn denying(direction: &str) -> serde_json::Value {
    let spec = json!({"podSelector": {}, "policyTypes": [direction]});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "deny"}, "spec": spec})
}

fn files_with(cluster: &Cluster, node: &str, word: &str, folders: &str) -> String {
    cluster.in_node(node, &format!("grep -rlsF {word} {folders} || true"))
}

/// Runs kubectl on the control plane, and returns its output if it fails.
fn refusal(cluster: &Cluster, arguments: &str) -> Option<String> {
    let script = format!(
        "kubectl --kubeconfig /etc/kubernetes/admin.conf --request-timeout=10s {arguments}"
    );
    let output = cluster.lab.in_node(PLANE, &["sh", "-c", &script]);
    (!output.status.success()).then(|| text(&output))
}

fn secret_is_encrypted(cluster: &Cluster) {
    cluster.typed("create secret generic marked --from-literal=password=hidden-mark");
    cluster.typed("create configmap marked --from-literal=text=public-mark");
    assert_ne!(files_with(cluster, PLANE, "public-mark", "/var/lib/etcd/member"), "");
    assert_eq!(files_with(cluster, PLANE, "hidden-mark", "/var/lib/etcd/member"), "");
    cluster.typed("delete secret,configmap marked");
}

fn pod_security_is_enforced(cluster: &Cluster) {
    cluster.typed("create namespace tenant");
    let keys = json!({"volumes": [{"name": "keys", "hostPath": {"path": "/etc/kubernetes/pki"}}]});
    for namespace in ["default", "tenant"] {
        let run = format!("-n {namespace} run web --image=none --dry-run=server");
        assert!(until(MINUTE, || refusal(cluster, &run).is_none().then_some(())).is_some());
        let why = refusal(cluster, &format!("{run} --overrides='{}'", json!({"spec": keys})));
        assert!(why.unwrap().contains("violates PodSecurity"));
    }
    cluster.typed("-n tenant create deployment thief --image=none --replicas=0");
    let patch = json!({"spec": {"replicas": 1, "template": {"spec": keys}}});
    cluster.typed(&format!("-n tenant patch deployment thief --patch={patch}"));
    let is_named =
        || text(&cluster.quorate(&["doctor"])).contains("enforce=privileged").then_some(());
    assert!(until(MINUTE, is_named).is_some());
    cluster.must(&["apply"]);
    assert!(!cluster.typed("get namespace tenant --show-labels").contains("privileged"));
    cluster.typed("delete namespace tenant --wait=false");
}

/// Starts a pod on the worker that prints a line, and returns its address.
fn start_pod(cluster: &Cluster, namespace: &str) -> String {
    cluster.typed(&format!("create namespace {namespace}"));
    cluster.typed(&format!("-n {namespace} wait serviceaccount/default --for=create"));
    let container = json!({"name": "own", "image": image(), "command": ["sh", "-c", "echo started; exec sleep 999"]});
    let spec =
        json!({"nodeName": WORKER, "terminationGracePeriodSeconds": 1, "containers": [container]});
    create(
        cluster,
        namespace,
        &json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "own"}, "spec": spec}),
    );
    cluster.typed(&format!("-n {namespace} wait pod/own --for=condition=Ready --timeout=1m"));
    cluster.typed(&format!("-n {namespace} get pod own --output=jsonpath={{.status.podIP}}"))
}

fn network_policy_is_enforced(cluster: &Cluster) {
    let address = start_pod(cluster, "client");
    let connect = format!(
        "pid=$(grep -lsE -- '-- {address}$' /proc/[0-9]*/net/fib_trie | head -n 1 | cut -d / -f 3)
         nsenter --target $pid --net timeout 2 bash -c ': </dev/tcp/10.96.0.10/53'"
    );
    let becomes = |is_open: bool| {
        let connects = || cluster.lab.in_node(WORKER, &["bash", "-c", &connect]).status.success();
        until(MINUTE, || (connects() == is_open).then_some(())).is_some()
    };
    assert!(becomes(true));
    for (namespace, direction) in [("client", "Egress"), ("kube-system", "Ingress")] {
        create(cluster, namespace, &denying(direction));
        assert!(becomes(false), "{direction}");
        cluster.typed(&format!("-n {namespace} delete networkpolicy deny"));
        assert!(becomes(true), "{direction}");
    }
    cluster.typed("delete namespace client --wait=false");
}

/// No command of quorate runs while the kubelet gets its next certificate.
fn kubelet_is_verified_and_renewed(cluster: &Cluster) {
    assert!(cluster.arguments(PLANE, "kube-apiserver").contains("--kubelet-certificate-authority"));
    start_pod(cluster, "logs");
    assert_eq!(cluster.typed("-n logs logs own"), "started\n");
    cluster.in_node(WORKER, "rm /var/lib/kubelet/pki/kubelet-server-*; systemctl restart kubelet");
    let has_logs = || refusal(cluster, "-n logs logs own").is_none().then_some(());
    assert!(until(2 * MINUTE, has_logs).is_some());
    cluster.in_node(WORKER, "test -e /var/lib/kubelet/pki/kubelet-server-current.pem");
    cluster.typed("delete namespace logs --wait=false");
}

fn denial_ends_the_kubeconfig(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let [credentials, kubeconfig] =
        ["credentials", "kubeconfig"].map(|name| folder.path().join(name));
    let (credentials, kubeconfig) = (credentials.to_str().unwrap(), kubeconfig.to_str().unwrap());
    let state = cluster.lab.site.to_str().unwrap();
    let mut issue = Command::new(cluster.lab.program("quorate"));
    issue.args([
        "operator",
        "issue",
        "contractor",
        "--role",
        "admin",
        "--state",
        state,
        "--out",
        credentials,
    ]);
    assert!(issue.status().unwrap().success());
    cluster.must(&["kubeconfig", "--credentials", credentials, "--out", kubeconfig]);
    cluster.lab.copy(kubeconfig.as_ref(), PLANE, "/root/contractor.conf");
    let certificate =
        "grep -oP 'client-certificate-data: *\"?\\K[^\"]+' /root/contractor.conf | base64 -d";
    cluster.in_node(PLANE, &format!("{certificate} | openssl x509 -noout -checkend 28000"));
    cluster.in_node(PLANE, &format!("! {certificate} | openssl x509 -noout -checkend 29000"));
    let is_admin =
        || refusal(cluster, "--kubeconfig /root/contractor.conf auth can-i '*' '*'").is_none();
    assert!(is_admin());

    assert!(
        cluster.must(&["trust", "deny", "operator", "contractor"]).contains("backup-leaked.md")
    );
    assert!(until(MINUTE, || (!is_admin()).then_some(())).is_some());
    assert!(cluster.must(&["trust", "status"]).contains("contractor (admin) revoked"));
    for command in ["status", "plan"] {
        let told = text(&cluster.quorate(&[command, "--credentials", credentials]));
        assert!(told.contains("revoked") && !told.contains("remove its identity"), "{told}");
    }
}

fn inline_values_are_hidden(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let addon = format!(
        "  addons: [{{name: marked, chart: {}/../lab/ledger, values: {{accessKey: one-mark, banner: two-mark}}}}]\n  nodes:\n",
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests")
    );
    cluster.edit(&[("  nodes:\n", &addon)]);
    let bundle = folder.path().join("bundle.tar.gz");
    cluster.quorate(&["doctor", "--bundle", bundle.to_str().unwrap()]);
    let files = Command::new("tar").arg("-xzOf").arg(&bundle).output().unwrap();
    cluster.edit(&[(&addon, "  nodes:\n")]);
    let files = text(&files);
    assert!(files.contains("banner"));
    for value in ["one-mark", "two-mark"] {
        assert_eq!(files.lines().find(|line| line.contains(value)), None);
    }
}

fn removed_machines_keep_nothing(cluster: &Cluster) {
    cluster.typed("create configmap marked --from-literal=text=public-mark");
    let edits = [
        ("cp-[1-3]", "cp-[1-2]"),
        ("[11-13]", "[11-12]"),
        ("worker-[1-2]", "worker-[1-1]"),
        ("[21-22]", "[21-21]"),
    ];
    cluster.edit(&edits);
    cluster.must(&["node", "remove", "cp-3", "--reset"]);
    let folders = "/var/lib/etcd /var/lib/quorate-executor /var/lib/quorate-backup /etc/quorate";
    assert_eq!(files_with(cluster, "cp-3", "public-mark", folders), "");
    cluster.in_node(
        "cp-3",
        "test ! -e /etc/quorate/applied-cluster.yaml -a ! -e /var/backups/quorate",
    );

    cluster.must(&["node", "remove", "worker-2", "--alive"]);
    let is_rejected = || {
        let log = cluster.in_node("worker-2", "journalctl --unit kubelet --lines 300 --no-pager");
        log.contains("quorate has removed this node").then_some(())
    };
    cluster.in_node("worker-2", "systemctl restart kubelet");
    assert!(until(MINUTE, is_rejected).is_some());
    assert!(refusal(cluster, "get node worker-2").is_some());

    cluster.edit(&edits.map(|(before, after)| (after, before)));
    cluster.must(&["apply"]);
    cluster.typed("delete configmap marked");
    cluster.is_as_specified();
}

//! `quorate doctor` notices work that the cluster does not do, although its components run.

use std::time::Duration;

use quorate_tests::lab::text;

use crate::cluster::{Cluster, until};
use crate::doctor::await_health;
use crate::parts::{Part, selected};

const PARTS: [Part; 8] = [
    ("plugin", missing_plugin_returns),
    ("runc", missing_runc_is_named),
    ("service", deleted_service_returns),
    ("others", objects_of_others_are_named_and_stay),
    ("sysctl", line_in_sysctl_conf_is_named),
    ("sandbox", unknown_failure_of_sandboxes_is_quoted),
    ("hang", hung_runtime_is_restarted),
    ("database", damaged_database_has_working_advice),
];
const NODE: &str = "worker-2";
const OF_OTHERS: &str = "---
{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1beta1.metrics.k8s.io}, spec: {group: metrics.k8s.io,
 version: v1beta1, groupPriorityMinimum: 100, versionPriority: 100, insecureSkipTLSVerify: true, service: {namespace: default, name: gone}}}
---
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: gone},
 webhooks: [{name: gone.example.org, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {service: {namespace: default, name: gone}},
  rules: [{apiGroups: [''], apiVersions: [v1], resources: [pods], operations: [CREATE]}]}]}";

#[test]
#[ignore = "needs the lab"]
fn doctor_judges_by_outcomes() {
    let play = selected(PARTS);
    let cluster = Cluster::continued(Cluster::ready);
    play(&cluster);
    assert!(await_health(&cluster).is_some(), "{}", text(&cluster.quorate(&["doctor"])));
}

/// Waits until doctor prints all of these texts, and returns its output.
fn named(cluster: &Cluster, texts: &[&str]) -> String {
    let has_all = |output: &String| texts.iter().all(|text| output.contains(text));
    let look = || Some(text(&cluster.quorate(&["doctor"]))).filter(has_all);
    until(Duration::from_mins(2), look).unwrap()
}

fn create_pod(cluster: &Cluster, name: &str, image: &str) {
    let spec = format!(r#"{{"spec":{{"nodeName":"{NODE}","terminationGracePeriodSeconds":1}}}}"#);
    cluster.typed(&format!("run {name} --image={image} --overrides={spec}"));
}

fn starts_pod(cluster: &Cluster) {
    create_pod(cluster, "new", "registry.k8s.io/pause:3.10");
    cluster.typed("wait pod/new --for=condition=Ready --timeout=90s");
    cluster.typed("delete pod/new");
}

fn missing_plugin_returns(cluster: &Cluster) {
    cluster.in_node(NODE, "rm /opt/cni/bin/flannel");
    named(cluster, &["worker-2: the CNI plugin flannel is missing"]);
    cluster.must(&["repair", "--yes"]);
    starts_pod(cluster);
}

fn missing_runc_is_named(cluster: &Cluster) {
    let path = cluster.in_node(NODE, "command -v runc");
    cluster.in_node(NODE, &format!("mv {} /root/runc", path.trim()));
    named(cluster, &["worker-2: the program runc is missing"]);
    cluster.in_node(NODE, &format!("mv /root/runc {path}"));
}

fn deleted_service_returns(cluster: &Cluster) {
    cluster.typed("-n kube-system delete service kube-dns");
    assert!(
        named(cluster, &["Service kube-dns of kubeadm is missing"]).contains("1 problem found")
    );
    assert!(!cluster.must(&["repair", "--yes"]).contains("restart kube-proxy"));
    cluster.typed("-n kube-system get service kube-dns");
}

fn objects_of_others_are_named_and_stay(cluster: &Cluster) {
    let file = cluster.lab.site.join("others.yaml");
    std::fs::write(&file, OF_OTHERS).unwrap();
    cluster.kubectl(&["create", "-f", file.to_str().unwrap()]);
    let commands = [
        "kubectl delete apiservice v1beta1.metrics.k8s.io",
        "kubectl delete validatingwebhookconfiguration gone",
    ];
    named(cluster, &commands);
    cluster.must(&["apply"]);
    assert!(cluster.must(&["repair", "--yes"]).contains("changes no object of others"));
    // A server that accepts the connection, and never answers.
    let silent = std::net::TcpListener::bind("10.77.0.1:0").unwrap();
    let client = format!(r#"{{"service":null,"url":"https://{}"}}"#, silent.local_addr().unwrap());
    let patch =
        format!(r#"{{"webhooks":[{{"name":"gone.example.org","clientConfig":{client}}}]}}"#);
    cluster.typed(&format!("patch validatingwebhookconfiguration gone --patch={patch}"));
    named(cluster, &[&commands[..], &["hangs"]].concat());
    for command in commands {
        cluster.typed(command.trim_start_matches("kubectl "));
    }
}

fn line_in_sysctl_conf_is_named(cluster: &Cluster) {
    cluster.in_node(
        NODE,
        "echo net.ipv4.ip_forward=0 >>/etc/sysctl.conf; echo 0 >/proc/sys/net/ipv4/ip_forward",
    );
    assert!(named(cluster, &["sysctl-overridden", "/etc/sysctl.conf"]).contains("1 problem found"));
    cluster.in_node(NODE, "sed -i /ip_forward=0/d /etc/sysctl.conf");
    cluster.must(&["apply"]);
}

/// A tenant's wrong image is no finding, and a plugin that fails in an unknown way is.
fn unknown_failure_of_sandboxes_is_quoted(cluster: &Cluster) {
    create_pod(cluster, "typo", "registry.k8s.io/missing:1");
    cluster.typed("wait pod/typo --for=condition=PodReadyToStartContainers --timeout=90s");
    let fails = r#"mv /opt/cni/bin/portmap /root; printf '#!/bin/sh\necho {\\"msg\\":\\"unheard-of\\"}; exit 1\n' | install /dev/stdin /opt/cni/bin/portmap"#;
    cluster.in_node(NODE, fails);
    create_pod(cluster, "stuck", "registry.k8s.io/pause:3.10");
    named(cluster, &["worker-2: the node starts no sandbox", "default/stuck", "unheard-of"]);
    cluster.in_node(NODE, "mv /root/portmap /opt/cni/bin");
    assert!(await_health(cluster).is_some());
    cluster.typed("delete pod/typo pod/stuck");
}

fn hung_runtime_is_restarted(cluster: &Cluster) {
    cluster.in_node(NODE, "pkill -STOP -x containerd && systemctl restart --no-block kubelet");
    named(cluster, &["worker-2: containerd is running, but does not answer"]);
    assert!(!cluster.must(&["repair", "--yes"]).contains("drain and reset"));
    starts_pod(cluster);
}

fn damaged_database_has_working_advice(cluster: &Cluster) {
    let damage = "systemctl stop containerd; cd /var/lib/containerd/io.containerd.metadata.v1.bolt
        dd if=/dev/zero of=meta.db bs=4096 seek=2 count=$(($(stat -c %s meta.db) / 4096 - 2)) conv=notrunc
        systemctl start --no-block containerd";
    cluster.in_node(NODE, damage);
    let advice = "systemctl stop kubelet containerd && cd /var/lib/containerd && mkdir damaged && mv io.containerd.* damaged";
    assert!(!named(cluster, &["worker-2: the database meta.db", advice]).contains("etcd member"));
    cluster.in_node(NODE, advice);
    for verb in ["kill", "boot"] {
        cluster.lab.lab(&[verb, NODE]);
    }
    cluster.must(&["apply"]);
    starts_pod(cluster);
}

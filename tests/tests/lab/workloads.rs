//! `quorate doctor` sees the cluster as its workloads do.

use std::time::Duration;

use quorate_tests::lab::text;
use serde_json::{Value, json};

use crate::cluster::{CONTROL_PLANES, Cluster, WORKERS, until};
use crate::doctor::await_health;
use crate::outcomes::{FAILING_PLUGIN, NODE, create_pod, named};
use crate::parts::{Part, selected};

const PARTS: [Part; 7] = [
    ("paths", all_paths_work_and_nothing_stays),
    ("firewall", firewall_that_rejects_pods_is_named),
    ("mtu", loss_of_large_packets_is_named),
    ("finalizer", held_namespace_is_a_notice),
    ("full", full_workers_are_a_notice),
    ("young", young_symptoms_are_shown_and_awaited),
    ("host-name", renamed_worker_returns),
];
const PAUSE: &str = "registry.k8s.io/pause:3.10";

#[test]
#[ignore = "needs the lab"]
fn doctor_sees_what_workloads_see() {
    let play = selected(PARTS);
    let cluster = Cluster::continued(Cluster::ready);
    play(&cluster);
    assert!(await_health(&cluster).is_some(), "{}", text(&cluster.quorate(&["doctor"])));
}

/// Runs a command that has to exit with 1, and returns its output.
fn failing(cluster: &Cluster, args: &[&str]) -> String {
    let output = cluster.quorate(args);
    assert_eq!(output.status.code(), Some(1));
    text(&output)
}

/// Adds a rule for the packets that the node forwards from its pods.
fn filter(cluster: &Cluster, rule: &str) {
    let chain = "type filter hook forward priority 10;";
    let table = format!("table ip site {{\nchain forward {{\n{chain}\niifname cni0 {rule}\n}}\n}}");
    cluster.in_node(NODE, "command -v nft || apt-get install --yes nftables");
    cluster.in_node(NODE, &format!("nft -f - <<<'{table}'"));
}

fn all_paths_work_and_nothing_stays(cluster: &Cluster) {
    let output = cluster.quorate(&["doctor", "--probe", "--output", "json"]);
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    for path in ["api", "new-service", "same-node", "other-node", "inside-name", "outside-name"] {
        let nodes = report["probe"]["paths"].as_object().unwrap().values();
        let working = nodes.filter(|node| node["results"][path]["result"] == "works");
        assert_eq!(working.count(), 5, "{path}");
    }
    assert_eq!(cluster.typed("get jobs,pods -A -l quorate.dev/probe -o name"), "");
    let services = || cluster.typed("get services,endpointslices -A -l quorate.dev/probe -o name");
    until(Duration::from_secs(20), || services().is_empty().then_some(())).unwrap();
    let units =
        || cluster.in_node(NODE, "systemctl list-units --all --no-legend 'quorate-probe-*'");
    until(Duration::from_secs(20), || units().is_empty().then_some(())).unwrap();
    assert!(!cluster.must(&["repair", "--dry-run"]).contains("probe:"));
    let repaired = cluster.must(&["repair", "--yes"]);
    assert!(repaired.contains("30 of 30 paths") && repaired.contains("nothing to repair"));
}

fn firewall_that_rejects_pods_is_named(cluster: &Cluster) {
    filter(
        cluster,
        "oifname != cni0 oifname != flannel.1 ct state new reject with icmp type host-prohibited",
    );
    let found = failing(cluster, &["doctor", "--probe"]);
    assert!(
        found.contains("worker-2: a firewall on the node keeps its pods from the API's Service")
    );
    assert!(found.contains("table ip site") && found.contains("1 problem found"));
    assert!(failing(cluster, &["repair", "--yes"]).contains("a firewall on the node"));
    cluster.in_node(NODE, "nft delete table ip site");
    cluster.must(&["doctor", "--probe"]);
}

fn loss_of_large_packets_is_named(cluster: &Cluster) {
    filter(cluster, "oifname flannel.1 meta length gt 1000 drop");
    let found = failing(cluster, &["doctor", "--probe"]);
    cluster.in_node(NODE, "nft delete table ip site");
    assert!(found.contains("worker-2: large packets are lost between pods"));
}

fn held_namespace_is_a_notice(cluster: &Cluster) {
    let hold = |finalizers: Value| {
        let patch = json!({"metadata": {"finalizers": finalizers}});
        cluster.typed(&format!("-n held patch configmap data --type=merge --patch={patch}"));
    };
    cluster.typed("create namespace held");
    cluster.typed("-n held create configmap data");
    hold(json!(["example.org/cleanup"]));
    cluster.typed("delete namespace held --wait=false");
    named(cluster, &["the finalizer example.org/cleanup, which holds the namespace held"]);
    assert!(cluster.must(&["doctor"]).contains("no problem found; 1 notice"));
    hold(Value::Null);
    cluster.typed("wait namespace/held --for=delete --timeout=2m");
}

/// Of more pods than fit, the last ones stay Pending. Another one asks for more than a node has.
fn full_workers_are_a_notice(cluster: &Cluster) {
    let cpus = cluster.typed(&format!("get node {NODE} -o jsonpath={{.status.allocatable.cpu}}"));
    let half = match cpus.strip_suffix('m') {
        Some(millicores) => millicores.parse::<u32>().unwrap() / 2,
        None => cpus.parse::<u32>().unwrap() * 500,
    };
    for (name, replicas, millicores) in
        [("large", 2 * WORKERS.len() + 1, half), ("typo", 1, 1_000 * half)]
    {
        let deployment = format!("deployment {name} -n {name}");
        cluster.typed(&format!("create namespace {name}"));
        cluster.typed(&format!("create {deployment} --image={PAUSE} --replicas=0"));
        cluster.typed(&format!("set resources {deployment} --requests=cpu={millicores}m"));
        cluster.typed(&format!("scale {deployment} --replicas={replicas}"));
    }
    named(cluster, &["the cluster has no capacity left", "Insufficient cpu", "2 notices"]);
    let found = cluster.must(&["doctor", "--probe"]);
    assert_eq!(found.lines().filter(|line| line.contains("typo")).count(), 1);
    cluster.typed("delete namespace large typo");
}

fn young_symptoms_are_shown_and_awaited(cluster: &Cluster) {
    cluster.in_node(NODE, FAILING_PLUGIN);
    create_pod(cluster, "stuck", PAUSE);
    let young = until(Duration::from_secs(30), || {
        let found = cluster.must(&["doctor"]);
        found.contains("too early to judge: worker-2").then_some(found)
    });
    assert!(
        young.is_some_and(|found| found.contains("unheard-of") && !found.contains("no problem"))
    );
    let repaired = failing(cluster, &["repair", "--yes"]);
    assert!(repaired.contains("too young to judge") && repaired.contains("needs a person"));
    cluster.in_node(NODE, "mv /root/portmap /opt/cni/bin");
    cluster.typed("delete pod/stuck");

    let schedulers = |signal: &str| {
        for plane in CONTROL_PLANES {
            cluster.in_node(plane, &format!("pkill -{signal} -x kube-scheduler"));
        }
    };
    schedulers("STOP");
    let leaderless = until(Duration::from_secs(40), || {
        let found = text(&cluster.quorate(&["doctor"]));
        found.contains("too early to judge: no kube-scheduler is leading").then_some(())
    });
    schedulers("CONT");
    assert!(leaderless.is_some());
}

fn renamed_worker_returns(cluster: &Cluster) {
    cluster.in_node(NODE, "hostname dhcp-22; systemctl restart kubelet");
    named(cluster, &["worker-2: the host name has changed", "dhcp-22"]);
    assert!(!cluster.must(&["repair", "--yes"]).contains("drain and reset"));
    cluster.typed(&format!("wait node/{NODE} --for=condition=Ready --timeout=10s"));
    // With the previous name, kubeadm omits the flag again.
    cluster.in_node(NODE, &format!("hostname {NODE}"));
    cluster.must(&["apply"]);
}

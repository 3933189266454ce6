//! Clusters of different shapes: each comes up, and continues without one of its control planes.
//! `make topologies` runs all of them, and other stories besides.

use std::time::{Duration, Instant};

use quorate_tests::lab::{Watcher, text};

use crate::cluster::{Cluster, external_etcd, lab};
use crate::wrong_data::{Client, await_verified, have_all};

/// Longest accepted time between two writes after the loss of a control plane: etcd elects a leader
/// in up to two seconds, and API servers and load balancers try another one after a second.
const WRITE_GAP: Duration = Duration::from_secs(5);
const STACKED: [&str; 5] = ["lb-1", "cp-1", "cp-2", "cp-3", "worker-1"];
const ENDPOINT: &str = "endpoint: {host: 10.77.0.10, port: 6443}";
const BALANCER: &str = "loadBalancer: haproxy\n";

#[test]
#[ignore = "needs the lab"]
fn stacked_etcd() {
    survives(&STACKED, &[]);
}

#[test]
#[ignore = "needs the lab"]
fn virtual_ip_on_control_planes() {
    let plane = |number| format!("address: 10.77.0.1{number}, roles: [control-plane");
    let planes = [1, 2, 3].map(plane);
    let balancers = planes.each_ref().map(|plane| format!("{plane}, load-balancer"));
    let mut edits = vec![
        (ENDPOINT, "endpoint: {host: 10.77.0.100, port: 8443}"),
        (BALANCER, "loadBalancer: {haproxy: {}, virtualIP: {}}\n"),
    ];
    edits.extend(planes.iter().zip(&balancers).map(|(from, to)| (from.as_str(), to.as_str())));
    survives(&STACKED[1..], &edits);
}

#[test]
#[ignore = "needs the lab"]
fn external_etcd_with_nginx() {
    let lab = lab();
    let etcd = external_etcd(&lab);
    let edits = [("etcd: stacked", &*etcd), (BALANCER, "loadBalancer: nginx\n")];
    survives(&["lb-1", "etcd-1", "etcd-2", "etcd-3", "cp-1", "cp-2", "worker-1"], &edits);
}

#[test]
#[ignore = "needs the lab"]
fn five_control_planes_with_other_networks() {
    let edits = [
        (ENDPOINT, "endpoint: {host: 10.77.0.10, port: 8443}\n  apiPort: 6444"),
        ("podSubnet: 10.244.0.0/16", "podSubnet: 10.32.0.0/16"),
        ("serviceSubnet: 10.96.0.0/12", "serviceSubnet: 10.200.0.0/20\n    dnsDomain: example.lab"),
    ];
    survives(&["lb-1", "cp-1", "cp-2", "cp-3", "cp-4", "cp-5.lab", "worker-1"], &edits);
}

#[test]
#[ignore = "needs the lab"]
fn dual_stack() {
    let edits = [11, 12, 13, 21].map(|host| {
        let address = format!("address: 10.77.0.{host},");
        let both = format!("address: '10.77.0.{host},fd77::{host}',");
        (address, both)
    });
    let mut edits: Vec<_> = edits.iter().map(|(from, to)| (from.as_str(), to.as_str())).collect();
    edits.push(("podSubnet: 10.244.0.0/16", "podSubnet: '10.244.0.0/16,fd00:244::/56'"));
    edits.push(("serviceSubnet: 10.96.0.0/12", "serviceSubnet: '10.96.0.0/16,fd00:96::/112'"));
    let cluster = Cluster::of(&STACKED, &[], &edits);
    let dns = |args: &[&str]| cluster.kubectl(&[&["--namespace=kube-system"], args].concat());
    let policy = r#"{"spec": {"ipFamilyPolicy": "RequireDualStack"}}"#;
    dns(&["patch", "service", "kube-dns", "--patch", policy]);
    let service = dns(&["get", "service", "kube-dns", "--output=jsonpath={.spec.clusterIPs[1]}"]);
    // At least one of the pods is on another node than the worker.
    let of_pods = "--output=jsonpath={.items[*].status.podIPs[1].ip}";
    let pods = dns(&["get", "pods", "--selector=k8s-app=kube-dns", of_pods]);
    assert_eq!(pods.split(' ').count(), 2, "{pods}");
    for address in pods.split(' ').chain([&*service]) {
        let retry = "--retry 30 --retry-delay 1 --retry-all-errors";
        let fetch = format!("curl --silent --fail {retry} 'http://[{address}]:9153/metrics'");
        assert!(cluster.in_node("worker-1", &fetch).contains("coredns_build_info"), "{address}");
    }
    cluster.survives_loss("writes", WRITE_GAP);
}

#[test]
#[ignore = "needs the lab"]
fn ipv6_alone() {
    let addresses = [10, 11, 12, 13, 21]
        .map(|host| (format!("address: 10.77.0.{host},"), format!("address: 'fd77::{host}',")));
    let addresses = addresses.iter().map(|(from, to)| (from.as_str(), to.as_str()));
    let others = [
        (ENDPOINT, "endpoint: {host: 'fd77::10', port: 6443}"),
        ("podSubnet: 10.244.0.0/16", "podSubnet: 'fd00:244::/56'"),
        ("serviceSubnet: 10.96.0.0/12", "serviceSubnet: 'fd00:96::/112'"),
    ];
    survives(&STACKED, &addresses.chain(others).collect::<Vec<_>>());
}

/// The leader is among the three, and a fourth loss would end the quorum.
#[test]
#[ignore = "needs the lab"]
fn seven_members_lose_three() {
    let members = ["etcd-1", "etcd-2", "etcd-3", "etcd-4", "etcd-5", "etcd-6", "etcd-7"];
    let nodes = [&["lb-1", "cp-1", "worker-1"], &members[..]].concat();
    let cluster = Cluster::of(&nodes, &[], &[("etcd: stacked", &external_etcd(&lab()))]);
    let leader = members.into_iter().find(|member| cluster.lab.leads_etcd(member)).unwrap();
    let followers = members.into_iter().filter(|member| *member != leader);
    let lost = Vec::from_iter(followers.take(2).chain([leader]));

    let client = Client::start(&cluster);
    let writes = Watcher::start(&cluster.lab, "writes");
    writes.expect(10, "before the losses");
    let began = Instant::now();
    for member in &lost {
        cluster.lab.lab(&["kill", member]);
    }
    writes.expect(40, "with four of seven members");
    let gap = writes.longest_gap(began, Instant::now());
    println!("| longest gap between writes | {:.3} s |", gap.as_secs_f64());
    assert!(gap < WRITE_GAP, "no write for {gap:?}");
    let status = text(&cluster.quorate(&["status"]));
    assert_eq!(status.matches("voter, healthy").count(), 4);
    drop(writes);

    for member in &lost {
        cluster.lab.lab(&["boot", member]);
    }
    await_verified(&cluster);
    cluster.is_as_specified();
    have_all(&cluster, &["cp-1"], &client.end());
}

/// Brings up a cluster, kills its second control plane, and lets that recover.
fn survives(nodes: &[&str], edits: &[(&str, &str)]) {
    Cluster::of(nodes, &[], edits).survives_loss("writes", WRITE_GAP);
}

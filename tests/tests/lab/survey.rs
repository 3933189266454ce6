//! `doctor` and `up` measure machines before their installation, and name provoked faults.

use std::process::Command;

use quorate_tests::lab::text;
use serde_json::Value;

use crate::cluster::Cluster;

const NODES: [&str; 5] = ["lb-1", "cp-1", "cp-2", "cp-3", "worker-1"];
/// Lists what a survey could leave behind.
const TRACES: &str =
    "grep -hE '^ *[0-9]+: [0-9A-F]+:(094B|094C|192B|2118|280A) ' /proc/net/{tcp,udp}
    ls -A /var/lib/etcd || true";

fn outside(program: &str, args: &[&str]) {
    let output = Command::new(program).args(args).output().unwrap();
    assert!(output.status.success(), "{program} {args:?}: {}", text(&output));
}

/// Runs nft of this machine in the network of a node.
fn nft(cluster: &Cluster, node: &str, script: &str) {
    let list = cluster.lab.lab(&["list"]);
    let line = list.lines().find(|line| line.split(' ').next() == Some(node)).unwrap();
    let pid = line.split_whitespace().nth(2).unwrap();
    outside("nsenter", &["--target", pid, "--net", "nft", script]);
}

/// Adds a rule for the packets that reach a node.
fn filter(cluster: &Cluster, node: &str, rule: &str) {
    let chain = format!("chain input {{ type filter hook input priority 0; {rule}; }}");
    nft(cluster, node, &format!("table ip survey {{ {chain}; }}"));
}

fn list<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value.pointer(pointer).and_then(Value::as_array).unwrap()
}

/// Returns the report, and its findings as causes with their nodes.
fn doctor(cluster: &Cluster) -> (Value, Vec<String>) {
    // For the reader of the log.
    cluster.quorate(&["doctor"]);
    let output = cluster.lab.quorate(&cluster.spec(), &["doctor", "--output", "json"]).output();
    let report: Value = serde_json::from_slice(&output.unwrap().stdout).unwrap();
    // The disk is that of this machine, whatever its speed.
    let findings = list(&report, "/findings").iter().filter(|it| it["cause"] != "etcd-disk-slow");
    let mut findings = Vec::from_iter(
        findings.map(|it| format!("{} {}", it["cause"], it["nodes"]).replace('"', "")),
    );
    findings.sort();
    (report, findings)
}

#[test]
#[ignore = "needs the lab"]
fn bare_machines_are_measured() {
    let cluster = Cluster::bare(&NODES, &[]);
    let traces = || NODES.map(|node| cluster.in_node(node, TRACES));
    let before = traces();
    let (report, findings) = doctor(&cluster);
    assert_eq!(findings, [""; 0]);
    assert_eq!(report["is_complete"], true);
    assert_eq!(report["survey"]["fsync"].as_object().unwrap().len(), 3);
    assert_eq!(list(&report, "/survey/paths").len(), 49);
    for path in list(&report, "/survey/paths") {
        assert_eq!(path["state"], "open", "{path}");
        assert!(path["port"]["protocol"] == "udp" || path["mtu"]["bytes"] == 1_500, "{path}");
    }

    let rules = [
        ("cp-1", "tcp dport 2380 drop", "dropped"),
        ("cp-2", "tcp dport 6443 reject", "rejected"),
        ("cp-3", "tcp dport 2379 reject with tcp reset", "rejected"),
        ("worker-1", "udp dport 8472 drop", "dropped"),
    ];
    for (node, rule, _) in rules {
        filter(&cluster, node, rule);
    }
    let (report, findings) = doctor(&cluster);
    assert_eq!(findings, rules.map(|(node, ..)| format!("port-blocked [{node}]")));
    for (node, _, state) in rules {
        let mut paths = list(&report, "/survey/paths").iter();
        assert!(paths.any(|it| it["to"] == node && it["state"] == state), "{node}");
        nft(&cluster, node, "delete table ip survey");
    }

    // The port of a switch with a smaller MTU. The calls of the coordinator have to pass.
    filter(&cluster, "cp-2", "ip saddr != 10.77.0.1 ip length > 1300 drop");
    let (report, findings) = doctor(&cluster);
    nft(&cluster, "cp-2", "delete table ip survey");
    assert_eq!(findings, ["path-mtu [cp-2]"]);
    let mtus = list(&report, "/survey/paths").iter().filter_map(|it| it["mtu"]["bytes"].as_u64());
    assert_eq!(mtus.min(), Some(1_300));
    up_stops_at_what_is_certain_to_fail(&cluster);
    assert_eq!(traces(), before);
}

fn up_stops_at_what_is_certain_to_fail(cluster: &Cluster) {
    filter(cluster, "cp-1", "tcp dport 2380 drop");
    let other_source = "ip address add 10.77.0.113/24 dev host0
        ip route replace 10.77.0.0/24 dev host0 proto kernel scope link src 10.77.0.113";
    cluster.in_node("cp-3", other_source);
    let output = cluster.quorate(&["up", "--yes"]);
    assert_eq!(output.status.code(), Some(4));
    for named in ["2380/tcp", "10.77.0.113"] {
        assert!(text(&output).contains(named), "{named}");
    }
    for node in NODES {
        cluster.in_node(node, "! command -v kubelet containerd haproxy");
    }
}

#[test]
#[ignore = "needs the lab"]
fn survey_does_not_disturb_apply() {
    let cluster = Cluster::bare(&["lb-1", "cp-1"], &["worker-1"]);
    std::thread::scope(|scope| {
        let apply = scope.spawn(|| cluster.must(&["apply"]));
        while !apply.is_finished() {
            cluster.lab.quorate(&cluster.spec(), &["doctor"]).output().unwrap();
        }
    });
    std::fs::copy(cluster.lab.specify(&["lb-1", "cp-1", "worker-1"]), cluster.spec()).unwrap();
    let (report, findings) = doctor(&cluster);
    assert!(findings.contains(&"node-not-joined [worker-1]".to_owned()), "{findings:?}");
    let states = list(&report, "/survey/paths").iter().map(|it| &it["state"]);
    assert_eq!(Vec::from_iter(states), ["open"; 4]);
}

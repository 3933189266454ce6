//! The control planes take a dead machine out of service, and no living one.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quorate_tests::lab::{FIRST, NEXT_PATCH, text};
use serde_json::Value;

use crate::cluster::{CONTROL_PLANES, Cluster, until};
use crate::outage::{DNS, VICTIM, WEB};
use crate::parts::{Part, selected};

const PARTS: [Part; 8] = [
    ("quiet", living_machines_are_left_alone),
    ("cut", marks_end_with_the_cut),
    ("firewall", reporting_kubelet_ends_the_marks),
    ("connections", dead_connections_are_replaced),
    ("leader", cut_leader_leaves_the_services),
    ("dead", pods_of_a_dead_worker_are_replaced),
    ("off", none_removes_the_failover),
    ("upgrade", upgrade_marks_nothing),
];
/// Kubernetes itself notices nothing within this time.
const EARLY: Duration = Duration::from_secs(25);
const MINUTES: Duration = Duration::from_mins(3);
/// The delay, and the time in which its votes would have been counted.
const VERDICT: Duration = Duration::from_secs(6);

#[test]
#[ignore = "needs the lab"]
fn only_dead_machines_are_taken_out() {
    let play = selected(PARTS);
    let cluster = Cluster::continued(watched);
    cluster.serve_application();
    play(&cluster);
    cluster.typed("delete namespace outage --wait=true");
}

#[test]
#[ignore = "needs the lab"]
fn saturated_cores_mark_nothing() {
    let cluster = watched();
    let before = deeds(&cluster).len();
    for node in [CONTROL_PLANES[0], VICTIM] {
        let spin = "systemd-run --property=RuntimeMaxSec=20min sha256sum /dev/zero";
        cluster.in_node(node, &format!("for _ in $(seq $((2 * $(nproc)))); do {spin}; done"));
    }
    // Without an API, nothing could be marked anyway.
    let answers = (0..40).filter(|_| {
        sleep(Duration::from_secs(30));
        cluster.promptly("get --raw /readyz").is_some()
    });
    assert!(answers.count() > 30, "the load has stopped the API");
    assert_eq!(deeds(&cluster).split_off(before), [""; 0]);
}

/// Returns the sample's cluster, after its control planes have listed and probed all machines.
fn watched() -> Cluster {
    let cluster = Cluster::ready();
    sleep(Duration::from_secs(12));
    cluster
}

/// Returns `NODE ACTION` of all lines of the failover in the audit logs, in the order of their
/// times. The lab's nodes share one clock.
fn deeds(cluster: &Cluster) -> Vec<String> {
    let search = "grep -h '\"what\":\"failover\"' /var/lib/quorate-executor/audit/* || true";
    let logs = CONTROL_PLANES.map(|node| cluster.in_node(node, search)).concat();
    let mut lines =
        Vec::from_iter(logs.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
    lines.sort_by_key(|line| line["at_ms"].as_u64());
    let word = |line: &Value, key: &str| line[key].as_str().unwrap().to_owned();
    lines.iter().map(|line| format!("{} {}", word(line, "node"), word(line, "action"))).collect()
}

/// Waits for an action after the first `skipped` ones, and returns all since.
fn await_deed(cluster: &Cluster, skipped: usize, wanted: &str, limit: Duration) -> Vec<String> {
    let since = || deeds(cluster).split_off(skipped);
    let found = until(limit, || Some(since()).filter(|all| all.iter().any(|deed| deed == wanted)));
    found.unwrap_or_else(|| panic!("no {wanted} among {:?}", since()))
}

fn living_machines_are_left_alone(cluster: &Cluster) {
    let before = deeds(cluster).len();
    for node in [VICTIM, "cp-1"] {
        let units = "quorate-agent quorate-executor kubelet containerd";
        cluster.in_node(node, &format!("systemctl stop {units}; sleep 4; systemctl start {units}"));
    }
    let blocking = |packets: &str, seconds: u32| {
        let rule = |change: &str| format!("iptables -t raw {change} PREROUTING {packets} -j DROP");
        cluster.in_node(VICTIM, &format!("{} && sleep {seconds} && {}", rule("-I"), rule("-D")));
        sleep(VERDICT);
    };
    sleep(VERDICT);
    blocking("-i host0", 1);
    blocking(&format!("-s {}", cluster.lab.address("cp-1")), 6);
    blocking("-p tcp --dport 10250", 6);
    assert_eq!(deeds(cluster).split_off(before), [""; 0]);

    let count = "journalctl --unit=kubelet | grep -c 'TLS handshake error' || true";
    let errors = cluster.in_node(VICTIM, count);
    sleep(VERDICT);
    assert_eq!(cluster.in_node(VICTIM, count), errors, "the kubelet logs the probes");
}

fn marks_end_with_the_cut(cluster: &Cluster) {
    let only = r#"{"spec":{"nodeName":"worker-2","terminationGracePeriodSeconds":1}}"#;
    cluster.typed(&format!("-n outage run only --image=registry.k8s.io/pause:3.10 --port=80 --expose --overrides={only}"));
    cluster.typed("-n outage wait pod/only --for=condition=Ready --timeout=90s");
    let containers = || cluster.typed("-n outage get pods -o jsonpath={..containerID}");
    let (before, running) = (deeds(cluster).len(), containers());

    cluster.lab.lab(&["cut", VICTIM]);
    await_deed(cluster, before, "worker-2 PodsMarked", EARLY);
    assert_eq!(Vec::from_iter(cluster.serving(WEB).unwrap().into_values()), ["worker-1"]);
    assert_eq!(cluster.serving("-n outage -l run=only").unwrap().len(), 1, "the last endpoint");
    assert!(cluster.typed("get node worker-2").contains(" Ready "));
    assert!(text(&cluster.quorate(&["status"])).contains("OutOfService"));
    // The marks are undone by a watch that has not made them.
    for node in CONTROL_PLANES {
        cluster.in_node(node, "systemctl restart quorate-executor");
    }
    cluster.lab.lab(&["mend", VICTIM]);
    await_deed(cluster, before, "worker-2 MachineReturned", EARLY);
    assert_eq!(cluster.serving(WEB).unwrap().len(), 2);
    assert_eq!(containers(), running);
    assert!(cluster.typed("describe node worker-2").contains("PodsMarked"));
    cluster.recovers();
}

fn reporting_kubelet_ends_the_marks(cluster: &Cluster) {
    let before = deeds(cluster).len();
    let rule = |change: &str| {
        format!("iptables -t raw {change} PREROUTING -p tcp --dport 10250:10256 -j DROP")
    };
    cluster.in_node(VICTIM, &rule("-I"));
    await_deed(cluster, before, "worker-2 MachineReturned", EARLY);
    sleep(VERDICT);
    assert_eq!(cluster.serving(WEB).unwrap().len(), 2);
    cluster.in_node(VICTIM, &rule("-D"));
    cluster.typed("-n quorate-failover wait lease/silent-worker-2 --for=delete --timeout=30s");
    let since = deeds(cluster).split_off(before);
    assert_eq!(
        since.iter().filter(|deed| deed.ends_with("MachineReturned")).count(),
        1,
        "{since:?}"
    );
}

/// Drops the packets of the present connections, as behind a load balancer that does not close them.
fn dead_connections_are_replaced(cluster: &Cluster) {
    let ports = |program: &str| {
        let sockets = cluster.in_node(VICTIM, "ss -Htnp state established dport = :6443");
        let own = sockets.lines().filter(|line| line.contains(&format!("\"{program}\"")));
        let port =
            |line: &str| Some(line.split_whitespace().nth(2)?.rsplit_once(':')?.1.to_owned());
        BTreeSet::from_iter(own.filter_map(port))
    };
    let dead = ["kube-proxy", "kubelet"].map(|program| (program, ports(program)));
    let rules = |change: &str| {
        let rule =
            |port| format!("iptables -t raw {change} PREROUTING -p tcp --dport {port} -j DROP\n");
        cluster.in_node(VICTIM, &String::from_iter(dead.iter().flat_map(|it| &it.1).map(rule)));
    };
    assert!(dead.iter().all(|(_, ports)| !ports.is_empty()), "{dead:?}");
    rules("-I");
    let lost = Instant::now();
    // By client-go's defaults, each would wait for at least 35 s.
    let replaced = dead.each_ref().map(|(program, dead)| {
        let has_another = || (!ports(program).is_subset(dead)).then(|| lost.elapsed());
        (program, until(EARLY, has_another))
    });
    rules("-D");
    println!("new connections after: {replaced:.1?}");
    assert!(replaced.iter().all(|(_, time)| time.is_some()));
}

fn cut_leader_leaves_the_services(cluster: &Cluster) {
    let leader = cluster.leader();
    cluster.place(DNS, [&leader, "worker-1"]);
    let (before, address) = (deeds(cluster).len(), cluster.lab.address(&leader));
    let holder =
        "-n kube-system get lease kube-controller-manager -o jsonpath={.spec.holderIdentity}";
    let identity = cluster.typed(holder);
    cluster.lab.lab(&["cut", &leader]);
    let readiness =
        "-n kube-system get endpointslices -l k8s-app=kube-dns -o jsonpath={..conditions.ready}";
    let has_left =
        until(EARLY, || cluster.promptly(readiness).filter(|ready| ready.contains("false")));
    let holder = until(EARLY, || cluster.promptly(holder));
    await_deed(cluster, before, &format!("{leader} ApiServerRemoved"), EARLY);
    cluster.lab.lab(&["mend", &leader]);
    assert!(has_left.is_some());
    assert_eq!(holder, Some(identity), "the Service has waited for the next leader");

    let since = await_deed(cluster, before, &format!("{leader} MachineReturned"), MINUTES);
    assert!(since.iter().all(|deed| deed.starts_with(&leader)), "{since:?}");
    let servers = || cluster.promptly("get endpointslice kubernetes");
    assert!(until(MINUTES, || servers().filter(|servers| servers.contains(&address))).is_some());
    cluster.recovers();
}

fn pods_of_a_dead_worker_are_replaced(cluster: &Cluster) {
    let before = deeds(cluster).len();
    cluster.pull_plug(VICTIM);
    await_deed(cluster, before, "worker-2 PodsReplaced", MINUTES);
    let is_replaced = || cluster.serving(WEB).filter(|pods| pods.len() == 2);
    assert!(until(MINUTES, is_replaced).is_some());
    assert!(text(&cluster.quorate(&["doctor"])).contains("out of service"));
    cluster.lab.lab(&["boot", VICTIM]);
    let since = await_deed(cluster, before, "worker-2 MachineReturned", MINUTES);
    assert!(!since.contains(&"worker-2 PodsRestored".to_owned()), "{since:?}");
    cluster.recovers();
    cluster.must(&["apply"]);
}

fn none_removes_the_failover(cluster: &Cluster) {
    let off = ("  nodes:\n", "  failover: none\n  nodes:\n");
    cluster.edit(&[off]);
    cluster.must(&["apply"]);
    cluster.typed("wait namespace/quorate-failover --for=delete --timeout=2m");
    let before = deeds(cluster).len();
    cluster.lab.lab(&["cut", VICTIM]);
    sleep(VERDICT);
    cluster.lab.lab(&["mend", VICTIM]);
    assert_eq!(deeds(cluster).split_off(before), [""; 0]);
    cluster.edit(&[(off.1, off.0)]);
    cluster.must(&["apply"]);
    cluster.is_as_specified();
}

fn upgrade_marks_nothing(cluster: &Cluster) {
    let before = deeds(cluster).len();
    cluster.edit(&[(FIRST, NEXT_PATCH)]);
    cluster.must(&["upgrade", "--yes"]);
    assert_eq!(deeds(cluster).split_off(before), [""; 0]);
}

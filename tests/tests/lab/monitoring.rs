//! Prometheus and Alertmanager watch a cluster with the packaged configuration, while faults are
//! injected. `make monitoring-test` runs it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorate_proto::diagnosis::Cause;
use quorate_tests::lab::text;
use serde_json::Value;

use crate::cluster::{Cluster, until};
use crate::doctor::await_health;
use crate::failures::{Case, case};
use crate::parts::{conclude, selected};

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/monitoring");
const PROMETHEUS: &str = "127.0.0.1:19090";
const ALERTMANAGER: &str = "127.0.0.1:19093";
const SETTINGS: &str = "printf 'metrics: {listen: \"[::]:7445\"}\\ndrift: {every: 1m}\\n' \
    >/etc/quorate/agent.yaml && systemctl restart quorate-agent";
const QUIET: Duration = Duration::from_mins(10);
/// The longest range in the rules that can be provoked, and a scrape.
const RESOLVED_WITHIN: Duration = Duration::from_mins(11);
/// How much later than its `for` an alert may fire: a node is not Ready after 50 s, and agents read
/// some values only once a minute.
const DELAY: Duration = Duration::from_secs(150);
/// An alert with a longer `for` only has to become pending. The tests of the rules cover its time.
const LONGEST_WAIT_S: u64 = 120;

/// Faults of `quorate drill` with their duration, and their alerts.
const DRILLED: [(&str, &str, &[&str]); 4] = [
    ("disk-slow", "45s", &["EtcdFsyncSlow", "EtcdCommitSlow"]),
    ("balancer-stopped", "100s", &["LoadBalancerDown"]),
    (
        "network-cut",
        "160s",
        &[
            "AgentDown",
            "EtcdMemberDown",
            "EtcdNoTolerance",
            "ApiServerDown",
            "LoadBalancerBackendDown",
        ],
    ),
    ("kubelet-stopped", "260s", &["ControlPlaneNotReady"]),
];

/// Causes faults, and returns whether each alert has fired, with its row of the table.
type Faults = fn(&Cluster) -> Vec<(bool, String)>;

const PARTS: [(&str, Faults); 9] = [
    ("none", |_| of_health()),
    (DRILLED[0].0, |cluster| drilled(cluster, DRILLED[0])),
    (DRILLED[1].0, |cluster| drilled(cluster, DRILLED[1])),
    (DRILLED[2].0, |cluster| drilled(cluster, DRILLED[2])),
    ("quorum", of_quorum),
    ("alarm", of_alarm),
    ("leader", of_leader),
    (DRILLED[3].0, |cluster| drilled(cluster, DRILLED[3])),
    ("nodes", of_nodes),
];

/// A server, which ends when this is dropped.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn get(url: &str, query: &str) -> Value {
    let query = format!("query={query}");
    let output = Command::new("curl")
        .args(["-sG", "--noproxy", "*", "--data-urlencode", &query, url])
        .output();
    serde_json::from_slice(&output.unwrap().stdout).unwrap_or_default()
}

fn items<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value.pointer(pointer).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
}

fn series(query: &str) -> Vec<Value> {
    items(&get(&format!("http://{PROMETHEUS}/api/v1/query"), query), "/data/result").to_vec()
}

fn names(alerts: &[Value], pointer: &str) -> BTreeSet<String> {
    alerts.iter().filter_map(|it| Some(it.pointer(pointer)?.as_str()?.to_owned())).collect()
}

/// Returns the alerts that are pending or firing in Prometheus.
fn active() -> BTreeSet<String> {
    names(&series("ALERTS"), "/metric/alertname")
}

/// Returns the alerts that Alertmanager has received, and that are not resolved.
fn firing() -> BTreeSet<String> {
    names(items(&get(&format!("http://{ALERTMANAGER}/api/v2/alerts"), ""), ""), "/labels/alertname")
}

/// Returns the `for` of each alert in seconds.
fn waits() -> BTreeMap<String, u64> {
    let rules = get(&format!("http://{PROMETHEUS}/api/v1/rules"), "");
    let rules = items(&rules, "/data/groups").iter().flat_map(|group| items(group, "/rules"));
    rules
        .filter_map(|it| {
            Some((it.get("name")?.as_str()?.to_owned(), it.get("duration")?.as_u64()?))
        })
        .collect()
}

fn start(cluster: &Cluster, folder: &Path) -> [Server; 2] {
    let targets = Command::new(Path::new(&std::env::var("QUORATE_BIN").unwrap()).join("quorate"))
        .args(["metrics", "targets", "--file"])
        .arg(cluster.spec())
        .output();
    fs::write(folder.join("quorate-targets.json"), targets.unwrap().stdout).unwrap();
    for file in ["prometheus.yml", "alertmanager.yml", "quorate-rules.yml"] {
        let content = fs::read_to_string(Path::new(FILES).join(file)).unwrap();
        fs::write(folder.join(file), content.replace("localhost:9093", ALERTMANAGER)).unwrap();
    }
    let server = |program: &str, file: &str, address: &str, other: &str| {
        let mut command = cluster.lab.command("prometheus");
        command.args([program, "--config.file", file, "--web.listen-address", address, other]);
        Server(command.current_dir(folder).stdout(Stdio::null()).spawn().unwrap())
    };
    [
        server("prometheus", "prometheus.yml", PROMETHEUS, "--log.level=warn"),
        server(
            "prometheus-alertmanager",
            "alertmanager.yml",
            ALERTMANAGER,
            "--cluster.listen-address=",
        ),
    ]
}

/// Waits for alerts, and returns their rows.
fn expect(fault: &str, alerts: &[&str]) -> Vec<(bool, String)> {
    let (began, waits, mut seen) = (Instant::now(), waits(), BTreeMap::new());
    let wait_s = |alert: &str| *waits.get(alert).unwrap();
    let fires = |alert: &str| wait_s(alert) <= LONGEST_WAIT_S;
    let limit =
        |alert: &str| Duration::from_secs(if fires(alert) { wait_s(alert) } else { 0 }) + DELAY;
    until(alerts.iter().map(|it| limit(it)).max().unwrap(), || {
        let (active, firing) = (active(), firing());
        for alert in
            alerts.iter().filter(|it| if fires(it) { &firing } else { &active }.contains(**it))
        {
            seen.entry(*alert).or_insert_with(|| began.elapsed());
        }
        (seen.len() == alerts.len()).then_some(())
    });
    let row = |alert: &&str| {
        let state = if fires(alert) { "firing" } else { "pending" };
        let result = seen
            .get(alert)
            .map_or_else(|| "no".to_owned(), |it| format!("{state} after {} s", it.as_secs()));
        let row = format!("| {alert} | {fault} | {} s | {result} |", wait_s(alert));
        (seen.get(alert).is_some_and(|after| *after <= limit(alert)), row)
    };
    alerts.iter().map(row).collect()
}

fn drilled(
    cluster: &Cluster,
    (fault, duration, alerts): (&str, &str, &[&str]),
) -> Vec<(bool, String)> {
    await_health(cluster).unwrap();
    let args = ["drill", "--yes", "--fault", fault, "--duration", duration];
    let mut drill = cluster.lab.quorate(&cluster.spec(), &args).spawn().unwrap();
    let rows = expect(&format!("`{fault}`"), alerts);
    assert!(drill.wait().unwrap().success(), "{fault}");
    rows
}

/// Provokes failures together, and waits for their alerts.
fn provoked(cluster: &Cluster, name: &str, cases: &[Case], alerts: &[&str]) -> Vec<(bool, String)> {
    await_health(cluster).unwrap();
    cases.iter().for_each(|case| case.provoke(cluster));
    let rows = expect(name, alerts);
    cases.iter().for_each(|case| case.repair(cluster));
    rows
}

fn of_quorum(cluster: &Cluster) -> Vec<(bool, String)> {
    let cut = case("", Cause::PortBlocked, "cp-1 cp-2 cp-3", "block tcp dport 2380", "unblock");
    let alerts =
        ["EtcdQuorumLost", "EtcdNoLeader", "ApiEndpointUnreachable", "ApiServerNoRedundancy"];
    provoked(cluster, "etcd's port is blocked", &[cut], &alerts)
}

fn of_alarm(cluster: &Cluster) -> Vec<(bool, String)> {
    let cases = ["etcd has the alarm NOSPACE", "VRRP is blocked"].map(Case::named);
    provoked(cluster, "an alarm, and VRRP is blocked", &cases, &["EtcdAlarm", "VirtualIpHolders"])
}

fn of_leader(cluster: &Cluster) -> Vec<(bool, String)> {
    let script = "for _ in 1 2 3 4; do etcdctl move-leader --endpoints=https://10.77.0.1{1,2,3}:2379 \
        $(etcdctl endpoint status --cluster | awk -F ', ' '!/true/ {print $2; exit}'); done";
    let moves = case("", Cause::QuorumLost, "cp-1", script, "true");
    provoked(cluster, "the leader moves", &[moves], &["EtcdLeaderChanges"])
}

fn of_nodes(cluster: &Cluster) -> Vec<(bool, String)> {
    let scheduler = "keep /etc/kubernetes/manifests/kube-scheduler.yaml; rm /etc/kubernetes/manifests/kube-scheduler.yaml";
    let back = "put_back /etc/kubernetes/manifests/kube-scheduler.yaml";
    let mut cases = vec![
        case("", Cause::ManifestMissing, "cp-1 cp-2 cp-3", scheduler, back),
        case(
            "",
            Cause::ServiceStopped,
            "worker-1",
            "systemctl stop kubelet",
            "systemctl start kubelet",
        ),
    ];
    let named = [
        "the executor is stopped",
        "a clock is a minute ahead",
        "a certificate has expired",
        "a backup fails",
    ];
    cases.extend(named.map(Case::named));
    let alerts = [
        "ControllerNoLeader",
        "WorkerNotReady",
        "ExecutorDown",
        "ClockSkew",
        "CertificateExpiresSoon",
        "CertificateExpiresNow",
        "BackupFailed",
        "NodeDrifted",
    ];
    provoked(cluster, "six failures of nodes", &cases, &alerts)
}

/// Returns the queries of the board that have no result.
fn empty_panels() -> Vec<String> {
    let board: Value =
        serde_json::from_slice(&fs::read(Path::new(FILES).join("grafana.json")).unwrap()).unwrap();
    let targets = items(&board, "/panels").iter().flat_map(|panel| items(panel, "/targets"));
    let queries =
        targets.filter_map(|it| Some(it.get("expr")?.as_str()?.replace("$cluster", "lab")));
    queries.filter(|query| series(query).is_empty()).collect()
}

fn of_health() -> Vec<(bool, String)> {
    let early = until(QUIET, || Some(firing()).filter(|alerts| !alerts.is_empty()));
    let mut rows = vec![(
        early.is_none(),
        format!("| any | none | | fired in ten minutes: {} |", early.iter().flatten().count()),
    )];
    let empty = empty_panels();
    rows.push((
        empty.is_empty(),
        format!("| | none | | empty panels of the board: {} |", empty.len()),
    ));
    println!("fired: {early:?}; empty panels: {empty:?}");
    rows
}

#[test]
#[ignore = "three quarters of an hour: make monitoring-test"]
fn alerts_fire_and_resolve() {
    let provoke = selected(PARTS);
    let cluster = Cluster::continued(Cluster::redundant_stacked);
    let nodes = ["lb-1", "lb-2", "cp-1", "cp-2", "cp-3", "worker-1"];
    nodes.iter().for_each(|node| drop(cluster.in_node(node, SETTINGS)));
    assert!(cluster.lab.script("prometheus", &["promtool", "--version"]).status.success());
    let folder = tempfile::tempdir().unwrap();
    let _servers = start(&cluster, folder.path());
    until(Duration::from_mins(1), || (series("up == 1").len() == nodes.len()).then_some(()))
        .unwrap();
    let scrape = cluster.lab.in_node("cp-1", &["curl", "-s", "http://127.0.0.1:7445/metrics"]);
    println!("{}", text(&scrape));

    let mut rows = provoke(&cluster);
    until(RESOLVED_WITHIN, || (active().is_empty() && firing().is_empty()).then_some(()));
    let left = &active() | &firing();
    rows.push((left.is_empty(), format!("| all | repaired | | not resolved: {} |", left.len())));
    println!("not resolved: {left:?}");
    conclude(&["alert", "fault", "for", "result"], &rows);
}

//! How long applications suffer from the loss of a machine, with quorate's defaults and with the
//! documented set-up. `make bench-failover` prints a table.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::cilium;
use crate::cluster::{CONTROL_PLANES, Cluster, external_etcd, lab, until};
use crate::outage::{Clients, DNS, VICTIM, WEB};

/// The clients run until Kubernetes has noticed the loss by itself.
const OBSERVED: Duration = Duration::from_secs(60);
/// By its defaults, Kubernetes replaces a pod after about 350 s.
const LIMIT: Duration = Duration::from_secs(420);
const VIRTUAL_IP: &str = "10.77.0.100";
const WITHOUT_FAILOVER: (&str, &str) = ("  nodes:\n", "  failover: none\n  nodes:\n");
/// Gives HAProxy the checks and timeouts of the guide, which sets no others.
const AS_IN_THE_GUIDE: &str = "sed -i -e '/default-server/d; /http-check/d; /redispatch/d; /retries/d' \
    -e 's/option httpchk.*/option tcp-check/; s/ check check-ssl.*/ check fall 3 rise 2/' \
    -e 's/timeout connect.*/timeout connect 5s/; /timeout check/d' /etc/haproxy/haproxy.cfg \
    && systemctl reload haproxy";

const VARIANTS: [(&str, Start); 3] = [
    ("virtual IP address", with_virtual_ip),
    ("external etcd, nginx", with_external_etcd),
    ("Cilium", with_cilium),
];
const NODES: [&str; 6] = ["lb-1", "cp-1", "cp-2", "cp-3", "worker-1", VICTIM];

type Start = fn() -> Cluster;
/// The figures of all rounds, by their row.
type Figures = BTreeMap<&'static str, Vec<String>>;

#[test]
#[ignore = "a benchmark"]
fn outages_with_and_without_the_failover() {
    let (mut columns, mut costs) = (Vec::new(), Vec::new());
    if is_selected("quorate") {
        let cluster = Cluster::ready();
        columns.push(("quorate", measure(&cluster, rounds(), rounds())));
        if is_selected("documented set-up") {
            cluster.edit(&[WITHOUT_FAILOVER]);
            cluster.must(&["apply"]);
            cluster.in_node("lb-1", AS_IN_THE_GUIDE);
            // Kubernetes replaces the pod by fixed timers, after six minutes.
            columns.push(("documented set-up", measure(&cluster, rounds(), 1)));
            costs.push(("without the failover", executor_share(&cluster)));
            cluster.edit(&[(WITHOUT_FAILOVER.1, WITHOUT_FAILOVER.0)]);
            cluster.must(&["apply"]);
        }
        // Last, so that the deleted Nodes cannot delay the taint of a lost one.
        costs.push(("with 100 nodes", share_with_nodes(&cluster, 100)));
    }
    for (name, start) in VARIANTS.into_iter().filter(|(name, _)| is_selected(name)) {
        lab().lab(&["down"]);
        columns.push((name, measure(&start(), 1, 1)));
    }
    let names = Vec::from_iter(columns.iter().map(|(name, _)| *name));
    println!(
        "\n| after the loss of | what fails | {} |\n|---|---|{}",
        names.join(" | "),
        "---|".repeat(names.len())
    );
    for row in BTreeSet::from_iter(columns.iter().flat_map(|(_, figures)| figures.keys())) {
        let cells = columns.iter().map(|(_, figures)| figures.get(row).map(|all| all.join(", ")));
        println!(
            "| {row} | {} |",
            Vec::from_iter(cells.map(Option::unwrap_or_default)).join(" | ")
        );
    }
    for (case, percent) in costs {
        println!("\nThe whole executor takes {percent:.1} % of a core {case}.");
    }
}

/// As in the README, the control planes are the load balancers.
fn with_virtual_ip() -> Cluster {
    let cluster = Cluster::bare(&NODES[1..], &[]);
    let spec = fs::read_to_string(cluster.spec()).unwrap();
    fs::write(cluster.spec(), spec.replace("[control-plane]", "[control-plane, load-balancer]"))
        .unwrap();
    cluster.edit(&[
        (
            "endpoint: {host: 10.77.0.10, port: 6443}",
            &format!("endpoint: {{host: {VIRTUAL_IP}, port: 8443}}"),
        ),
        ("loadBalancer: haproxy\n", "loadBalancer: {haproxy: {}, virtualIP: {}}\n"),
    ]);
    applied(cluster)
}

fn with_cilium() -> Cluster {
    applied(cilium::specified(&NODES))
}

fn applied(cluster: Cluster) -> Cluster {
    cluster.must(&["apply"]);
    cluster.lab.write_kubeconfig(&cluster.spec());
    cluster
}

fn with_external_etcd() -> Cluster {
    let nodes = [&NODES[..], &["etcd-1", "etcd-2", "etcd-3"]].concat();
    let edits = [
        ("etcd: stacked", &*external_etcd(&lab())),
        ("loadBalancer: haproxy", "loadBalancer: nginx"),
    ];
    Cluster::of(&nodes, &[], &edits)
}

/// Returns [`executor_share`] while further Nodes have the address of a worker.
fn share_with_nodes(cluster: &Cluster, count: usize) -> f64 {
    let address = json!({"type": "InternalIP", "address": cluster.lab.address(VICTIM)});
    let status =
        json!({"addresses": [address], "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}}});
    let node = |number| {
        let metadata = json!({"name": format!("probed-{number}"), "labels": {"probed": "true"}});
        json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": status})
            .to_string()
    };
    let file = cluster.lab.site.join("../probed.json");
    fs::write(&file, String::from_iter((cluster.nodes().len() - 1..count).map(node))).unwrap();
    // All nodes react to each new Node, and HAProxy closes its connections if its checks are late.
    let server = format!("--server=https://{}:6443", cluster.lab.address("cp-1"));
    cluster.kubectl(&["create", &server, "--filename", file.to_str().unwrap()]);
    // The watch lists the Nodes every ten seconds.
    sleep(Duration::from_secs(15));
    let percent = executor_share(cluster);
    cluster.typed(&format!("delete nodes -l probed --wait=false {server}"));
    let pods = format!("get pods -A -o wide {server}");
    until(LIMIT, || (!cluster.typed(&pods).contains("probed-")).then_some(())).unwrap();
    percent
}

/// Returns the percentage of a core that the executor of a control plane takes.
fn executor_share(cluster: &Cluster) -> f64 {
    let read = "awk '{print $14 + $15}' /proc/$(systemctl show -P MainPID quorate-executor)/stat";
    // A tick is a hundredth of a second.
    let ticks = || cluster.in_node("cp-2", read).trim().parse::<f64>().unwrap();
    let (before, began) = (ticks(), Instant::now());
    sleep(Duration::from_secs(30));
    let percent = (ticks() - before) / began.elapsed().as_secs_f64();
    println!("the executor: {percent:.1} % of a core");
    percent
}

fn rounds() -> u32 {
    std::env::var("ROUNDS").map_or(3, |rounds| rounds.parse().unwrap())
}

/// Returns whether `ONLY` is empty, or has the start of a column's name.
fn is_selected(column: &str) -> bool {
    std::env::var("ONLY").unwrap_or_default().split(',').any(|start| column.starts_with(start))
}

/// Waits for the lost replica only in the first `replacements` rounds.
fn measure(cluster: &Cluster, rounds: u32, replacements: u32) -> Figures {
    let mut figures = Figures::new();
    for round in 0..rounds {
        for (row, figure) in
            [lose_worker(cluster, round < replacements), lose_leader(cluster)].concat()
        {
            println!("{row}: {figure}");
            figures.entry(row).or_default().push(figure);
        }
    }
    figures
}

fn lose_worker(cluster: &Cluster, awaits_replica: bool) -> Vec<(&'static str, String)> {
    cluster.serve_application();
    cluster.place(DNS, [VICTIM, "worker-1"]);
    let clients = Clients::start(cluster);
    let lost = cluster.pull_plug(VICTIM);
    // Kubernetes taints no node before then.
    sleep(Duration::from_secs(40));
    let is_replaced = || {
        let pods = cluster.serving(WEB).unwrap_or_default();
        pods.values().filter(|node| *node != VICTIM).count() == 2
    };
    let replaced = awaits_replica.then(|| time_until(lost, is_replaced));
    let rows = [("a worker | requests to a Service", "web"), ("a worker | DNS queries", "dns")];
    let mut figures = conclude(cluster, clients, (VICTIM, lost), &rows);
    figures.extend(replaced.map(|time| ("a worker | a Deployment lacks a replica", time)));
    figures
}

fn lose_leader(cluster: &Cluster) -> Vec<(&'static str, String)> {
    cluster.serve_application();
    let leader = cluster.leader();
    move_virtual_ip(cluster, &leader);
    cluster.place(DNS, [&leader, "worker-1"]);
    let clients = Clients::start(cluster);
    let lost = cluster.pull_plug(&leader);
    time_until(lost, || cluster.promptly("-n outage scale deployment late --replicas=1").is_some());
    let started = time_until(lost, || {
        cluster.serving("-n outage -l app=late").is_some_and(|pods| !pods.is_empty())
    });
    let rows = [
        ("the leading control plane | requests through the endpoint", "endpoint"),
        ("the leading control plane | requests through the Service kubernetes", "api-service"),
        ("the leading control plane | DNS queries", "dns"),
        ("the leading control plane | lasting connections to the endpoint", "lasting-endpoint"),
        (
            "the leading control plane | lasting connections to the Service kubernetes",
            "lasting-api-service",
        ),
    ];
    let mut figures = conclude(cluster, clients, (&leader, lost), &rows);
    figures.push(("the leading control plane | no new pod starts", started));
    figures
}

/// Gives a control plane the virtual IP address, if there is one, so that both are lost together.
fn move_virtual_ip(cluster: &Cluster, to: &str) {
    let holds = |node: &str| cluster.in_node(node, "ip -brief address").contains(VIRTUAL_IP);
    if !CONTROL_PLANES.into_iter().any(holds) || holds(to) {
        return;
    }
    let others = CONTROL_PLANES.into_iter().filter(|node| *node != to);
    others.clone().for_each(|node| drop(cluster.in_node(node, "systemctl stop keepalived")));
    assert!(until(LIMIT, || holds(to).then_some(())).is_some());
    others.for_each(|node| drop(cluster.in_node(node, "systemctl start keepalived")));
    // By then, all clients have connected to the new holder.
    sleep(Duration::from_secs(15));
    assert!(holds(to), "the address has moved back");
}

fn time_until(lost: Instant, mut has_happened: impl FnMut() -> bool) -> String {
    while !has_happened() {
        assert!(lost.elapsed() < LIMIT, "the cluster has not recovered");
        // More frequent calls of kubectl would make the requests of the clients slow on two cores.
        sleep(Duration::from_secs(2));
    }
    format!("{:.1} s", lost.elapsed().as_secs_f64())
}

/// Returns the time of the last bad request of each row's client, and lets the machine return.
fn conclude(
    cluster: &Cluster,
    clients: Clients,
    (node, lost): (&str, Instant),
    rows: &[(&'static str, &str)],
) -> Vec<(&'static str, String)> {
    sleep(OBSERVED.saturating_sub(lost.elapsed()));
    let figures = Vec::from_iter(rows.iter().map(|(row, client)| {
        let bad = clients.bad(client, lost);
        println!(
            "the last bad requests of {client}: {:.1?}",
            bad.iter().rev().take(6).collect::<Vec<_>>()
        );
        (*row, format!("{:.1} s ({})", bad.last().unwrap_or(&0.0), bad.len()))
    }));
    drop(clients);
    cluster.lab.lab(&["boot", node]);
    cluster.recovers();
    figures
}

//! Machines get other addresses, and `quorate cluster move` lets their cluster follow.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use quorate::run::RunEvent;
use quorate_proto::goal::Kind;
use quorate_proto::{Event, StepId};
use quorate_tests::lab::{FIRST, Run, text};
use serde_json::{Value, json};

use crate::cluster::{CONTROL_PLANES, Cluster, external_etcd, lab, until};
use crate::doctor::await_health;
use crate::parts::{Part, selected};
use crate::power::is_off;
use crate::wrong_data::{Client, await_verified, have_all};

const PARTS: [Part; 4] = [
    ("subnet", all_nodes_boot_in_another_subnet),
    ("swapped", swapped_control_planes_rebuild_etcd),
    ("quorum", etcd_with_quorum_is_not_rebuilt),
    ("killed", killed_move_continues),
];
const NODES: [&str; 5] = ["cp-1", "cp-2", "cp-3", "worker-1", "worker-2"];
const PAIR: [&str; 2] = ["cp-1", "worker-1"];
/// The lab's two subnets, each with its virtual IP address.
const SUBNETS: [(&str, &str); 2] = [("10.77.0.", "10.77.0.100"), ("10.79.0.", "10.79.0.200")];
const MOVE: [&str; 3] = ["cluster", "move", "--yes"];
const ADVICE: &str = "quorate cluster move";
const REBUILT: &str = "etcd is rebuilt from the member of";
const KUBELET_MOVED: &str = "kubelet-moved";
const SECOND_RUN: &str = "second-run";
/// Longest time for machines to power off, or for their agents to start.
const POWER_TIMEOUT: Duration = Duration::from_mins(1);
/// A pod may fail while its node has no network, and the kubelet then delays its restart.
const POD_TIMEOUT: Duration = Duration::from_mins(5);
const PRINT_LEDGER: &str =
    "trap 'exit 0' TERM; while true; do read -r line </data/ledger; echo $line; sleep 1; done";

#[test]
#[ignore = "needs the lab"]
fn cluster_follows_its_machines() {
    let play = selected(PARTS);
    play(&Cluster::continued(with_virtual_ip));
}

#[test]
#[ignore = "needs the lab"]
fn only_control_plane_moves_with_the_endpoint() {
    let cluster = without_load_balancer(&PAIR, "etcd: stacked");
    let relocation = Relocation::of(&cluster, &PAIR, in_other_subnet);
    relocation.complete(&cluster, &PAIR);
    relocation.assert_no_previous_address(&cluster);
}

#[test]
#[ignore = "needs the lab"]
fn external_etcd_moves_with_the_cluster() {
    let nodes = ["etcd-1", "etcd-2", "etcd-3", "cp-1", "worker-1"];
    let cluster = without_load_balancer(&nodes, &external_etcd(&lab()));
    let relocation = Relocation::of(&cluster, &nodes, in_other_subnet);
    assert!(relocation.complete(&cluster, &PAIR).contains(REBUILT));
    relocation.assert_no_previous_address(&cluster);
}

#[test]
#[ignore = "needs the lab"]
fn restore_accepts_a_new_endpoint() {
    let cluster = without_load_balancer(&PAIR, "etcd: stacked");
    let state = State::record(&cluster, &["worker-1"], || ());
    cluster.must(&["backup", "now"]);
    let relocation = Relocation::of(&cluster, &["cp-1"], in_same_subnet);
    cluster.lab.lab(&["wipe", "cp-1"]);
    relocation.cut_power(&cluster);
    relocation.boot(&cluster);
    cluster.lab.add("cp-1");
    converge(&cluster, &["restore"]);
    state.assert_preserved(&cluster);
}

/// Returns the cluster of the README, whose control planes are also its load balancers.
fn with_virtual_ip() -> Cluster {
    let edits = [
        ("host: 10.77.0.10, port: 6443", "host: 10.77.0.100, port: 8443"),
        ("loadBalancer: haproxy\n", "loadBalancer: {haproxy: {}, virtualIP: {}}\n"),
        ("11, roles: [control-plane", "11, roles: [control-plane, load-balancer"),
        ("12, roles: [control-plane", "12, roles: [control-plane, load-balancer"),
        ("13, roles: [control-plane", "13, roles: [control-plane, load-balancer"),
    ];
    Cluster::saved_of(&NODES, &[], &edits)
}

/// Returns a cluster whose endpoint is the address of cp-1.
fn without_load_balancer(nodes: &[&str], etcd: &str) -> Cluster {
    let edits = [
        ("host: 10.77.0.10,", "host: 10.77.0.11,"),
        ("  loadBalancer: haproxy\n", ""),
        ("etcd: stacked", etcd),
    ];
    Cluster::saved_of(nodes, &[], &edits)
}

fn all_nodes_boot_in_another_subnet(cluster: &Cluster) {
    create_nfs_volume(cluster);
    let nfs_volume = || cluster.typed("get pv archive --output=jsonpath={.metadata.uid}{.spec}");
    let previous_volume = nfs_volume();
    let relocation = Relocation::of(cluster, &NODES, in_other_subnet);
    let state = State::record(cluster, &NODES, || relocation.cut_power(cluster));
    relocation.boot(cluster);
    await_agents(cluster);

    confused_addresses_are_refused(cluster);
    for command in ["status", "doctor", "plan"] {
        assert!(text(&cluster.quorate(&[command])).contains(ADVICE), "{command} does not name it");
    }

    let printed = relocation.follow(cluster);
    assert!(printed.contains(REBUILT));
    let is_volume = |line: &str| line.contains("PersistentVolume") && line.contains("archive");
    assert!(printed.lines().any(is_volume), "the NFS volume is not listed");
    state.assert_preserved(cluster);
    assert_eq!(nfs_volume(), previous_volume);
    relocation.assert_no_previous_address(cluster);
    cluster.typed("delete pv archive");
    assert!(await_health(cluster).is_some(), "{}", text(&cluster.quorate(&["doctor"])));
}

fn confused_addresses_are_refused(cluster: &Cluster) {
    let digests = "ls /var/lib/etcd; find /etc/{kubernetes,haproxy,keepalived} -type f \
        -exec sha256sum {} + 2>/dev/null | sort";
    let files = || NODES.map(|node| cluster.in_node(node, digests));
    let previous_files = files();
    let correct = fs::read(cluster.spec()).unwrap();
    Relocation::swap(cluster).specify(cluster);
    let refused = as_user(cluster, &MOVE).output().unwrap();
    println!("{}", text(&refused));
    assert!(!refused.status.success(), "the move accepts confused addresses");
    assert_eq!(files(), previous_files);
    fs::write(cluster.spec(), correct).unwrap();
}

fn swapped_control_planes_rebuild_etcd(cluster: &Cluster) {
    assert!(Relocation::swap(cluster).complete(cluster, &NODES).contains(REBUILT));
}

fn etcd_with_quorum_is_not_rebuilt(cluster: &Cluster) {
    let previous_id = etcd_cluster_id(cluster);
    let relocation = Relocation::of(cluster, &["cp-2", "worker-1"], in_same_subnet);
    assert!(!relocation.complete(cluster, &NODES).contains(REBUILT));
    assert_eq!(etcd_cluster_id(cluster), previous_id);
}

fn killed_move_continues(cluster: &Cluster) {
    let relocation = Relocation::of(cluster, &NODES, in_other_subnet);
    let state = State::record(cluster, &NODES, || ());
    cluster.must(&["cluster", "shutdown", "--yes"]);
    let are_off = || NODES.iter().all(|node| is_off(cluster, node)).then_some(());
    assert!(until(POWER_TIMEOUT, are_off).is_some(), "a node is still running");
    relocation.cut_power(cluster);
    relocation.boot(cluster);
    await_agents(cluster);
    let refused = cluster.quorate(&["cluster", "resume"]);
    assert!(!refused.status.success() && text(&refused).contains(ADVICE));

    let missed = kill_after_each_stage(cluster);
    converge(cluster, &["cluster", "resume"]);
    assert_user_has_access(cluster);
    state.assert_preserved(cluster);
    relocation.assert_no_previous_address(cluster);
    assert_eq!(missed, [""; 0], "the move was not killed after these stages");
}

/// Repeats the move until it completes, and returns the stages that no run has reported.
fn kill_after_each_stage(cluster: &Cluster) -> Vec<&'static str> {
    let mut due =
        vec!["etcd-stopped", "etcd-restored", "servers-resumed", KUBELET_MOVED, SECOND_RUN];
    loop {
        let mut run = Run::spawn(&cluster.lab, as_user(cluster, &MOVE));
        while let Some(stamped) = run.event() {
            if let Some(stage) = stage_of(&stamped.event).filter(|stage| due.contains(stage)) {
                run.kill();
                println!("killed the move after {stage}");
                due.retain(|other| *other != stage);
                break;
            }
        }
        let end = run.end();
        println!("{end:?}");
        if let Some(code) = end.code {
            assert_eq!(code, 0, "the move does not continue: {end:?}");
            return due;
        }
    }
}

/// Returns the kind of a step that has succeeded, or [`SECOND_RUN`] for the plan of that run.
fn stage_of(event: &RunEvent) -> Option<&'static str> {
    let kind = |step: &StepId| step.goal.kind().map(Kind::as_str);
    if let RunEvent::Progress { step, event: Event::Ended { failure: None, .. } } = event {
        return kind(step);
    }
    // Runs cannot be counted, because a continued command may have nothing left of the first one.
    let RunEvent::Planned { pending, .. } = event else { return None };
    pending
        .iter()
        .any(|planned| kind(&planned.step) == Some("cluster-config"))
        .then_some(SECOND_RUN)
}

/// An address before and after a move. Both may be equal.
struct Change {
    from: String,
    to: String,
}

/// The new addresses of some machines and of the endpoint.
struct Relocation {
    machines: Vec<(&'static str, Change)>,
    endpoint: Change,
}

impl Relocation {
    /// Derives each new address from the present one, wherever a previous part has left it.
    fn of(cluster: &Cluster, nodes: &[&'static str], new: impl Fn(&str) -> String) -> Self {
        let change = |from: String| Change { to: new(&from), from };
        let spec = fs::read_to_string(cluster.spec()).unwrap();
        let (_, rest) = spec.split_once("endpoint: {host: ").unwrap();
        let (host, _) = rest.split_once(',').unwrap();
        let machines = nodes.iter().map(|node| (*node, change(cluster.lab.address(node))));
        Self { machines: machines.collect(), endpoint: change(host.to_owned()) }
    }

    /// Swaps the addresses of cp-1 and cp-2.
    fn swap(cluster: &Cluster) -> Self {
        let nodes = ["cp-1", "cp-2"];
        let [first, second] = nodes.map(|node| cluster.lab.address(node));
        Self::of(cluster, &nodes, |address| {
            if address == first {
                second.clone()
            } else if address == second {
                first.clone()
            } else {
                address.to_owned()
            }
        })
    }

    /// Plays the whole move in a cluster with these Nodes, and returns the command's output.
    fn complete(&self, cluster: &Cluster, nodes: &'static [&'static str]) -> String {
        let state = State::record(cluster, nodes, || self.cut_power(cluster));
        self.boot(cluster);
        await_agents(cluster);
        let printed = self.follow(cluster);
        state.assert_preserved(cluster);
        printed
    }

    fn cut_power(&self, cluster: &Cluster) {
        for (node, _) in &self.machines {
            cluster.lab.lab(&["kill", node]);
        }
    }

    /// Boots the machines at their new addresses, and edits cluster.yaml.
    fn boot(&self, cluster: &Cluster) {
        let mut up = vec!["up"];
        for (node, change) in &self.machines {
            cluster.lab.lab(&["move", node, &change.to]);
            up.push(*node);
        }
        cluster.lab.lab(&up);
        self.specify(cluster);
    }

    fn specify(&self, cluster: &Cluster) {
        let edit = |field: &str, Change { from, to }: &Change| {
            cluster.edit(&[(&format!("{field}: {from},"), &format!("{field}: {to},"))]);
        };
        edit("host", &self.endpoint);
        for (node, change) in &self.machines {
            edit(&format!("{node}, address"), change);
        }
    }

    /// Runs `quorate cluster move`, and returns its output.
    fn follow(&self, cluster: &Cluster) -> String {
        let printed = converge(cluster, &MOVE);
        for (node, Change { from, to }) in &self.machines {
            assert!(printed.contains(&format!("{node}: {from} -> {to}")), "{node} is not listed");
        }
        assert_user_has_access(cluster);
        printed
    }

    /// Searches the files and ConfigMaps of Kubernetes, after a move of all machines.
    fn assert_no_previous_address(&self, cluster: &Cluster) {
        let changes = self.machines.iter().map(|(_, change)| change).chain([&self.endpoint]);
        let previous = Vec::from_iter(changes.map(|change| change.from.as_str()));
        let grep = format!(
            "grep -rwF -e {} --exclude-dir=rendered --exclude-dir=tmp /etc/kubernetes; test $? = 1",
            previous.join(" -e ")
        );
        for (node, _) in &self.machines {
            cluster.in_node(node, &grep);
        }
        for (namespace, name) in [
            ("kube-system", "kubeadm-config"),
            ("kube-system", "kube-proxy"),
            ("kube-public", "cluster-info"),
        ] {
            let get = format!("-n {namespace} get configmap {name} --output=jsonpath={{.data}}");
            let data = cluster.typed(&get);
            assert!(!previous.iter().any(|address| data.contains(address)), "{name}: {data}");
        }
    }
}

fn in_other_subnet(address: &str) -> String {
    let [first, second] = SUBNETS;
    let ((own, own_virtual), (other, other_virtual)) =
        if address.starts_with(first.0) { (first, second) } else { (second, first) };
    if address == own_virtual { other_virtual.to_owned() } else { address.replace(own, other) }
}

/// Returns a free address for a node, and leaves a virtual IP address unchanged.
fn in_same_subnet(address: &str) -> String {
    let (subnet, number) = address.rsplit_once('.').unwrap();
    let number = match number.parse::<u8>().unwrap() {
        low @ 0..60 => low + 60,
        high @ 60..100 => high - 60,
        of_virtual_ip => of_virtual_ip,
    };
    format!("{subnet}.{number}")
}

/// The data that have to survive a move.
struct State {
    nodes: &'static [&'static str],
    identities: String,
    writes: BTreeSet<String>,
}

impl State {
    /// Starts the StatefulSet, and records acknowledged writes until `outage` has returned.
    fn record(cluster: &Cluster, nodes: &'static [&'static str], outage: impl FnOnce()) -> Self {
        let merged = as_user(cluster, &["kubeconfig", "--merge"]).output().unwrap();
        assert!(merged.status.success(), "{}", text(&merged));
        start_database(cluster);
        let identities = identities(cluster, nodes);
        let client = Client::start(cluster);
        outage();
        Self { nodes, identities, writes: client.end() }
    }

    fn assert_preserved(&self, cluster: &Cluster) {
        let mut planes = CONTROL_PLANES.to_vec();
        planes.retain(|plane| !is_off(cluster, plane));
        have_all(cluster, &planes, &self.writes);
        assert_eq!(identities(cluster, self.nodes), self.identities);
        await_database(cluster);
    }
}

/// Returns the UIDs of Nodes, and the kubelet's certificate on worker-1, which a reset replaces.
fn identities(cluster: &Cluster, nodes: &[&str]) -> String {
    let columns = "--output=custom-columns=NAME:.metadata.name,UID:.metadata.uid";
    let uids = cluster.typed(&format!("get nodes {} {columns}", nodes.join(" ")));
    let certificate = "readlink /var/lib/kubelet/pki/kubelet-client-current.pem";
    format!("{uids}{}", cluster.in_node("worker-1", certificate))
}

fn etcd_cluster_id(cluster: &Cluster) -> String {
    let request = "cd /etc/kubernetes/pki/etcd && curl -fsS --cacert ca.crt --cert server.crt \
        --key server.key --data '{}' https://127.0.0.1:2379/v3/maintenance/status";
    let status: Value = serde_json::from_str(&cluster.in_node("cp-1", request)).unwrap();
    status.pointer("/header/cluster_id").unwrap().to_string()
}

fn user_kubeconfig(cluster: &Cluster) -> PathBuf {
    cluster.lab.site.with_file_name("user-kubeconfig")
}

/// Returns a command of `quorate` that changes a kubeconfig in the lab, instead of ~/.kube/config.
fn as_user(cluster: &Cluster, args: &[&str]) -> Command {
    let mut command = cluster.lab.quorate(&cluster.spec(), args);
    command.env("KUBECONFIG", user_kubeconfig(cluster));
    command
}

fn assert_user_has_access(cluster: &Cluster) {
    // Of two such options, kubectl uses the last.
    cluster.kubectl(&["--kubeconfig", user_kubeconfig(cluster).to_str().unwrap(), "get", "nodes"]);
}

/// Waits until the dry run reaches all agents, so that no refusal is due to a booting machine.
fn await_agents(cluster: &Cluster) {
    let dry_run = || as_user(cluster, &["cluster", "move", "--dry-run"]).output().unwrap();
    let passed = until(POWER_TIMEOUT, || dry_run().status.success().then_some(()));
    assert!(passed.is_some(), "the dry run fails: {}", text(&dry_run()));
}

/// Runs one command, after which `verify` has to pass. Prints both times, and returns the output.
fn converge(cluster: &Cluster, args: &[&str]) -> String {
    let command = args.join(" ");
    let began = Instant::now();
    let output = as_user(cluster, args).output().unwrap();
    let ended_s = began.elapsed().as_secs();
    println!("$ quorate {command}\n{}", text(&output));
    assert!(output.status.success(), "quorate {command} fails after {ended_s} s");
    await_verified(cluster);
    let verified_s = began.elapsed().as_secs();
    cluster.must(&["verify"]);
    println!("quorate {command} took {ended_s} s, and verify passed after {verified_s} s");
    cluster.lab.write_kubeconfig(&cluster.spec());
    text(&output)
}

fn apply(cluster: &Cluster, object: &Value) {
    let file = cluster.lab.site.with_file_name("object.json");
    fs::write(&file, object.to_string()).unwrap();
    cluster.kubectl(&["apply", "--filename", file.to_str().unwrap()]);
}

fn volume(name: &str, spec: &Value) -> Value {
    let metadata = json!({"name": name});
    json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})
}

/// Creates a volume whose server has an unused address in the present subnet. No pod mounts it.
fn create_nfs_volume(cluster: &Cluster) {
    let address = cluster.lab.address("cp-1");
    let (subnet, _) = address.rsplit_once('.').unwrap();
    let spec = json!({
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteMany"],
        "storageClassName": "nfs",
        "nfs": {"server": format!("{subnet}.250"), "path": "/archive"},
    });
    cluster.typed("delete pv archive --ignore-not-found");
    apply(cluster, &volume("archive", &spec));
}

/// Starts a StatefulSet on worker-1, whose pod prints a file of its local volume every second.
fn start_database(cluster: &Cluster) {
    cluster.in_node("worker-1", "mkdir -p /srv/db && echo balance >/srv/db/ledger");
    let node = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": ["worker-1"]});
    let local = json!({
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": "/srv/db"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [node]}]}},
    });
    apply(cluster, &volume("db", &local));
    let container = json!({
        "name": "db",
        "image": format!("registry.k8s.io/kube-proxy:{FIRST}"),
        "command": ["sh", "-c", PRINT_LEDGER],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    });
    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let labels = json!({"app": "db"});
    let set = json!({
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {"name": "db"},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
        },
    });
    apply(cluster, &set);
    await_database(cluster);
}

/// Waits for new lines in the pod's log first, because its status may be from before the outage.
fn await_database(cluster: &Cluster) {
    let logs = || cluster.kubectl_command().args(["logs", "db-0", "--since=3s"]).output().unwrap();
    let reads_volume = until(POD_TIMEOUT, || text(&logs()).contains("balance\n").then_some(()));
    assert!(reads_volume.is_some(), "{}{}", text(&logs()), cluster.typed("describe pod db-0"));
    cluster.typed("wait pod/db-0 --for=condition=Ready --timeout=2m");
}

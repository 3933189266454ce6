//! Control planes return with no data, older data or other data. A client records the writes that
//! were acknowledged, and each API server is asked for them.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quorate_tests::lab::{Watcher, text};

use crate::cluster::{CONTROL_PLANES, Cluster, WORKERS, lab, until};
use crate::parts::{Part, selected};
use crate::runbook::Runbook;

const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
const DATA: &str = "/var/lib/etcd/member";
/// Where a disk that is not mounted has its data.
const DISK: &str = "/root/disk";
/// An empty member that can start has an API server within half of this.
const LONG_ENOUGH: Duration = Duration::from_secs(45);
const START: Duration = Duration::from_secs(180);
/// More than two rounds in which the nodes record their last write.
const RECORDED: Duration = Duration::from_secs(25);

const PARTS: [Part; 6] = [
    ("power", |cluster| empty_founder_boots_first(cluster, Disk::Lost)),
    ("by-hand", manifest_of_kubeadm_is_sealed),
    ("vote", empty_member_does_not_vote),
    ("backups", empty_backups_remove_nothing),
    ("snapshots", reverted_majority_is_found),
    ("restored", |cluster| {
        cluster.must(&["backup", "now"]);
        cluster.must(&["restore", "--replace"]);
        empty_founder_boots_first(cluster, Disk::Late);
    }),
];

#[test]
#[ignore = "needs the lab"]
fn new_and_restored_cluster_keeps_its_data() {
    let play = selected(PARTS);
    // An apply on a saved cluster could add the protection that the bring-up has to give.
    play(&Cluster::continued(Cluster::of_demo));
}

#[test]
#[ignore = "needs the lab"]
fn adopted_cluster_keeps_its_data() {
    first_apply_protects(&crate::adopt::made_by_hand(&[]));
}

#[test]
#[ignore = "needs the lab"]
fn released_cluster_keeps_its_data() {
    let new = Cluster { lab: lab() };
    let programs = PathBuf::from(new.lab.must("../compat/build", &["a067959a"]).trim());
    let old = Cluster { lab: new.lab.with_programs(&programs) };
    let nodes = [&["lb-1"], &CONTROL_PLANES[..], &WORKERS].concat();
    let install = |cluster: &Cluster| {
        let package = cluster.lab.program("quorate-agent.deb");
        cluster.lab.lab(&[&["up", "--agent", package.to_str().unwrap()][..], &nodes].concat());
    };
    old.lab.lab(&["down"]);
    old.lab.lab(&["prepare"]);
    install(&old);
    old.lab.must("enrol", &nodes);
    fs::copy(old.lab.specify(&nodes), old.spec()).unwrap();
    old.must(&["apply"]);
    old.lab.write_kubeconfig(&old.spec());
    install(&new);
    first_apply_protects(&new);
}

/// `doctor` warns until `apply` has sealed the members, one at a time.
fn first_apply_protects(cluster: &Cluster) {
    let warns = || text(&cluster.quorate(&["doctor"])).contains("etcd-sealed");
    assert!(warns(), "doctor does not warn");
    assert!(cluster.must(&["plan"]).contains("etcd"), "the plan does not show the restarts");
    let watch = quorate_tests::lab::Watch::start(&cluster.lab);
    let output = cluster.roll(&watch, "apply", Duration::from_secs(15));
    assert!(output.status.success(), "{}", text(&output));
    drop(watch);
    cluster.is_as_specified();
    assert!(!warns(), "doctor still warns");
    empty_founder_boots_first(cluster, Disk::Late);
    empty_member_does_not_vote(cluster);
    cluster.lab.lab(&["down"]);
}

/// What becomes of the disk that was missing.
#[derive(Clone, Copy)]
enum Disk {
    Late,
    Lost,
}

/// The power fails. cp-1 boots first without its data, then cp-2, and cp-3 much later.
fn empty_founder_boots_first(cluster: &Cluster, disk: Disk) {
    let pause = "--image=registry.k8s.io/pause:3.10";
    cluster.kubectl(&["create", "deployment", "steady", pause, "--replicas=4"]);
    cluster.kubectl(&["rollout", "status", "deployment/steady", "--timeout=3m"]);
    let containers = || WORKERS.map(|node| cluster.in_node(node, "ctr -n k8s.io tasks ls | sort"));
    let before = containers();
    let client = Client::start(cluster);
    fail_power(cluster, &CONTROL_PLANES);
    let writes = client.end();

    unmount(cluster, "cp-1");
    start_pods(cluster, "cp-1");
    assert_eq!(until(LONG_ENOUGH, || stored(cluster, "cp-1")), None, "cp-1 serves an empty etcd");
    let page = Runbook::of("wrong-data");
    page.be_sure(cluster);

    cluster.lab.lab(&["kill", "cp-3"]);
    start_pods(cluster, "cp-2");
    for command in ["status", "plan", "doctor"] {
        let said = text(&cluster.quorate(&[command]));
        assert!(said.contains("has no data"), "{command} does not name it");
        for advice in ["kubeadm reset", "node remove", "--reset", "rm -r"] {
            assert!(!said.contains(advice), "{command} advises {advice} without a quorum");
        }
    }
    assert_eq!(cluster.quorate(&["apply"]).status.code(), Some(4));

    cluster.lab.lab(&["boot", "cp-3"]);
    start_pods(cluster, "cp-3");
    have_all(cluster, &["cp-2", "cp-3"], &writes);
    match disk {
        Disk::Late => mount(cluster, "cp-1"),
        Disk::Lost => {
            assert!(text(&cluster.quorate(&["status"])).contains("have the data and a quorum"));
            page.run(cluster, "A member is empty");
            cluster.in_node("cp-1", &format!("rm -r {DISK}"));
        }
    }
    is_whole(cluster, &writes);
    assert_eq!(containers(), before, "containers of the workers were restarted");
    cluster.kubectl(&["delete", "deployment", "steady"]);
}

/// A manifest as `kubeadm init` writes it would initialise a cluster, and `apply` seals it. What
/// `kubeadm upgrade` writes is sealed already.
fn manifest_of_kubeadm_is_sealed(cluster: &Cluster) {
    let stored = cluster.kubectl(&[
        "get",
        "configmap/kubeadm-config",
        "--namespace=kube-system",
        "--output=jsonpath={.data.ClusterConfiguration}",
    ]);
    let dry_run = format!(
        "cat >/root/stored.yaml <<'END'\n{stored}\nEND
         kubeadm init phase etcd local --config /root/stored.yaml --dry-run >/dev/null
         cat /etc/kubernetes/tmp/kubeadm-init-dryrun*/etcd.yaml
         rm -r /root/stored.yaml /etc/kubernetes/tmp/kubeadm-init-dryrun*"
    );
    assert!(cluster.in_node("cp-1", &dry_run).contains("--initial-cluster-state=existing"));

    let process = || text(&cluster.lab.in_node("cp-1", &["pidof", "etcd"]));
    let previous = process();
    unseal(cluster, "cp-1");
    until(START, || Some(process()).filter(|it| !it.is_empty() && *it != previous)).unwrap();
    // doctor omits its practices while the API server of cp-1 is down.
    let warns = || text(&cluster.quorate(&["doctor"])).contains("etcd-sealed").then_some(());
    assert!(until(START, warns).is_some(), "doctor does not warn");
    cluster.must(&["apply"]);
    empty_founder_boots_first(cluster, Disk::Late);
}

/// cp-2 misses writes, which cp-1 and cp-3 accept. After a power failure cp-3 is empty, and its
/// vote would elect cp-2.
fn empty_member_does_not_vote(cluster: &Cluster) {
    fail_power(cluster, &["cp-2"]);
    let client = Client::start(cluster);
    fail_power(cluster, &["cp-1", "cp-3"]);
    let writes = client.end();
    unmount(cluster, "cp-3");
    start_pods(cluster, "cp-2");
    start_pods(cluster, "cp-3");
    let answer = || stored(cluster, "cp-2").or_else(|| stored(cluster, "cp-3"));
    assert_eq!(until(LONG_ENOUGH, answer), None, "the empty member has voted");
    start_pods(cluster, "cp-1");
    have_all(cluster, &["cp-1", "cp-2"], &writes);
    mount(cluster, "cp-3");
    is_whole(cluster, &writes);
}

/// cp-3 is cut off and unsealed, initialises an empty cluster, and backs that up on more days than
/// the retention keeps.
fn empty_backups_remove_nothing(cluster: &Cluster) {
    const REPOSITORY: &str = "/var/backups/quorate";
    let restic = format!("/usr/bin/restic -r {REPOSITORY} -p /etc/quorate/backup.key --no-lock");
    let snapshots = || -> BTreeSet<String> {
        cluster
            .in_node("cp-3", &format!("{restic} list snapshots"))
            .lines()
            .map(Into::into)
            .collect()
    };
    let writes = Client::start(cluster).end();
    cluster.must(&["backup", "now"]);
    let good = snapshots();
    assert!(!good.is_empty());

    fail_power(cluster, &["cp-3"]);
    cluster
        .in_node("cp-3", &format!("cp -p {MANIFEST} /root/sealed; cp -a {REPOSITORY} /root/good"));
    cluster.lab.lab(&["cut", "cp-3", "in"]);
    unmount(cluster, "cp-3");
    unseal(cluster, "cp-3");
    start_pods(cluster, "cp-3");
    // Nothing reaches it from outside.
    let serves = || {
        let said = cluster.in_node("cp-3", "curl -sk -m 5 https://127.0.0.1:6443/readyz || true");
        (said.trim() == "ok").then_some(())
    };
    assert!(until(START, serves).is_some(), "the unsealed member is down");
    for day in 1..=8 {
        // The agent searches /usr/sbin first.
        let later = format!(
            "cat >/usr/sbin/restic <<'END'\n#!/bin/sh\n\
             if [ $1 = backup ]; then set -- \"$@\" --time \"$(date -d '{day} days' '+%F %T')\"; fi\n\
             exec /usr/bin/restic \"$@\"\nEND\nchmod +x /usr/sbin/restic
             systemctl reset-failed; ! systemctl start quorate-backup"
        );
        cluster.in_node("cp-3", &later);
    }
    let left = snapshots();
    assert!(left.len() > good.len(), "no snapshot of the empty cluster was made");
    assert!(left.is_superset(&good), "good backups were removed: {good:?}, now {left:?}");

    // The other members must not meet it.
    fail_power(cluster, &["cp-3"]);
    let undo = format!(
        "rm -r /usr/sbin/restic {REPOSITORY}; mv /root/good {REPOSITORY}; mv /root/sealed {MANIFEST}"
    );
    cluster.in_node("cp-3", &undo);
    cluster.lab.lab(&["mend", "cp-3"]);
    let said = text(&cluster.quorate(&["status"]));
    assert!(said.contains("cp-3: its etcd member has the data of another cluster"));
    mount(cluster, "cp-3");
    cluster.must(&["backup", "now"]);
    is_whole(cluster, &writes);
}

/// cp-1 and cp-2 return to snapshots of different moments, and have a quorum before cp-3 boots.
fn reverted_majority_is_found(cluster: &Cluster) {
    let client = Client::start(cluster);
    for node in ["cp-1", "cp-2"] {
        let frozen = format!("pkill -STOP -x etcd; cp -a {DATA} {DISK}; pkill -CONT -x etcd");
        cluster.in_node(node, &frozen);
        client.0.expect(10, "after a snapshot");
    }
    sleep(RECORDED);
    fail_power(cluster, &CONTROL_PLANES);
    let writes = client.end();
    for node in ["cp-1", "cp-2"] {
        mount(cluster, node);
    }
    let served = until(START, || stored(cluster, "cp-2")).unwrap();
    assert!(!served.is_superset(&writes), "the snapshots lack no write");
    start_pods(cluster, "cp-3");

    let is_named = || text(&cluster.quorate(&["doctor"])).contains("older data").then_some(());
    assert!(until(RECORDED, is_named).is_some(), "doctor does not name the loss");
    assert_eq!(cluster.quorate(&["apply"]).status.code(), Some(4));
    let whole = fs::read(cluster.spec()).unwrap();
    fs::write(cluster.spec(), without(cluster, "cp-3")).unwrap();
    cluster.quorate(&["node", "remove", "cp-3", "--reset"]);
    cluster.in_node("cp-3", &format!("test -d {DATA}/wal"));
    fs::write(cluster.spec(), whole).unwrap();
    let page = Runbook::of("wrong-data");
    page.run(cluster, "The data went back");
    is_whole(cluster, &writes);
    page.run(cluster, "Check");
}

/// Creates objects through the load balancer.
pub(crate) struct Client(Watcher, Instant);

impl Client {
    pub(crate) fn start(cluster: &Cluster) -> Self {
        let began = Instant::now();
        let watcher = Watcher::start(&cluster.lab, "objects");
        watcher.expect(20, "to the recording client");
        Self(watcher, began)
    }

    /// Returns the names of the objects whose creation was acknowledged.
    pub(crate) fn end(self) -> BTreeSet<String> {
        self.0.seen_between(self.1, Instant::now()).into_iter().collect()
    }
}

/// Returns the names of the ConfigMaps that the API server of a node has; `None` without an answer.
fn stored(cluster: &Cluster, node: &str) -> Option<BTreeSet<String>> {
    let program = cluster.lab.lab(&["bin", "kubectl"]);
    let server = format!("--server=https://{}:6443", cluster.lab.address(node));
    let get = |path| {
        let mut kubectl = Command::new(program.trim());
        kubectl.arg("--kubeconfig").arg(cluster.lab.site.join("kubeconfig")).arg(&server);
        kubectl.args(["--request-timeout=5s", "get", "--raw", path]).output().unwrap()
    };
    let is_ready = get("/readyz").status.success();
    let output = get("/api/v1/namespaces/default/configmaps");
    // An empty cluster lacks the role of the admin. So does a server that has not read it yet.
    if is_ready && text(&output).contains("Forbidden") {
        return Some(BTreeSet::new());
    }
    let list: serde_json::Value = serde_json::from_slice(&output.stdout).ok()?;
    let names = list.get("items")?.as_array()?.iter().map(|it| it.pointer("/metadata/name"));
    names.map(|name| Some(name?.as_str()?.to_owned())).collect()
}

/// Checks that the first answer of each API server has all writes.
pub(crate) fn have_all(cluster: &Cluster, nodes: &[&str], writes: &BTreeSet<String>) {
    for node in nodes {
        let stored = until(START, || stored(cluster, node));
        assert!(stored.is_some(), "{node} does not answer");
        let lost = Vec::from_iter(writes.difference(stored.as_ref().unwrap()));
        assert!(lost.is_empty(), "{node} lacks {} of {} writes", lost.len(), writes.len());
    }
    println!("{nodes:?} have all {} acknowledged writes", writes.len());
}

fn is_whole(cluster: &Cluster, writes: &BTreeSet<String>) {
    have_all(cluster, &CONTROL_PLANES, writes);
    await_verified(cluster);
    cluster.is_as_specified();
}

/// Waits until the cluster verifies, because pods have just started.
pub(crate) fn await_verified(cluster: &Cluster) {
    until(START, || cluster.verifies().then_some(()));
}

/// Kills nodes, and boots them without their pods, so that their disks can be changed.
pub(crate) fn fail_power(cluster: &Cluster, nodes: &[&str]) {
    for node in nodes {
        cluster.in_node(node, "systemctl disable --quiet kubelet");
    }
    for action in ["kill", "boot"] {
        for node in nodes {
            cluster.lab.lab(&[action, node]);
        }
    }
}

pub(crate) fn start_pods(cluster: &Cluster, node: &str) {
    cluster.in_node(node, "systemctl enable --quiet --now kubelet");
}

fn unmount(cluster: &Cluster, node: &str) {
    cluster.in_node(node, &format!("mv {DATA} {DISK}"));
}

/// Reboots a node with the data of its disk.
fn mount(cluster: &Cluster, node: &str) {
    fail_power(cluster, &[node]);
    cluster.in_node(node, &format!("rm -rf {DATA}; mv {DISK} {DATA}"));
    start_pods(cluster, node);
}

fn unseal(cluster: &Cluster, node: &str) {
    let edit = format!("sed /--initial-cluster-state=/d {MANIFEST} >/root/new");
    cluster.in_node(node, &format!("umask 077; {edit}; mv /root/new {MANIFEST}"));
}

/// Returns the sample of cluster.yaml without a control plane.
fn without(cluster: &Cluster, node: &str) -> Vec<u8> {
    let mut nodes = [&["lb-1"], &CONTROL_PLANES[..], &WORKERS].concat();
    nodes.retain(|it| *it != node);
    fs::read(cluster.lab.specify(&nodes)).unwrap()
}

//! `quorate repair` changes only what is broken, on a cluster with an administrator's work.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::thread::sleep;
use std::time::Duration;

use quorate_tests::lab::{Run, text};

use crate::cluster::{Cluster, until};
use crate::failures::Case;
use crate::inventory::Inventory;
use crate::parts::{Part, selected};
use crate::wrong_data::{await_verified, start_pods};

const PARTS: [Part; 9] = [
    ("copy", only_the_copy_is_moved),
    ("maintenance", node_in_maintenance_is_left_alone),
    ("cordon", stopped_kubelet_of_a_cordoned_node_stays_stopped),
    ("unit", failing_unit_needs_a_person),
    ("corefile", corefile_stays_and_a_typo_is_not_recorded),
    ("runtime", replacement_that_does_not_help_is_undone),
    ("outage", repair_of_a_node_names_the_outage),
    ("addition", working_addition_of_the_kubelet_stays),
    ("files", file_returns_from_its_applied_source),
];
const CONTAINERD: &str = "/etc/containerd/config.toml";
const SOON: Duration = Duration::from_secs(90);
/// The nodes look twice for what works.
const TWO_LOOKS: Duration = Duration::from_secs(12);

#[test]
#[ignore = "needs the lab"]
fn repair_undoes_no_work() {
    let play = selected(PARTS);
    let cluster = Cluster::continued(Cluster::lived_in);
    cluster.add_handiwork();
    let mut inventory = Inventory::of(&cluster);
    play(&cluster);
    await_verified(&cluster);
    cluster.must(&["verify"]);
    assert_eq!(inventory.take_again(&cluster), [""; 0]);
}

/// Runs a repair that has to leave a problem, and returns its output.
fn refers(cluster: &Cluster, args: &[&str], reason: &str) -> String {
    let output = cluster.quorate(&[&["repair", "--yes"], args].concat());
    let said = text(&output);
    assert_eq!(output.status.code(), Some(1));
    assert!(
        said.contains("needs a person: ") && said.contains(reason),
        "it does not say {reason:?}"
    );
    said
}

/// Makes a check before the start of a service fail, as when its storage is not there yet.
fn fail_start(cluster: &Cluster, node: &str, unit: &str) {
    let script = format!(
        r"cd /etc/systemd/system; mkdir -p {unit}.service.d
          printf '[Service]\nExecStartPre=/usr/bin/test -e /mnt/storage\n' >{unit}.service.d/90-storage.conf
          systemctl daemon-reload; ! systemctl restart {unit}"
    );
    cluster.in_node(node, &script);
}

fn allow_start(cluster: &Cluster, node: &str, unit: &str) {
    let script = format!(
        "rm /etc/systemd/system/{unit}.service.d/90-storage.conf; systemctl daemon-reload
         systemctl reset-failed; systemctl restart {unit} kubelet"
    );
    cluster.in_node(node, &script);
}

fn only_the_copy_is_moved(cluster: &Cluster) {
    Case::named("a copy of a manifest is left in its folder").provoke(cluster);
    let said = cluster.must(&["repair", "--yes"]);
    let (_, end) = said.split_once("kube-scheduler.yaml.bak; the previous one is in ").unwrap();
    let copy = end.lines().next().unwrap();
    cluster.in_node("cp-3", &format!("cmp {copy} /etc/kubernetes/manifests/kube-scheduler.yaml"));
}

/// The data of etcd are on their way to a new disk.
fn node_in_maintenance_is_left_alone(cluster: &Cluster) {
    let words = ["node", "maintain", "cp-3", "--until-uncordoned", "--yes"];
    let mut person =
        cluster.lab.quorate(&cluster.spec(), &words).stderr(Stdio::piped()).spawn().unwrap();
    let mut notices = BufReader::new(person.stderr.take().unwrap()).lines();
    assert!(notices.any(|notice| notice.unwrap().contains("work on its machine")));
    person.kill().unwrap();
    person.wait().unwrap();
    let stop =
        "systemctl disable --quiet --now kubelet; pkill -KILL -x etcd; pkill -KILL kube-apiserver";
    cluster.in_node("cp-3", &format!("{stop}; mv /var/lib/etcd/member /root/member"));
    let said = refers(cluster, &[], "cp-3 is in maintenance");
    assert!(!said.contains("remedy: "));
    cluster.in_node("cp-3", "mv /root/member /var/lib/etcd/");
    refers(cluster, &["cp-3"], "cp-3 is in maintenance");
    cluster.in_node("cp-3", "! systemctl is-enabled kubelet && ! systemctl is-active kubelet");
    start_pods(cluster, "cp-3");
    assert!(cluster.awaits_api_server("cp-3"));
    cluster.must(&["node", "uncordon", "cp-3"]);
}

fn stopped_kubelet_of_a_cordoned_node_stays_stopped(cluster: &Cluster) {
    cluster.typed("cordon worker-2");
    cluster.in_node("worker-2", "systemctl stop kubelet");
    refers(cluster, &[], "stopped on purpose");
    cluster.in_node("worker-2", "! systemctl is-active kubelet");
    cluster.typed("uncordon worker-2");
    cluster.must(&["repair", "--yes"]);
}

/// etcd and the API server of the node still serve.
fn failing_unit_needs_a_person(cluster: &Cluster) {
    let servers = || cluster.in_node("cp-3", "pidof etcd kube-apiserver");
    let before = servers();
    fail_start(cluster, "cp-3", "kubelet");
    let said = refers(cluster, &["cp-3"], "kubelet");
    assert!(!said.contains("join again"));
    assert_eq!(servers(), before);
    allow_start(cluster, "cp-3", "kubelet");
}

fn corefile_stays_and_a_typo_is_not_recorded(cluster: &Cluster) {
    let working = cluster.corefile();
    let edited = format!("{working}other.example:53 {{\n    forward . 192.0.2.54\n}}\n");
    cluster.set_corefile(&edited);
    Case::named("CoreDNS has no replicas").provoke(cluster);
    cluster.must(&["repair", "--yes"]);
    assert_eq!(cluster.corefile(), edited);

    // Running pods reject it, and stay ready.
    sleep(TWO_LOOKS);
    cluster.set_corefile(&format!("{edited}third.example:53 {{\n    forwrd . 192.0.2.53\n}}\n"));
    cluster.must(&["apply"]);
    sleep(TWO_LOOKS);
    cluster.typed("-n kube-system delete pods --selector=k8s-app=kube-dns --now");
    let said = until(SOON, || {
        Some(cluster.must(&["repair", "--yes"])).filter(|said| said.contains("repaired"))
    });
    assert!(said.unwrap().contains("forwrd . 192.0.2.53"), "it has not shown the difference");
    assert_eq!(cluster.corefile(), edited);
}

/// containerd has not started with the last edit yet, and fails for another reason.
fn replacement_that_does_not_help_is_undone(cluster: &Cluster) {
    let read = || cluster.in_node("worker-2", &format!("cat {CONTAINERD}"));
    cluster.in_node("worker-2", &format!("echo 'BinaryName = \"/usr/bin/nvidia\"' >>{CONTAINERD}"));
    let edited = read();
    fail_start(cluster, "worker-2", "containerd");
    let mut run = Run::start(&cluster.lab, &cluster.spec(), &["repair", "worker-2", "--yes"]);
    assert!(run.until(|event| format!("{event:?}").contains(&format!("copying {CONTAINERD}"))));
    run.kill();
    run.end();
    sleep(Duration::from_secs(5));
    assert!(until(SOON, || (read() == edited).then_some(())).is_some(), "the edit is lost");

    let said = refers(cluster, &["worker-2"], "containerd");
    assert!(said.contains("config.toml is as it was before") && !said.contains("join again"));
    assert_eq!(read(), edited);
    allow_start(cluster, "worker-2", "containerd");
}

fn repair_of_a_node_names_the_outage(cluster: &Cluster) {
    assert!(cluster.must(&["repair", "worker-1"]).contains("worker-1 of cluster lab: nothing to"));
    cluster.in_node("lb-1", "systemctl stop haproxy");
    let said = refers(cluster, &["worker-1"], "its cause is elsewhere");
    assert!(said.contains("lb-1: "));
    cluster.in_node("lb-1", "! systemctl is-active haproxy && systemctl start haproxy");
}

fn working_addition_of_the_kubelet_stays(cluster: &Cluster) {
    const FILE: &str = "/var/lib/kubelet/config.yaml";
    cluster.in_node("worker-1", &format!("echo 'maxPods: 77' >>{FILE}; systemctl restart kubelet"));
    sleep(Duration::from_secs(10));
    refers(cluster, &[], "has settings that cluster.yaml lacks");
    sleep(TWO_LOOKS);
    // A flag elsewhere keeps the kubelet from starting.
    let flag = Case::named("the kubelet has an unknown argument");
    flag.provoke(cluster);
    refers(cluster, &[], "replaced /etc/default/kubelet");
    let undo = format!("grep 'maxPods: 77' {FILE} && sed -i /maxPods/d {FILE}");
    cluster.in_node("worker-1", &format!("{undo} && systemctl restart kubelet"));
}

fn file_returns_from_its_applied_source(cluster: &Cluster) {
    let (source, applied) = (cluster.lab.site.join("motd"), fs::read(cluster.spec()).unwrap());
    fs::write(&source, "applied\n").unwrap();
    cluster.edit(&[("  nodes:\n", "  files: [{path: /etc/site-motd, from: motd}]\n  nodes:\n")]);
    cluster.must(&["apply"]);
    cluster.in_node("worker-1", "echo edited >/etc/site-motd");
    let said = cluster.must(&["repair", "--yes"]);
    assert!(said.contains("- edited\n") && said.contains("+ applied\n"));
    assert!(
        said.contains("worker-1: replaced /etc/site-motd; the previous one is in /etc/quorate/")
    );
    cluster.in_node("worker-1", "grep applied /etc/site-motd && rm /etc/site-motd");

    fs::write(&source, "pending\n").unwrap();
    refers(cluster, &[], "`quorate apply");
    cluster.in_node("worker-1", "test ! -e /etc/site-motd");
    fs::write(cluster.spec(), applied).unwrap();
    cluster.must(&["apply"]);
}

//! A cluster of an earlier release gets today's packages.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use quorate_tests::lab::{FIRST, NEXT_PATCH, text};
use serde_json::Value;

use crate::cluster::{Cluster, lab};
use crate::security;

/// 0.1.0 makes no backup with the containerd of cp-1.
const NODES: [&str; 3] = ["lb-1", "cp-2", "worker-1"];
/// All but etcd and its API server, which restart for the seal.
const SERVERS: &str = "containerd haproxy kube-proxy flanneld";
const CONTROL_PLANE: &str = "etcd kube-apiserver kube-controller-manager kube-scheduler";

#[test]
#[ignore = "needs the lab"]
fn cluster_of_0_1_continues_with_new_packages() {
    continues("30366e60", &["etcd-sealed"], |new| {
        is_too_old(new);
        install_agents(new);
    });
}

#[test]
#[ignore = "needs the lab"]
fn cluster_of_0_2_continues_with_new_packages() {
    continues("a067959a", &["etcd-sealed"], agents_are_lifted);
}

#[test]
#[ignore = "needs the lab"]
fn cluster_of_0_3_continues_with_new_packages() {
    continues("f76fe1d0", &[], agents_are_lifted);
}

#[test]
#[ignore = "needs the lab"]
fn cluster_of_0_4_continues_with_new_packages() {
    continues("688a83c3", &[], agents_are_lifted);
}

#[test]
#[ignore = "needs the lab"]
fn cluster_of_0_5_continues_with_new_packages() {
    let cluster = continues("88aaa173", &[], |new| {
        for command in ["status --strict", "backup now", "certs status", "audit verify"] {
            new.must(&Vec::from_iter(command.split(' ')));
        }
        let before = processes(new, CONTROL_PLANE);
        upgrade_agents(new);
        assert_eq!(processes(new, CONTROL_PLANE), before, "the control plane was restarted");
    });
    security::defaults_arrive(&cluster);
    cluster.edit(&[(FIRST, NEXT_PATCH)]);
    cluster.must(&["upgrade", "--yes"]);
    assert_eq!(cluster.typed("get nodes").matches(NEXT_PATCH).count(), 2);
    cluster.is_as_specified();
}

#[test]
#[ignore = "needs the lab"]
fn backup_of_0_5_restores_on_new_machines() {
    let (new, kept) = (Cluster { lab: lab() }, tempfile::tempdir().unwrap());
    let old = made_by("88aaa173", &new);
    old.typed("create secret generic kept --from-literal=key=value");
    old.must(&["backup", "now"]);
    let (copy, password) = (kept.path().join("backups"), kept.path().join("backup.key"));
    old.must(&["backup", "fetch", copy.to_str().unwrap()]);
    fs::copy(old.lab.site.join("root-keys/backup.key"), &password).unwrap();
    let spec = fs::read(old.spec()).unwrap();

    // The site is lost too, so only the backup knows the defaults of its cluster.
    new.lab.start_bare(&NODES);
    new.lab.specify(&NODES);
    fs::write(new.spec(), spec).unwrap();
    let mut set_key = new.lab.quorate(&new.spec(), &["backup", "key", "--set"]);
    assert!(set_key.stdin(File::open(password).unwrap()).status().unwrap().success());
    let copies = new.lab.site.join("fetched-backups");
    fs::create_dir_all(&copies).unwrap();
    assert!(
        Command::new("cp").arg("-aT").args([copy, copies.join("lab")]).status().unwrap().success()
    );
    new.must(&["restore"]);
    new.lab.write_kubeconfig(&new.spec());
    assert_eq!(new.typed("get secret kept -o jsonpath={.data.key}"), "dmFsdWU=");
    assert!(!new.arguments("cp-2", "kube-apiserver").contains("encryption-provider-config"));
    new.must(&["verify"]);
    assert!(new.must(&["plan"]).contains("encryption of Secrets is a new default"));
}

/// Brings up a cluster with the programs of a commit.
fn made_by(commit: &str, new: &Cluster) -> Cluster {
    let programs = PathBuf::from(new.lab.must("../compat/build", &[commit]).trim());
    let old = Cluster { lab: new.lab.with_programs(&programs) };
    old.lab.lab(&["down"]);
    old.lab.lab(&["prepare"]);
    install_agents(&old);
    old.lab.must("enrol", &NODES);
    fs::copy(old.lab.specify(&NODES), old.spec()).unwrap();
    old.must(&["apply"]);
    old.lab.write_kubeconfig(&old.spec());
    old
}

fn processes(cluster: &Cluster, programs: &str) -> [String; 3] {
    NODES.map(|node| cluster.in_node(node, &format!("pidof {programs} || true")))
}

fn upgrade_agents(new: &Cluster) {
    let package = new.lab.program("quorate-agent.deb");
    new.must(&["agent", "upgrade", "--agent-package", package.to_str().unwrap()]);
}

/// Requires that the agents are shown, and that no plan uses them.
fn is_too_old(new: &Cluster) {
    for (command, code) in [("status", 0), ("doctor", 1), ("apply", 4)] {
        let output = new.quorate(&[command]);
        assert_eq!(output.status.code(), Some(code), "{}", text(&output));
        assert!(text(&output).contains("quorate agent upgrade"), "{}", text(&output));
    }
}

/// Upgrades agents that are too old, while the API is down.
fn agents_are_lifted(new: &Cluster) {
    is_too_old(new);
    new.in_node("cp-2", "mv /etc/kubernetes/manifests/kube-apiserver.yaml /root");
    new.in_node("cp-2", "timeout 90 sh -c 'while pidof kube-apiserver; do sleep 1; done'");
    upgrade_agents(new);
    new.in_node("cp-2", "mv /root/kube-apiserver.yaml /etc/kubernetes/manifests");
    let is_ready = "kubectl --kubeconfig /etc/kubernetes/admin.conf get --raw /readyz";
    new.in_node("cp-2", &format!("timeout 120 sh -c 'until {is_ready}; do sleep 1; done'"));
}

/// Brings up a cluster with the release of a commit, upgrades its agents, and restores the backup
/// that the release has made. Only the goals in `restarts` may interrupt anything.
fn continues(commit: &str, restarts: &[&str], upgrade_agents: impl FnOnce(&Cluster)) -> Cluster {
    let new = Cluster { lab: lab() };
    let old = made_by(commit, &new);
    old.kubectl(&["create", "configmap", "kept"]);
    old.must(&["backup", "now"]);
    let list = report(&old, &["backup", "list"]);
    let backups = list.get("backups").and_then(Value::as_array).unwrap();
    let newest = backups.iter().max_by_key(|it| it.get("at_s").and_then(Value::as_u64)).unwrap();
    let backup = newest.get("id").and_then(Value::as_str).unwrap();
    old.kubectl(&["delete", "configmap", "kept"]);
    // A release may be unable to open the store after today's has.
    let old = Cluster { lab: old.lab.second_host() };

    let before = processes(&new, SERVERS);
    let kubelets = processes(&new, "kubelet");
    upgrade_agents(&new);
    assert_eq!(processes(&new, "kubelet"), kubelets, "kubelets were restarted");
    let refused = old.quorate(&["apply"]);
    assert!(
        !refused.status.success() && text(&refused).contains("upgrade quorate"),
        "{}",
        text(&refused)
    );
    for node in NODES {
        let version = new.in_node(node, "quorate-agent --version");
        assert!(version.contains(env!("CARGO_PKG_VERSION")), "{node} has {version}");
    }
    new.edit(&security::PREVIOUS);
    let plan = report(&new, &["plan"]);
    let steps = plan.pointer("/plan/steps").and_then(Value::as_array).unwrap();
    let restarting = steps.iter().filter(|it| it.pointer("/step/restarts") != Some(&Value::Null));
    let restarting = Vec::from_iter(restarting.filter_map(|it| it.pointer("/step/id")));
    assert_eq!(restarting.len(), restarts.len(), "{plan}");
    for (id, goal) in restarting.iter().zip(restarts) {
        assert!(id.to_string().contains(goal), "{plan}");
    }
    new.must(&["apply"]);
    assert_eq!(processes(&new, SERVERS), before, "servers were restarted");
    operate(&new);

    assert!(new.must(&["backup", "diff", "--snapshot", backup]).contains("configmap/kept"));
    new.must(&["backup", "get", "configmap/kept", "--snapshot", backup]);
    new.must(&["restore", "--snapshot", backup, "--replace"]);
    new.kubectl(&["get", "configmap", "kept"]);
    new.is_as_specified();
    new
}

/// Installs the package that is beside the coordinator.
fn install_agents(cluster: &Cluster) {
    let package = cluster.lab.program("quorate-agent.deb");
    cluster.lab.lab(&[&["up", "--agent", package.to_str().unwrap()][..], &NODES].concat());
}

fn operate(cluster: &Cluster) {
    cluster.is_as_specified();
    let commands = [
        "node drain worker-1",
        "node uncordon worker-1",
        "apply",
        "backup now",
        "backup check",
        "certs status",
        "audit verify",
    ];
    for command in commands {
        cluster.must(&Vec::from_iter(command.split(' ')));
    }
}

fn report(cluster: &Cluster, command: &[&str]) -> Value {
    serde_json::from_slice(&cluster.quorate(&[command, &["--output", "json"]].concat()).stdout)
        .unwrap()
}

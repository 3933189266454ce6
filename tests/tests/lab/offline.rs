//! Nodes without a way out: they install from a bundle, and a worker joins by itself, with hooks.

use std::fs;
use std::process::Command;

use quorate_tests::lab::text;

use crate::cluster::{Cluster, changes};
use crate::rpm::{ADD_REPOSITORIES, RPM_REPOSITORY};
use crate::server::Server;

const CONTROL_PLANE: &str = "roles: [control-plane]}\n";
const WORKER: &str = "  - {name: worker-1, address: 10.77.0.21, roles: [worker]}\n";
/// Only the bundle's port can be reached on the lab's host.
const NO_WAY_OUT: &str = "ip rule add to 10.77.0.1 ipproto 6 dport 8080 prohibit";
const HOOKS: &str = r#"mkdir -p /etc/quorate/hooks && cd /etc/quorate/hooks
for name in before-join after-join before-drain before-uncordon; do
    printf '#!/bin/sh\ntest ! -e /root/fail && echo %s >>/root/hooks\n' $name >$name
    chmod 755 $name
done"#;

#[test]
#[ignore = "needs the lab"]
fn cluster_comes_up_from_bundle_and_worker_joins() {
    let cluster = Cluster::bare(&["lb-1", "cp-1"], &[]);
    cluster.lab.lab(&["up", "worker-1"]);
    let quorate = |args: &[&str]| quorate(&cluster, args);
    use_registry(&cluster);
    let _bundle = apply_from_bundle(&cluster, &["lb-1", "cp-1", "worker-1"]);

    cluster.edit(&[(CONTROL_PLANE, &format!("{CONTROL_PLANE}{WORKER}"))]);
    cluster.in_node("worker-1", HOOKS);
    let token = quorate(&["node", "token", "worker-1", "--approve", "auto"]).output().unwrap();
    let file = cluster.lab.site.join("token");
    fs::write(&file, token.stdout).unwrap();
    cluster.lab.copy(&file, "worker-1", "/run/token");
    let serve = "serve -f cluster.yaml --join --listen 10.77.0.1:7444 --until-enrolled worker-1";
    let serve = Server::start(quorate(&Vec::from_iter(serve.split(' '))));
    let enrol = "chmod 600 /run/token \
                 && quorate-agent enrol --coordinator 10.77.0.1:7444 --token-file /run/token \
                 && systemctl enable --now quorate-agent";
    cluster.in_node("worker-1", enrol);
    serve.succeeds();
    // A join leaves the pods of CoreDNS, and the copy of cluster.yaml for backups, to `apply`.
    let events = cluster.must(&["apply", "--output", "json"]);
    let is_left = |step: &&str| {
        let left = |goal| format!(r#"{{"node":"cp-1","goal":"{goal}"}}"#);
        step.contains(&left("dns-spread")) || step.contains(&left("spec-copied"))
    };
    assert!(changes(&events).iter().all(is_left), "{events}");
    cluster.is_as_specified();
    assert_eq!(cluster.in_node("worker-1", "cat /root/hooks"), "before-join\nafter-join\n");

    cluster.lab.write_kubeconfig(&cluster.spec());
    cluster.in_node("worker-1", "rm /root/hooks; touch /root/fail");
    let failed = cluster.quorate(&["node", "drain", "worker-1"]);
    assert!(!failed.status.success() && text(&failed).contains("before-drain"));
    assert!(!cluster.kubectl(&["get", "node", "worker-1"]).contains("SchedulingDisabled"));
    cluster.in_node("worker-1", "rm /root/fail");
    cluster
        .lab
        .booting(&["worker-1"], || cluster.must(&["node", "maintain", "worker-1", "--reboot"]));
    assert_eq!(cluster.in_node("worker-1", "cat /root/hooks"), "before-drain\nbefore-uncordon\n");
}

#[test]
#[ignore = "needs the lab"]
fn node_with_dnf_comes_up_from_bundle() {
    let cluster = Cluster::bare(&["rpm-1"], &[]);
    cluster.in_node("rpm-1", ADD_REPOSITORIES);
    cluster.edit(&[
        RPM_REPOSITORY,
        ("host: 10.77.0.10", "host: 10.77.0.41"),
        ("loadBalancer: haproxy", "timeSync: none"),
    ]);
    apply_from_bundle(&cluster, &["rpm-1"]);
}

fn quorate(cluster: &Cluster, args: &[&str]) -> Command {
    let mut command = Command::new(cluster.lab.program("quorate"));
    command.args(args).current_dir(&cluster.lab.site).env("QUORATE_STATE", &cluster.lab.site);
    // skopeo reads its settings from there.
    command.env("HOME", cluster.lab.site.join("../outside")).env("NO_PROXY", "10.78.0.1");
    command
}

/// Replaces the archives of images by the lab's registry.
fn use_registry(cluster: &Cluster) {
    cluster.lab.lab(&["outside"]);
    cluster.pin_flannel();
    cluster.edit(&[("  images: {archivesFile: images.yaml}\n", "")]);
}

/// Creates and serves a bundle, closes the way out of these nodes, and brings the cluster up.
fn apply_from_bundle(cluster: &Cluster, nodes: &[&str]) -> Server {
    // Their URLs have a variable of dnf.
    let of_dnf = "--rpm-repositories=../nodes/rpm-1/root/etc/yum.repos.d";
    let created = quorate(cluster, &["bundle", "create", of_dnf]).output().unwrap();
    println!("{}", text(&created));
    assert!(created.status.success());
    let server =
        Server::start(quorate(cluster, &["bundle", "serve", "--listen", "10.77.0.1:7447"]));
    for node in nodes {
        cluster.in_node(node, NO_WAY_OUT);
    }
    cluster
        .edit(&[("  etcd: stacked", "  etcd: stacked\n  bundle: {url: 'http://10.77.0.1:7447'}")]);
    cluster.must(&["apply"]);
    cluster.is_as_specified();
    server
}

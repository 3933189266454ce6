//! Causes the disasters of docs/runbooks, and runs the commands of their pages. `restore` has those
//! that need a restore of etcd.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;

use crate::cluster::{CONTROL_PLANES, Cluster};
use crate::runbook::Runbook;

/// Moves the data of etcd to a small disk, which former data fill.
const FULL_DISK: &str = "set -e
    systemctl stop kubelet
    pkill -KILL -x etcd
    mv /var/lib/etcd/member /var/lib/member
    mount -t tmpfs -o size=400m,mode=0700 tmpfs /var/lib/etcd
    rm -f /var/lib/member/wal/*.tmp
    mv /var/lib/member /var/lib/etcd
    mkdir /var/lib/etcd/before-20261223T040500Z
    cat /dev/zero >/var/lib/etcd/before-20261223T040500Z/db || systemctl start kubelet";

/// Raises the alarm with which etcd reports a diverged member.
const ALARM: &str = r#"cd /etc/kubernetes/pki/etcd
    curl --silent --fail --cacert ca.crt --cert server.crt --key server.key --retry 5 --retry-all-errors \
        https://127.0.0.1:2379/v3/maintenance/alarm --data '{"action": 1, "memberID": 1, "alarm": 2}'"#;

/// Writes a large object until etcd refuses it.
pub(crate) const FULL_ETCD: &str = "export KUBECONFIG=/etc/kubernetes/admin.conf
    for _ in $(seq 200); do
        head -c 750000 /dev/urandom | base64 >/run/large
        kubectl create configmap large --from-file=/run/large || exit 0
        kubectl delete configmap large || exit 0
    done
    exit 1";

#[test]
#[ignore = "needs the lab"]
fn runbooks_repair_the_cluster() {
    let cluster = Cluster::ready();
    let lab =
        |command, nodes: &[&str]| nodes.iter().for_each(|it| drop(cluster.lab.lab(&[command, it])));
    for (page, fault, remedy, nodes) in [
        ("control-plane-lost", "kill", "boot", &["cp-3"][..]),
        ("quorum-returns", "kill", "boot", &["cp-1", "cp-2"]),
        ("network-split", "cut", "mend", &["cp-2"]),
    ] {
        let page = Runbook::of(page);
        lab(fault, nodes);
        page.be_sure(&cluster);
        lab(remedy, nodes);
        page.repair(&cluster);
    }
    for (page, node, fault) in [
        ("endpoint-lost", "lb-1", "systemctl disable --now haproxy"),
        ("site-keys-stolen", "lb-1", "true"),
    ] {
        let page = Runbook::of(page);
        cluster.in_node(node, fault);
        page.be_sure(&cluster);
        page.repair(&cluster);
    }
    etcd_is_damaged(&cluster);
    coordinator_is_lost(&cluster);
    cluster.is_as_specified();
    control_planes_are_lost(&cluster);
}

/// It leaves a small disk and a small quota, so the cluster is not reused.
#[test]
#[ignore = "needs the lab"]
fn runbooks_make_space() {
    let quota = "  kubeadm:\n    extraArgs: {etcd: {quota-backend-bytes: 33554432}}\n";
    let nodes = [&["lb-1"], &CONTROL_PLANES[..]].concat();
    let cluster = Cluster::of(&nodes, &[], &[("  kubeadm:\n", quota)]);
    for (page, fault) in [("etcd-full", FULL_ETCD), ("disk-full", FULL_DISK)] {
        let page = Runbook::of(page);
        cluster.in_node("cp-3", fault);
        page.be_sure(&cluster);
        page.repair(&cluster);
    }
    cluster.lab.lab(&["down"]);
}

fn control_planes_are_lost(cluster: &Cluster) {
    let copies = cluster.lab.site.with_extension("backups");
    let page = Runbook::of("control-planes-lost").with("/srv/backups", copies.to_str().unwrap());
    cluster.kubectl(&["create", "configmap", "kept"]);
    cluster.must(&["backup", "now"]);
    page.run(cluster, "Before it happens");
    cluster.replace_machines(&CONTROL_PLANES);
    page.be_sure(cluster);
    page.repair(cluster);
    cluster.kubectl(&["delete", "configmap", "kept"]);
    cluster.is_as_specified();
    fs::remove_dir_all(&copies).unwrap();
}

fn etcd_is_damaged(cluster: &Cluster) {
    let page = Runbook::of("etcd-damaged");
    let damage = "pkill -KILL -x etcd; truncate --size=10000 /var/lib/etcd/member/snap/db";
    cluster.in_node("cp-3", damage);
    cluster.in_node("cp-1", ALARM);
    page.be_sure(cluster);
    page.repair(cluster);
}

/// First a copy of the state folder is left, then only one of the root keys.
fn coordinator_is_lost(cluster: &Cluster) {
    let site = &cluster.lab.site;
    let [lost, copy] = ["lost", "copy"].map(|name| site.with_extension(name));
    let page = Runbook::of("coordinator-lost").with("/var/lib/quorate", site.to_str().unwrap());
    let page = page.with("/mnt/quorate-state", copy.to_str().unwrap());
    page.run(cluster, "Before it happens");
    let lose = || {
        fs::rename(site, &lost).unwrap();
        DirBuilder::new().mode(0o700).create(site).unwrap();
        for kept in ["cluster.yaml", "images.yaml", "key.asc", "kubeconfig"] {
            fs::copy(lost.join(kept), site.join(kept)).unwrap();
        }
        fs::remove_dir_all(&lost).unwrap();
        page.be_sure(cluster);
    };
    for section in ["Repair with a copy of the state folder", "Repair with the root keys"] {
        lose();
        page.run(cluster, section);
        page.run(cluster, "Check");
    }
    let applied = cluster.in_node("cp-2", "cat /etc/quorate/applied-cluster.yaml");
    assert_eq!(applied, fs::read_to_string(cluster.spec()).unwrap());
    fs::remove_dir_all(&copy).unwrap();
}

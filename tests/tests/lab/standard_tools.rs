//! quorate follows what administrators do to etcd with the standard tools, and its temporary
//! servers leave the node alone.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use quorate_tests::lab::text;

use crate::cluster::{CONTROL_PLANES, Cluster, until};
use crate::parts::{Part, selected};
use crate::wrong_data::{await_verified, start_pods};

const PARTS: [Part; 4] = [
    ("rehearsal", rehearsal_writes_no_audit_log),
    ("witness", deleted_witness_keys_are_accepted),
    ("disk", member_moves_to_a_new_disk),
    ("restore", restore_by_hand_is_accepted),
];
const ETCDCTL: &str = "cd /etc/kubernetes/pki/etcd && /proc/$(pgrep -ox etcd)/root/usr/local/bin/etcdctl \
                       --cacert=ca.crt --cert=server.crt --key=server.key";
const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
const STOP: &str = "systemctl stop kubelet; pkill -KILL kube-; pkill -KILL -x etcd";
/// More than two rounds in which the nodes record their last write.
const RECORDED: Duration = Duration::from_secs(25);
/// The API server renames its audit log after each MiB.
const AUDIT: &str = "  kubeadm:
    files: [audit.yaml]
    extraArgs:
      apiServer:
        audit-policy-file: /etc/kubernetes/files/audit.yaml
        audit-log-path: /var/log/kubernetes/audit.log
        audit-log-maxsize: '1'
";

#[test]
#[ignore = "needs the lab"]
fn standard_tools_stay_usable() {
    let play = selected(PARTS);
    let cluster = Cluster::continued(Cluster::lived_in);
    play(&cluster);
    await_verified(&cluster);
    cluster.must(&["verify"]);
}

/// The Secrets of the tenants make more than 2 MB of audit log.
fn rehearsal_writes_no_audit_log(cluster: &Cluster) {
    cluster.must(&["backup", "now"]);
    let applied = fs::read(cluster.spec()).unwrap();
    let policy = "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: RequestResponse}]}";
    fs::write(cluster.lab.site.join("audit.yaml"), format!("---\n{policy}\n")).unwrap();
    cluster.edit(&[("  kubeadm:\n", AUDIT)]);
    let said = text(&cluster.quorate(&["upgrade", "--rehearse"]));
    fs::write(cluster.spec(), applied).unwrap();
    for node in CONTROL_PLANES {
        cluster.in_node(
            node,
            "test -c /dev/null && ! ls /dev/null-* && ! ls /var/log/kubernetes/audit*",
        );
    }
    assert!(said.contains("has read all objects"));
}

fn deleted_witness_keys_are_accepted(cluster: &Cluster) {
    cluster.in_node("cp-1", &format!("{ETCDCTL} del --prefix /quorate/"));
    accept(cluster, "possibly lost");
}

/// Checks the status and the advice, and accepts the data without a restart.
fn accept(cluster: &Cluster, loss: &str) {
    let servers = || CONTROL_PLANES.map(|node| cluster.in_node(node, "pidof etcd kube-apiserver"));
    let status = until(RECORDED, || {
        Some(text(&cluster.quorate(&["status"])))
            .filter(|said| said.contains("quorate etcd accept"))
    });
    let status = status.unwrap();
    assert!(status.matches("voter, healthy").count() == 3 && !status.contains("destroy"));
    assert_eq!(cluster.quorate(&["apply"]).status.code(), Some(4));
    cluster.must(&["restore", "--replace", "--dry-run"]);

    let before = servers();
    let unasked = cluster.quorate(&["etcd", "accept"]);
    assert!(unasked.status.code() == Some(4) && text(&unasked).contains(loss));
    cluster.must(&["etcd", "accept", "--yes"]);
    assert_eq!(servers(), before);
    cluster.must(&["plan"]);
    cluster.must(&["backup", "now"]);
}

/// Only the hostPath of the volume changes, and the previous directory stays.
fn member_moves_to_a_new_disk(cluster: &Cluster) {
    let copy = format!(
        "{STOP}; umask 077; mkdir /srv/etcd; cp -a /var/lib/etcd/member /srv/etcd/
         sed 's| path: /var/lib/etcd$| path: /srv/etcd|' {MANIFEST} >/root/new; mv /root/new {MANIFEST}"
    );
    cluster.in_node("cp-3", &copy);
    start_pods(cluster, "cp-3");
    assert!(cluster.awaits_api_server("cp-3"));
    sleep(RECORDED);
    cluster.in_node("cp-3", STOP);
    for command in [&["status"][..], &["repair", "--dry-run"]] {
        let said = text(&cluster.quorate(command));
        assert!(!said.contains("older data") && !said.contains("remove the member"));
    }
    cluster.must(&["repair", "--yes"]);
    cluster.must(&["verify"]);
    cluster.in_node("cp-3", &format!("grep 'path: /srv/etcd' {MANIFEST}"));
}

/// As in the documentation of Kubernetes and of etcd.
fn restore_by_hand_is_accepted(cluster: &Cluster) {
    cluster.in_node("cp-1", &format!("{ETCDCTL} snapshot save /root/snapshot"));
    let snapshot = cluster.lab.site.join("../snapshot");
    fs::write(&snapshot, cluster.lab.in_node("cp-1", &["cat", "/root/snapshot"]).stdout).unwrap();
    let url = |node: &str| format!("https://{}:2380", cluster.lab.address(node));
    let peers = CONTROL_PLANES.map(|node| format!("{node}={}", url(node))).join(",");
    for node in CONTROL_PLANES {
        cluster.lab.copy(&snapshot, node, "/root/snapshot");
        // etcd 3.5 has the command in both programs.
        let restore = format!(
            "cd /proc/$(pgrep -ox etcd)/root/usr/local/bin; ./$(ls etcd?tl | tail -n 1) snapshot restore \
             /root/snapshot --data-dir /root/restored --name {node} --initial-cluster {peers} \
             --initial-cluster-token by-hand --initial-advertise-peer-urls {} \
             --bump-revision 1000000 --mark-compacted",
            url(node)
        );
        cluster.in_node(node, &restore);
    }
    sleep(RECORDED);
    for node in CONTROL_PLANES {
        let replace = format!(
            "{STOP}; cd $(sed -n 's|^ *path: \\(/.*/etcd\\)$|\\1|p' {MANIFEST} | grep -v pki)
             mv member /root/previous && mv /root/restored/member ."
        );
        cluster.in_node(node, &replace);
    }
    for node in CONTROL_PLANES {
        start_pods(cluster, node);
    }
    for node in CONTROL_PLANES {
        assert!(cluster.awaits_api_server(node));
    }
    accept(cluster, "writes from about");
}

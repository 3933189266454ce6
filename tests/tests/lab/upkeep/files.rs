//! The files of nodes.

use super::{Edit, PASSWORD, has_all, run, write};
use crate::cluster::Cluster;

/// It refuses a restart, as auditd does on RHEL.
const UNIT: &str = "[Unit]\nRefuseManualStop=yes\n[Service]\nExecStart=/bin/sh -c 'grep valid /etc/paths.conf && exec sleep 1d'\n";
const OF_WORKER: &str = "files: [{path: /etc/paths.conf, from: paths.conf, mode: '0640', restart: paths}, \
                         {path: /etc/systemd/system/paths.service, from: paths.service}], ";
const TOKEN: &str = "stat --format='%a %U:%G' /usr/local/share/lab/token";

pub(super) fn are_verified_and_undone(cluster: &Cluster) {
    let on_worker = |script| cluster.in_node("worker-1", script);
    assert_eq!(on_worker(TOKEN), "600 daemon:daemon\n");
    on_worker("test ! -e /etc/quorate/backup.env && echo valid by hand >/etc/paths.conf");
    write(cluster, "paths.service", UNIT);
    write(cluster, "paths.conf", "valid 1\n");
    let edit = Edit::before(cluster, "name: worker-1,", OF_WORKER);
    has_all(&run(cluster, "plan", 0), &["/etc/paths.conf", "not written by quorate"]);
    run(cluster, "apply", 0);
    cluster.in_node("worker-2", "test ! -e /etc/paths.conf");

    let invocation =
        || on_worker("systemctl is-active paths && systemctl show -p InvocationID paths");
    let first = invocation();
    on_worker("echo valid edit >/etc/paths.conf; chmod 666 /usr/local/share/lab/token");
    has_all(&run(cluster, "verify", 1), &["edited on the node", "0666"]);
    run(cluster, "apply", 0);
    assert_ne!(invocation(), first);
    on_worker("grep 'valid edit' /var/lib/quorate-executor/originals/*edited*");

    write(cluster, "paths.conf", "rejected\n");
    has_all(&run(cluster, "apply", 1), &["The previous ones are back, with which it runs"]);
    assert_eq!(on_worker("cat /etc/paths.conf"), "valid 1\n");

    on_worker("systemctl kill paths");
    drop(edit);
    run(cluster, "apply", 0);
    assert_eq!(on_worker("cat /etc/paths.conf"), "valid by hand\n");
    on_worker("test ! -e /etc/systemd/system/paths.service");
}

pub(super) fn new_node_has_them_and_backs_up(cluster: &Cluster) {
    cluster.lab.add("cp-4");
    cluster.edit(&[("name: cp-1, address: 10.77.0.11", "name: cp-1, address: 10.77.0.11, roles: [control-plane]}\n  - {name: cp-4, address: 10.77.0.14")]);
    run(cluster, "node replace cp-1 cp-4", 0);
    cluster.edit(&[("name: cp-1, address: 10.77.0.11, roles: [control-plane]}\n  - {", "")]);
    assert_eq!(cluster.in_node("cp-4", TOKEN), "600 daemon:daemon\n");
    cluster.in_node(
        "cp-1",
        &format!("! grep -r {PASSWORD} /etc/quorate /usr/local/share /var/lib/quorate-executor"),
    );
    cluster.lab.lab(&["kill", "cp-1"]);

    cluster.typed("create configmap saved");
    cluster
        .in_node("cp-4", "touch /run/quorate/backup-requested && systemctl start quorate-backup");
    has_all(&run(cluster, "backup list", 0), &["cp-4"]);
    cluster.typed("delete configmap saved");
    run(cluster, "restore --replace --yes", 0);
    cluster.typed("get configmap saved");
}

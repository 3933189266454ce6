//! Backups: by the timers of the nodes, and with a damaged repository.

use crate::cluster::Cluster;

/// Ends with the next run of the service.
const NEXT_RUN: &str = "
    mkdir --parents /etc/systemd/system/quorate-backup.timer.d
    printf '[Timer]\\nRandomizedDelaySec=0\\n' >/etc/systemd/system/quorate-backup.timer.d/test.conf
    systemctl daemon-reload && systemctl restart quorate-backup.timer
    timeout 90 journalctl --follow --since=now --unit=quorate-backup --output=cat |
        grep --max-count=1 --extended-regexp '^(Finished|Failed)'";

/// Starts a backup that has read its plan, and is still running during the next `apply`.
const SLOW_RUN: &str = "
    systemctl stop quorate-backup.timer && systemctl start --no-block quorate-backup &&
    timeout 60 sh -c 'until pgrep --exact restic; do sleep 0.1; done' &&
    systemctl kill --signal=STOP quorate-backup &&
    systemd-run --on-active=20 --timer-property=AccuracySec=1 systemctl kill --signal=CONT quorate-backup";

#[test]
#[ignore = "needs the lab"]
fn nodes_back_up_without_the_coordinator() {
    let cluster = Cluster::ready();
    cluster.edit(&[("\nspec:\n", "\nspec:\n  backup: {schedule: \"*:*:0/20\"}\n")]);
    cluster.must(&["apply"]);
    let ended = cluster.in_node("cp-3", NEXT_RUN);
    assert!(ended.starts_with("Finished"), "{ended}");
    cluster.edit(&[("  backup: {schedule: \"*:*:0/20\"}\n", "")]);
    cluster.in_node("cp-3", SLOW_RUN);
    cluster.must(&["apply"]);
    cluster.in_node("cp-3", "grep '\"schedule\":\"hourly\"' /var/lib/quorate-executor/backup.json");
    let list = cluster.must(&["backup", "list"]);
    assert!(list.lines().filter(|line| line.contains(" cp-3 ")).count() > 1, "{list}");
    let due = "grep --count '\"due_s\":[0-9]' /var/lib/quorate-executor/backup.json";
    cluster.in_node("cp-3", due);
    cluster.must(&["backup", "check"]);
    cluster.must(&["backup", "drill"]);

    // restic trusts its index, so only the copy that is read back shows the damage.
    let damage = "find /var/backups/quorate/data -type f -exec truncate --size=100 {} +";
    cluster.in_node("cp-2", damage);
    assert!(!cluster.quorate(&["backup", "check"]).status.success());
    assert!(!cluster.quorate(&["backup", "now"]).status.success());
    assert!(!cluster.quorate(&["verify"]).status.success());
    cluster.in_node("cp-2", "rm -r /var/backups/quorate");
    cluster.must(&["apply"]);
    cluster.is_as_specified();
}

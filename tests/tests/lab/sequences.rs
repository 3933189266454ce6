//! One command after another: each leaves a draft in cluster.yaml alone, and undoes no earlier one.

use std::fs;
use std::process::Command;

use quorate_tests::lab::text;

use crate::cluster::Cluster;
use crate::parts::{Part, selected};

const PARTS: [Part; 4] = [
    ("repair", repair_keeps_the_new_repository),
    ("copy", older_copy_brings_no_password_back),
    ("overview", overview_shows_failing_backups),
    ("draft", paused_rotation_shows_and_keeps_a_draft),
];
const WITH_BACKUPS: [&str; 2] = ["cp-2", "cp-3"];
const DRAFT: (&str, &str) =
    ("roles: [worker]", "roles: [worker], taints: ['draft=yes:NoSchedule']");
const SECOND: &str = "/var/backups/second";
const THIRD: &str = "/var/backups/third";

#[test]
#[ignore = "needs the lab"]
fn commands_change_only_what_they_announce() {
    let part = selected(PARTS);
    part(&Cluster::continued(Cluster::ready));
}

fn has_draft(cluster: &Cluster) -> bool {
    cluster.typed("get node worker-1 --output=jsonpath={.spec.taints}").contains("draft")
}

/// Returns the exit code and the output of `context status --strict` with only this cluster.
fn overview(cluster: &Cluster) -> (Option<i32>, String) {
    let config = tempfile::tempdir().unwrap();
    let mut add = cluster.lab.quorate(&cluster.spec(), &["context", "add", "lab"]);
    let added = add.env("XDG_CONFIG_HOME", config.path()).output().unwrap();
    assert!(added.status.success(), "{}", text(&added));
    let mut status = Command::new(cluster.lab.program("quorate"));
    status.args(["context", "status", "--strict"]).env("XDG_CONFIG_HOME", config.path());
    let output = status.output().unwrap();
    println!("$ quorate context status --strict\n{}", text(&output));
    (output.status.code(), text(&output))
}

fn repair_keeps_the_new_repository(cluster: &Cluster) {
    fs::copy(cluster.lab.site.join("backup.key"), cluster.lab.site.join("first.key")).unwrap();
    cluster.in_node("cp-3", "cp /etc/quorate/backup.key /root/first.key");
    let moved = format!("\nspec:\n  backup: {{repository: {SECOND}}}\n");
    cluster.edit(&[DRAFT, ("\nspec:\n", &moved)]);
    cluster.must(&["backup", "rotate-key", "--yes"]);
    cluster.must(&["repair", "--yes"]);
    for node in WITH_BACKUPS {
        cluster.in_node(node, &format!("grep {SECOND} /etc/quorate/backup.json"));
    }
    assert!(cluster.must(&["spec", "get"]).contains(SECOND));
    assert!(!has_draft(cluster));
}

/// Of the state directory, a copy from before the rotation differs only in its password.
fn older_copy_brings_no_password_back(cluster: &Cluster) {
    fs::copy(cluster.lab.site.join("first.key"), cluster.lab.site.join("backup.key")).unwrap();
    cluster.edit(&[(SECOND, THIRD)]);
    cluster.must(&["backup", "rotate-key", "--yes"]);
    let restic = format!("! restic --no-cache -r {THIRD} -p /root/first.key snapshots 2>&1");
    assert!(cluster.in_node("cp-3", &restic).contains("wrong password"));
}

fn overview_shows_failing_backups(cluster: &Cluster) {
    assert_eq!(overview(cluster).0, Some(0));
    for node in WITH_BACKUPS {
        cluster.in_node(node, &format!("mkdir /root/keys && mv {THIRD}/keys/* /root/keys"));
    }
    assert_eq!(cluster.quorate(&["backup", "now"]).status.code(), Some(1));
    let (code, output) = overview(cluster);
    assert!(code == Some(1) && output.contains("backup"));
    for node in WITH_BACKUPS {
        cluster.in_node(node, &format!("mv /root/keys/* {THIRD}/keys && rmdir /root/keys"));
    }
    cluster.must(&["backup", "now"]);
    assert_eq!(overview(cluster).0, Some(0));
}

/// The story `leak` completes a rotation, which takes minutes.
fn paused_rotation_shows_and_keeps_a_draft(cluster: &Cluster) {
    let asked = cluster.quorate(&["certs", "rotate-keys", "--again"]);
    assert!(asked.status.code() == Some(4) && text(&asked).contains("taints"));
    cluster.must(&["certs", "rotate-keys", "--until", "trusted", "--yes"]);
    assert!(!has_draft(cluster));
    cluster.must(&["repair", "--yes"]);
    assert!(text(&cluster.quorate(&["doctor"])).contains("rotation-unfinished"));
    let (code, output) = overview(cluster);
    assert!(code == Some(1) && output.contains("rotate-keys"));
    assert!(!has_draft(cluster));
}

//! Rollbacks of upgrades with a writing client.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::{Duration, Instant};

use quorate_tests::lab::{FIRST, NEXT_MINOR, NEXT_PATCH, Watch, Watcher, text};

use crate::cluster::{CONTROL_PLANES, Cluster, until};
use crate::runbook::Runbook;
use crate::upgrade::{CORDONED, KUBELETS, WRITE_GAP, api_version, of_nodes, runs};

const NODES: [&str; 5] = ["lb-1", "cp-1", "cp-2", "cp-3", "worker-1"];

#[test]
#[ignore = "needs the lab"]
fn patch_rollback_fails_no_write() {
    let cluster = Cluster::saved_of(&NODES, &[], &[(FIRST, NEXT_MINOR)]);
    let started = Instant::now();
    let watch = Watch::start(&cluster.lab);
    watch.writes.expect(20, "before the upgrade");
    let began = Instant::now();
    cluster.edit(&[(NEXT_MINOR, NEXT_PATCH)]);
    cluster.must(&["upgrade"]);
    cluster.typed("create configmap between");

    let output = cluster.roll(&watch, "upgrade --rollback", WRITE_GAP);
    assert!(output.status.success(), "{}", text(&output));
    // The client numbers its writes. Those that were on their way have ended by now.
    let written = |line: &String| line.parse::<u64>().unwrap();
    let during = watch.writes.seen_between(began, Instant::now());
    watch.writes.expect(100, "after the rollback");
    let all =
        BTreeSet::from_iter(watch.writes.seen_between(started, Instant::now()).iter().map(written));
    let during = BTreeSet::from_iter(during.iter().map(written));
    let mut failed = *during.first().unwrap()..=*during.last().unwrap();
    assert_eq!(failed.find(|number| !all.contains(number)), None, "a write has failed");
    drop(watch);
    cluster.typed("get configmap between");
    assert!(text(&output).contains(&format!("version to {NEXT_MINOR}")), "{}", text(&output));
    cluster.edit(&[(NEXT_PATCH, NEXT_MINOR)]);
    has_version(&cluster, NEXT_MINOR);
}

#[test]
#[ignore = "needs the lab"]
fn minor_rollback_returns_new_objects() {
    let cluster = Cluster::saved_of(&NODES, &[], &[]);
    let writes = Watcher::start(&cluster.lab, "writes");
    cluster.typed("create configmap before");
    cluster.edit(&[(FIRST, NEXT_MINOR)]);
    cluster.must(&["upgrade"]);
    cluster.typed("delete configmap before");
    cluster.typed("create configmap between");

    let page = Runbook::of("upgrade-wrong");
    page.be_sure(&cluster);
    let began = Instant::now();
    let objects = Watcher::start(&cluster.lab, "objects");
    page.run(&cluster, "Roll back");
    let acknowledged = objects.seen_between(began, Instant::now());
    drop(objects);
    writes.expect(5, "after the rollback");
    cluster.typed("get configmap before");
    assert_eq!(cluster.typed("get configmap between --ignore-not-found"), "");
    let mut files = cluster.lab.site.join("rollbacks").read_dir().unwrap();
    let file = files.next().unwrap().unwrap().path();
    assert!(files.next().is_none(), "the last writes are still pending");
    let saved = std::fs::read_to_string(&file).unwrap();
    let present = cluster.typed("get configmaps --output=name");
    let is_lost = |name: &&String| !saved.contains(*name) && !present.contains(*name);
    assert_eq!(acknowledged.iter().find(is_lost), None, "an acknowledged write is lost");
    let page = page.with("FILE", file.to_str().unwrap());
    page.run(&cluster, "Apply the saved objects");
    cluster.typed("get configmap between");
    cluster.edit(&[(NEXT_MINOR, FIRST)]);
    // The saved objects have brought no part of the upgrade back.
    page.run(&cluster, "Check");
    has_version(&cluster, FIRST);

    cluster.edit(&[(FIRST, NEXT_MINOR)]);
    page.run(&cluster, "Continue");
    writes.expect(5, "after the second upgrade");
    has_version(&cluster, NEXT_MINOR);
}

#[test]
#[ignore = "needs the lab"]
fn killed_upgrade_is_rolled_back() {
    let cluster = Cluster::saved_of(&NODES, &[], &[]);
    let writes = Watcher::start(&cluster.lab, "writes");
    cluster.edit(&[(FIRST, NEXT_MINOR)]);
    let mut command = cluster.lab.quorate(&cluster.spec(), &["upgrade"]);
    let mut upgrade = command.stdout(Stdio::null()).spawn().unwrap();
    let manifest = ["grep", "-q", NEXT_MINOR, "/etc/kubernetes/manifests/kube-apiserver.yaml"];
    let is_changed = |node: &&str| cluster.lab.in_node(node, &manifest).status.success();
    let first = until(Duration::from_mins(10), || CONTROL_PLANES.into_iter().find(is_changed));
    upgrade.kill().unwrap();
    upgrade.wait().unwrap();
    // The node completes its operation, and no other one gets any.
    let version = ["curl", "--silent", "--insecure", "https://127.0.0.1:6443/version"];
    let serves = || text(&cluster.lab.in_node(first.unwrap(), &version)).contains(NEXT_MINOR);
    assert!(until(Duration::from_mins(4), || serves().then_some(())).is_some());
    assert_eq!(CONTROL_PLANES.into_iter().filter(is_changed).count(), 1);

    cluster.must(&["upgrade", "--rollback"]);
    writes.expect(5, "after the rollback");
    cluster.edit(&[(NEXT_MINOR, FIRST)]);
    has_version(&cluster, FIRST);
}

fn has_version(cluster: &Cluster, version: &str) {
    cluster.is_as_specified();
    assert_eq!(of_nodes(cluster, KUBELETS), [version; 4].join(" "));
    assert_eq!(of_nodes(cluster, CORDONED), "", "a node is still cordoned");
    for node in CONTROL_PLANES {
        assert!(api_version(cluster, node).contains(version), "{node}");
    }
    runs(cluster, "worker-1", "kube-proxy", version);
    let held = cluster.in_node("worker-1", "apt-mark showhold && kubeadm version --output short");
    assert_eq!(held, format!("kubeadm\nkubectl\nkubelet\n{version}\n"));
}

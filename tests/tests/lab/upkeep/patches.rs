//! Updates of the operating system.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use super::{Edit, NODES, cordoned, has_all, has_dnf, run};
use crate::cluster::{Cluster, until};
use crate::observer::replica_processes;
use crate::server::Server;

/// A replica counts as in sync after this time, for which Kubernetes has `minReadySeconds`.
const RESYNC: Duration = Duration::from_secs(60);
const WINDOW: &str = "  maintenance: {update: all, rebootWindow: {start: '00:00', duration: 24h}}
  updates:
    gates: [{name: db, resource: sts, namespace: shop, object: db, field: status.availableReplicas, is: 2, for: 2s}]
";

/// Installs the first version of all packages, holds one, and edits a configuration file.
pub(super) fn install(cluster: &Cluster) {
    for node in NODES {
        let all = "lab-core lab-held lab-tool";
        let install = if has_dnf(node) {
            format!("dnf install -y {all} && dnf versionlock add lab-held")
        } else {
            format!("apt-get update && apt-get install -y {all} && apt-mark hold lab-held")
        };
        cluster.in_node(
            node,
            &format!("{install} && echo edited >/etc/lab-core.conf && rm /run/reboot-required"),
        );
    }
}

/// Returns the major versions of lab-core, lab-held and lab-tool.
pub(super) fn versions(cluster: &Cluster, node: &str) -> String {
    let query = if has_dnf(node) {
        r"rpm -q --qf '%{VERSION}\n'"
    } else {
        r"dpkg-query -W -f '${Version}\n'"
    };
    cluster
        .in_node(node, &format!("{query} lab-core lab-held lab-tool | cut -d. -f1 | paste -sd ' '"))
        .trim()
        .to_owned()
}

pub(super) fn failing_script_stops_at_the_first_node(cluster: &Cluster) {
    cluster.lab.must("supplies", &["publish", "2", "fails"]);
    let listed = run(cluster, "node updates", 0);
    let kinds = |name| {
        Vec::from_iter(
            listed
                .lines()
                .filter(|it| it.starts_with(name))
                .map(|it| it.split_whitespace().nth(3).unwrap()),
        )
    };
    assert_eq!(
        [kinds("lab-core"), kinds("lab-held"), kinds("lab-tool")],
        [vec!["security"], vec![], vec!["-"]]
    );
    has_all(&listed, &["7 of 7 nodes with updates, 7 with security updates"]);
    let metrics = cluster.in_node("worker-1", "curl --silent http://127.0.0.1:7445/metrics");
    has_all(&metrics, &[r#"quorate_updates_pending{kind="security"} 1"#]);

    // The second command must not take the first node for done.
    for _ in 0..2 {
        has_all(&run(cluster, "node maintain --all --update security", 1), &["lab-core"]);
        for node in NODES {
            assert_eq!(
                versions(cluster, node),
                if node == "worker-1" { "2 1 1" } else { "1 1 1" },
                "{node}"
            );
        }
        assert_eq!(cordoned(cluster), "");
    }
    // dnf itself reports success.
    has_all(
        &run(cluster, "node maintain rpm-1 --update security", 1),
        &["a script of the package lab-core"],
    );
    has_all(&run(cluster, "node updates --cached", 0), &["failed  "]);
}

pub(super) fn service_patches_all_nodes(cluster: &Cluster) {
    cluster.lab.must("supplies", &["publish", "3"]);
    cluster.typed(r#"-n shop patch statefulset db --patch={"spec":{"minReadySeconds":60}}"#);
    let edit = Edit::before(cluster, "  nodes:\n", WINDOW);
    run(cluster, "apply", 0);
    cluster.typed(
        "-n shop wait statefulset/db --for=jsonpath={.status.availableReplicas}=2 --timeout=4m",
    );
    let boots = || NODES.map(|node| cluster.lab.init_of(node));
    let before = boots();
    fs::remove_dir_all(cluster.lab.site.join("service")).ok();
    let serve = ["serve", "--maintain", "--listen", "127.0.0.1:0", "--interval", "3s"];
    let service = Server::start(cluster.lab.quorate(&cluster.spec(), &serve));

    let began = Instant::now();
    let mut in_sync_from =
        BTreeMap::from_iter(replica_processes().into_iter().map(|it| (it, began)));
    let ledger =
        || fs::read_to_string(cluster.lab.site.join("service/lab.json")).unwrap_or_default();
    let is_done = || {
        let (running, now) = (replica_processes(), Instant::now());
        // A process is seen up to a second after its start.
        let late = Duration::from_secs(2);
        let in_sync = running
            .into_iter()
            .filter(|it| *in_sync_from.entry(*it).or_insert(now + RESYNC - late) <= now);
        assert_ne!(in_sync.count(), 0, "both replicas are out of sync");
        let ledger: serde_json::Value = serde_json::from_str(&ledger()).unwrap_or_default();
        assert!(
            ledger.pointer("/duties/reboot/failure").is_none_or(serde_json::Value::is_null),
            "{ledger}"
        );
        ledger.pointer("/updates/rollout/turns")?.as_array()?.is_empty().then_some(())
    };
    let done = cluster.lab.booting(&NODES, || until(Duration::from_mins(25), is_done));
    drop(service);
    println!("{:.0} s for all nodes", began.elapsed().as_secs_f64());
    run(cluster, "runs", 0);
    assert!(done.is_some(), "{}", ledger());
    assert_eq!(in_sync_from.len(), 4, "each replica restarts once");
    for ((node, before), after) in NODES.into_iter().zip(before).zip(boots()) {
        assert_eq!(versions(cluster, node), "3 1 3", "{node}");
        assert_ne!(before, after, "{node} has not rebooted");
        assert_eq!(cluster.in_node(node, "cat /etc/lab-core.conf"), "edited\n");
    }
    cluster.in_node("worker-2", "grep drained /root/hooks.log");
    assert_eq!(cordoned(cluster), "");
    has_all(&run(cluster, "node updates --cached", 0), &["no updates are pending on 7 nodes"]);
    drop(edit);
    run(cluster, "apply", 0);
}

//! Renewals of kubeadm's certificates: of those that expire soon, with a writing client, and of
//! expired ones, with which neither etcd nor an API server answers.

use std::path::Path;
use std::time::Duration;

use quorate_tests::lab::{Watch, text};
use serde_json::Value;

use crate::cluster::{CONTROL_PLANES, Cluster};
use crate::runbook::Runbook;

/// Nothing restarts that serves requests, but all nodes share two slow cores.
const WRITE_GAP: Duration = Duration::from_secs(4);

#[test]
#[ignore = "needs the lab"]
fn certificates_are_renewed_before_and_after_expiry() {
    let cluster = Cluster::lived_in();
    cluster.lab.expire_after(&CONTROL_PLANES, "1440h");
    assert!(days_left(&cluster) < 60);
    let watch = Watch::start(&cluster.lab);
    let output = cluster.roll(&watch, "certs renew --expiring", WRITE_GAP);
    assert!(output.status.success(), "{}", text(&output));
    assert!(days_left(&cluster) >= 364);
    cluster.is_as_specified();
    drop(watch);

    cluster.lab.expire_after(&CONTROL_PLANES, "1s");
    for node in CONTROL_PLANES {
        cluster.in_node(node, "pkill -9 kube-apiserver; pkill -9 etcd; true");
    }
    let page = Runbook::of("certificates-expired");
    page.be_sure(&cluster);
    page.repair(&cluster);
    assert!(days_left(&cluster) >= 364);
    cluster.is_as_specified();

    cluster.lab.expire_after(&CONTROL_PLANES, "1440h");
    renew_by_timer(&cluster, "worker-1");
    assert!(days_left(&cluster) >= 364);
}

/// Enables the timer of the package on a machine with copies of the state folder and cluster.yaml,
/// and starts its service.
fn renew_by_timer(cluster: &Cluster, node: &str) {
    let lab = &cluster.lab;
    lab.copy(&lab.program("quorate"), node, "/usr/bin/quorate");
    lab.copy(&lab.site, node, "/var/lib/quorate");
    lab.copy(&lab.site, node, "/etc/quorate");
    let packaging = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging");
    for unit in ["quorate-renew.service", "quorate-renew.timer"] {
        lab.copy(&packaging.join(unit), node, &format!("/etc/systemd/system/{unit}"));
    }
    let script = "
        systemctl enable --now quorate-renew.timer
        systemctl list-timers --no-legend quorate-renew.timer | grep quorate-renew.service
        systemctl start quorate-renew.service || status=$?
        journalctl --unit=quorate-renew --output=cat
        exit ${status:-0}";
    println!("{}", cluster.in_node(node, script));
}

/// Returns the days until the first certificate of kubeadm expires.
pub(crate) fn days_left(cluster: &Cluster) -> i64 {
    let status = cluster.must(&["certs", "status", "--output", "json"]);
    let status: Value = serde_json::from_str(&status).unwrap();
    let certificates = status.get("certificates").and_then(Value::as_array).unwrap().iter();
    let of_kubeadm =
        certificates.filter(|held| held["path"].as_str().unwrap().contains("/kubernetes/"));
    let days: Vec<i64> = of_kubeadm.map(|held| held["days_left"].as_i64().unwrap()).collect();
    assert!(days.len() > 30, "{days:?}");
    let served = status.get("served").and_then(Value::as_array).unwrap().iter();
    let served = served.filter(|it| it["node"] == "cp-1").map(|it| it["server"].as_str().unwrap());
    assert_eq!(Vec::from_iter(served), ["kube-apiserver", "etcd", "kubelet", "quorate-agent"]);
    days.into_iter().min().unwrap()
}

//! Replaces the certificate authority of a running cluster, with a client that trusts only the
//! former one, as pods do until they restart.

use std::fs;
use std::time::{Duration, Instant};

use quorate::run::RunEvent;
use quorate_proto::goal::Kind;
use quorate_tests::lab::{Run, Watcher};

use crate::cluster::{CONTROL_PLANES, Cluster, WORKERS};

/// No API server and no member of etcd restarts, but all nodes share two slow cores.
const WRITE_GAP: Duration = Duration::from_secs(4);
const AUTHORITY: &str = "cat /etc/kubernetes/pki/ca.crt";

#[test]
#[ignore = "needs the lab"]
fn pods_are_served_while_the_authority_changes() {
    let cluster = Cluster::lived_in();
    let former = cluster.in_node("cp-1", AUTHORITY);
    create_service_account(&cluster, &former);
    let pod = Watcher::start(&cluster.lab, "pod");
    let planes = Watcher::start(&cluster.lab, "planes");
    pod.expect(5, "before the change");
    let began = Instant::now();

    // The same command continues, whenever it was killed.
    let command = ["certs", "rotate-ca"];
    let mut run = Run::start(&cluster.lab, &cluster.spec(), &command);
    let changes_trust = |event: &RunEvent| {
        matches!(event, RunEvent::Dispatched { step, .. }
            if step.node.as_str() == "worker-2" && step.goal.kind() == Some(Kind::TrustedAuthorities))
    };
    assert!(run.until(changes_trust));
    run.kill();
    drop(run.end());
    cluster.must(&command);

    pod.expect(5, "after the change");
    let now = Instant::now();
    let gap = pod.longest_gap(began, now);
    println!("longest gap between writes {:.3} s", gap.as_secs_f64());
    assert!(gap < WRITE_GAP, "no write for {gap:?}");
    let down = planes.seen_between(began, now).into_iter().find(|names| !names.is_empty());
    assert_eq!(down, None, "an API server or a member of etcd was down");

    let next = cluster.in_node("cp-1", AUTHORITY);
    assert_ne!(next, former);
    for node in CONTROL_PLANES.iter().chain(&WORKERS) {
        assert_eq!(cluster.in_node(node, AUTHORITY), next, "{node}");
    }
    cluster.lab.write_kubeconfig(&cluster.spec());
    cluster.is_as_specified();
    // API servers connect to kubelets with their new certificates.
    cluster.kubectl(&["logs", "--namespace=kube-system", "--selector=k8s-app=kube-proxy"]);
}

/// Writes the files that a pod has: the certificate authority, and a token of a service account
/// that may write ConfigMaps.
fn create_service_account(cluster: &Cluster, authority: &str) {
    cluster.kubectl(&["create", "serviceaccount", "pod"]);
    let binding =
        ["create", "rolebinding", "pod", "--clusterrole=edit", "--serviceaccount=default:pod"];
    cluster.kubectl(&binding);
    let token = cluster.kubectl(&["create", "token", "pod", "--duration=4h"]);
    // The folder is deleted with the lab.
    let folder = cluster.lab.site.join("pod");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("ca.crt"), authority).unwrap();
    fs::write(folder.join("header"), format!("Authorization: Bearer {}", token.trim())).unwrap();
}

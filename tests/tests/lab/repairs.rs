//! Changes of nodes by other programs, which `apply` repairs, or refuses with the command that
//! helps.

use std::process::Command;
use std::time::{Duration, Instant};

use quorate::run::RunEvent;
use quorate_tests::lab::{Run, text};

use crate::cluster::Cluster;

/// Longest duration of a run with a blocked plan, which waits for nothing.
const IMMEDIATELY: Duration = Duration::from_secs(20);

#[test]
#[ignore = "needs the lab"]
fn broken_nodes_are_repaired_by_apply() {
    let cluster = Cluster::ready();
    lost_files_come_back(&cluster);
    reset_node_joins_after_interrupted_join(&cluster);
    removed_member_is_refused_until_its_node_rejoins(&cluster);
}

fn lost_files_come_back(cluster: &Cluster) {
    cluster.in_node("cp-2", "rm /etc/kubernetes/manifests/kube-scheduler.yaml");
    cluster.in_node("cp-3", "rm /var/lib/kubelet/pki/kubelet-client*");
    cluster.must(&["apply"]);
    cluster.is_as_specified();
}

fn reset_node_joins_after_interrupted_join(cluster: &Cluster) {
    cluster.in_node("cp-3", "kubeadm reset -f");
    let mut run = Run::start(&cluster.lab, &cluster.spec(), &["apply"]);
    let joins = |event: &RunEvent| matches!(event, RunEvent::Dispatched { step, .. } if step.to_string() == "cp-3/etcd-member");
    assert!(run.until(joins), "cp-3 does not join");
    let interrupt = Command::new("kill").args(["-INT", &run.pid().to_string()]).status();
    assert!(interrupt.unwrap().success());
    let end = run.end();
    assert_ne!(end.code, Some(0), "{:?}", end.messages);

    cluster.must(&["apply"]);
    cluster.is_as_specified();
}

fn removed_member_is_refused_until_its_node_rejoins(cluster: &Cluster) {
    let etcdctl = |args: &[&str]| {
        let pki = "/etc/kubernetes/pki/etcd";
        let cert = ["cacert=ca.crt", "cert=peer.crt", "key=peer.key"]
            .map(|file| format!("--{}", file.replace('=', &format!("={pki}/"))));
        let exec = ["--namespace=kube-system", "exec", "etcd-cp-1", "--", "etcdctl"];
        let cert = cert.iter().map(String::as_str);
        let command: Vec<&str> = exec.into_iter().chain(cert).chain(args.iter().copied()).collect();
        cluster.kubectl(&command)
    };
    let members = etcdctl(&["member", "list"]);
    let member = members.lines().find(|line| line.contains(" cp-3,")).unwrap();
    etcdctl(&["member", "remove", member.split(',').next().unwrap()]);

    let began = Instant::now();
    let output = cluster.quorate(&["apply"]);
    assert_ne!(output.status.code(), Some(0), "{}", text(&output));
    assert!(began.elapsed() < IMMEDIATELY, "it waited for {:?}", began.elapsed());
    assert!(text(&output).contains("quorate node rejoin cp-3"), "{}", text(&output));
    cluster.must(&["node", "rejoin", "cp-3", "--yes"]);
    cluster.must(&["apply"]);
    cluster.is_as_specified();
}

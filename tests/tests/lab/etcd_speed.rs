//! How long a cluster with an external etcd takes from prepared nodes until all are Ready, over one
//! with stacked etcd. `make bench-etcd` prints each round.

use std::fs;
use std::time::Duration;

use quorate::run::{RunEvent, Stamped};
use quorate_proto::Event;
use quorate_proto::goal::Kind;
use quorate_tests::lab::Run;

use crate::cluster::{Cluster, external_etcd, lab};

const ROUNDS: usize = 3;
const NODES: [&str; 8] = ["lb-1", "etcd-1", "etcd-2", "etcd-3", "cp-1", "cp-2", "cp-3", "worker-1"];

#[test]
#[ignore = "a benchmark"]
fn bring_up_with_external_etcd_over_stacked() {
    let lab = lab();
    let etcd = external_etcd(&lab);
    let cluster = Cluster::of(&NODES, &[], &[("etcd: stacked", &etcd)]);
    let external = fs::read_to_string(cluster.spec()).unwrap();
    let members = |line: &&str| !line.contains("roles: [etcd]");
    let stacked: Vec<&str> = external.lines().filter(members).collect();
    let stacked = stacked.join("\n").replace(&etcd, "etcd: stacked");
    // The first round also fetches what only the stacked topology needs.
    let mut ratios = Vec::new();
    for round in 0..=ROUNDS {
        let [stacked, external] = [&stacked, &external].map(|spec| {
            cluster.lab.lab(&[&["unjoin"], &NODES[1..]].concat());
            fs::write(cluster.spec(), spec).unwrap();
            apply(&cluster)
        });
        if round > 0 {
            let ratio = external / stacked;
            println!("stacked {stacked:.1} s, external {external:.1} s, ratio {ratio:.2}");
            ratios.push(ratio);
        }
    }
    ratios.sort_by(f64::total_cmp);
    println!("median ratio {:.2}", ratios[ROUNDS / 2]);
    cluster.lab.lab(&["down"]);
}

/// Applies the specification, and returns the seconds until all nodes were Ready.
fn apply(cluster: &Cluster) -> f64 {
    let mut run = Run::start(&cluster.lab, &cluster.spec(), &["apply"]);
    let mut ready = None;
    while let Some(Stamped { at_ms, event, .. }) = run.event() {
        if let RunEvent::Progress { step, event: Event::Ended { finding, .. } } = event
            && step.goal.kind() == Some(Kind::NodesReady)
            && finding.is_satisfied()
        {
            ready = Some(Duration::from_millis(at_ms));
        }
    }
    let end = run.end();
    assert_eq!(end.code, Some(0), "{:?}", end.messages);
    ready.unwrap().as_secs_f64()
}

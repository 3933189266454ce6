//! The destruction of a cluster, and the next cluster on its machines.

use std::fs;

use quorate::procedure::Procedure;
use quorate::run::Outcome;
use quorate::workflow::destroy::DestroyRequest;
use quorate::workflow::{
    self, Caller, Journal, MaintainRequest, ProblemKind, Selection, Workflow as _, WorkflowError,
};
use quorate_tests::lab::edit;
use quorate_tests::sim::name;

use super::bench::{Bench, kill_everywhere};
use super::kind;

const RESETS: &str = "cluster-removed";

fn destruction() -> (Bench, DestroyRequest) {
    let bench = Bench::running();
    edit(&bench.path("cluster.yaml"), &[("  backup: none\n", "")]);
    bench.fleet.nodes().world.procedure = Procedure::Destroy;
    let backup = Some(bench.path("last"));
    (bench, DestroyRequest { backup })
}

fn is_bare(bench: &Bench) -> bool {
    let world = &bench.fleet.nodes().world;
    world.spec.nodes.iter().all(|node| world.answer_describe(&node.name).kubernetes.is_bare())
}

/// Builds a cluster without backups.
async fn apply(bench: &Bench) {
    let (mut session, process) = (bench.session(), bench.process(0));
    session.loaded.spec.backups = None;
    let run = workflow::run_procedure(Procedure::BringUp, &session, Caller::new(&process));
    assert_eq!(process.live(Box::pin(run)).await.unwrap().unwrap(), Outcome::Satisfied);
    assert!(bench.fleet.nodes().world.is_complete_cluster());
}

#[tokio::test(start_paused = true)]
async fn killed_destruction_continues() {
    for killed_at in 1..=4 {
        let (bench, request) = destruction();
        assert!(bench.run_by(&bench.process(killed_at), &request).await.is_none());
        let request = DestroyRequest { backup: Some(bench.path("again")) };
        assert_eq!(bench.run(&request).await.unwrap(), Outcome::Satisfied);
        // Until a control plane is reset, the cluster may have changed since its backup.
        let folder = if killed_at < 4 { "again" } else { "last" };
        let copy = fs::read_to_string(bench.path(&format!("{folder}/cp-3/config"))).unwrap();
        assert_eq!(copy, bench.sent("cp-3/backup-made").len().to_string(), "{killed_at}");
        assert!(is_bare(&bench));
    }
}

#[tokio::test(start_paused = true)]
async fn workers_are_reset_before_control_planes() {
    let prepare = || (destruction().0, DestroyRequest { backup: None });
    let runs = kill_everywhere(prepare, |bench, _| {
        let roles = Vec::from_iter(bench.sent("").iter().map(|step| step.starts_with("worker")));
        assert_eq!(roles, [true, true, false, false, false]);
    });
    assert_eq!(runs.await, 1);
}

#[tokio::test(start_paused = true)]
async fn next_cluster_continues_nothing() {
    let (bench, request) = destruction();
    assert!(bench.run_by(&bench.process(1), &MaintainRequest::of(Selection::All)).await.is_none());
    assert_eq!(bench.run(&request).await.unwrap(), Outcome::Satisfied);
    let stored = Journal::read(&bench.path("state"), MaintainRequest::KIND).unwrap().requests;
    assert!(matches!(&stored[..], [one] if one.complete), "{stored:?}");
    // The simulation keeps the records of backups, which a reset removes.
    bench.fleet.nodes().machines.clear();
    apply(&bench).await;
    let request = DestroyRequest { backup: Some(bench.path("next")) };
    assert_eq!(bench.run(&request).await.unwrap(), Outcome::Satisfied);
    assert!(bench.path("last/cp-2/config").exists() && bench.path("next/cp-2/config").exists());
}

#[tokio::test(start_paused = true)]
async fn no_node_is_reset_without_the_last_backup() {
    let (bench, request) = destruction();
    bench.fleet.nodes().failing.insert("backup-made".to_owned());
    assert!(matches!(bench.run(&request).await, Ok(Outcome::Failed { .. })));
    bench.fleet.nodes().failing.clear();
    bench.fleet.nodes().machines.entry(name("cp-3")).or_default().withholds = true;
    assert_eq!(kind(bench.run(&request).await), ProblemKind::Failed);
    assert!(!bench.path("last").exists() && !bench.path("last.partial").exists());
    assert_eq!(bench.sent(RESETS), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn doubtful_node_blocks_the_destruction() {
    let doubts: [fn(&Bench); 4] = [
        |bench| bench.fleet.nodes().world.set_unreachable(&name("lb-1"), true),
        |bench| bench.fleet.nodes().world.set_foreign_ca(&name("worker-2")),
        |bench| bench.fleet.nodes().machines.entry(name("cp-3")).or_default().is_old = true,
        |bench| edit(&bench.path("cluster.yaml"), &[("name: lab", "name: staging")]),
    ];
    for doubt in doubts {
        let (bench, request) = destruction();
        doubt(&bench);
        assert!(matches!(bench.run(&request).await, Err(WorkflowError::Blocked(_))));
        assert_eq!(bench.sent(""), [""; 0]);
    }
}

//! A plan and the progress of a command describe all its stages and runs.

use quorate::plan::LaterKind;
use quorate::procedure::Procedure;
use quorate::run::Outcome;
use quorate::workflow::{self, Caller};

use super::bench::Bench;

async fn apply(bench: &Bench) {
    let (session, process) = (bench.session(), bench.process(0));
    let applied = workflow::run_procedure(Procedure::BringUp, &session, Caller::new(&process));
    let outcome = process.live(Box::pin(applied)).await;
    assert!(matches!(outcome, Some(Ok(Outcome::Satisfied))), "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn encryption_runs_as_its_plan_announces() {
    let bench = Bench::unencrypted();
    apply(&bench).await;
    let bench = bench.edited(&[("encryption: none", "encryption: {}")]);
    bench.fleet.nodes().models_encryption = true;
    bench.fleet.nodes().operations.clear();

    let plan = Box::pin(bench.session().assess(&Procedure::BringUp)).await.unwrap().plan;
    assert_eq!(
        Vec::from_iter(plan.later.iter().map(|stage| stage.kind)),
        [LaterKind::ApiServers, LaterKind::Secrets, LaterKind::Defragmentation, LaterKind::Backup]
    );
    assert_eq!(plan.irreversible.len(), 2);
    let first = plan.restarts();
    let later = plan.later.iter().flat_map(|stage| stage.restarts.values());
    let restarts: usize = first.values().chain(later).map(Vec::len).sum();

    apply(&bench).await;
    let sent = bench.sent("");
    assert_eq!(plan.all_steps(), sent.len(), "{sent:#?}");
    let restarted = [bench.sent("/static-pods").len(), bench.sent("/etcd-defragmented").len()];
    assert_eq!((restarts, restarted), (9, [6, 3]));

    let plan = Box::pin(bench.session().assess(&Procedure::BringUp)).await.unwrap().plan;
    assert_eq!((plan.all_steps(), plan.irreversible.len()), (0, 0));
}

//! A plan and the progress of a command describe all its stages and runs.

use quorate::plan::LaterKind;
use quorate::procedure::Procedure;
use quorate::run::{Outcome, PastRun};
use quorate::store::Store;
use quorate::workflow::{self, Caller};

use super::bench::Bench;

async fn apply(bench: &Bench) {
    let (session, process) = (bench.session(), bench.process(0));
    let applied = workflow::run_procedure(Procedure::BringUp, &session, Caller::new(&process));
    let outcome = process.live(Box::pin(applied)).await;
    assert!(matches!(outcome, Some(Ok(Outcome::Satisfied))), "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn runs_of_a_replacement_are_one_command() {
    let (bench, request) = super::replacement();
    assert!(matches!(bench.run(&request).await, Ok(Outcome::Satisfied)));
    let store = Store::open(&bench.path("state")).unwrap();
    let runs = store.runs().unwrap();
    assert!(runs.len() >= 3, "{runs:?}");
    let mut percent = 0;
    for (number, run) in (1..).zip(runs.iter().rev()) {
        let title = PastRun::of(run.clone(), &store.events(&run.id).unwrap(), None).state.title;
        assert!(title.whole_command().starts_with("quorate node replace cp-1 cp-4"), "{title:?}");
        let part = title.part.unwrap();
        assert_eq!((part.number, part.from_percent), (number, percent));
        assert_eq!(part.first_run, runs.last().unwrap().id);
        assert!(percent < part.to_percent && part.to_percent < 100, "{part:?}");
        percent = part.to_percent;
    }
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

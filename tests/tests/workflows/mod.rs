//! Workflows with the real driver, store and locks, on a simulated cluster.

pub(crate) mod agents;
mod bench;
mod destroy;
mod fleet;
mod maintain;
mod rollback;
mod service;
mod stored;
mod whole;

use quorate::procedure::Outside;
use quorate::procedure::{Procedure, Removal, Restoration, RestoreFrom};
use quorate::run::Outcome;
use quorate::site::{Phase, Site};
use quorate::workflow::{
    self, AutoJoin, Caller, DrillRequest, ProblemKind, RemoveRequest, ReplaceRequest,
    RestoreRequest, RotateRootsRequest, UpgradeRequest, WorkflowError,
};
use quorate_proto::Goal;
use quorate_proto::drill::Fault;
use quorate_proto::goal::{ClusterGoal, DrainedPods, Evictions};
use quorate_tests::sim::name;
use tokio::sync::{mpsc, watch};

use self::bench::{Bench, kill_everywhere};

fn replacement() -> (Bench, ReplaceRequest) {
    let bench = Bench::running().edited(&[("[1-3]", "[1-4]"), ("[11-13]", "[11-14]")]);
    let (old, new) = (name("cp-1"), name("cp-4"));
    // The simulation permits the loss of a member only to procedures that remove one.
    bench.fleet.nodes().world.procedure =
        Procedure::Remove(Removal::of_failed(old.clone(), Vec::new()));
    (
        bench,
        ReplaceRequest {
            abandons_volumes: false,
            old,
            new,
            evictions: Evictions::DEFAULT,
            pods: DrainedPods::default(),
            backup: true,
        },
    )
}

fn upgrade(via: &[&str], to: &str) -> (Bench, UpgradeRequest) {
    let bench = Bench::running().edited(&[("v1.35.4", to)]);
    let request = UpgradeRequest {
        via: via.iter().map(|version| version.parse().unwrap()).collect(),
        file: bench.path("cluster.yaml"),
        canary: None,
        pause_after: None,
        allow_removed_apis: false,
        skip_after_timeout: false,
        evictions: Evictions::DEFAULT,
        pods: DrainedPods::default(),
        backup: true,
    };
    (bench, request)
}

fn drill() -> (Bench, DrillRequest) {
    let faults = vec![Fault::ApiServerKilled, Fault::KubeletStopped];
    (
        Bench::running(),
        DrillRequest {
            consented: faults.clone(),
            faults,
            seconds: 5,
            cut_seconds: None,
            most_gap_ms: 1_000,
        },
    )
}

fn members(bench: &Bench) -> Vec<String> {
    let etcd = bench.fleet.nodes().world.answer_describe(&name("cp-2")).etcd.unwrap();
    let mut names = Vec::from_iter(etcd.members.into_iter().map(|member| member.name));
    names.sort();
    names
}

#[track_caller]
fn kind(result: Result<Outcome, WorkflowError>) -> ProblemKind {
    let Err(WorkflowError::Problem(problem)) = result else { panic!("{result:?}") };
    problem.kind
}

#[tokio::test(start_paused = true)]
async fn killed_replacement_continues() {
    let runs = kill_everywhere(replacement, |bench, _| {
        assert_eq!(members(bench), ["cp-2", "cp-3", "cp-4"]);
        assert_eq!(bench.sent("cp-1/etcd-member"), [""; 0], "it has joined again");
        assert_eq!(bench.sent("/reset"), ["cp-1/reset"]);
    });
    assert_eq!(runs.await, 4);
}

#[tokio::test(start_paused = true)]
async fn replacement_is_stored_without_the_old_node() {
    let (bench, request) = replacement();
    bench.fleet.nodes().world.destroy(&request.old);
    assert_eq!(bench.run(&request).await.unwrap(), Outcome::Satisfied);
    let applied = workflow::Applied::read(&bench.path("state"), "lab").unwrap().unwrap();
    let spec = applied.load().unwrap().spec;
    assert!(spec.node(&request.old).is_none() && spec.node(&request.new).is_some());
}

#[tokio::test(start_paused = true)]
async fn killed_replacement_of_lost_node_continues() {
    let prepare = || {
        let (bench, request) = replacement();
        bench.fleet.nodes().world.destroy(&request.old);
        (bench, request)
    };
    let runs =
        kill_everywhere(prepare, |bench, _| assert_eq!(members(bench), ["cp-2", "cp-3", "cp-4"]));
    assert_eq!(runs.await, 2);
}

#[tokio::test(start_paused = true)]
async fn replacement_with_blocked_join_removes_nothing() {
    let (bench, request) = replacement();
    let bench = bench.edited(&[("v1.35.4", "v1.36.4")]);
    bench.fleet.nodes().world.destroy(&request.old);
    assert!(matches!(bench.run(&request).await, Err(WorkflowError::Blocked(_))));
    assert_eq!(bench.sent(""), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn workflow_keeps_its_specification() {
    let (bench, request) = replacement();
    let (session, process) = (bench.session(), bench.process(0));
    std::fs::remove_file(bench.path("cluster.yaml")).unwrap();
    let run = Box::pin(workflow::run(&request, &session, Caller::new(&process)));
    assert_eq!(process.live(run).await.unwrap().unwrap(), Outcome::Satisfied);
}

#[tokio::test(start_paused = true)]
async fn interrupted_workflow_starts_no_run() {
    let (bench, request) = replacement();
    let (session, process) = (bench.session(), bench.process(0));
    let caller = Caller { interrupts: watch::channel(1).1, ..Caller::new(&process) };
    let outcome = workflow::run(&request, &session, caller).await;
    assert!(matches!(outcome, Ok(Outcome::Interrupted { .. })), "{outcome:?}");
    assert_eq!(bench.sent(""), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn killed_removal_continues_with_the_reset() {
    let prepare = || {
        let bench = Bench::running().edited(&[("[1-2]", "1"), ("[21-22]", "21")]);
        let request = RemoveRequest {
            abandons_volumes: false,
            node: name("worker-2"),
            address: Some([192, 0, 2, 22].into()),
            alive: false,
            reset: true,
            evictions: Evictions::DEFAULT,
            pods: DrainedPods::default(),
            backup: true,
        };
        (bench, request)
    };
    let runs =
        kill_everywhere(prepare, |bench, _| assert_eq!(bench.sent("/reset"), ["worker-2/reset"]));
    assert_eq!(runs.await, 2);
}

#[tokio::test(start_paused = true)]
async fn drains_get_the_options_of_their_request() {
    let pods = DrainedPods { selector: Some("app!=db".to_owned()), grace_period_s: Some(5) };
    let (replaced, request) = replacement();
    replaced.run(&ReplaceRequest { pods: pods.clone(), ..request }).await.unwrap();
    let (upgraded, request) = upgrade(&[], "v1.36.4");
    upgraded.run(&UpgradeRequest { pods: pods.clone(), ..request }).await.unwrap();
    for (bench, count) in [(replaced, 1), (upgraded, 5)] {
        let nodes = bench.fleet.nodes();
        let drains = nodes.operations.iter().filter(|(_, goal)| {
            matches!(goal, Goal::Cluster(ClusterGoal::NodeDrained(drain)) if drain.pods == pods)
        });
        assert_eq!(drains.count(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn killed_restore_continues() {
    for killed_at in 1..=4 {
        let bench = Bench::running().edited(&[("[1-3]", "1"), ("[11-13]", "11")]);
        let (from, replace, backup) = (RestoreFrom::Survivor(None), false, true);
        let restoration = Restoration {
            id: String::new(),
            from: from.clone(),
            replace,
            backup,
            outside: Outside::default(),
        };
        bench.fleet.nodes().world.procedure = Procedure::Restore(restoration);
        for lost in ["cp-2", "cp-3"] {
            bench.fleet.nodes().world.lose(&name(lost));
        }
        let request = RestoreRequest::Restore { from, replace, backup };
        assert!(bench.run_by(&bench.process(killed_at), &request).await.is_none());
        match (killed_at, bench.run(&request).await) {
            // After its last run the nodes have no restore, and a new one needs `replace`.
            (1..4, Ok(Outcome::Satisfied)) | (4, Err(WorkflowError::Blocked(_))) => {}
            other => panic!("{other:?}"),
        }
        let facts = bench.fleet.nodes().world.answer_describe(&name("cp-1"));
        assert!(facts.nodes.is_some() && facts.kubernetes.restore.is_none(), "{facts:?}");
        assert_eq!(bench.sent("etcd-restored").len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn killed_upgrade_continues() {
    let runs = kill_everywhere(
        || upgrade(&["v1.36.4", "v1.37.4"], "v1.38.4"),
        |bench, _| {
            assert!(bench.fleet.nodes().world.is_complete_cluster());
            assert_eq!(bench.sent("cp-2/static-pods").len(), 3);
            assert_eq!(drains(bench), [3, 1, 1]);
        },
    );
    assert_eq!(runs.await, 3);
}

/// Returns how often cp-2, worker-1 and worker-2 were drained.
fn drains(bench: &Bench) -> [usize; 3] {
    ["cp-2", "worker-1", "worker-2"].map(|node| bench.sent(&format!("node-drained:{node}")).len())
}

#[tokio::test(start_paused = true)]
async fn finished_stop_is_not_repeated_for_workers() {
    let (bench, request) = upgrade(&["v1.36.4", "v1.37.4"], "v1.38.4");
    assert!(bench.run_by(&bench.process(3), &request).await.is_none());
    assert_eq!(drains(&bench), [1, 0, 0]);
    let process = bench.process(0);
    let course = workflow::Workflow::judge(&request, &bench.session(), &mut (), &process).await;
    let stages = course.unwrap().into_iter().map(|(_, upgrade)| upgrade.to.minor);
    assert_eq!(Vec::from_iter(stages), [37, 38]);
}

#[tokio::test(start_paused = true)]
async fn backend_is_drained_for_a_minor_kubelet_too() {
    let (bench, request) = upgrade(&[], "v1.36.4");
    assert_eq!(bench.run(&request).await.unwrap(), Outcome::Satisfied);
    for plane in ["cp-1", "cp-2", "cp-3"] {
        let [drained, up] = ["drained", "up"].map(|it| format!("lb-1/backend-{it}:{plane}"));
        let [pods, kubelet] = ["static-pods", "kubelet-started"].map(|it| format!("{plane}/{it}"));
        let node = format!("cp-1/node-drained:{plane}");
        let wanted = [&drained, &pods, &up, &node, &drained, &kubelet, &up].map(String::clone);
        let mut sent = bench.sent(plane);
        sent.retain(|step| wanted.contains(step));
        assert_eq!(sent, wanted);
    }
}

#[tokio::test(start_paused = true)]
async fn upgrade_with_a_later_gap_changes_nothing() {
    let (bench, request) = upgrade(&["v1.35.9"], "v1.37.4");
    assert_eq!(kind(bench.run(&request).await), ProblemKind::Blocked);
    assert_eq!(bench.sent(""), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn skipped_node_is_upgraded_by_the_next_request() {
    let (bench, request) = upgrade(&[], "v1.36.4");
    let request = UpgradeRequest { skip_after_timeout: true, ..request };
    bench.fleet.nodes().failing.insert("node-drained:worker-1".to_owned());
    assert_eq!(kind(bench.run(&request).await), ProblemKind::Failed);
    let restarts =
        ["worker-1", "worker-2"].map(|it| bench.sent(&format!("{it}/kubelet-started")).len());
    assert_eq!(restarts, [0, 1]);
    bench.fleet.nodes().failing.clear();
    assert_eq!(bench.run(&request).await.unwrap(), Outcome::Satisfied);
    assert!(bench.fleet.nodes().world.is_complete_cluster());
}

#[tokio::test(start_paused = true)]
async fn killed_drill_keeps_its_measurements() {
    let injections = std::cell::RefCell::new(Vec::new());
    let runs = kill_everywhere(drill, |bench, seen| {
        let measured = seen.report.iter().flat_map(|report| &report.faults).map(|it| it.fault);
        assert_eq!(Vec::from_iter(measured), [Fault::ApiServerKilled, Fault::KubeletStopped]);
        injections.borrow_mut().push(bench.sent("fault").len());
    });
    assert_eq!(runs.await, 2);
    // A kill at the end of a run loses the samples of that fault alone.
    assert_eq!(injections.take(), [2, 3, 2, 3, 2]);
}

#[tokio::test(start_paused = true)]
async fn drill_needs_consent_to_each_fault() {
    let (bench, mut request) = drill();
    request.consented.pop();
    assert_eq!(kind(bench.run(&request).await), ProblemKind::Blocked);
    assert_eq!(bench.sent(""), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn killed_rotation_creates_roots_once() {
    let mut generations = Vec::new();
    for killed_at in 0..=2 {
        let (bench, request) = (Bench::running(), RotateRootsRequest::default());
        // Calls about trust are no part of a fleet; `programs` has them with a real agent.
        let mut session = bench.session();
        session.loaded.spec.nodes.clear();
        for killed_at in [killed_at, 0] {
            let process = bench.process(killed_at);
            let run = Box::pin(workflow::run(&request, &session, Caller::new(&process)));
            let outcome = process.live(run).await.map(Result::unwrap);
            assert_eq!(outcome, (killed_at == 0).then_some(Outcome::Satisfied));
        }
        let site = Site::open(&bench.path("state")).unwrap();
        generations.push((site.phase().unwrap(), site.bundle().unwrap().0.generation));
    }
    assert_eq!(generations, [(Phase::InUse, generations[0].1); 3]);
}

/// Returns `None` if the process was killed.
async fn auto_join(
    bench: &Bench,
    enrolled: &[&str],
    killed_at: usize,
) -> Option<Result<Vec<quorate_proto::NodeName>, WorkflowError>> {
    let (sender, receiver) = mpsc::unbounded_channel();
    enrolled.iter().for_each(|node| sender.send(name(node)).unwrap());
    drop(sender);
    let (file, session) = (&bench.path("cluster.yaml"), &bench.session());
    let process = bench.process(killed_at);
    let joins = AutoJoin { file, session, caller: Caller::new(&process) };
    process.live(Box::pin(joins.run(receiver))).await
}

#[tokio::test(start_paused = true)]
async fn killed_join_remembers_enrolled_workers() {
    for killed_at in [1, 2] {
        let bench = Bench::running().edited(&[("[1-2]", "[1-4]"), ("[21-22]", "[21-24]")]);
        assert!(auto_join(&bench, &["worker-3"], killed_at).await.is_none());
        assert!(auto_join(&bench, &[], 0).await.unwrap().unwrap().is_empty());
        assert_eq!(bench.sent("/kubelet-started"), ["worker-3/kubelet-started"]);
    }
}

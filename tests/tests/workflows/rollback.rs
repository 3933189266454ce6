//! Rollbacks across a minor version. The simulation has no patch versions.

use quorate::procedure::{
    Outside, Procedure, Restoration, RestoreFrom, Upgrade, UpgradePreparation,
};
use quorate::run::Outcome;
use quorate::workflow::{self, Applied, Caller, ProblemKind, RollbackRequest, UpgradeRequest};
use quorate_proto::goal::{Downgrade, DrainedPods, Evictions, Kind, KubeadmGoal};
use quorate_proto::{Goal, Version};
use quorate_tests::sim::name;

use super::bench::Bench;
use super::fleet::BEFORE_UPGRADE;
use super::{kind, upgrade};

const PREVIOUS: &str = "v1.35.4";
const NODES: [&str; 5] = ["cp-1", "cp-2", "cp-3", "worker-1", "worker-2"];

fn rollback() -> RollbackRequest {
    RollbackRequest {
        restores: Some(BEFORE_UPGRADE.to_owned()),
        evictions: Evictions::DEFAULT,
        pods: DrainedPods::default(),
        backup: true,
    }
}

/// Returns a cluster with a record, after an upgrade with a changed request.
async fn upgraded(change: fn(&mut UpgradeRequest)) -> Bench {
    let bench = Bench::unencrypted();
    let (session, process) = (bench.session(), bench.process(0));
    let apply = workflow::run_procedure(Procedure::BringUp, &session, Caller::new(&process));
    assert_eq!(process.live(Box::pin(apply)).await.unwrap().unwrap(), Outcome::Satisfied);
    let bench = bench.edited(&[(PREVIOUS, "v1.36.4")]);
    let mut request =
        UpgradeRequest { file: bench.path("cluster.yaml"), ..upgrade(&[], "v1.36.4").1 };
    change(&mut request);
    assert_eq!(bench.run(&request).await.unwrap(), Outcome::Satisfied);
    // The simulation permits the loss of members only to a restore.
    bench.fleet.nodes().world.procedure = Procedure::Restore(Restoration {
        id: String::new(),
        from: RestoreFrom::Backup(None),
        replace: true,
        backup: true,
        outside: Outside::default(),
    });
    bench.fleet.nodes().operations.clear();
    bench
}

fn assert_rolled_back(bench: &Bench) {
    let previous: Version = PREVIOUS.parse().unwrap();
    for node in NODES {
        let held = bench.fleet.nodes().world.answer_describe(&name(node)).kubernetes;
        assert_eq!(held.kubelet_version, Some(previous), "{node}");
        assert_eq!(held.in_force.version, node.starts_with("cp").then_some(previous), "{node}");
        assert_eq!(held.restore, None, "{node}");
    }
    assert_eq!(bench.fleet.nodes().world.violations, [""; 0]);
    assert_eq!(bench.sent("etcd-restored").len(), 1);
    let applied = Applied::read(&bench.path("state"), "lab").unwrap().unwrap();
    assert_eq!((applied.load().unwrap().spec.version, applied.is_outdated), (previous, false));
    let file = bench.path(&format!("state/rollbacks/lab-{BEFORE_UPGRADE}.yaml"));
    let saved = std::fs::read_to_string(&file).unwrap();
    assert_eq!(["early", "late"].map(|object| saved.matches(object).count()), [1, 1]);
    assert!(!file.with_extension("pending").exists());
}

/// Kills the rollback at each start and end of its runs, and repeats it.
async fn kill_everywhere(change: fn(&mut UpgradeRequest)) {
    for killed_at in 1.. {
        let bench = Box::pin(upgraded(change)).await;
        let first = bench.run_by(&bench.process(killed_at), &rollback()).await;
        assert!(matches!(first, None | Some(Ok(Outcome::Satisfied))), "{killed_at}: {first:?}");
        // Also a complete one goes no further back.
        assert_eq!(bench.run(&rollback()).await.unwrap(), Outcome::Satisfied, "{killed_at}");
        assert_rolled_back(&bench);
        if first.is_some() {
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn killed_rollback_restores_once() {
    kill_everywhere(|_| ()).await;
}

#[tokio::test(start_paused = true)]
async fn killed_rollback_of_paused_upgrade_continues() {
    kill_everywhere(|request| request.pause_after = Some(name("cp-1"))).await;
}

#[tokio::test(start_paused = true)]
async fn rollback_starts_servers_after_the_restore() {
    let bench = upgraded(|_| ()).await;
    assert_eq!(bench.run(&rollback()).await.unwrap(), Outcome::Satisfied);
    let nodes = bench.fleet.nodes();
    let goals = || nodes.operations.iter().map(|(_, goal)| goal);
    let first = |kind: Kind| goals().position(|goal| goal.kind() == kind).unwrap();
    let kinds = [Kind::BackupMade, Kind::NodeDrained, Kind::EtcdRestored, Kind::StaticPods];
    assert!(kinds.map(first).is_sorted());
    let drops_checkpoints = |goal: &&Goal| {
        matches!(goal, Goal::Kubeadm(KubeadmGoal::KubeletStarted, on)
            if on.cluster.custom.downgrade == Some(Downgrade::Minor))
    };
    assert_eq!(goals().take(first(Kind::EtcdStopped)).filter(drops_checkpoints).count(), 5);
}

#[tokio::test(start_paused = true)]
async fn preparation_keeps_the_way_back() {
    let bench = upgraded(|_| ()).await.edited(&[("v1.36.4", "v1.37.4")]);
    let undo = || {
        let stored = std::fs::read_to_string(bench.path("state/applied/lab.json")).unwrap();
        let stored: serde_json::Value = serde_json::from_str(&stored).unwrap();
        stored.pointer("/history/undo").cloned().unwrap()
    };
    let before = undo();
    let session = bench.session();
    let process = bench.process(0);
    let preparation = UpgradePreparation::of(&Upgrade::of(&session.loaded.spec));
    let procedure = Procedure::PrepareUpgrade(preparation);
    let prepare = workflow::run_procedure(procedure, &session, Caller::new(&process));
    assert_eq!(process.live(Box::pin(prepare)).await.unwrap().unwrap(), Outcome::Satisfied);
    assert_eq!(undo()["settings"], before["settings"]);
    assert_eq!(undo()["since_s"], before["since_s"]);

    let bench = bench.edited(&[("v1.37.4", "v1.36.4")]);
    assert_eq!(bench.run(&rollback()).await.unwrap(), Outcome::Satisfied);
    assert_rolled_back(&bench);
}

#[tokio::test(start_paused = true)]
async fn rollback_without_consent_changes_nothing() {
    let bench = upgraded(|_| ()).await;
    let unconfirmed = RollbackRequest { restores: None, ..rollback() };
    assert_eq!(kind(bench.run(&unconfirmed).await), ProblemKind::Blocked);
    assert_eq!(bench.sent(""), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn rollback_without_backup_changes_nothing() {
    let bench = upgraded(|request| request.backup = false).await;
    assert_eq!(kind(bench.run(&rollback()).await), ProblemKind::Blocked);
    assert_eq!(bench.sent(""), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn rollback_without_upgrade_is_refused() {
    let bench = Bench::unencrypted();
    assert_eq!(kind(bench.run(&rollback()).await), ProblemKind::Blocked);
    assert_eq!(bench.sent(""), [""; 0]);
}

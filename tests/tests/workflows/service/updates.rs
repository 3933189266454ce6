//! Rollouts of updates that leave a node out.

use quorate::procedure::Procedure;
use quorate::run::Outcome;
use quorate::service::Duty;
use quorate_tests::sim::name;

use super::scene::Scene;

/// Returns a cluster whose window installs updates, which worker-2 cannot list.
async fn with_locked_node() -> Scene {
    let mut scene = Scene::applied().await;
    scene.bench = scene.bench.edited(&[("start: '02:00'}", "start: '03:00'}, update: all")]);
    assert_eq!(scene.person(Procedure::BringUp).await.unwrap(), Outcome::Satisfied);
    scene.cluster.wear().unlistable = Some(name("worker-2"));
    scene
}

#[tokio::test(start_paused = true)]
async fn only_the_node_left_out_is_listed_again() {
    let scene = with_locked_node().await;
    scene.after(0).await;
    let listed = || std::mem::take(&mut scene.cluster.wear().listed);
    assert_eq!(listed().len(), 6);
    for listings in [1, 0, 1, 0, 0, 0] {
        scene.after(15 * 60).await;
        assert_eq!(listed(), vec![name("worker-2"); listings]);
        assert!(scene.waits(Duty::Reboot).contains("worker-2"));
    }
    scene.cluster.wear().unlistable = None;
    scene.after(15 * 60).await;
    assert_eq!(listed(), [name("worker-2")]);
    assert!(!scene.ledger().duties.contains_key(&Duty::Reboot));
}

#[tokio::test(start_paused = true)]
async fn node_lost_during_the_listing_stops_all() {
    let scene = with_locked_node().await;
    scene.cluster.wear().dies_while_listing = true;
    scene.after(0).await;
    let failure = scene.ledger().duties[&Duty::Reboot].failure.clone().unwrap();
    assert!(failure.contains("worker-2"), "{failure}");
}

//! Tests which differences `verify` waits for.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Site;
use super::fake::Fault;
use crate::fleet::Fleet;
use crate::run::driver::Checks;
use crate::run::driver::settled::{SETTLING, settled};

/// Returns how long the check took, the remaining differences, and how often a wait was reported.
async fn check(site: &Site) -> (Duration, Vec<String>, usize) {
    let fleet: Arc<dyn Fleet> = Arc::new(site.fleet.clone());
    let (began, mut reported) = (Instant::now(), 0);
    let Checks { desired, findings, .. } =
        settled(&fleet, &site.spec, |_| reported += 1).await.unwrap();
    let differing = desired.differing(&findings).map(|(step, _)| step.id.to_string()).collect();
    (began.elapsed(), differing, reported)
}

#[tokio::test(start_paused = true)]
async fn briefly_unready_pods_are_awaited() {
    let site = Site::new();
    site.apply().await;
    assert_eq!(check(&site).await, (Duration::ZERO, vec![], 0));

    site.fleet.forget("cp-1", "system-pods-ready");
    let fleet = site.fleet.clone();
    tokio::spawn(async move {
        sleep(Duration::from_secs(9)).await;
        fleet.regain("cp-1", "system-pods-ready");
    });
    let (took, differing, reported) = check(&site).await;
    assert_eq!((differing, reported), (vec![], 1));
    assert!(took >= Duration::from_secs(9) && took < SETTLING, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn brief_difference_does_not_end_the_wait() {
    let site = Site::new();
    site.apply().await;
    site.fleet.forget("cp-1", "system-pods-ready");
    let fleet = site.fleet.clone();
    tokio::spawn(async move {
        sleep(Duration::from_secs(5)).await;
        fleet.forget("cp-2", "sysctls");
        sleep(Duration::from_secs(3)).await;
        fleet.regain("cp-2", "sysctls");
        fleet.regain("cp-1", "system-pods-ready");
    });
    let (_, differing, reported) = check(&site).await;
    assert_eq!((differing, reported), (vec![], 1));
}

#[tokio::test(start_paused = true)]
async fn timed_out_check_is_repeated() {
    let site = Site::new();
    site.apply().await;
    site.fleet.fault_check("cp-2", Fault::StallsCheck);
    let (_, differing, reported) = check(&site).await;
    assert_eq!((differing, reported), (vec![], 1));
}

#[tokio::test(start_paused = true)]
async fn lasting_difference_is_reported() {
    let site = Site::new();
    site.apply().await;
    site.fleet.forget("cp-1", "system-pods-ready");
    let (took, differing, reported) = check(&site).await;
    assert_eq!((took, reported), (SETTLING, 1));
    assert_eq!(differing, ["cp-1/system-pods-ready"]);
}

#[tokio::test(start_paused = true)]
async fn other_differences_are_not_awaited() {
    let site = Site::new();
    site.apply().await;
    site.fleet.forget("cp-1", "system-pods-ready");
    site.fleet.set_unreachable("worker-1", true);
    assert_eq!(check(&site).await.0, Duration::ZERO, "a node is unreachable");

    site.fleet.set_unreachable("worker-1", false);
    site.fleet.forget("cp-2", "sysctls");
    let (took, differing, _) = check(&site).await;
    assert_eq!(took, Duration::ZERO, "only an apply brings the sysctls back");
    assert_eq!(differing.len(), 2);
}

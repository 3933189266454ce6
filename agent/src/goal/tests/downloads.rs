//! Servers that answer with the status 429.

use quorate_proto::goal::{HostGoal, Package, Packages};
use quorate_proto::{Finding, Goal};

use super::conformance::{ARCHIVE, apply, archives, images, package_source};
use super::packages::{upstream, with_upstream};
use crate::goal::of;
use crate::host::fake::FakeHost;
use crate::host::{Clock as _, HostError};

fn samples(busy_answers: usize) -> [(Goal, FakeHost); 6] {
    let packages = |it| Goal::Host(HostGoal::Packages(Packages { packages: vec![it] }));
    let samples = [
        (upstream(), with_upstream()),
        (package_source(), FakeHost::bare()),
        (packages(Package::pinned("kubeadm", "1.35.4")), FakeHost::bare()),
        (packages(Package::any("restic")), FakeHost::bare()),
        (images(true), archives()),
        (images(false), archives()),
    ];
    samples.iter().for_each(|(_, host)| host.state().busy_answers = busy_answers);
    samples
}

#[tokio::test]
async fn busy_server_is_asked_again() {
    for (goal, host) in samples(4) {
        apply(&goal, &host).await.unwrap();
        assert_eq!(of(&goal).check(&host).await.unwrap(), Finding::Satisfied, "{}", goal.id());
    }
}

#[tokio::test]
async fn server_that_stays_busy_is_the_error() {
    for (goal, host) in samples(usize::MAX) {
        // One image is missing, because the fake clock would add up the pauses of several pulls.
        host.state().images.held.extend(ARCHIVE.lines().map(str::to_owned));
        let error = apply(&goal, &host).await.unwrap_err();
        assert!(format!("{error:?}").contains("429"), "{error:?}");
        assert!((90_000..100_000).contains(&host.uptime_ms()), "{}", goal.id());
    }
}

#[tokio::test]
async fn missing_file_is_not_fetched_again() {
    let host = FakeHost::bare();
    let error = apply(&upstream(), &host).await.unwrap_err();
    assert!(matches!(error, HostError::Failed { .. }), "{error:?}");
    assert_eq!(host.state().apt.requests, 1);
}

#[tokio::test]
async fn package_is_not_missing_while_lists_are() {
    let host = FakeHost::bare();
    let goal = Goal::Host(HostGoal::Packages(Packages { packages: vec![Package::any("other")] }));
    assert!(matches!(apply(&goal, &host).await, Err(HostError::Refused(_))));
    host.state().apt.has_broken_source = true;
    assert!(matches!(apply(&goal, &host).await, Err(HostError::Failed { .. })));
}

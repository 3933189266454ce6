//! Gates, and updates of the operating system.

use quorate_proto::goal::{
    Gate, GateTest, Gates, HostGoal, ObjectTest, OsUpdate, Package, Packages,
};

use super::*;

fn gate(resource: &str, condition: &str, steady_s: u64) -> Goal {
    let mut test = ObjectTest::default();
    (test.resource, test.condition) = (resource.to_owned(), Some(condition.to_owned()));
    let gate = Gate::new("storage".to_owned(), GateTest::Objects(Box::new(test)), steady_s, 60);
    Goal::Cluster(ClusterGoal::GatesOpen(Gates::new("worker-1".to_owned(), vec![gate], 1)))
}

fn update(version: &str) -> Goal {
    let packages = vec![Package { version: Some(version.to_owned()), ..Package::any("libc6") }];
    let goal = OsUpdate::new(sample::node(Entry::Init), "rollout".to_owned(), packages);
    Goal::Host(HostGoal::Updated(Box::new(goal)))
}

pub(super) fn goals() -> [Goal; 2] {
    [gate("nodes", "Ready", 0), update("2")]
}

#[tokio::test]
async fn gate_that_cannot_be_read_is_closed() {
    let goal = gate("nodes", "Ready", 0);
    let host = FakeHost::bare();
    let error = apply(&goal, &host, &sample::material()).await.unwrap_err().to_string();
    assert!(error.starts_with("gate storage is still closed after 60 s (unknown"), "{error}");
    assert!(!check(&goal, &host).await.is_satisfied());
}

#[tokio::test]
async fn node_gets_the_version_of_the_first_one_although_there_is_a_newer() {
    let (host, material) = prepared(&init_goals()[..14], None).await;
    host.state().apt.offered.insert("libc6".to_owned(), ["3", "2", "1"].map(str::to_owned).into());
    let packages = vec![Package { version: Some("1".to_owned()), ..Package::any("libc6") }];
    bring_up(&[Goal::Host(HostGoal::Packages(Packages { packages }))], &host, &material).await;
    host.state().machine.reboot_required = true;
    bring_up(&[update("2"), update("2")], &host, &material).await;
    assert_eq!(host.state().apt.installed("libc6").unwrap(), "2");
    assert_eq!(host.state().machine.boot_id, "boot-2");
    let backlog = crate::node::updates::backlog(&host).await.unwrap();
    assert_eq!((backlog.all, backlog.rollout.as_deref()), (1, Some("rollout")));
}

#[tokio::test]
async fn node_gets_no_version_above_its_candidate() {
    let (host, material) = prepared(&init_goals()[..14], None).await;
    host.state().apt.offered.insert("libc6".to_owned(), ["2", "1"].map(str::to_owned).into());
    let packages = vec![Package { version: Some("1".to_owned()), ..Package::any("libc6") }];
    bring_up(
        &[Goal::Host(HostGoal::Packages(Packages { packages })), update("3")],
        &host,
        &material,
    )
    .await;
    assert_eq!(host.state().apt.installed("libc6").unwrap(), "2");
}

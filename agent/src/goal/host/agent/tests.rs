//! The executor's part of an upgrade. `tests/tests/agent_upgrade.rs` runs the script.

use quorate_proto::goal::HostGoal;
use quorate_proto::{Goal, PackageForm};

use super::*;
use crate::goal::tests::apply;
use crate::host::fake::FakeHost;
use crate::host::fake::upgrade::{BROKEN, INSTALLED};

fn release(id: &str, package: &str) -> AgentRelease {
    AgentRelease {
        id: id.to_owned(),
        sha256: Sha256::of(package.as_bytes()),
        form: PackageForm::Deb,
        version: package.to_owned(),
        trial_s: 90,
    }
}

pub(in crate::goal) fn installed(id: &str, package: &str) -> Goal {
    Goal::Host(HostGoal::AgentInstalled(release(id, package)))
}

pub(in crate::goal) fn confirmed(id: &str, package: &str) -> Goal {
    Goal::Host(HostGoal::AgentConfirmed(release(id, package)))
}

/// Returns a node that has received the package `0.3.0-1`.
pub(in crate::goal) fn received() -> FakeHost {
    let host = FakeHost::bare();
    host.state().put(INSTALLED, "0.2.0-1");
    host.state().put(RECEIVED, "0.3.0-1");
    host
}

/// Returns a node on which an agent with format version 1 has installed that package.
pub(in crate::goal) fn on_trial() -> FakeHost {
    let host = FakeHost::bare();
    let mut state = host.state();
    state.put(INSTALLED, "0.3.0-1");
    state.put(ATTEMPT, include_str!("../../../../../tests/compat/agent-upgrade-1/attempt.json"));
    state.put("/var/lib/quorate-executor/upgrade/new", "0.3.0-1");
    state.put("/var/lib/quorate-executor/upgrade/stage/trial", "");
    state.systemd.services.entry(SERVICE.to_owned()).or_default().active = true;
    drop(state);
    host
}

fn starts(host: &FakeHost) -> usize {
    host.history().iter().filter(|it| **it == format!("starting {SERVICE}")).count()
}

#[tokio::test]
async fn package_with_another_digest_is_not_installed() {
    let host = received();
    let error = apply(&installed("1", "0.4.0-1"), &host).await.unwrap_err();
    assert!(matches!(error, HostError::Refused(_)), "{error}");
    assert_eq!((starts(&host), host.state().text(INSTALLED)), (0, "0.2.0-1".to_owned()));
}

#[tokio::test]
async fn reverted_upgrade_is_not_repeated() {
    let host = received();
    for (id, attempts) in [("1", 1), ("1", 1), ("2", 2)] {
        host.state().put(RECEIVED, BROKEN);
        for goal in [installed(id, BROKEN), confirmed(id, BROKEN)] {
            let error = apply(&goal, &host).await.unwrap_err();
            assert!(error.to_string().contains(&host.state().text(WHY)), "{error}");
        }
        assert_eq!(starts(&host), attempts);
    }
}

#[tokio::test]
async fn next_command_confirms_an_open_trial() {
    let host = on_trial();
    assert_eq!(package::installed(&host).await.unwrap().installed, [].into());
    apply(&confirmed("2", "0.3.0-1"), &host).await.unwrap_err();
    apply(&installed("2", "0.3.0-1"), &host).await.unwrap();
    apply(&confirmed("2", "0.3.0-1"), &host).await.unwrap();
    assert_eq!(starts(&host), 0);
    assert_eq!(package::installed(&host).await.unwrap().installed, [Sha256::of(b"0.3.0-1")].into());
}

#[tokio::test]
async fn only_signed_parts_are_stored_in_order() {
    let host = received();
    let put = async |offset, signed: &str, sent: &str| {
        package::receive(&host, offset, &Sha256::of(signed.as_bytes()), sent.as_bytes()).await
    };
    put(0, "ab", "ab").await.unwrap();
    put(2, "cd", "xy").await.unwrap_err();
    put(3, "cd", "cd").await.unwrap_err();
    put(2, "cd", "cd").await.unwrap();
    put(2, "cd", "cd").await.unwrap_err();
    assert_eq!(host.state().text(RECEIVED), "abcd");
}

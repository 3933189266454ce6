//! Goal: an NTP client is running, and the kernel's clock is synchronised.
//!
//! Containers use the clock of their host and cannot set it. If an NTP client is installed, it is
//! started; otherwise chrony is installed.

use std::time::Duration;

use quorate_proto::goal::{Package, Packages};
use quorate_proto::{ActivityKind, Drift, Finding};

use super::packages;
use crate::goal::{Work, wait};
use crate::host::systemd::ServiceState;
use crate::host::{Command, Host, HostError, Result};

/// The package that is installed if there is no NTP client.
pub(super) const PACKAGE: &str = "chrony";
/// Services of NTP clients. That of chrony is chronyd in distributions with rpm packages.
const CLIENTS: [&str; 5] = ["chrony", "chronyd", "systemd-timesyncd", "ntpsec", "ntp"];
/// chrony needs some ten seconds if its servers reply.
const TIMEOUT: Duration = Duration::from_secs(180);

pub(super) async fn check(host: &dyn Host) -> Result<Finding> {
    if in_container(host).await? {
        return Ok(Finding::Satisfied);
    }
    let mut drifts = Vec::new();
    match client(host, ServiceState::active).await? {
        Some(unit) => drifts.extend(ServiceState::of(host, unit).await?.disabled()),
        None => drifts.push(Drift::new("NTP client", "none is active", "active")),
    }
    let show = Command::new("timedatectl", &["show", "--property=NTPSynchronized", "--value"]);
    let shown = host.run(&show).await?;
    if shown.status != 0 || shown.stdout.trim() != "yes" {
        drifts.push(Drift::new("clock", "not synchronised", "synchronised"));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>) -> Result<()> {
    if in_container(host).await? {
        return Ok(());
    }
    let mut found = match client(host, ServiceState::active).await? {
        Some(active) => Some(active),
        None => client(host, ServiceState::installed).await?,
    };
    if found.is_none() {
        let packages = vec![Package::any(PACKAGE)];
        packages::apply(host, work, &Packages { packages }).await?;
        found = client(host, ServiceState::installed).await?;
    }
    let unit = found.unwrap_or(PACKAGE);
    work.progress.doing(ActivityKind::Own, format!("starting {unit}"));
    ServiceState::of(host, unit).await?.enable_and_start(host).await?;
    let waited =
        wait::until(|| check(host), host, work, "the clock is synchronised", TIMEOUT).await;
    let Err(HostError::WaitTimeout(why)) = waited else { return waited };
    Err(HostError::WaitTimeout(format!(
        "{why}; add a reachable NTP server to the configuration of {unit}, or set \
         spec.timeSync to none in cluster.yaml"
    )))
}

/// Returns the first client whose service has this property.
pub(super) async fn client(
    host: &dyn Host,
    has: fn(&ServiceState) -> bool,
) -> Result<Option<&'static str>> {
    for unit in CLIENTS {
        if has(&ServiceState::of(host, unit).await?) {
            return Ok(Some(unit));
        }
    }
    Ok(None)
}

/// systemd writes this file when it starts in a container, and systemd-detect-virt reads it.
pub(super) async fn in_container(host: &dyn Host) -> Result<bool> {
    Ok(host.read("/run/systemd/container").await?.is_some())
}

#[cfg(test)]
mod tests {
    use quorate_proto::Goal;
    use quorate_proto::goal::HostGoal;

    use super::*;
    use crate::goal::tests::apply;
    use crate::host::fake::FakeHost;

    async fn check(host: &FakeHost) -> Finding {
        super::check(host).await.unwrap()
    }

    #[tokio::test]
    async fn container_is_always_synchronised() {
        let host = FakeHost::bare();
        host.state().put("/run/systemd/container", "systemd-nspawn");
        assert_eq!(check(&host).await, Finding::Satisfied);
        apply(&Goal::Host(HostGoal::TimeSync), &host).await.unwrap();
        assert_eq!(host.history(), [""; 0]);
    }

    #[tokio::test]
    async fn installed_client_is_started() {
        let host = FakeHost::bare();
        host.state().systemd.services.entry("ntpsec".to_owned()).or_default();
        apply(&Goal::Host(HostGoal::TimeSync), &host).await.unwrap();
        assert_eq!(check(&host).await, Finding::Satisfied);
        assert_eq!(host.history(), ["enabling ntpsec", "starting ntpsec"]);
    }

    #[tokio::test]
    async fn client_without_a_server_times_out() {
        let host = FakeHost::with_packages(&["chrony"]);
        host.state().systemd.no_ntp_server = true;
        let drift = Drift::new("clock", "not synchronised", "synchronised");
        assert_eq!(check(&host).await, Finding::Drifted(vec![drift]));
        let error = apply(&Goal::Host(HostGoal::TimeSync), &host).await.unwrap_err();
        let HostError::WaitTimeout(why) = error else { panic!("{error}") };
        insta::assert_snapshot!(why);
    }
}

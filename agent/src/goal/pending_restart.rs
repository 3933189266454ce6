//! Restarts that a service needs to use its new configuration.
//!
//! A pending restart must survive an agent that stops after it has written the configuration.
//! Therefore the agent first writes systemd's invocation ID of the running service to /run. A
//! service with this ID runs with the older configuration.

use super::own_file;
use crate::host::systemd::ServiceState;
use crate::host::{Host, Result};

fn path(service: &ServiceState) -> String {
    format!("/run/quorate/{}-of-older-config", service.unit)
}

/// Records that the service has to restart. Must be called before its configuration is written.
pub(super) async fn record(host: &dyn Host, service: &ServiceState) -> Result<()> {
    host.write(&path(service), service.invocation.as_bytes(), 0o600).await
}

/// Records that the service has read its configuration without a restart.
pub(super) async fn reloaded(host: &dyn Host, service: &ServiceState) -> Result<()> {
    host.remove(&path(service)).await
}

/// Returns whether the service still runs with an older configuration.
pub(super) async fn is_due(host: &dyn Host, service: &ServiceState) -> Result<bool> {
    let older = host.text(&path(service)).await?;
    Ok(older.is_some_and(|older| older == service.invocation))
}

/// Returns whether a saved copy has replaced a file since its running service has started or
/// reloaded. An edit that is not loaded yet is left to the administrator.
pub(super) async fn has_missed(
    host: &dyn Host,
    service: &ServiceState,
    file: &str,
) -> Result<bool> {
    Ok(service.active()
        && service.loaded_ms > 0
        && own_file::was_moved_in(host, file, service.loaded_ms).await?
        && host.text(&receipt_path(service)).await? != Some(receipt(host, service, file).await?))
}

/// Records that a service has just read a file, if the times do not show that. systemd's clock lags
/// behind the uptime on a machine that was suspended.
pub(super) async fn confirm(host: &dyn Host, unit: &str, file: &str) -> Result<()> {
    let service = ServiceState::of(host, unit).await?;
    if !has_missed(host, &service, file).await? {
        return Ok(());
    }
    let receipt = receipt(host, &service, file).await?;
    host.write(&receipt_path(&service), receipt.as_bytes(), 0o600).await
}

fn receipt_path(service: &ServiceState) -> String {
    format!("/run/quorate/{}-loaded-config", service.unit)
}

async fn receipt(host: &dyn Host, service: &ServiceState, file: &str) -> Result<String> {
    let digest = host.sha256(file).await?.map(|digest| digest.to_string());
    Ok(format!("{} {}", service.loaded_ms, digest.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_proto::Goal;
    use quorate_proto::goal::{BalancerGoal, BalancerProgram, HealthCheck};

    use crate::goal::tests::{apply, balancer_of, containerd, virtual_ip};
    use crate::goal::{balancer, of};
    use crate::host::Clock as _;
    use crate::host::fake::FakeHost;
    use crate::host::systemd::systemctl;

    fn services() -> [(&'static str, &'static str, Goal); 4] {
        let balancer = |program| Goal::Balancer(BalancerGoal::LoadBalancer(balancer_of(program)));
        let haproxy = balancer(BalancerProgram::Haproxy(HealthCheck::Readyz));
        let keepalived = Goal::Balancer(BalancerGoal::VirtualIp(virtual_ip()));
        [
            ("haproxy", "/etc/haproxy/haproxy.cfg", haproxy),
            ("nginx", "/etc/nginx/nginx.conf", balancer(BalancerProgram::Nginx)),
            ("keepalived", "/etc/keepalived/keepalived.conf", keepalived),
            ("containerd", "/etc/containerd/config.toml", containerd()),
        ]
    }

    #[tokio::test]
    async fn chmod_and_touch_are_no_drift() {
        for (unit, path, goal) in services() {
            let host = FakeHost::with_packages(&[unit, "curl"]);
            let wait = || host.pause(Duration::from_secs(5));
            apply(&goal, &host).await.unwrap();
            wait().await;
            balancer::record_loaded(&host).await.unwrap();

            host.state().change_mode(path, 0o600);
            wait().await;
            assert!(of(&goal).check(&host).await.unwrap().is_satisfied(), "chmod: {unit}");

            let own = host.state().text(path);
            host.state().put(path, &own);
            wait().await;
            assert!(of(&goal).check(&host).await.unwrap().is_satisfied(), "touch: {unit}");
        }
    }

    #[tokio::test]
    async fn containerd_restarts_only_through_the_arbiter() {
        let (goal, path) = (containerd(), "/etc/containerd/config.toml");
        let host = FakeHost::with_packages(&["containerd"]);
        let wait = || host.pause(Duration::from_secs(5));
        apply(&goal, &host).await.unwrap();
        wait().await;
        let own = host.state().text(path);
        host.state().put(path, &format!("{own}# an edit\n"));
        wait().await;
        assert!(of(&goal).check(&host).await.unwrap().is_satisfied());

        systemctl(&host, "restart", "containerd").await.unwrap();
        wait().await;
        host.state().move_in(path, &own);
        assert!(of(&goal).check(&host).await.unwrap().is_in_use());
    }

    #[tokio::test]
    async fn file_restored_with_mv_is_loaded() {
        for (unit, path, goal) in services() {
            let host = FakeHost::with_packages(&[unit, "curl"]);
            let wait = || host.pause(Duration::from_secs(5));
            apply(&goal, &host).await.unwrap();
            wait().await;
            let own = host.state().text(path);
            host.state().put(path, &format!("{own}# an edit\n"));
            systemctl(&host, "restart", unit).await.unwrap();
            wait().await;

            host.state().move_in(path, &own);
            assert!(!of(&goal).check(&host).await.unwrap().is_satisfied(), "{unit}");
            apply(&goal, &host).await.unwrap();
            wait().await;
            let loaded = host.state().systemd.services[unit].read.clone();
            assert_eq!(loaded, Some(own.into_bytes()), "{unit}");
            assert!(of(&goal).check(&host).await.unwrap().is_satisfied(), "{unit}");
        }
    }
}

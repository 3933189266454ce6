//! Goal: the load balancer distributes connections to the endpoint over the API servers.
//!
//! A new configuration is checked before it replaces the old one. The check of the goal detects a
//! reload that is missing or failed. If the specification names another program than before, the
//! former one is stopped, as both need the endpoint's port.

use std::time::Duration;

use quorate_proto::goal::LoadBalancer;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::{Balancer, Config, added_settings, drop_in_path, program, validate};
use crate::goal::{Work, difference, own_file};
use crate::host::systemd::{ServiceState, reload_units, systemctl};
use crate::host::{Host, HostError, Result};
use crate::node::balancers::in_use;

/// New workers reply some 50 ms after the reload; after ten seconds the reload has failed.
const RELOAD_TIMEOUT_MS: u64 = 10_000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) async fn check(host: &dyn Host, goal: &LoadBalancer) -> Result<Finding> {
    let balancer = program(goal.program);
    let service = ServiceState::of(host, balancer.unit()).await?;
    let refusal = balancer.refusal(host, goal.port).await?;
    if let Some(refusal) = refusal.or_else(|| Finding::refused(service.masked())) {
        return Ok(refusal);
    }
    let mut drifts = Vec::new();
    let wanted = balancer.config(goal);
    let servers = goal.backends.len();
    let summary = format!("port {} over {servers} API servers", goal.port);
    drifts.extend(own_file::drift(host, balancer.path(), &wanted.text, summary).await?);
    if added_settings::exist(host, balancer.path(), &wanted.text).await?
        && !added_settings::break_balancer(host, goal, &service).await?
    {
        difference::mark_as_working_addition();
    }
    let summary = format!("{} restarts by itself", balancer.unit());
    let (path, text) = (drop_in_path(balancer.unit()), balancer.drop_in());
    drifts.extend(own_file::drift(host, &path, &text, summary).await?);
    for former in former(host, balancer).await? {
        drifts.push(Drift::of_service(former, "in use", "replaced"));
    }
    drifts.extend(service.drifts());
    if drifts.is_empty() && !balancer.runs(host, &wanted).await? {
        drifts.push(Drift::of_service(
            balancer.unit(),
            "runs with an older configuration",
            "reloaded",
        ));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &LoadBalancer) -> Result<()> {
    let balancer = program(goal.program);
    work.progress.doing(ActivityKind::Own, format!("configuring {}", balancer.unit()));
    let service = ServiceState::of(host, balancer.unit()).await?;
    if !service.installed() {
        let unit = balancer.unit();
        return Err(HostError::Refused(format!(
            "{unit} is not installed: add its package to spec.packages"
        )));
    }
    let wanted = balancer.config(goal);
    let is_changed = host.text(balancer.path()).await?.as_deref() != Some(&wanted.text);
    if is_changed {
        let name = balancer.path().rsplit('/').next().unwrap_or_default();
        let test = balancer.test(&format!("{{dir}}/{name}"));
        validate(host, work, test, name, &wanted.text).await?;
        own_file::put(host, balancer.path(), &wanted.text).await?;
    }
    own_file::put(host, &drop_in_path(balancer.unit()), &balancer.drop_in()).await?;
    reload_units(host).await?;
    let former = former(host, balancer).await?;
    for unit in &former {
        systemctl(host, "stop", unit).await?;
    }
    if let Err(error) = start(host, balancer, &service, &wanted, is_changed).await {
        for unit in &former {
            for action in ["stop", "disable"] {
                systemctl(host, action, balancer.unit()).await?;
            }
            systemctl(host, "start", unit).await?;
        }
        return Err(error);
    }
    for unit in &former {
        systemctl(host, "disable", unit).await?;
    }
    Ok(())
}

/// Starts or reloads the program, and waits until it runs with its configuration.
async fn start(
    host: &dyn Host,
    balancer: &dyn Balancer,
    service: &ServiceState,
    wanted: &Config,
    is_changed: bool,
) -> Result<()> {
    let reload = service.active() && (is_changed || !balancer.runs(host, wanted).await?);
    service.enable_and_start(host).await?;
    if reload {
        systemctl(host, "reload", balancer.unit()).await?;
    }
    wait_for_reload(host, balancer, wanted).await
}

/// Returns the services of other programs that quorate has configured.
async fn former(host: &dyn Host, balancer: &dyn Balancer) -> Result<Vec<&'static str>> {
    let mut found = in_use(host).await?;
    found.retain(|unit| *unit != balancer.unit());
    Ok(found)
}

/// Waits until the reload has finished: `systemctl` returns earlier.
async fn wait_for_reload(host: &dyn Host, balancer: &dyn Balancer, config: &Config) -> Result<()> {
    let deadline = host.uptime_ms() + RELOAD_TIMEOUT_MS;
    while !balancer.runs(host, config).await? {
        if host.uptime_ms() > deadline {
            let (unit, path) = (balancer.unit(), balancer.path());
            return Err(HostError::Refused(format!(
                "{unit} has not taken up {path}: `journalctl -u {unit}` shows the reason; often \
                 another program uses the port"
            )));
        }
        host.pause(POLL_INTERVAL).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_proto::Goal;
    use quorate_proto::goal::{BalancerGoal, BalancerProgram, HealthCheck};

    use super::*;
    use crate::goal::of;
    use crate::goal::tests::{apply, balancer_of};
    use crate::host::Clock as _;
    use crate::host::fake::FakeHost;

    const PROGRAMS: [BalancerProgram; 2] =
        [BalancerProgram::Haproxy(HealthCheck::Readyz), BalancerProgram::Nginx];

    /// Returns a load balancer that runs with an edit of its file, its goal, and the previous text.
    async fn edited(kind: BalancerProgram, edit: fn(&str) -> String) -> (FakeHost, Goal, String) {
        let (unit, path) = (program(kind).unit(), program(kind).path());
        let host = FakeHost::with_packages(&[unit, "curl"]);
        let goal = Goal::Balancer(BalancerGoal::LoadBalancer(balancer_of(kind)));
        apply(&goal, &host).await.unwrap();
        let own = host.state().text(path);
        host.state().put(path, &edit(&own));
        systemctl(&host, "reload", unit).await.unwrap();
        host.pause(Duration::from_secs(1)).await;
        host.pause(Duration::from_secs(5)).await;
        (host, goal, own)
    }

    #[tokio::test]
    async fn restored_file_is_loaded() {
        for kind in PROGRAMS {
            for is_restored_by_hand in [false, true] {
                let (host, goal, own) = edited(kind, |text| text.replace("4h", "8s")).await;
                if is_restored_by_hand {
                    host.state().put(program(kind).path(), &own);
                }
                assert!(!of(&goal).check(&host).await.unwrap().is_satisfied());
                apply(&goal, &host).await.unwrap();
                let loaded = host.state().systemd.services[program(kind).unit()].read.clone();
                assert_eq!(loaded, Some(own.into_bytes()), "{kind:?}");
                assert!(of(&goal).check(&host).await.unwrap().is_satisfied());
            }
        }
    }

    #[tokio::test]
    async fn only_added_settings_are_spared() {
        type Edit = fn(&str) -> String;
        let edits: [(Edit, bool); 6] = [
            (|text| format!("{}worker_priority -5;\n", text.replace("4h", "5h")), true),
            (|text| text.replace("64k;\n", "64k;\n        server 10.0.0.99:6443;\n"), false),
            (|text| format!("{text}nonsense\n"), false),
            (|text| format!("{text}worker_priority -5;\n"), true),
            (|text| format!("{text}# a remark\n"), false),
            (|text| text.replace("4h", "8s"), false),
        ];
        for (edit, is_spared) in edits {
            let (host, goal, _) = edited(BalancerProgram::Nginx, edit).await;
            let (_, noted) = difference::collected(of(&goal).check(&host)).await;
            assert_eq!(noted[0].is_working_addition, is_spared, "{:?}", noted[0].lines);
        }
    }

    #[tokio::test]
    async fn other_program_replaces_the_former() {
        let host = FakeHost::with_packages(&["haproxy", "nginx"]);
        let goal = |program| Goal::Balancer(BalancerGoal::LoadBalancer(balancer_of(program)));
        let haproxy = goal(BalancerProgram::Haproxy(HealthCheck::Readyz));
        let nginx = goal(BalancerProgram::Nginx);
        apply(&haproxy, &host).await.unwrap();
        assert!(host.state().systemd.active("nginx"), "nginx of the administrator continues");
        apply(&nginx, &host).await.unwrap();
        assert!(!host.state().systemd.active("haproxy"));
        assert!(!of(&haproxy).check(&host).await.unwrap().is_satisfied());
        apply(&haproxy, &host).await.unwrap();
        assert!(!host.state().systemd.active("nginx"));
    }

    #[tokio::test]
    async fn former_program_continues_after_a_failure() {
        let host = FakeHost::with_packages(&["haproxy", "nginx"]);
        let goal = |program| Goal::Balancer(BalancerGoal::LoadBalancer(balancer_of(program)));
        apply(&goal(BalancerProgram::Haproxy(HealthCheck::Readyz)), &host).await.unwrap();
        host.state().systemd.no_reloads = true;
        apply(&goal(BalancerProgram::Nginx), &host).await.unwrap_err();
        assert!(host.state().systemd.active("haproxy"));
        assert!(!host.state().systemd.active("nginx"));
    }
}

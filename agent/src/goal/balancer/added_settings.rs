//! Judges the settings that an administrator has added to the files of a load balancer. A repair
//! removes them only if the program fails with them, and not if the failure is elsewhere.

use std::net::{IpAddr, SocketAddr};

use quorate_proto::goal::{LoadBalancer, VirtualIp};

use super::{balancer_answers, program};
use crate::goal::{difference, own_file};
use crate::host::systemd::{ServiceState, in_own_unit};
use crate::host::{Host, Result};

/// Returns whether a file has more settings than its wanted text. Only the preview of a repair needs
/// that, so it is `false` in other checks.
pub(super) async fn exist(host: &dyn Host, path: &str, wanted: &str) -> Result<bool> {
    if !difference::is_collected() {
        return Ok(false);
    }
    Ok(host
        .text(path)
        .await?
        .is_some_and(|found| own_file::is_own(&found) && count(&found) > count(wanted)))
}

/// Counts the lines with settings. Backends and peers are left out, because cluster.yaml may have
/// had more of them.
fn count(text: &str) -> usize {
    let is_member = |line: &str| line.starts_with("server ") || line.parse::<IpAddr>().is_ok();
    let lines = text.lines().map(str::trim);
    lines
        .filter(|line| !line.is_empty() && !line.starts_with(['#', '!']) && !is_member(line))
        .count()
}

/// Returns whether HAProxy or nginx rejects its file, exits, or serves no API server that is up.
pub(super) async fn break_balancer(
    host: &dyn Host,
    goal: &LoadBalancer,
    service: &ServiceState,
) -> Result<bool> {
    let balancer = program(goal.program);
    // After a reload that has failed, the program serves with its previous configuration.
    let test = in_own_unit(Vec::new(), balancer.test(balancer.path()));
    if host.run(&test).await?.status != 0 {
        return Ok(true);
    }
    if !service.active() {
        return Ok(!service.is_stopped());
    }
    if balancer_answers::check(host, goal.port).await?.is_satisfied() {
        return Ok(false);
    }
    for backend in &goal.backends {
        if host.accepts(SocketAddr::new(backend.address, backend.port)).await {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether keepalived exits, or no node has the virtual IP address although this one could
/// serve it. keepalived keeps running in the state FAULT.
pub(super) async fn break_keepalived(
    host: &dyn Host,
    goal: &VirtualIp,
    service: &ServiceState,
) -> Result<bool> {
    if !service.active() {
        return Ok(!service.is_stopped());
    }
    Ok(!host.accepts(SocketAddr::new(goal.address, goal.port)).await
        && balancer_answers::check(host, goal.port).await?.is_satisfied())
}

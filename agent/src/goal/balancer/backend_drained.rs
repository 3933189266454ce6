//! Goal: the load balancer opens no new connections to an API server that is about to stop, as long
//! as another one is up.
//!
//! Open connections get a few seconds to end. Watches do not end by themselves: the API server
//! closes them when it stops.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_proto::{Drift, Finding, NodeName};

use super::haproxy;
use crate::goal::{Work, wait};
use crate::host::{Host, Result};
use crate::node::haproxy::{Server, ServerState, read_servers};

/// Nearly all requests take less than a second. Kubelets and controllers keep their connections until
/// the API server sends them away.
const GRACE_S: u64 = 2;
/// Longer than `GRACE_S`, because the load balancer counts whole seconds.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn check(host: &dyn Host, node: &NodeName) -> Result<Finding> {
    let servers = read_servers(host).await?;
    let Some(server) = servers.get(node.as_str()) else { return Ok(Finding::Satisfied) };
    let what = format!("backend {node}");
    Ok(Finding::from_drifts(match server.state {
        ServerState::Up => {
            has_alternative(node, &servers).then(|| Drift::new(what, &server.status, "DRAIN"))
        }
        // The state `Down` can hide a drain.
        ServerState::Drained | ServerState::Maintenance | ServerState::Down => {
            let open = server.sessions > 0 && server.unchanged_s < GRACE_S;
            let found = format!("{} with {} connections", server.status, server.sessions);
            open.then(|| Drift::new(what, found, "no connections"))
        }
    }))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &NodeName) -> Result<()> {
    // A server in maintenance has no connections either, and draining would end the maintenance.
    let servers = read_servers(host).await?;
    let state = servers.get(node.as_str()).map(|server| server.state);
    let can_drain = matches!(state, Some(ServerState::Up | ServerState::Down));
    let what = format!("the load balancer has no connections to {node}");
    if can_drain && has_alternative(node, &servers) {
        haproxy::drain(host, node).await?;
        // By the agent's clock: for HAProxy 3, a drain is no change of the state.
        let idle = async || {
            let open = read_servers(host)
                .await?
                .remove(node.as_str())
                .filter(|server| server.sessions > 0);
            let drift =
                |server: Server| Drift::new("connections", server.sessions.to_string(), "0");
            Ok(Finding::from_drifts(open.map(drift)))
        };
        wait::until(idle, host, work, &what, Duration::from_secs(GRACE_S)).await.ok();
    }
    wait::until(|| check(host, node), host, work, &what, TIMEOUT).await
}

/// Returns whether another server is up.
fn has_alternative(node: &NodeName, servers: &BTreeMap<String, Server>) -> bool {
    let mut others = servers.iter().filter(|(name, _)| *name != node.as_str());
    others.any(|(_, server)| server.state == ServerState::Up)
}

#[cfg(test)]
mod tests {
    use quorate_proto::Goal;
    use quorate_proto::goal::BalancerGoal;

    use super::*;
    use crate::goal::of;
    use crate::goal::tests::{apply, balanced};

    fn drained(node: &str) -> Goal {
        Goal::Balancer(BalancerGoal::BackendDrained(node.try_into().unwrap()))
    }

    #[tokio::test]
    async fn drain_waits_for_open_connections() {
        let host = balanced();
        host.state().haproxy.sessions.insert("cp-2".to_owned(), 750);
        apply(&drained("cp-2"), &host).await.unwrap();
        let uptime_ms = host.state().uptime_ms;
        assert!((750..2_000).contains(&uptime_ms), "{uptime_ms} ms");
    }

    #[tokio::test]
    async fn drain_does_not_wait_for_watches() {
        let host = balanced();
        host.state().haproxy.sessions.insert("cp-2".to_owned(), u64::MAX);
        apply(&drained("cp-2"), &host).await.unwrap();
        assert!(of(&drained("cp-2")).check(&host).await.unwrap().is_satisfied());
        let uptime_ms = host.state().uptime_ms;
        assert!((2_000..4_000).contains(&uptime_ms), "{uptime_ms} ms");
    }

    #[tokio::test]
    async fn unknown_backend_needs_no_drain() {
        let host = balanced();
        apply(&drained("cp-9"), &host).await.unwrap();
        assert_eq!(host.changes(), 0);
    }

    #[tokio::test]
    async fn only_backend_is_not_drained() {
        let host = balanced();
        host.state().haproxy.down.extend(["cp-1", "cp-3"].map(str::to_owned));
        apply(&drained("cp-2"), &host).await.unwrap();
        assert_eq!(host.changes(), 0);
    }

    #[tokio::test]
    async fn drain_keeps_maintenance() {
        let host = balanced();
        host.state().haproxy.maintained.insert("cp-2".to_owned());
        apply(&drained("cp-2"), &host).await.unwrap();
        assert_eq!(host.changes(), 0);
    }

    /// Its health check may succeed again before its API server stops.
    #[tokio::test]
    async fn backend_down_is_drained() {
        let host = balanced();
        host.state().haproxy.down.insert("cp-2".to_owned());
        apply(&drained("cp-2"), &host).await.unwrap();
        host.state().haproxy.down.clear();
        let servers = read_servers(&host).await.unwrap();
        assert_eq!(servers["cp-2"].state, ServerState::Drained);
    }
}

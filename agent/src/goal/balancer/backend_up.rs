//! Goal: the load balancer reports an API server as up.
//!
//! `apply` only waits for the health check, except for a drained server, which it puts back first.

use std::time::Duration;

use quorate_proto::{Drift, Finding, NodeName};

use super::haproxy;
use crate::goal::{Work, wait};
use crate::host::{Host, Result};
use crate::node::haproxy::{Server, ServerState, read_servers};

/// HAProxy reports a server as up 1.5 s after it is ready, and it is ready before this goal is
/// applied.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn check(host: &dyn Host, node: &NodeName) -> Result<Finding> {
    let found = match read_servers(host).await?.remove(node.as_str()) {
        Some(Server { state: ServerState::Up, .. }) => return Ok(Finding::Satisfied),
        Some(server) => server.status,
        None => "not configured".to_owned(),
    };
    Ok(Finding::from_drifts([Drift::new(format!("backend {node}"), found, "UP")]))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &NodeName) -> Result<()> {
    // A server that is down may have been drained before. Maintenance is ended only by a person.
    let state = read_servers(host).await?.get(node.as_str()).map(|server| server.state);
    if matches!(state, Some(ServerState::Drained | ServerState::Down)) {
        haproxy::put_back(host, node).await?;
    }
    let what = format!("the load balancer reports the API server of {node} as up");
    wait::until(|| check(host, node), host, work, &what, TIMEOUT).await
}

#[cfg(test)]
mod tests {
    use quorate_proto::Goal;
    use quorate_proto::goal::BalancerGoal;

    use super::*;
    use crate::goal::of;
    use crate::goal::tests::{apply, balanced};
    use crate::host::fake::FakeHost;
    use crate::host::{Clock as _, Command, Commands as _};

    fn up(node: &str) -> Goal {
        Goal::Balancer(BalancerGoal::BackendUp(node.try_into().unwrap()))
    }

    /// Returns the status that differs, or the finding.
    async fn found(host: &FakeHost, node: &str) -> String {
        let finding = of(&up(node)).check(host).await.unwrap();
        let Finding::Drifted(drifts) = finding else { return format!("{finding:?}") };
        drifts[0].found.clone()
    }

    #[tokio::test]
    async fn drained_backend_is_put_back() {
        let host = balanced();
        haproxy::drain(&host, &"cp-2".try_into().unwrap()).await.unwrap();
        assert_eq!(found(&host, "cp-2").await, "DRAIN");
        apply(&up("cp-2"), &host).await.unwrap();
        assert_eq!(found(&host, "cp-2").await, "Satisfied");
    }

    #[tokio::test]
    async fn drained_backend_is_put_back_once_up() {
        let host = balanced();
        host.state().haproxy.down.insert("cp-2".to_owned());
        haproxy::drain(&host, &"cp-2".try_into().unwrap()).await.unwrap();
        assert_eq!(found(&host, "cp-2").await, "DOWN");
        apply(&up("cp-2"), &host).await.unwrap_err();
        host.state().haproxy.down.clear();
        assert_eq!(found(&host, "cp-2").await, "Satisfied");
    }

    #[tokio::test]
    async fn backend_in_maintenance_stays() {
        let host = balanced();
        host.state().haproxy.maintained.insert("cp-2".to_owned());
        apply(&up("cp-2"), &host).await.unwrap_err();
        assert_eq!((found(&host, "cp-2").await.as_str(), host.changes()), ("MAINT", 0));
    }

    #[tokio::test]
    async fn reload_puts_a_drained_backend_back() {
        let host = balanced();
        haproxy::drain(&host, &"cp-2".try_into().unwrap()).await.unwrap();
        let reload = Command::new("systemctl", &["reload", "--", "haproxy.service"]);
        host.output_of(&reload).await.unwrap();
        host.pause(Duration::from_millis(20)).await;
        assert_eq!(found(&host, "cp-2").await, "Satisfied");
    }

    #[tokio::test]
    async fn unknown_backend_is_not_up() {
        assert_eq!(found(&balanced(), "cp-9").await, "not configured");
    }
}

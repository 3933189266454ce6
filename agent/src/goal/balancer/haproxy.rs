//! HAProxy as the load balancer.
//!
//! quorate overwrites haproxy.cfg as a whole. `haproxy -c` checks a new configuration, and a reload
//! activates it without dropping connections.
//!
//! The configuration contains its digest as its description, and the running HAProxy returns that
//! description on its socket.
//!
//! HAProxy continues to check a drained server: its status is DRAIN while the check succeeds and
//! DOWN while it fails. `on-marked-down` then closes its sessions. A reload ends a drain (tested
//! with HAProxy 2.6).

use std::net::SocketAddr;

use async_trait::async_trait;
use quorate_proto::goal::{Backend, HealthCheck, LoadBalancer};
use quorate_proto::{NodeName, Sha256};

use super::{Balancer, Config, WRITTEN, other_services};
use crate::host::{Command, Host, Result};
use crate::node::balancers::HAPROXY_CONFIG;
use crate::node::haproxy::{BACKEND, SOCKET};
use quorate_proto::Finding;

pub(super) struct HaProxy(pub(super) HealthCheck);

#[async_trait]
impl Balancer for HaProxy {
    fn unit(&self) -> &'static str {
        "haproxy"
    }

    fn path(&self) -> &'static str {
        HAPROXY_CONFIG
    }

    fn worker(&self) -> &'static str {
        "haproxy"
    }

    fn config(&self, goal: &LoadBalancer) -> Config {
        let body = body(goal, self.0);
        let description = format!("quorate {}", Sha256::of(body.as_bytes()));
        let text = format!("{WRITTEN}global\n    description \"{description}\"\n{body}");
        Config { text, description }
    }

    async fn refusal(&self, host: &dyn Host, port: u16) -> Result<Option<Finding>> {
        const DEFAULTS: &str = "/etc/default/haproxy";
        let defaults = host.text(DEFAULTS).await?.unwrap_or_default();
        let is_other = |line: &&str| line.starts_with("CONFIG=") && !line.contains(self.path());
        if let Some(line) = defaults.lines().find(is_other) {
            let why =
                format!("HAProxy reads another file, by {line} in {DEFAULTS}: remove the line");
            return Ok(Finding::refused([why]));
        }
        other_services::refusal(host, self.path(), |text| {
            // Its own statistics are no service.
            let sections = text.split("\nlisten").flat_map(|part| part.split("\nfrontend"));
            let forwards = |line: &str| {
                let keyword = line.split_whitespace().next().unwrap_or_default();
                ["server", "default_backend", "use_backend"].contains(&keyword)
            };
            let sections = sections.filter(|section| {
                let own = section.split("\nbackend").next().unwrap_or_default();
                !own.contains("stats uri") || own.lines().any(forwards)
            });
            sections.flat_map(|it| other_services::at_other_ports(it, "bind", port)).collect()
        })
        .await
    }

    fn test(&self, path: &str) -> Command {
        Command::new("haproxy", &["-c", "-f", path])
    }

    async fn description(&self, host: &dyn Host) -> Result<String> {
        let info = host.ask_socket(SOCKET, "show info").await?;
        let description = info.lines().find_map(|line| line.strip_prefix("description:"));
        Ok(description.unwrap_or_default().trim().to_owned())
    }
}

/// Opens no new connections to the API server of a node until `put_back` or a reload.
pub(super) async fn drain(host: &dyn Host, node: &NodeName) -> Result<()> {
    set_state(host, node, "drain").await
}

/// Ends a drain: the state depends on the health check again.
pub(super) async fn put_back(host: &dyn Host, node: &NodeName) -> Result<()> {
    set_state(host, node, "ready").await
}

/// Ignores the reply, because the next check reads the state. "No such server." is correct after a
/// reload that removed the server.
async fn set_state(host: &dyn Host, node: &NodeName, state: &str) -> Result<()> {
    host.ask_socket(SOCKET, &format!("set server {BACKEND}/{node} state {state}")).await.map(drop)
}

/// Returns the configuration without its description. Idle connections may stay open for ten
/// minutes, and those of `kubectl exec` and of watches for hours. A machine that is off does not
/// refuse connections: each waits for the timeout and is then sent to another server, until the
/// checks mark this one as down.
fn body(goal: &LoadBalancer, health_check: HealthCheck) -> String {
    let port = goal.port;
    let bind = match goal.backends.iter().any(|backend| backend.address.is_ipv6()) {
        _ if goal.local => format!("127.0.0.1:{port}"),
        true => format!("[::]:{port} v4v6"),
        false => format!("*:{port}"),
    };
    let backends = backends(goal, health_check);
    format!(
        "    log stdout format raw local0
    user haproxy
    group haproxy
    stats socket {SOCKET} mode 660 level admin

defaults
    mode tcp
    log global
    option tcplog
    option dontlognull
    option redispatch 1
    retries 3
    timeout connect 1s
    timeout client 10m
    timeout server 10m
    timeout tunnel 4h
    timeout check 2s

frontend kubernetes-frontend
    bind {bind}
    mode tcp
    option tcplog
    default_backend {BACKEND}

{backends}"
    )
}

/// `timeout connect` also limits the TLS handshake of a check, for which a busy API server needs
/// the whole second. With a shorter timeout for clients, the checks therefore get their own backend.
fn backends(goal: &LoadBalancer, health_check: HealthCheck) -> String {
    const CHECKS: &str = "kubernetes-checks";
    const PACE: &str = "inter 1s fastinter 250ms fall 3 rise 2";
    const CLOSING: &str = "on-marked-down shutdown-sessions";
    let (check, check_option) = match health_check {
        HealthCheck::Readyz => (
            "option httpchk GET /readyz\n    http-check expect status 200",
            " check-ssl verify none", // only the check: clients' TLS ends at the API server
        ),
        HealthCheck::Tcp => ("option tcp-check", ""),
    };
    let server = |backend: &Backend| {
        format!("    server {} {}", backend.node, SocketAddr::new(backend.address, backend.port))
    };
    let checked = |backend| format!("{} check{check_option}\n", server(backend));
    let checked: String = goal.backends.iter().map(checked).collect();
    let Some(timeout_ms) = goal.connect_timeout_ms else {
        return format!(
            "backend {BACKEND}
    mode tcp
    {check}
    balance roundrobin
    default-server {PACE} {CLOSING}
{checked}"
        );
    };
    let tracking = |backend| format!("{} track {CHECKS}/{}\n", server(backend), backend.node);
    let tracking: String = goal.backends.iter().map(tracking).collect();
    format!(
        "backend {BACKEND}
    balance roundrobin
    timeout connect {timeout_ms}ms
    default-server {CLOSING}
{tracking}
backend {CHECKS}
    {check}
    default-server {PACE}
{checked}"
    )
}

#[cfg(test)]
mod tests {
    use quorate_proto::goal::BalancerProgram;

    use super::*;

    fn config(health_check: HealthCheck, addresses: &[&str]) -> Config {
        HaProxy(health_check).config(&goal(health_check, addresses))
    }

    fn goal(health_check: HealthCheck, addresses: &[&str]) -> LoadBalancer {
        let backend = |(index, address): (usize, &&str)| Backend {
            node: format!("cp-{}", index + 1).try_into().unwrap(),
            address: address.parse().unwrap(),
            port: 6443,
        };
        let backends = addresses.iter().enumerate().map(backend).collect();
        let program = BalancerProgram::Haproxy(health_check);
        LoadBalancer { port: 6443, local: false, program, backends, connect_timeout_ms: None }
    }

    #[test]
    fn short_timeout_of_clients_leaves_the_checks_their_second() {
        let goal = goal(HealthCheck::Readyz, &["10.0.0.1"]);
        let goal = LoadBalancer { connect_timeout_ms: Some(500), ..goal };
        insta::assert_snapshot!(backends(&goal, HealthCheck::Readyz), @r"
        backend kubernetes-backend
            balance roundrobin
            timeout connect 500ms
            default-server on-marked-down shutdown-sessions
            server cp-1 10.0.0.1:6443 track kubernetes-checks/cp-1

        backend kubernetes-checks
            option httpchk GET /readyz
            http-check expect status 200
            default-server inter 1s fastinter 250ms fall 3 rise 2
            server cp-1 10.0.0.1:6443 check check-ssl verify none
        ");
    }

    #[test]
    fn config_depends_on_check_and_addresses() {
        let configs = [
            config(HealthCheck::Readyz, &["10.0.0.1", "10.0.0.2"]),
            config(HealthCheck::Tcp, &["10.0.0.1"]),
            config(HealthCheck::Tcp, &["fd00::1"]),
        ];
        insta::assert_snapshot!(configs.map(|config| config.text).join("\n"));
    }

    #[test]
    fn description_depends_on_configuration() {
        let one = config(HealthCheck::Readyz, &["10.0.0.1"]);
        let other = config(HealthCheck::Tcp, &["10.0.0.1"]);
        assert_ne!(one.description, other.description);
        assert!(one.text.contains(&format!("    description \"{}\"\n", one.description)));
    }
}

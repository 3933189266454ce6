//! nginx as the load balancer.
//!
//! quorate overwrites nginx.conf as a whole. Open-source nginx does not check API servers: it sends
//! a connection to the next one if the first does not accept it, and then avoids that one for
//! [`AVOIDED`].
//!
//! A server in the configuration returns its digest on a Unix socket, which identifies the
//! configuration of the running workers.

use std::net::SocketAddr;

use async_trait::async_trait;
use quorate_proto::goal::{Backend, LoadBalancer};
use quorate_proto::{Finding, Sha256};

use super::{Balancer, Config, WRITTEN, other_services};
use crate::goal::own_file;
use crate::host::{Command, Host, Result};
use crate::node::balancers::{NGINX_CONFIG, NGINX_SOCKET as SOCKET};

const AVOIDED: &str = "5s";

pub(super) struct Nginx;

#[async_trait]
impl Balancer for Nginx {
    fn unit(&self) -> &'static str {
        "nginx"
    }

    fn path(&self) -> &'static str {
        NGINX_CONFIG
    }

    fn worker(&self) -> &'static str {
        "nginx: worker process"
    }

    /// Debian's unit does not restart nginx, and waits for open connections when it stops. A killed
    /// nginx leaves its socket, and cannot start until that is removed.
    fn drop_in(&self) -> String {
        format!("{WRITTEN}[Service]\nRestart=always\nExecStop=\nExecStartPre=/bin/rm -f {SOCKET}\n")
    }

    fn config(&self, goal: &LoadBalancer) -> Config {
        let description = format!("quorate {}", Sha256::of(body(goal, "").as_bytes()));
        Config { text: format!("{WRITTEN}{}", body(goal, &description)), description }
    }

    async fn refusal(&self, host: &dyn Host, port: u16) -> Result<Option<Finding>> {
        if host.text(self.path()).await?.is_some_and(|text| own_file::is_own(&text)) {
            return Ok(None);
        }
        let mut paths = vec![self.path().to_owned()];
        for folder in ["/etc/nginx/conf.d", "/etc/nginx/sites-enabled"] {
            let names = host.list(folder).await?.into_iter();
            paths.extend(names.map(|name| format!("{folder}/{name}")));
        }
        for path in paths {
            let refusal = other_services::refusal(host, &path, |text| {
                let is_welcome = path.contains("/default") && is_page_of_welcome(text);
                other_services::at_other_ports(if is_welcome { "" } else { text }, "listen", port)
            });
            if let Some(refusal) = refusal.await? {
                return Ok(Some(refusal));
            }
        }
        Ok(None)
    }

    fn test(&self, path: &str) -> Command {
        Command::new("nginx", &["-t", "-q", "-c", path])
    }

    async fn description(&self, host: &dyn Host) -> Result<String> {
        host.ask_socket(SOCKET, "").await
    }
}

/// A machine that is off does not refuse connections: each waits for the timeout and is then sent
/// to another server. Watches and `kubectl exec` may be silent for hours.
fn body(goal: &LoadBalancer, description: &str) -> String {
    let port = goal.port;
    let listen = match goal.backends.iter().any(|backend| backend.address.is_ipv6()) {
        _ if goal.local => format!("127.0.0.1:{port}"),
        true => format!("[::]:{port} ipv6only=off"),
        false => port.to_string(),
    };
    let with = |options: &str| -> String {
        let server = |backend: &Backend| {
            let address = SocketAddr::new(backend.address, backend.port);
            format!("        server {address} {options}; # {}\n", backend.node)
        };
        goal.backends.iter().map(server).collect()
    };
    let mut servers = with(&format!("max_fails=1 fail_timeout={AVOIDED}"));
    if goal.connect_timeout_ms.is_some() {
        // After a short pause of the network, nginx would avoid all servers and refuse every client.
        servers.push_str(&with("backup max_fails=0"));
    }
    let connect = goal.connect_timeout_ms.map_or_else(|| "1s".to_owned(), |ms| format!("{ms}ms"));
    format!(
        "include /etc/nginx/modules-enabled/*.conf;
include /usr/share/nginx/modules/*.conf;
pid /run/nginx.pid;
worker_processes auto;
worker_rlimit_nofile 65536;
worker_shutdown_timeout 1h;

events {{
    worker_connections 16384;
}}

stream {{
    upstream kubernetes {{
        zone kubernetes 64k;
{servers}    }}

    server {{
        listen {listen} so_keepalive=30s:10s:3;
        proxy_pass kubernetes;
        proxy_connect_timeout {connect};
        proxy_next_upstream_timeout 5s;
        proxy_timeout 4h;
        proxy_socket_keepalive on;
    }}

    server {{
        listen unix:{SOCKET};
        return \"{description}\";
    }}
}}
"
    )
}

/// Whether a site is like that of the packages: without TLS, an application or own pages.
fn is_page_of_welcome(site: &str) -> bool {
    site.lines().all(|line| match Vec::from_iter(line.split_whitespace())[..] {
        ["root", folder] => ["/var/www/html;", "/usr/share/nginx/html;"].contains(&folder),
        [directive, ..] => {
            directive.starts_with('#')
                || !(directive.ends_with("_pass") || directive.starts_with("ssl_"))
        }
        [] => true,
    })
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::*;
    use crate::goal::tests::balancer_of;
    use quorate_proto::goal::BalancerProgram;

    #[test]
    fn short_timeout_never_excludes_all_servers() {
        let goal = balancer_of(BalancerProgram::Nginx);
        let text = Nginx.config(&LoadBalancer { connect_timeout_ms: Some(500), ..goal }).text;
        assert!(text.contains("proxy_connect_timeout 500ms;"), "{text}");
        assert_eq!(text.matches(":6443 backup max_fails=0;").count(), 3, "{text}");
    }

    #[test]
    fn config_depends_on_addresses() {
        let ipv4 = balancer_of(BalancerProgram::Nginx);
        let mut ipv6 = ipv4.clone();
        ipv6.backends.iter_mut().for_each(|it| it.address = "fd00::1".parse().unwrap());
        assert_snapshot!([ipv4, ipv6].map(|goal| Nginx.config(&goal).text).join("\n"));
    }
}

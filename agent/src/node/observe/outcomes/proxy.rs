//! Whether the node's kube-proxy hangs. Its pod has no probe, and its rules remain.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use quorate_proto::diagnosis::{Cause, Malfunction};

use crate::host::{Host, Result};

/// The default of `healthzBindAddress`.
const PORT: u16 = 10_256;
/// Each waits two seconds.
const REQUESTS: usize = 3;

/// Reports a kube-proxy whose port accepts connections, but which answers no request.
///
/// Any status counts as an answer. kube-proxy also returns 503 for an IP family that no Service
/// uses, so only a probe shows whether its rules are current.
pub(super) async fn hanging(host: &dyn Host) -> Result<Option<Malfunction>> {
    // A network plugin that replaces kube-proxy may listen on the same port.
    if host.processes("kube-proxy").await?.is_empty() {
        return Ok(None);
    }
    for address in [IpAddr::from(Ipv4Addr::LOCALHOST), IpAddr::from(Ipv6Addr::LOCALHOST)] {
        let server = SocketAddr::new(address, PORT);
        if host.accepts(server).await {
            let message = format!("it is running, but does not answer at http://{server}/livez");
            let found = Malfunction::new(Cause::ProxyStale, "", message);
            return Ok(hangs(host, server).await.then_some(found));
        }
    }
    Ok(None)
}

async fn hangs(host: &dyn Host, server: SocketAddr) -> bool {
    for _ in 0..REQUESTS {
        if host.http_get(server, "/livez").await.is_ok() {
            return false;
        }
    }
    // It may have been restarted meanwhile.
    host.accepts(server).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn only_a_listening_proxy_can_hang() {
        for (program, server, path, is_reported) in [
            ("kube-proxy", "127.0.0.1:10256", "/livez", false),
            ("kube-proxy", "127.0.0.1:10256", "/other", true),
            ("kube-proxy", "[::1]:10256", "/other", true),
            ("kube-proxy", "127.0.0.1:20256", "/other", false),
            ("cilium-agent", "127.0.0.1:10256", "/other", false),
        ] {
            let host = FakeHost::bare();
            host.state().in_pods.push((program.to_owned(), Vec::new()));
            host.state().pages.insert((server.parse().unwrap(), path.to_owned()), String::new());
            let found = hanging(&host).await.unwrap();
            assert_eq!(found.is_some(), is_reported, "{program} at {server}{path}");
        }
    }
}

//! Whether CoreDNS resolves names outside the cluster.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::{join, join_all};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use quorate_proto::diagnosis::{Cause, DnsProbes, Malfunction};

use crate::host::{Command, Host, HostError, Result};
use crate::kubernetes::{SYSTEM, full_name, list, namespaced, pods};

/// With systemd-resolved, kubeadm gives pods the first file.
const RESOLVERS: [&str; 2] = ["/run/systemd/resolve/resolv.conf", "/etc/resolv.conf"];
/// Each waits a second. CoreDNS leaves a dead upstream server for the next one after two.
const QUERIES: usize = 4;
pub(super) const NOERROR: u8 = 0;
const SERVFAIL: u8 = 2;
const NXDOMAIN: u8 = 3;
const REFUSED: u8 = 5;

/// Finds the pods that get no answer from upstream, although this node does.
pub(super) async fn unresolved(
    host: &dyn Host,
    inside: Option<&DnsProbes>,
) -> Result<Vec<Malfunction>> {
    let Some(inside) = inside else { return Ok(Vec::new()) };
    let map = namespaced::<ConfigMap>(host, SYSTEM).await?.get_opt("coredns").await?;
    let corefile = map.and_then(|map| map.data?.remove("Corefile")).unwrap_or_default();
    let Some(upstream) = upstream(&corefile) else { return Ok(Vec::new()) };
    let name = unknown_name(host).await;
    let of_node = name_servers(host).await?;
    let Some(own) = answering_server(host, &of_node, &name).await else {
        if upstream == "/etc/resolv.conf"
            && answering_server(host, &inside.servers, &name).await.is_none()
            && are_absent(host, &of_node).await
        {
            let message = format!(
                "no machine has the addresses {of_node:?} of a control plane's resolv.conf, and CoreDNS resolves no outside name"
            );
            return Ok(vec![Malfunction::new(Cause::NameServerAbsent, "", message)]);
        }
        let why = "names outside the cluster, as no name server of the node answers for them";
        return Err(HostError::WaitTimeout(why.to_owned()));
    };
    let selected = |pod: Pod| {
        let address = pods::own_addresses(&pod)
            .into_iter()
            .find(|address| inside.servers.contains(address))?;
        Some((full_name(&pod), pods::node(&pod)?.to_owned(), address))
    };
    let servers = list(namespaced(host, SYSTEM).await?, pods::of_dns(), selected).await?;
    let mut queries = Vec::new();
    for (.., address) in &servers {
        queries.push(fails_only_outside(host, *address, &name, &inside.name));
    }
    let (failures, is_intended) =
        join(join_all(queries), is_restricted(host, &upstream, &name)).await;
    let is_intended = is_intended?;
    let failing = servers.iter().zip(failures).filter(|(_, fails)| *fails && !is_intended);
    let found = failing.map(|((pod, node, _), _)| {
        let message = format!("{pod} forwards a name below example.com to {upstream} without an answer, but the name server {own} answers the control plane");
        Malfunction::new(Cause::OutsideNamesUnresolved, "", message).on(node)
    });
    Ok(found.collect())
}

/// Returns a name that no cache has, and for which resolvers do not answer by themselves (RFC 6761).
pub(super) async fn unknown_name(host: &dyn Host) -> String {
    format!("quorate-{}.example.com", host.clock_ms().await)
}

/// Returns whether all these servers belong to the node's own network, and no machine there has
/// their addresses. An air gap does not explain that. The caller must have just sent them packets.
async fn are_absent(host: &dyn Host, servers: &[IpAddr]) -> bool {
    let show = Command::new("ip", &["neighbour"]).within(Duration::from_secs(2));
    let neighbours = host.output_of(&show).await.unwrap_or_default();
    !servers.is_empty() && servers.iter().all(|server| is_absent(*server, &neighbours))
}

fn is_absent(server: IpAddr, neighbours: &str) -> bool {
    // With a default route that has no gateway, the kernel also asks for public addresses.
    let is_private = match server {
        IpAddr::V4(address) => address.is_private(),
        IpAddr::V6(address) => address.is_unique_local(),
    };
    let start = format!("{server} ");
    let is_unanswered = |line: &str| line.contains(" FAILED") || line.contains(" INCOMPLETE");
    is_private && neighbours.lines().any(|line| line.starts_with(&start) && is_unanswered(line))
}

/// Returns whether CoreDNS need not resolve a public name: its upstream server knows only internal ones,
/// or pods send such queries to NodeLocal DNSCache.
async fn is_restricted(host: &dyn Host, upstream: &str, name: &str) -> Result<bool> {
    if let Some(server) = upstream.split(' ').find_map(|word| word.parse::<IpAddr>().ok())
        && matches!(host.response_code(name, SocketAddr::new(server, 53)).await, Ok(SERVFAIL))
    {
        return Ok(true);
    }
    Ok(namespaced::<DaemonSet>(host, SYSTEM).await?.get_opt("node-local-dns").await?.is_some())
}

/// Returns where the root zone of a Corefile forwards to. An air-gapped cluster may have nothing.
fn upstream(corefile: &str) -> Option<String> {
    let mut depth = 0_usize;
    let mut is_root = false;
    for line in corefile.lines() {
        let line = line.split('#').next().unwrap_or_default();
        match Vec::from_iter(line.split_whitespace().filter(|word| *word != "{")).as_slice() {
            [zone, ..] if depth == 0 => is_root = [".", ".:53"].contains(zone),
            ["forward", ".", servers @ ..] if is_root => return Some(servers.join(" ")),
            _ => {}
        }
        depth = (depth + line.matches('{').count()).saturating_sub(line.matches('}').count());
    }
    None
}

async fn name_servers(host: &dyn Host) -> Result<Vec<IpAddr>> {
    let mut servers = Vec::<IpAddr>::new();
    for path in RESOLVERS {
        let text = host.text(path).await?.unwrap_or_default();
        let words = text
            .lines()
            .filter_map(|line| line.strip_prefix("nameserver")?.split_whitespace().next());
        servers.extend(words.filter_map(|word| word.parse::<IpAddr>().ok()));
    }
    // Pods cannot reach a local stub.
    servers.retain(|server| !server.is_loopback());
    Ok(servers)
}

async fn answering_server(host: &dyn Host, servers: &[IpAddr], name: &str) -> Option<IpAddr> {
    let mut queries = Vec::new();
    for server in servers {
        queries.push(answers(host, *server, name));
    }
    let answered = join_all(queries).await;
    servers.iter().zip(answered).find_map(|(server, answers)| answers.then_some(*server))
}

pub(super) async fn answers(host: &dyn Host, server: IpAddr, name: &str) -> bool {
    matches!(host.response_code(name, SocketAddr::new(server, 53)).await, Ok(NOERROR | NXDOMAIN))
}

async fn fails_only_outside(host: &dyn Host, server: IpAddr, outside: &str, inside: &str) -> bool {
    for _ in 0..QUERIES {
        let code = host.response_code(outside, SocketAddr::new(server, 53)).await;
        // Upstream may refuse all but some names. A pod that answers nothing has another fault.
        if matches!(code, Ok(NOERROR | NXDOMAIN | REFUSED)) || !answers(host, server, inside).await
        {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::{is_absent, upstream};

    #[test]
    fn server_behind_an_air_gap_is_not_absent() {
        let neighbours = "10.0.0.98 dev eth0 FAILED\n10.0.0.1 dev eth0 lladdr 02:00:00:00:00:01 STALE\n\
                          8.8.8.8 dev eth0 FAILED\nfd00::53 dev eth0 INCOMPLETE\n";
        let servers = ["10.0.0.98", "fd00::53", "10.0.0.1", "10.0.0.9", "8.8.8.8"];
        let found = servers.map(|server| is_absent(server.parse().unwrap(), neighbours));
        assert_eq!(found, [true, true, false, false, false]);
    }

    #[test]
    fn only_the_root_zone_counts() {
        let stub = "corp:53 {\n forward . 10.0.0.1\n}\n";
        let root = ".:53 {\n health {\n }\n forward . /etc/resolv.conf {\n }\n}\n";
        assert_eq!(upstream(&format!("{stub}{root}")).unwrap(), "/etc/resolv.conf");
        assert_eq!(upstream(&format!(".:53 {{\n # forward . a\n}}\n{stub}")), None);
    }
}

//! The state of the node that can explain lost packets: its firewall rules, and its routes.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use quorate_proto::diagnosis::{Cause, DnsProbes, Malfunction};

use crate::host::{Command, Host};
use crate::kubernetes::events::quoted;

const DEADLINE: Duration = Duration::from_secs(2);
/// The probes of the nodes send packets during this time, and TCP repeats its first one.
const WINDOW: Duration = Duration::from_millis(1_500);
/// Most rules that are returned.
const RULES: usize = 32;
/// These chains enforce NetworkPolicies, and reject Services without endpoints.
pub(in crate::node) const OF_KUBERNETES: [&str; 4] = ["KUBE-", "cali", "CILIUM", "WEAVE"];
const FLANNEL_LEASE: &str = "/run/flannel/subnet.env";

/// Returns the rules and policies of iptables that have dropped packets, first those that do so now.
///
/// There are none without iptables, or with its legacy backend, which needs `CAP_NET_RAW`.
pub(super) async fn dropping_rules(host: &dyn Host) -> Vec<String> {
    let before = saved_drops(host).await;
    if before.is_empty() {
        return Vec::new();
    }
    host.pause(WINDOW).await;
    by_growth(&before, saved_drops(host).await)
}

/// Returns the same without waiting for further packets.
pub(in crate::node) async fn counted_drops(host: &dyn Host) -> Vec<String> {
    by_growth(&BTreeMap::new(), saved_drops(host).await)
}

async fn saved_drops(host: &dyn Host) -> BTreeMap<String, u64> {
    let save = Command::new("iptables-save", &["--counters", "--table", "filter"]).within(DEADLINE);
    drops(&host.output_of(&save).await.unwrap_or_default())
}

/// Returns the number of packets of each rule that drops them, from the output of `iptables-save`.
fn drops(saved: &str) -> BTreeMap<String, u64> {
    let rule = |line: &str| {
        let (counters, rule) = if let Some(chain) = line.strip_prefix(':') {
            let (policy, counters) = chain.rsplit_once(' ')?;
            (counters, format!("-P {policy}"))
        } else {
            let (counters, rule) = line.split_once(' ')?;
            (counters, rule.to_owned())
        };
        let packets = counters.strip_prefix('[')?.split(':').next()?.parse().ok()?;
        let chain = rule.split(' ').nth(1)?;
        let is_usual = OF_KUBERNETES.iter().any(|prefix| chain.starts_with(prefix));
        let drops = rule.split(' ').any(|word| ["DROP", "REJECT"].contains(&word));
        (drops && !is_usual).then_some((rule, packets))
    };
    saved.lines().filter_map(rule).collect()
}

fn by_growth(before: &BTreeMap<String, u64>, after: BTreeMap<String, u64>) -> Vec<String> {
    let mut rules = Vec::from_iter(after.into_iter().filter(|(_, packets)| *packets > 0));
    rules.sort_by_key(|(rule, packets)| {
        Reverse(packets.saturating_sub(before.get(rule).copied().unwrap_or_default()))
    });
    rules.iter().take(RULES).map(|(rule, _)| quoted(rule)).collect()
}

/// Reports a node with flannel whose routes into the pod network all lead to its own pods.
pub(super) async fn missing_routes(host: &dyn Host) -> Option<Malfunction> {
    let lease = host.text(FLANNEL_LEASE).await.ok()??;
    let value = |key| lease.lines().find_map(|line| line.strip_prefix(key));
    let network = value("FLANNEL_NETWORK=")?;
    let own = routes(host, value("FLANNEL_SUBNET=")?).await?;
    let message = quoted(&format!("`ip route show root {network}` lists only its own pods"));
    (routes(host, network).await? == own)
        .then(|| Malfunction::new(Cause::RoutesMissing, "", message))
}

/// Reports a node without a route to the Service of DNS, which is the last server of the probes.
pub(super) async fn missing_service_route(
    host: &dyn Host,
    probes: Option<&DnsProbes>,
) -> Option<Malfunction> {
    let service = probes?.servers.last()?.to_string();
    let get = Command::new("ip", &["route", "get", &service]).within(DEADLINE);
    let error = host.run(&get).await.ok()?.stderr;
    let message = format!("`ip route get {service}` prints: {}", quoted(error.trim()));
    error.contains("unreachable").then(|| Malfunction::new(Cause::ServiceRouteMissing, "", message))
}

/// Returns whether the kernel forwards packets of the family that the Service of DNS has.
pub(super) async fn forwards(host: &dyn Host, probes: Option<&DnsProbes>) -> Option<bool> {
    let is_ipv4 = probes?.servers.last()?.is_ipv4();
    let parameter = if is_ipv4 { "ipv4/ip_forward" } else { "ipv6/conf/all/forwarding" };
    let value = host.text(&format!("/proc/sys/net/{parameter}")).await.ok()??;
    Some(value.trim() != "0")
}

async fn routes(host: &dyn Host, subnet: &str) -> Option<String> {
    let show = Command::new("ip", &["-4", "route", "show", "root", subnet]);
    host.output_of(&show.within(DEADLINE)).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_that_drops_now_comes_first() {
        let saved = ":OUTPUT ACCEPT [1:60]\n:INPUT DROP [0:0]\n:FORWARD DROP [3:180]\n\
                     [9:540] -A KUBE-SERVICES -j REJECT\n[900:54000] -A INPUT -p udp -j DROP";
        let rules = by_growth(&drops(saved), drops(&saved.replace("[3:", "[4:")));
        assert_eq!(rules, ["-P FORWARD DROP", "-A INPUT -p udp -j DROP"]);
    }
}

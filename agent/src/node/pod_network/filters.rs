//! The firewall rules of others that can drop the packets that a node forwards for its pods.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::host::{Command, Host, Result};
use crate::kubernetes::events::quoted;
use crate::node::observe::packets::{OF_KUBERNETES, counted_drops};

const DEADLINE: Duration = Duration::from_secs(2);
/// Most rules that are returned.
const RULES: usize = 8;
/// The names of the tables of kube-proxy and of network plugins begin like this.
const OWN_TABLES: [&str; 5] = ["kube-", "flannel", "calico", "cilium", "cni_"];

/// A chain in the output of `nft list`.
struct Chain<'a> {
    /// Its family and its name.
    table: &'a str,
    name: &'a str,
    lines: Vec<&'a str>,
}

impl Chain<'_> {
    fn forwards(&self) -> bool {
        self.lines.iter().any(|line| line.contains(" hook forward "))
    }
}

/// Returns those of nftables, which include iptables-nft. Without nft, it asks iptables.
pub(super) async fn of_forwarding(host: &dyn Host) -> Vec<String> {
    let mut rules = match of_nftables(host).await {
        Ok(rules) => rules,
        Err(_) => {
            let is_local =
                |rule: &String| matches!(rule.split(' ').nth(1), Some("INPUT" | "OUTPUT"));
            counted_drops(host).await.into_iter().filter(|rule| !is_local(rule)).collect()
        }
    };
    rules.truncate(RULES);
    rules
}

async fn of_nftables(host: &dyn Host) -> Result<Vec<String>> {
    // The table of kube-proxy grows with the Services, so only those of others are listed.
    let listed = host.output_of(&Command::new("nft", &["list", "chains"]).within(DEADLINE)).await?;
    let tables = BTreeSet::from_iter(
        chains(&listed).iter().filter(|chain| chain.forwards()).map(|chain| chain.table),
    );
    let mut rules = Vec::new();
    for table in tables {
        let Some((family, name)) = table.split_once(' ') else { continue };
        if !OWN_TABLES.iter().any(|own| name.starts_with(own)) {
            let list = Command::new("nft", &["list", "table", family, name]).within(DEADLINE);
            rules.extend(dropping(&chains(&host.output_of(&list).await?)));
        }
    }
    Ok(rules)
}

fn chains(listed: &str) -> Vec<Chain<'_>> {
    let mut chains = Vec::<Chain<'_>>::new();
    let (mut table, mut is_in_chain) = ("", false);
    for line in listed.lines().map(str::trim) {
        let opened = |keyword: &str| Some(line.strip_prefix(keyword)?.split_once(" {")?.0);
        if let Some(name) = opened("table ") {
            table = name;
        } else if let Some(name) = opened("chain ") {
            chains.push(Chain { table, name, lines: Vec::new() });
            is_in_chain = true;
        } else if line == "}" {
            is_in_chain = false;
        } else if let Some(chain) = chains.last_mut().filter(|_| is_in_chain) {
            chain.lines.push(line);
        }
    }
    chains
}

/// Returns the rules and policies of one table that a forwarded packet can meet, and that drop it.
fn dropping(table: &[Chain<'_>]) -> Vec<String> {
    let mut pending = Vec::from_iter(table.iter().filter(|chain| chain.forwards()));
    let (mut seen, mut rules) = (BTreeSet::new(), Vec::new());
    while let Some(chain) = pending.pop() {
        if !seen.insert(chain.name) || OF_KUBERNETES.iter().any(|own| chain.name.starts_with(own)) {
            continue;
        }
        for line in &chain.lines {
            let words =
                Vec::from_iter(line.split([' ', ',', ';', '"']).filter(|word| !word.is_empty()));
            let is_called = |other: &&Chain<'_>| {
                words
                    .windows(2)
                    .any(|pair| matches!(pair, ["jump" | "goto", name] if *name == other.name))
            };
            pending.extend(table.iter().filter(is_called));
            let drops = words.iter().any(|word| ["drop", "reject", "REJECT"].contains(word));
            let is_idle = line.contains("counter packets 0 ") || line.contains("ct state invalid");
            if drops && !is_idle {
                rules.push(quoted(&format!(
                    "`{line}` in chain {} of table {}",
                    chain.name, chain.table
                )));
            }
        }
    }
    rules
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rules_on_the_way_of_forwarded_packets_count() {
        let listed = "table ip site {
            chain input {
                type filter hook input priority filter; policy drop;
            }
            chain forward {
                type filter hook forward priority filter + 10; policy drop;
                ct state invalid drop
                counter packets 9 bytes 540 jump KUBE-SERVICES
                iifname \"cni0\" jump pods
            }
            chain KUBE-SERVICES {
                reject
            }
            chain pods {
                tcp dport 25 counter packets 0 bytes 0 drop
                ct state new reject with icmp host-prohibited
                goto forward
            }
        }";
        let expected = [
            "`type filter hook forward priority filter + 10; policy drop;` in chain forward of table ip site",
            "`ct state new reject with icmp host-prohibited` in chain pods of table ip site",
        ];
        assert_eq!(dropping(&chains(listed)), expected);
    }
}

//! Goal: firewalld or ufw accepts the traffic of the cluster, if one of them is active.
//!
//! quorate adds rules and removes none, because a node that cluster.yaml no longer has may still be
//! a member of the cluster. It does not reload firewalld, which would delete the rules of
//! kube-proxy.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use quorate_proto::goal::Firewall;
use quorate_proto::{ActivityKind, Drift, Finding};

use crate::goal::Work;
use crate::host::systemd::ServiceState;
use crate::host::{Command, Host, HostError, Profile, Result, Unit};
use crate::node::firewall::uses_ufw;

const FIREWALLD: &str = "/etc/firewalld/firewalld.conf";
/// The zone of firewalld that accepts everything.
const TRUSTED: &str = "trusted";
/// Both programs wait while another process changes rules.
const DEADLINE: Duration = Duration::from_secs(60);

/// A command that adds rules.
#[derive(Debug)]
struct Addition {
    command: Command,
    /// The traffic that the firewall then accepts, such as `from 10.0.0.1`.
    accepts: Vec<String>,
}

impl Addition {
    fn new(program: &str, args: &[&str], accepts: Vec<String>) -> Self {
        Self { command: Command::new(program, args).within(DEADLINE), accepts }
    }
}

pub(super) async fn check(host: &dyn Host, goal: &Firewall) -> Result<Finding> {
    let additions = match additions(host, goal).await {
        Err(HostError::Refused(why)) => return Ok(Finding::Refused { why }),
        additions => additions?,
    };
    // Both firewalls need two commands for a source.
    let missing: BTreeSet<String> = additions.into_iter().flat_map(|it| it.accepts).collect();
    let drift = |traffic| {
        Drift::new(format!("traffic {traffic}"), "not accepted by the firewall", "accepted")
    };
    Ok(Finding::from_drifts(missing.into_iter().map(drift)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Firewall) -> Result<()> {
    let additions = additions(host, goal).await?;
    work.progress.doing(ActivityKind::Own, "adding rules to the firewall");
    for Addition { command, .. } in additions {
        host.run_unit(&Unit::new(Profile::Packages, command), work.progress).await?;
    }
    Ok(())
}

/// Returns the commands that add the missing rules to the active firewall.
///
/// # Errors
/// If the administrator's settings contradict the goal.
async fn additions(host: &dyn Host, goal: &Firewall) -> Result<Vec<Addition>> {
    let service = ServiceState::of(host, "firewalld").await?;
    if service.active_or_starting() {
        let config = host.text(FIREWALLD).await?.unwrap_or_default();
        let zone = config.lines().find_map(|line| line.strip_prefix("DefaultZone="));
        let zone = zone.unwrap_or("public").trim();
        let mut additions = Vec::new();
        // The running configuration, and that of the next boot.
        for scope in [None, Some("--permanent")] {
            let args: Vec<&str> = scope.into_iter().chain(["--list-all-zones"]).collect();
            let listed = host.output_of(&Command::new("firewall-cmd", &args)).await?;
            additions.extend(firewalld(goal, scope, zone, &listed)?);
        }
        return Ok(additions);
    }
    if service.in_use() {
        return Err(HostError::Refused(
            "firewalld is stopped, and at the next boot it starts without the rules of the \
             cluster: run `systemctl start firewalld` or `systemctl disable firewalld`"
                .to_owned(),
        ));
    }
    if !uses_ufw(host).await? {
        return Ok(Vec::new());
    }
    ufw(goal, &host.output_of(&Command::new("ufw", &["show", "added"])).await?)
}

/// Returns the commands for one configuration of firewalld. `listed` contains all its zones.
fn firewalld(
    goal: &Firewall,
    scope: Option<&str>,
    zone: &str,
    listed: &str,
) -> Result<Vec<Addition>> {
    let sources = zones(listed, "sources:");
    // firewalld selects the first zone by name that has the source of a packet.
    let mut earlier = sources
        .range(..TRUSTED)
        .flat_map(|(zone, sources)| sources.iter().map(move |source| (zone, source)));
    let overlaps = |source: &str| goal.sources.iter().any(|wanted| overlap(source, wanted));
    if let Some((zone, source)) = earlier.find(|(_, source)| overlaps(source)) {
        return Err(HostError::Refused(format!(
            "the zone {zone} of firewalld has the source {source}, from which the cluster needs all \
             traffic: move it to the zone {TRUSTED}, or set spec.firewall to leave in cluster.yaml"
        )));
    }
    let trusted = Accepted::of(sources.get(TRUSTED).into_iter().flatten().copied());
    let open = zones(listed, "ports:").remove(zone).unwrap_or_default();
    let sources = goal.sources.iter().filter(|source| !trusted.has(source));
    let ports = goal.ports.iter().filter(|port| !open.iter().any(|range| has_port(range, **port)));
    let ports: Vec<String> = ports.map(|port| format!("{port}/tcp")).collect();
    let add = |zone: &str, option: &str, direction: &str, values: Vec<&String>| {
        let zone = format!("--zone={zone}");
        let options: Vec<String> = values.iter().map(|it| format!("--add-{option}={it}")).collect();
        let args = scope.into_iter().chain([&*zone]).chain(options.iter().map(String::as_str));
        let accepts = values.iter().map(|it| format!("{direction} {it}")).collect();
        (!values.is_empty())
            .then(|| Addition::new("firewall-cmd", &args.collect::<Vec<_>>(), accepts))
    };
    let sources = add(TRUSTED, "source", "from", sources.collect());
    Ok(sources.into_iter().chain(add(zone, "port", "to", ports.iter().collect())).collect())
}

/// Returns for each zone the words of a line such as `  sources: 10.0.0.1 10.0.0.2`.
fn zones<'a>(listed: &'a str, key: &str) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut zone = "";
    let mut zones = BTreeMap::new();
    for line in listed.lines() {
        if let Some(words) = line.trim_start().strip_prefix(key) {
            zones.insert(zone, words.split_whitespace().collect());
        } else if !line.starts_with(char::is_whitespace) {
            zone = line.split(' ').next().unwrap_or_default();
        }
    }
    zones
}

/// Returns whether two addresses or subnets have an address in common. Other sources of firewalld,
/// such as hardware addresses, have none.
fn overlap(one: &str, other: &str) -> bool {
    let (Some(one), Some(other)) = (net(one), net(other)) else { return false };
    one.contains(&other) || other.contains(&one)
}

fn net(text: &str) -> Option<IpNet> {
    text.parse::<IpNet>().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

/// The sources that rules accept. A large cluster has subnets in place of its addresses.
struct Accepted(BTreeSet<IpNet>);

impl Accepted {
    fn of<'a>(sources: impl Iterator<Item = &'a str>) -> Self {
        Self(sources.filter_map(net).collect())
    }

    /// Returns whether there is a rule for the source, or for each of its parts. A wider one does not
    /// count: another rule before it may reject the source.
    fn has(&self, source: &str) -> bool {
        let Some(wanted) = net(source) else { return false };
        let within = self.0.range(wanted..).take_while(|it| wanted.contains(*it));
        IpNet::aggregate(&within.copied().collect()) == [wanted]
    }
}

/// Returns whether a range such as `6443/tcp` or `6000-7000/tcp` has the port.
fn has_port(range: &str, port: u16) -> bool {
    let Some(range) = range.strip_suffix("/tcp") else { return false };
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    first.parse().is_ok_and(|first: u16| first <= port)
        && last.parse().is_ok_and(|last: u16| port <= last)
}

/// Returns the commands for ufw. `added` contains its rules as commands.
///
/// # Errors
/// If a rule rejects the traffic, which another one for the same traffic would replace.
fn ufw(goal: &Firewall, added: &str) -> Result<Vec<Addition>> {
    let rules: BTreeSet<&str> = added
        .lines()
        .filter_map(|line| line.strip_prefix("ufw ")?.split(" comment ").next())
        .collect();
    // The first rule that matches a packet decides. Forwarded packets have rules of their own.
    let sources = goal.sources.iter().flat_map(|source| {
        ["", "route "].map(|table| (table, "prepend ", format!("from {source}")))
    });
    let ports = goal.ports.iter().map(|port| ("", "", format!("{port}/tcp")));
    let accepted = ["", "route "].map(|table| {
        let start = format!("{table}allow from ");
        (table, Accepted::of(rules.iter().filter_map(|rule| rule.strip_prefix(&start))))
    });
    let mut additions = Vec::new();
    for (table, place, traffic) in sources.chain(ports) {
        let has = |verb| rules.contains(&*format!("{table}{verb} {traffic}"));
        let source = traffic.strip_prefix("from ").unwrap_or_default();
        let is_accepted = accepted.iter().any(|(of, all)| *of == table && all.has(source));
        if has("deny") || has("reject") {
            return Err(HostError::Refused(format!(
                "a rule of ufw rejects traffic {traffic}, which the cluster needs: delete it, or set \
                 spec.firewall to leave in cluster.yaml"
            )));
        }
        // `limit` rejects an address after six connections in 30 s.
        if !has("allow") && !is_accepted && (!place.is_empty() || !has("limit")) {
            let line = format!("{table}{place}allow {traffic} comment quorate");
            let args: Vec<&str> = line.split(' ').collect();
            additions.push(Addition::new("ufw", &args, vec![traffic]));
        }
    }
    Ok(additions)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn goal() -> Firewall {
        let sources = ["10.0.0.1", "10.0.0.2", "10.244.0.0/16"].map(str::to_owned).into();
        Firewall { sources, ports: [6443, 7443].into() }
    }

    fn commands(additions: Result<Vec<Addition>>) -> Vec<String> {
        additions.unwrap().iter().map(|addition| addition.command.line()).collect()
    }

    #[test]
    fn firewalld_gets_missing_rules() {
        let zones = "public (default, active)\n  target: default\n  sources: 10.9.0.1\n  \
                     ports: 22/tcp 7000-7443/tcp 6443/udp\n  rich rules: \n\trule accept\n\n\
                     trusted\n  target: ACCEPT\n  sources: 10.244.0.0/16\n  ports: 6443/tcp\n";
        assert_eq!(
            commands(firewalld(&goal(), Some("--permanent"), "public", zones)),
            [
                "firewall-cmd --permanent --zone=trusted --add-source=10.0.0.1 \
                 --add-source=10.0.0.2",
                "firewall-cmd --permanent --zone=public --add-port=6443/tcp",
            ]
        );
        let zones = "public\n  ports: 6443/tcp 7443/tcp\ntrusted\n  \
                     sources: 10.244.0.0/16 10.0.0.1 10.0.0.2\nwork\n  sources: 10.0.0.0/8\n";
        assert_eq!(commands(firewalld(&goal(), None, "public", zones)), [""; 0]);
    }

    #[test]
    fn rules_for_all_addresses_count_for_their_subnet() {
        let accepted =
            Accepted::of(["10.0.0.4", "10.0.0.5", "10.0.0.6/31", "10.0.1.0/24"].into_iter());
        let sources = ["10.0.0.4/30", "10.0.0.5", "10.0.0.0/29", "10.0.1.7"];
        assert_eq!(sources.map(|it| accepted.has(it)), [true, true, false, false]);
    }

    #[test]
    fn source_in_an_earlier_zone_is_refused() {
        for source in ["10.0.0.0/24", "10.0.0.1", "10.244.3.0/24"] {
            let zones = format!("internal\n  sources: 52:54:00:00:00:01 {source}\n");
            assert!(firewalld(&goal(), None, "public", &zones).is_err(), "{source}");
        }
    }

    #[test]
    fn ufw_gets_missing_rules() {
        let added = "Added user rules (see 'ufw status' for running firewall):\n\
                     ufw allow from 10.0.0.1 comment 'quorate'\nufw limit 6443/tcp\n\
                     ufw route limit from 10.0.0.2\nufw allow from 10.0.0.2\n\
                     ufw allow from 10.244.0.0/16\nufw route allow from 10.244.0.0/16\n";
        assert_eq!(
            commands(ufw(&goal(), added)),
            [
                "ufw route prepend allow from 10.0.0.1 comment quorate",
                "ufw route prepend allow from 10.0.0.2 comment quorate",
                "ufw allow 7443/tcp comment quorate",
            ]
        );
        assert!(ufw(&goal(), "ufw deny 6443/tcp\n").is_err(), "it would be replaced");
    }
}

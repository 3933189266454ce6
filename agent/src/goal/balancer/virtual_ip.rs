//! Goal: keepalived assigns the virtual IP address to this load balancer, or to another one.
//!
//! All load balancers are in state BACKUP with different priorities and `nopreempt`, and the health
//! check has no weight: a load balancer whose check fails gives the address up, and does not take
//! it back when it recovers. A negative weight would not work with `nopreempt`, as a backup accepts
//! any priority but 0 (keepalived.conf(5)).
//!
//! The adverts are unicast, as some networks filter multicast. A load balancer that is off is
//! replaced after three missing adverts, in less than two seconds. One that was removed gets no
//! adverts either: `node::fence` keeps it from taking the address.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use quorate_proto::goal::VirtualIp;
use quorate_proto::{ActivityKind, Drift, Finding};
use serde::Deserialize;

use super::{WRITTEN, added_settings, drop_in_path, other_services, validate};
use crate::backup::membership;
use crate::goal::{Work, difference, own_file, pending_restart};
use crate::host::systemd::{ServiceState, reload_units, systemctl};
use crate::host::{Command, Host, HostError, Result};
use crate::node::fence;
use crate::node::keepalived::PATH as CONFIG;

const UNIT: &str = "keepalived";

pub(super) async fn check(host: &dyn Host, goal: &VirtualIp) -> Result<Finding> {
    let interfaces = match Interfaces::of(host, goal).await {
        Err(HostError::Refused(why)) => return Ok(Finding::Refused { why }),
        interfaces => interfaces?,
    };
    let refusal = other_services::refusal(host, CONFIG, |text| {
        other_services::other_addresses(text, goal.address)
    });
    if let Some(refusal) = refusal.await? {
        return Ok(refusal);
    }
    let summary = format!("{} on {}", goal.address, interfaces.address);
    let wanted = config(goal, &interfaces);
    let differs = own_file::drift(host, CONFIG, &wanted, summary).await?;
    let service = ServiceState::of(host, UNIT).await?;
    if added_settings::exist(host, CONFIG, &wanted).await?
        && !added_settings::break_keepalived(host, goal, &service).await?
    {
        difference::mark_as_working_addition();
    }
    if differs.is_some()
        && let Some(owner) = other_owner(host, goal, &interfaces).await?
    {
        return Ok(Finding::Refused { why: owner });
    }
    let summary = "restarts by itself, and stops on a removed machine";
    let restarts = own_file::drift(host, &drop_in_path(UNIT), &drop_in(), summary).await?;
    let fenced = host.text(fence::MARKER).await?;
    let fenced = fenced.map(|why| Drift::stopped_service(UNIT, format!("fenced: {why}")));
    let differs = differs.into_iter().chain(restarts).chain(fenced);
    let mut drifts: Vec<Drift> = differs.chain(service.drifts()).collect();
    if drifts.is_empty() && pending_restart::is_due(host, &service).await? {
        drifts.push(Drift::of_service(UNIT, "runs with an older configuration", "restarted"));
    }
    if drifts.is_empty() && pending_restart::has_missed(host, &service, CONFIG).await? {
        drifts.push(Drift::of_service(UNIT, "runs with an older configuration", "reloaded"));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &VirtualIp) -> Result<()> {
    work.progress.doing(ActivityKind::Own, format!("configuring {UNIT}"));
    let interfaces = Interfaces::of(host, goal).await?;
    let wanted = config(goal, &interfaces);
    let service = ServiceState::of(host, UNIT).await?;
    let found = host.text(CONFIG).await?;
    let may_reload = service.active()
        && !pending_restart::is_due(host, &service).await?
        && found.as_ref().is_some_and(|found| without_peers(found) == without_peers(&wanted));
    let starts_fence = !found.as_deref().is_some_and(own_file::is_own)
        || host.text(&drop_in_path(UNIT)).await? != Some(drop_in())
        || host.read(fence::MARKER).await?.is_some();
    if found.as_ref() != Some(&wanted) {
        // The check knows no owner before curl is installed.
        if let Some(owner) = other_owner(host, goal, &interfaces).await? {
            return Err(HostError::Refused(owner));
        }
        let test = Command::new(UNIT, &["--config-test", "--use-file={dir}/keepalived.conf"]);
        validate(host, work, test, "keepalived.conf", &wanted).await?;
        if starts_fence {
            membership::renew(host).await?;
        }
        pending_restart::record(host, &service).await?;
        own_file::put(host, CONFIG, &wanted).await?;
        // A restart would move the address, and end all connections through it.
        if may_reload {
            systemctl(host, "reload", UNIT).await?;
            pending_restart::reloaded(host, &service).await?;
        }
    } else if starts_fence {
        membership::renew(host).await?;
    }
    // Before the drop-in, after which the check is satisfied. A keepalived that runs continues.
    if starts_fence {
        host.remove(fence::MARKER).await?;
        reload_units(host).await?;
        systemctl(host, "restart", fence::UNIT).await?;
    }
    own_file::put(host, &drop_in_path(UNIT), &drop_in()).await?;
    reload_units(host).await?;
    service.enable(host).await?;
    if !service.active() || pending_restart::is_due(host, &service).await? {
        systemctl(host, "restart", UNIT).await?;
    } else if found.as_ref() == Some(&wanted)
        && pending_restart::has_missed(host, &service, CONFIG).await?
    {
        systemctl(host, "reload", UNIT).await?;
    }
    pending_restart::confirm(host, UNIT, CONFIG).await
}

/// The units of Debian and of keepalived itself do not restart it.
fn drop_in() -> String {
    let (unit, marker) = (fence::UNIT, fence::MARKER);
    format!(
        "{WRITTEN}[Unit]\nStartLimitIntervalSec=0\nWants={unit}.service\nConditionPathExists=!{marker}\n\
         [Service]\nRestart=always\nRestartSec=1s\n"
    )
}

/// Returns the lines of a configuration that do not depend on the other load balancers.
fn without_peers(config: &str) -> Vec<&str> {
    let is_of_peers = |line: &str| line.starts_with("priority ") || line.parse::<IpAddr>().is_ok();
    config.lines().filter(|line| !is_of_peers(line.trim())).collect()
}

/// The check asks the API servers through the load balancer of this node. Any answer is good, also
/// one that rejects anonymous requests.
fn config(goal: &VirtualIp, interfaces: &Interfaces) -> String {
    let Interfaces { adverts, address: interface, .. } = interfaces;
    let VirtualIp { address, router_id, priority, node, peers, port, .. } = goal;
    let peers: String = peers.iter().map(|peer| format!("        {peer}\n")).collect();
    let local = if address.is_ipv6() { "[::1]" } else { "127.0.0.1" };
    let length = if address.is_ipv6() { 128 } else { 32 };
    // keepalived always tracks the interface of the adverts.
    let tracked = if interface == adverts {
        String::new()
    } else {
        format!("\n    track_interface {{\n        {interface}\n    }}")
    };
    format!(
        "{WRITTEN}global_defs {{
    vrrp_version 3
    script_user nobody
    enable_script_security
    vrrp_garp_master_refresh 60
}}

vrrp_script api {{
    script \"/usr/bin/curl --silent --insecure --max-time 2 --output /dev/null https://{local}:{port}/readyz\"
    interval 1
    timeout 3
    fall 3
    rise 1
}}

vrrp_instance kubernetes {{
    state BACKUP
    nopreempt
    interface {adverts}
    virtual_router_id {router_id}
    priority {priority}
    advert_int 0.5
    unicast_src_ip {node}
    unicast_peer {{
{peers}    }}
    virtual_ipaddress {{
        {address}/{length} dev {interface}
    }}{tracked}
    track_script {{
        api
    }}
}}
"
    )
}

/// The names of the interfaces that keepalived uses.
struct Interfaces {
    /// Has the address of the node, and so reaches the other load balancers.
    adverts: String,
    /// Gets the virtual IP address.
    address: String,
    /// Whether this node has the address now.
    has_address: bool,
}

/// An interface in the output of `ip -json address`.
#[derive(Debug, Deserialize)]
struct Interface {
    ifname: String,
    #[serde(default)]
    addr_info: Vec<Address>,
}

#[derive(Debug, Deserialize)]
struct Address {
    local: Option<IpAddr>,
    prefixlen: u8,
}

/// A neighbour in the output of `ip -json neighbour`.
#[derive(Debug, Deserialize)]
struct Neighbour {
    dst: IpAddr,
    /// The address of its network card; `None` if it does not answer.
    lladdr: Option<String>,
}

impl Interfaces {
    /// # Errors
    /// If one does not exist, or the virtual IP address is not in its subnet.
    async fn of(host: &dyn Host, goal: &VirtualIp) -> Result<Self> {
        let interfaces: Vec<Interface> = ip(host, "address").await?;
        let has_node = |it: &&Interface| it.addr_info.iter().any(|at| at.local == Some(goal.node));
        let Some(adverts) = interfaces.iter().find(has_node) else {
            return Err(HostError::Refused(format!(
                "no interface of this node has the address {}: correct it in cluster.yaml",
                goal.node
            )));
        };
        let name = goal.interface.as_ref().unwrap_or(&adverts.ifname);
        let Some(chosen) = interfaces.iter().find(|it| it.ifname == *name) else {
            return Err(HostError::Refused(format!(
                "this node has no interface {name}: correct spec.loadBalancer.virtualIP.interface"
            )));
        };
        let subnet = |it: &Address| IpNet::new(it.local?, it.prefixlen).ok();
        let mut subnets = chosen.addr_info.iter().filter_map(subnet);
        if subnets.any(|subnet| subnet.contains(&goal.address)) {
            let (adverts, address) = (adverts.ifname.clone(), name.clone());
            let has_address = chosen.addr_info.iter().any(|it| it.local == Some(goal.address));
            return Ok(Self { adverts, address, has_address });
        }
        Err(HostError::Refused(format!(
            "the virtual IP address {} is not in the subnet of {name}: choose a free address in \
             that subnet",
            goal.address
        )))
    }
}

/// Returns an error if a machine other than the load balancers has the address. Finds only machines
/// that answer in the local network.
async fn other_owner(
    host: &dyn Host,
    goal: &VirtualIp,
    interfaces: &Interfaces,
) -> Result<Option<String>> {
    // The other load balancers are known by the interface that has their own address. A load
    // balancer that has taken the address over may still know the card of the former one.
    if interfaces.address != interfaces.adverts || interfaces.has_address {
        return Ok(None);
    }
    for address in goal.peers.iter().chain([&goal.address]) {
        // The kernel asks for the owner of an address before it sends the first packet. `ping` has
        // too few rights here.
        let url = format!("http://{}", SocketAddr::new(*address, 9));
        let connect = Command::new("curl", &["--silent", "--max-time", "1", &url]);
        match host.run(&connect).await {
            Err(error) if error.program_missing() => return Ok(None),
            answer => answer?,
        };
    }
    let neighbours: Vec<Neighbour> = ip(host, "neighbour").await?;
    let card = |address: &IpAddr| {
        let found = neighbours.iter().find(|it| it.dst == *address)?;
        found.lladdr.as_ref()
    };
    let owner = card(&goal.address);
    let owner = owner.filter(|owner| !goal.peers.iter().any(|peer| card(peer) == Some(owner)));
    Ok(owner.map(|owner| {
        format!(
            "the virtual IP address {} belongs to another machine ({owner}): choose a free address",
            goal.address
        )
    }))
}

async fn ip<T: for<'a> Deserialize<'a>>(host: &dyn Host, what: &str) -> Result<T> {
    let command = Command::new("ip", &["-json", what]);
    let printed = host.output_of(&command).await?;
    serde_json::from_str(&printed).map_err(|error| {
        HostError::Refused(format!("`{}` printed no JSON ({error})", command.line()))
    })
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;
    use quorate_proto::Goal;
    use quorate_proto::goal::BalancerGoal;

    use super::*;
    use crate::goal::of;
    use crate::goal::tests::{apply, virtual_ip};
    use crate::host::fake::FakeHost;

    async fn refusal(change: impl FnOnce(&mut VirtualIp), host: &FakeHost) -> String {
        let mut goal = virtual_ip();
        change(&mut goal);
        let goal = Goal::Balancer(BalancerGoal::VirtualIp(goal));
        let Finding::Refused { why } = of(&goal).check(host).await.unwrap() else {
            panic!("the goal is accepted")
        };
        assert_eq!(host.changes(), 0);
        why
    }

    #[test]
    fn configuration_has_peers_and_check() {
        let config = config(
            &virtual_ip(),
            &Interfaces {
                adverts: "eth0".to_owned(),
                address: "eth1".to_owned(),
                has_address: false,
            },
        );
        assert_eq!(crate::node::keepalived::virtual_ip(&config), Some("10.0.0.10"));
        let endpoint = SocketAddr::new(virtual_ip().address, virtual_ip().port);
        assert_eq!(crate::node::keepalived::endpoint(&config), Some(endpoint));
        assert_snapshot!(config);
    }

    #[tokio::test]
    async fn fence_and_other_peers_need_no_restart() {
        let host = FakeHost::with_packages(&["keepalived"]);
        let goal = |it| Goal::Balancer(BalancerGoal::VirtualIp(it));
        let invocation = async || ServiceState::of(&host, UNIT).await.unwrap().invocation;
        apply(&goal(virtual_ip()), &host).await.unwrap();
        let first = invocation().await;

        // As an agent of 0.2.0 has left it.
        host.state().put(&drop_in_path(UNIT), &format!("{WRITTEN}[Service]\nRestart=always\n"));
        systemctl(&host, "stop", fence::UNIT).await.unwrap();
        assert!(!of(&goal(virtual_ip())).check(&host).await.unwrap().is_satisfied());
        apply(&goal(virtual_ip()), &host).await.unwrap();
        assert!(host.state().systemd.active(fence::UNIT));

        let peers = vec!["10.0.0.7".parse().unwrap()];
        let other = goal(VirtualIp { peers, priority: 7, ..virtual_ip() });
        apply(&other, &host).await.unwrap();
        assert!(of(&other).check(&host).await.unwrap().is_satisfied());
        assert_eq!(invocation().await, first);
        apply(&goal(VirtualIp { router_id: 7, ..virtual_ip() }), &host).await.unwrap();
        assert_ne!(invocation().await, first);
    }

    #[tokio::test]
    async fn unusable_address_is_refused() {
        let host = FakeHost::with_packages(&["keepalived"]);
        let card = |address: &str, card: &str| {
            let mut state = host.state();
            state.neighbours.insert(address.parse().unwrap(), card.to_owned());
        };
        let mut refusals = vec![
            refusal(|goal| goal.interface = Some("eth7".to_owned()), &host).await,
            refusal(|goal| goal.node = "10.0.0.200".parse().unwrap(), &host).await,
            refusal(|goal| goal.address = "10.9.0.1".parse().unwrap(), &host).await,
        ];
        card("10.0.0.10", "02:00:00:00:00:99");
        refusals.push(refusal(|_| {}, &host).await);
        let goal = Goal::Balancer(BalancerGoal::VirtualIp(virtual_ip()));
        assert_eq!(apply(&goal, &host).await.unwrap_err().to_string(), refusals[3]);
        assert_eq!(host.changes(), 0);
        assert_snapshot!(refusals.join("\n"));
    }

    /// The kernel may still know the card of a load balancer that has failed.
    #[tokio::test]
    async fn own_address_is_accepted() {
        let host = FakeHost::with_packages(&["keepalived"]);
        let card = "02:00:00:00:00:07".to_owned();
        let address = virtual_ip().address;
        host.state().neighbours.insert(address, card);
        host.state().put("/fake/address", &address.to_string());
        let goal = Goal::Balancer(BalancerGoal::VirtualIp(virtual_ip()));
        assert!(matches!(of(&goal).check(&host).await.unwrap(), Finding::Drifted(_)));
    }

    #[tokio::test]
    async fn address_of_other_load_balancer_is_accepted() {
        let host = FakeHost::with_packages(&["keepalived"]);
        for address in ["10.0.0.10", "10.0.0.8"] {
            let card = "02:00:00:00:00:08".to_owned();
            host.state().neighbours.insert(address.parse().unwrap(), card);
        }
        let goal = Goal::Balancer(BalancerGoal::VirtualIp(virtual_ip()));
        assert!(matches!(of(&goal).check(&host).await.unwrap(), Finding::Drifted(_)));
        apply(&goal, &host).await.unwrap();
        assert!(of(&goal).check(&host).await.unwrap().is_satisfied());
    }
}

//! Checks the endpoint and the load balancers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use quorate_proto::NodeName;
use quorate_proto::goal::{BalancerProgram, Endpoint, HealthCheck};

use super::nodes::is_host;
use super::version::is_dns_name;
use crate::spec::model::cluster::{LoadBalancer, NodeSpec, Role, VirtualIp};
use crate::spec::parser::file;
use crate::spec::parser::report::Report;

const HOST: &str = "spec.endpoint.host";
pub(in crate::spec) const PORT: &str = "spec.endpoint.port";
pub(in crate::spec) const API_PORT: &str = "spec.apiPort";
const LOAD_BALANCER: &str = "spec.loadBalancer";
const VIRTUAL_IP: &str = "spec.loadBalancer.virtualIP";
const NODE_LOCAL: &str = "spec.loadBalancer.nodeLocal";

/// The way of clients to the API servers.
pub(in crate::spec) struct Serving {
    pub(in crate::spec) endpoint: Endpoint,
    pub(in crate::spec) api_port: u16,
    pub(in crate::spec) load_balancer: Option<LoadBalancer>,
}

/// Reads the endpoint and the load balancer, and checks them against the nodes.
pub(in crate::spec) fn serving(
    file: &file::Spec,
    nodes: &[(NodeSpec, String)],
    report: &mut Report,
) -> Option<Serving> {
    let entries = file.nodes.as_deref()?;
    let host = file.endpoint.as_ref()?.host.clone()?;
    let port = report.or(PORT, file.endpoint.as_ref()?.port, 6443);
    let api_port = report.or(API_PORT, file.api_port, 6443);
    let endpoint = Endpoint { host: normalised(&host), port };
    let address = endpoint.host.parse::<IpAddr>().ok();
    let settings = file.load_balancer.as_ref();
    let program = program(settings, entries, report);
    let (given, is_local) = match settings {
        Some(file::LoadBalancer::Set(settings)) => {
            (settings.virtual_ip.as_ref(), settings.node_local == Some(true))
        }
        Some(file::LoadBalancer::Named(_)) | None => (None, false),
    };
    let node_local = if is_local { node_local(&endpoint.host, nodes, report) } else { None };
    let virtual_ip = match given {
        Some(_) if is_local => {
            let message = "load balancers on each node have no common address";
            report.error(VIRTUAL_IP, message, "remove virtualIP or nodeLocal");
            None
        }
        given => given.and_then(|file| virtual_ip(file, address, nodes, report)),
    };
    let is_invalid =
        (given.is_some() && virtual_ip.is_none()) || (is_local && node_local.is_none());
    let load_balancer = program.map(|program| LoadBalancer { program, virtual_ip, node_local });
    if address.is_none() && !is_host_name(&endpoint.host) {
        let message = format!("{:?} is neither an address nor a DNS name", endpoint.host);
        let hint = if endpoint.host.contains([':', '/']) {
            "write only the address; the port belongs in endpoint.port"
        } else {
            "write the DNS name or the IP address of your load balancer"
        };
        report.error(HOST, message, hint);
    }
    let is_localhost = endpoint.host.rsplit('.').next() == Some("localhost");
    if is_localhost || address.is_some_and(|address| !is_host(address)) {
        let message = format!("other machines cannot reach the cluster at {}", endpoint.host);
        let hint = "write the address of a load balancer; for one on each node, write a DNS name and \
                    loadBalancer: {nodeLocal: true}";
        report.error(HOST, message, hint);
    }
    let serving = Serving { endpoint, api_port, load_balancer };
    let there = nodes
        .iter()
        .map(|(node, _)| node)
        .find(|node| Some(node.address) == address || node.name.as_str() == serving.endpoint.host);
    // Skipped if an entry is invalid, as its node would seem to be missing.
    let read: BTreeSet<_> = nodes.iter().map(|(_, path)| path).collect();
    let is_complete = read.len() == entries.len() && !is_invalid;
    if is_complete && entries.iter().all(|entry| entry.roles.is_some()) {
        balanced(&serving, there, nodes, report);
        if serving.load_balancer.is_none() {
            unbalanced(&serving, there, nodes, report);
        }
    }
    Some(serving)
}

/// Returns the endpoint if it is an IP address.
pub(in crate::spec) fn address(file: &file::Spec) -> Option<IpAddr> {
    normalised(file.endpoint.as_ref()?.host.as_ref()?).parse().ok()
}

/// Returns a name as it is, and an address as certificates show it: IPv6 has several spellings.
pub(in crate::spec) fn normalised(host: &str) -> String {
    host.parse::<IpAddr>().map_or_else(|_name| host.to_owned(), |ip| ip.to_canonical().to_string())
}

/// `10.0.0.300` is not a DNS name because of its last label (RFC 3696).
fn is_host_name(host: &str) -> bool {
    let last = host.rsplit('.').next().unwrap_or_default();
    is_dns_name(host) && !last.chars().all(|c| c.is_ascii_digit())
}

fn program(
    file: Option<&file::LoadBalancer>,
    nodes: &[file::Node],
    report: &mut Report,
) -> Option<BalancerProgram> {
    use file::{LoadBalancer, LoadBalancerName, LoadBalancerSettings};
    let check = match file {
        Some(LoadBalancer::Named(LoadBalancerName::None)) => return None,
        Some(LoadBalancer::Named(LoadBalancerName::Nginx)) => return Some(BalancerProgram::Nginx),
        Some(LoadBalancer::Named(LoadBalancerName::Haproxy)) => None,
        Some(LoadBalancer::Set(LoadBalancerSettings { haproxy, nginx: Some(_), .. })) => {
            if haproxy.is_some() {
                let message = "the load balancer is both haproxy and nginx";
                report.error(LOAD_BALANCER, message, "remove one of them");
            }
            return Some(BalancerProgram::Nginx);
        }
        Some(LoadBalancer::Set(LoadBalancerSettings { haproxy, .. })) => {
            haproxy.as_ref().and_then(|haproxy| haproxy.health_check)
        }
        None => {
            let specified = nodes.iter().any(|node| node.has(Role::LoadBalancer));
            let name = if specified { "haproxy" } else { "none" };
            report.default(LOAD_BALANCER, name);
            if !specified {
                return None;
            }
            None
        }
    };
    Some(BalancerProgram::Haproxy(match check {
        Some(file::HealthCheck::Tcp) => HealthCheck::Tcp,
        Some(file::HealthCheck::Readyz) => HealthCheck::Readyz,
        None => {
            report.default("spec.loadBalancer.haproxy.healthCheck", "readyz");
            HealthCheck::Readyz
        }
    }))
}

/// Returns the name of an endpoint for which each node has a load balancer of its own.
fn node_local(host: &str, nodes: &[(NodeSpec, String)], report: &mut Report) -> Option<NodeName> {
    let hint = "write a DNS name that no machine has, such as api.example.org: quorate adds it to \
                /etc/hosts of each node";
    let balances = |node: &&NodeSpec| node.roles.contains(&Role::LoadBalancer);
    let nodes = || nodes.iter().map(|(node, _)| node);
    if let Some(node) = nodes().find(balances) {
        let message = format!("{} has the role load-balancer, and nodeLocal is set", node.name);
        report.error(NODE_LOCAL, message, "remove nodeLocal, or the role");
        return None;
    }
    if let Some(node) = nodes().find(|node| node.name.as_str() == host) {
        report.error(HOST, format!("{host} is the name of {}", node.name), hint);
        return None;
    }
    if host.parse::<IpAddr>().is_ok() {
        let message = format!("{host} is an address, and nodeLocal needs a name");
        report.error(HOST, message, hint);
        return None;
    }
    report.parsed(HOST, NodeName::try_from(host), hint)
}

/// Returns the virtual IP address. `endpoint` is the endpoint if it is an IP address.
fn virtual_ip(
    file: &file::VirtualIp,
    endpoint: Option<IpAddr>,
    nodes: &[(NodeSpec, String)],
    report: &mut Report,
) -> Option<VirtualIp> {
    let path = format!("{VIRTUAL_IP}.address");
    let free = "write a free address in the subnet of the load balancers, such as 10.0.0.10";
    let address = match (&file.address, endpoint) {
        (Some(given), _) => report.parsed(&path, parse_address(given), free)?,
        (None, Some(endpoint)) => {
            report.default(&path, &endpoint.to_string());
            endpoint
        }
        (None, None) => {
            let hint = "write the address to which endpoint.host resolves";
            report.error(&path, format!("{path} is missing"), hint);
            return None;
        }
    };
    if let Some(endpoint) = endpoint.filter(|endpoint| *endpoint != address) {
        let message = format!("the endpoint {endpoint} is not the virtual IP address {address}");
        report.error(HOST, message, format!("write host: {address}"));
    }
    let other_family = |node: &NodeSpec| node.address.is_ipv4() != address.is_ipv4();
    if let Some((node, _)) = nodes.iter().find(|(node, _)| node.address == address) {
        report.error(&path, format!("{address} is the address of {}", node.name), free);
    } else if let Some((node, _)) = nodes.iter().find(|(node, _)| other_family(node)) {
        let message = format!("{address} and the address of {} are of two families", node.name);
        report.error(&path, message, free);
    }
    let balancers = nodes.iter().filter(|(node, _)| node.roles.contains(&Role::LoadBalancer));
    if balancers.count() == 1 {
        let hint = "give another node the role load-balancer, or remove virtualIP";
        report.error(VIRTUAL_IP, "there is only one load balancer", hint);
    }
    let last = match address {
        IpAddr::V4(address) => address.octets()[3],
        IpAddr::V6(address) => address.octets()[15],
    };
    let router_id =
        report.or(&format!("{VIRTUAL_IP}.virtualRouterID"), file.router_id, last.max(1));
    Some(VirtualIp { address, interface: file.interface.clone(), router_id })
}

fn parse_address(text: &str) -> Result<IpAddr, String> {
    let address = text.parse().ok().filter(|address| is_host(*address));
    address.ok_or_else(|| format!("{text:?} is not an IP address that machines can have"))
}

/// Checks that the role load-balancer and the load balancer are used together, and that the
/// endpoint leads to one.
fn balanced(
    serving: &Serving,
    there: Option<&NodeSpec>,
    nodes: &[(NodeSpec, String)],
    report: &mut Report,
) {
    let balances = |node: &&NodeSpec| node.roles.contains(&Role::LoadBalancer);
    let balancers: Vec<_> = nodes.iter().map(|(node, _)| node).filter(balances).collect();
    match (&serving.load_balancer, &balancers[..]) {
        (None, []) | (Some(LoadBalancer { node_local: Some(_), .. }), _) => {}
        (None, [first, ..]) => {
            let message =
                format!("{} has the role load-balancer, but loadBalancer is none", first.name);
            report.error(LOAD_BALANCER, message, "write loadBalancer: haproxy, or remove the role");
        }
        (Some(_), []) => {
            let hint = "give a node roles: [load-balancer], or write loadBalancer: none";
            report.error(LOAD_BALANCER, "no node has the role load-balancer", hint);
        }
        // Checked with the address.
        (Some(LoadBalancer { virtual_ip: Some(_), .. }), _) => {}
        (Some(_), [first, rest @ ..]) => {
            let host = &serving.endpoint.host;
            let hint = format!(
                "use {}, a DNS name, or a free address with loadBalancer: {{virtualIP: {{}}}}",
                first.address
            );
            match there {
                Some(node) if !balances(&node) => {
                    let message = format!(
                        "the endpoint {host} is {}, which is not a load balancer",
                        node.name
                    );
                    report.error(HOST, message, hint);
                }
                Some(node) if !rest.is_empty() => {
                    let message = format!(
                        "the endpoint is the address of {}: if it fails, clients cannot reach the cluster",
                        node.name
                    );
                    report.warn(HOST, message, hint);
                }
                None if host.parse::<IpAddr>().is_ok() => {
                    let message = format!("no node has the endpoint's address {host}");
                    report.warn(HOST, message, hint);
                }
                Some(_) | None => {}
            }
        }
    }
}

/// Checks an endpoint without a load balancer: if it is a node, clients connect to the API server
/// there.
fn unbalanced(
    serving: &Serving,
    there: Option<&NodeSpec>,
    nodes: &[(NodeSpec, String)],
    report: &mut Report,
) {
    let Some(node) = there.filter(|node| !node.roles.contains(&Role::LoadBalancer)) else { return };
    let name = &node.name;
    let port = serving.endpoint.port;
    if !node.roles.contains(&Role::ControlPlane) {
        let message = format!("the endpoint is {name}, which has no API server");
        let hint = "give a node roles: [load-balancer], or use the address of your load balancer";
        report.error(HOST, message, hint);
    } else if port != serving.api_port {
        let message =
            format!("the endpoint is {name}, whose API server does not listen on port {port}");
        report.error(PORT, message, format!("write port: {}", serving.api_port));
    } else if nodes.iter().filter(|(n, _)| n.roles.contains(&Role::ControlPlane)).count() > 1 {
        let message = format!(
            "the endpoint is the address of {name}: if it fails, clients cannot reach the cluster"
        );
        let hint = "give a node roles: [load-balancer] and use its address, or a DNS name";
        report.warn(HOST, message, hint);
    }
}

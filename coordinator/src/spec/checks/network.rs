//! Checks the networks: their sizes by the rules of kubeadm, and that they do not overlap.

use std::net::IpAddr;

use ipnet::IpNet;
use quorate_proto::goal::Subnets;

use super::kubeadm::{ExtraArgs, KUBELET_PATH, Kubeadm};
use super::nodes::is_host;
use super::version::is_dns_name;
use crate::spec::model::cluster::{Network, NodeSpec};
use crate::spec::parser::file;
use crate::spec::parser::report::Report;

pub(in crate::spec) const PODS: &str = "10.244.0.0/16";
pub(in crate::spec) const SERVICES: &str = "10.96.0.0/12";
pub(in crate::spec) const DOMAIN: &str = "cluster.local";
const POD: &str = "spec.network.podSubnet";
const SERVICE: &str = "spec.network.serviceSubnet";
/// The argument of kube-controller-manager for the prefix of each node's pod subnet.
const NODE_MASK: &str = "node-cidr-mask-size";

/// Reads the subnets, and checks them against each other and the nodes.
pub(in crate::spec) fn network(
    file: &file::Network,
    kubeadm: &Kubeadm,
    nodes: &[(NodeSpec, String)],
    endpoint: Option<IpAddr>,
    report: &mut Report,
) -> Option<Network> {
    let is_unknown = has_no_pod_subnet(file);
    let pod = report.or(POD, file.pod_subnet.clone(), PODS.to_owned());
    let service = report.or(SERVICE, file.service_subnet.clone(), SERVICES.to_owned());
    let dns = file.dns_domain.clone();
    let dns_domain = report.or("spec.network.dnsDomain", dns, DOMAIN.to_owned());
    if !is_dns_name(&dns_domain) {
        let message = format!("{dns_domain:?} is not a DNS domain");
        report.error("spec.network.dnsDomain", message, "write a DNS name, such as cluster.local");
    }
    let pod = if is_unknown { None } else { subnets(POD, &pod, report) };
    let service = subnets(SERVICE, &service, report);
    for net in service.iter().flat_map(Subnets::iter) {
        service_size(net, report);
    }
    let extra_args = &kubeadm.extra_args;
    let kubelets = nodes.iter().filter(|(node, _)| node.has_kubelet()).count();
    // Otherwise the network plugin divides the subnet.
    let is_divided = extra_args.controller_manager.get("allocate-node-cidrs") != Some("false");
    for net in pod.iter().flat_map(Subnets::iter).filter(|_| is_divided) {
        let node_prefix = node_prefix(net, extra_args);
        pod_size(net, node_prefix, kubelets, report);
        size_for_kubeadm(net, node_prefix, extra_args, report);
        let path = format!("{KUBELET_PATH}.maxPods");
        pods_of_node(net, node_prefix, (kubeadm.of_kubelet("maxPods").as_deref(), &path), report);
        for (node, path) in nodes {
            if let Some(pods) = node.pool.kubelet_extra_args.get("max-pods") {
                let path = format!("{path}.kubeletExtraArgs.max-pods");
                pods_of_node(net, node_prefix, (Some(pods), &path), report);
            } else if let Some(pods) = node.pool.kubelet_configuration.get("maxPods") {
                let path = format!("{path}.kubeletConfiguration.maxPods");
                pods_of_node(net, node_prefix, (Some(&pods.to_string()), &path), report);
            }
        }
    }
    for (path, subnets) in [(POD, &pod), (SERVICE, &service)] {
        let Some(subnets) = subnets else { continue };
        for net in subnets.iter() {
            apart(path, net, nodes, endpoint, report);
        }
        first_family(path, subnets.first, nodes, report);
    }
    if is_unknown {
        let service = service?;
        second_family(&service, &service, nodes, report);
        let is_own = matches!(
            file.plugin,
            None | Some(
                file::Plugin::Named(file::PluginName::None)
                    | file::Plugin::Set(
                        file::PluginSettings::Manifest(_) | file::PluginSettings::Addon(_)
                    )
            )
        );
        if !is_own {
            let hint = "write a subnet, or use plugin: none, an add-on or your own manifest";
            report.error(POD, "this network plugin needs the subnet of pods", hint);
        }
        return Some(Network { pod_subnet: service, service_subnet: service, dns_domain });
    }
    let (pod, service) = (pod?, service?);
    second_family(&pod, &service, nodes, report);
    node_masks(&pod, extra_args, report);
    for (pod, service) in pod.iter().flat_map(|pod| service.iter().map(move |it| (pod, it))) {
        if pod.contains(&service) || service.contains(&pod) {
            let message = format!("the pod subnet {pod} and the service subnet {service} overlap");
            report.error(POD, message, "choose two private networks that are not used elsewhere");
        }
    }
    Some(Network { pod_subnet: pod, service_subnet: service, dns_domain })
}

/// Whether kubeadm gets no subnet for pods.
pub(in crate::spec) fn has_no_pod_subnet(file: &file::Network) -> bool {
    file.pod_subnet.as_deref() == Some("none")
}

fn subnets(path: &str, text: &str, report: &mut Report) -> Option<Subnets> {
    let hint = "write it as an address and a prefix length: 10.244.0.0/16; or one of IPv4 and one of IPv6, separated \
                by a comma";
    let subnets: Subnets = report.parsed(path, text.parse(), hint)?;
    if let Some(net) = subnets.iter().find(|net| *net != net.trunc()) {
        let message = format!("{net} has host bits set, the network is {}", net.trunc());
        report.error(path, message, format!("write {}", net.trunc()));
        return None;
    }
    if let Some(net) = subnets.iter().find(|net| !is_host(net.addr())) {
        let hint = "use a private network, such as 10.244.0.0/16 or fd00:244::/56";
        report.error(path, format!("{net} is reserved for other purposes"), hint);
        return None;
    }
    Some(subnets)
}

/// Checks the size by `ValidateServiceSubnetSize` of kubeadm, at most 20 bits, and
/// `MinimumAddressesInServiceSubnet`, at least 10, as cluster DNS has the tenth address.
fn service_size(net: IpNet, report: &mut Report) {
    let bits = net.max_prefix_len() - net.prefix_len();
    let prefix = |bits| net.max_prefix_len() - bits;
    if bits > 20 {
        let hint = format!("use a prefix from /{} to /{}", prefix(20), prefix(4));
        report.error(SERVICE, format!("{net} is too large for services"), hint);
    } else if bits < 4 {
        let hint = format!("use a prefix from /{} to /{}", prefix(20), prefix(4));
        report.error(SERVICE, format!("{net} is too small for services"), hint);
    }
}

/// Checks the flags by `setNodeCIDRMaskSizes` of the controller manager.
fn node_masks(pod: &Subnets, arguments: &ExtraArgs, report: &mut Report) {
    let arguments = &arguments.controller_manager;
    let families = pod.iter().map(|net| if net.addr().is_ipv4() { "ipv4" } else { "ipv6" });
    let mut possible: Vec<String> = families.map(|it| format!("{NODE_MASK}-{it}")).collect();
    if matches!(&possible[..], [only] if arguments.get(only).is_none()) {
        possible = vec![NODE_MASK.to_owned()];
    }
    for (name, size) in arguments.iter().filter(|(name, _)| name.starts_with(NODE_MASK)) {
        let path = format!("spec.kubeadm.extraArgs.controllerManager.{name}");
        if !possible.iter().any(|it| it == name) {
            let message =
                format!("{name} is not possible with this pod subnet and the other flags");
            report.error(&path, message, format!("use only {}", possible.join(" and ")));
        } else if size.parse::<i64>().is_ok_and(|size| !(0..=128).contains(&size)) {
            report.error(
                &path,
                format!("{size} is not the length of a prefix"),
                "write for example 24",
            );
        }
    }
}

/// Returns the prefix of the pod subnet of each node.
fn node_prefix(net: IpNet, arguments: &ExtraArgs) -> u8 {
    let (family, default) = match net {
        IpNet::V4(_) => ("ipv4", 24),
        IpNet::V6(_) => ("ipv6", 64),
    };
    let arguments = &arguments.controller_manager;
    let given =
        arguments.get(&format!("{NODE_MASK}-{family}")).or_else(|| arguments.get(NODE_MASK));
    given.and_then(|given| given.parse().ok()).unwrap_or(default)
}

/// Checks the size by `ValidatePodSubnetNodeMask` of kubeadm: at most 16 bits for the number of
/// nodes.
fn pod_size(net: IpNet, node_prefix: u8, nodes: usize, report: &mut Report) {
    let needed = nodes.next_power_of_two().trailing_zeros();
    let hint = || {
        let least = node_prefix.saturating_sub(16);
        let most = u32::from(node_prefix).saturating_sub(needed);
        format!("each node uses a /{node_prefix} of it: choose a prefix from /{least} to /{most}")
    };
    let Some(bits) = node_prefix.checked_sub(net.prefix_len()) else {
        report.error(POD, format!("{net} is too small for the pods of one node"), hint());
        return;
    };
    if bits > 16 {
        report.error(POD, format!("{net} is too large for pods"), hint());
    } else if needed > u32::from(bits) {
        report.error(POD, format!("{net} is too small for the pods of {nodes} nodes"), hint());
    }
}

/// Checks the size with the prefix that kubeadm assumes: `getClusterNodeMask` reads only the flags
/// with a family in their names.
fn size_for_kubeadm(net: IpNet, node_prefix: u8, arguments: &ExtraArgs, report: &mut Report) {
    let (family, assumed) = if net.addr().is_ipv4() { ("ipv4", 24) } else { ("ipv6", 64) };
    let fits = |prefix: u8| prefix.checked_sub(net.prefix_len()).is_some_and(|bits| bits <= 16);
    let flag = format!("{NODE_MASK}-{family}");
    if arguments.controller_manager.get(&flag).is_none() && fits(node_prefix) && !fits(assumed) {
        let path = format!("spec.kubeadm.extraArgs.controllerManager.{NODE_MASK}");
        let message =
            format!("kubeadm ignores {NODE_MASK}, and rejects {net} for nodes with a /{assumed}");
        report.error(&path, message, format!("rename the flag to {flag}"));
    }
}

/// Warns if a node has fewer addresses than it may have pods.
fn pods_of_node(
    net: IpNet,
    node_prefix: u8,
    (pods, path): (Option<&str>, &str),
    report: &mut Report,
) {
    let pods = pods.and_then(|pods| pods.parse().ok()).unwrap_or(110);
    let bits = net.max_prefix_len().saturating_sub(node_prefix).min(32);
    // Network, gateway and broadcast take one each.
    let addresses = (1_u64 << bits).saturating_sub(3);
    if pods > addresses {
        let message = format!(
            "each node has a /{node_prefix} with {addresses} addresses for pods, but maxPods is {pods}"
        );
        let hint = format!("lower maxPods, or {NODE_MASK} of the controller manager");
        report.warn(path, message, hint);
    }
}

/// Checks that no node and no endpoint is in the subnet.
fn apart(
    path: &str,
    net: IpNet,
    nodes: &[(NodeSpec, String)],
    endpoint: Option<IpAddr>,
    report: &mut Report,
) {
    let what = if path == POD { "pod" } else { "service" };
    let inside = nodes.iter().find_map(|(node, node_path)| {
        Some((node, node_path, node.addresses().find(|address| net.contains(address))?))
    });
    if let Some((node, node_path, address)) = inside {
        let name = &node.name;
        let message = format!("{name}'s address {address} is inside the {what} subnet {net}");
        let hint = format!("choose a {path} that contains no machine, or another address");
        report.error(&format!("{node_path}.address"), message, hint);
    }
    let of_a_node = |ip: IpAddr| nodes.iter().any(|(node, _)| node.address == ip);
    if let Some(ip) = endpoint.filter(|ip| net.contains(ip) && !of_a_node(*ip)) {
        let message = format!("the endpoint {ip} is inside the {what} subnet {net}");
        report.error("spec.endpoint.host", message, format!("choose another {path}"));
    }
}

/// Checks that the first subnet and the nodes' first addresses are of one family.
fn first_family(path: &str, net: IpNet, nodes: &[(NodeSpec, String)], report: &mut Report) {
    let other = nodes.iter().find(|(node, _)| node.address.is_ipv4() != net.addr().is_ipv4());
    let Some((node, _)) = other else { return };
    let what = if path == POD { "pod" } else { "service" };
    let family = |ip: IpAddr| if ip.is_ipv4() { "IPv4" } else { "IPv6" };
    let (of_net, of_node, name) = (family(net.addr()), family(node.address), &node.name);
    let message =
        format!("the {what} subnet {net} is {of_net}, but {name} has an {of_node} address");
    report.error(
        path,
        message,
        format!("use an {of_node} network, or {of_net} addresses for the nodes"),
    );
}

/// Checks that pods, Services and nodes all have addresses of a second family, or none.
fn second_family(
    pod: &Subnets,
    service: &Subnets,
    nodes: &[(NodeSpec, String)],
    report: &mut Report,
) {
    let is_dual = pod.second.is_some();
    if service.second.is_some() != is_dual {
        let message = format!("pods have addresses in {pod}, but Services in {service}");
        let hint = "for dual-stack write two subnets for both, such as 10.96.0.0/16,fd00:96::/112, or one for both";
        report.error(SERVICE, message, hint);
    }
    let differs = |node: &NodeSpec| node.has_kubelet() && node.second_address.is_some() != is_dual;
    let Some((node, path)) = nodes.iter().find(|(node, _)| differs(node)) else { return };
    let (name, path) = (&node.name, format!("{path}.address"));
    if is_dual {
        let message = format!("{name} has one address, but pods have addresses of two families");
        report.error(&path, message, "write both addresses, such as \"10.0.0.11,fd00::11\"");
    } else {
        let message = format!("{name} has addresses of two families, but pods only in {pod}");
        let hint = "write one address, or add a second subnet to podSubnet and serviceSubnet";
        report.error(&path, message, hint);
    }
}

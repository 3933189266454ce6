//! Compares the addresses that MetalLB gives to Services with those of the cluster.
//!
//! All results are warnings: a pool may contain an address of the cluster that no Service has got.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::IpNet;
use quorate_proto::goal::{Addon, AddonSource};
use serde_json::Value;

use super::addons::PATH;
use crate::spec::model::cluster::ClusterSpec;
use crate::spec::parser::file;
use crate::spec::parser::report::Report;

/// The annotations with which a Service requests its addresses.
const REQUESTS: [&str; 2] = ["metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs"];
const FREE: &str = "write free addresses in the nodes' network";

type Range = RangeInclusive<IpAddr>;

pub(in crate::spec) fn check(file: &file::Spec, spec: &ClusterSpec, report: &mut Report) {
    let mut ranges = Vec::new();
    for (at, entry) in file.addons.iter().enumerate() {
        let path = format!("{PATH}[{at}].manifests");
        let addon = spec.addons.goals().find(|addon| entry.name.as_ref() == Some(&addon.name));
        for pool in addon.map(pools).unwrap_or_default() {
            let is_automatic = pool.pointer("/spec/autoAssign") != Some(&Value::Bool(false));
            let addresses = pool.pointer("/spec/addresses").and_then(Value::as_array);
            for text in addresses.into_iter().flatten().filter_map(Value::as_str) {
                let Some(range) = range(text) else {
                    let message = format!("MetalLB rejects {text:?} in an IPAddressPool");
                    report.warn(&path, message, "write FIRST-LAST in full, or ADDRESS/32");
                    continue;
                };
                if let Some(fault) = fault(&range, is_automatic, spec) {
                    report.warn(&path, format!("the address pool {text} {fault}"), FREE);
                }
                ranges.push(range);
            }
        }
    }
    // Without a pool in the manifests, another tool creates them.
    for (at, entry) in file.addons.iter().enumerate().filter(|_| !ranges.is_empty()) {
        let requested = entry.values.values().flat_map(requests);
        for address in requested.filter(|ip| !ranges.iter().any(|range| range.contains(ip))) {
            let message = format!("a Service requests {address}, which is in no address pool");
            let hint = "write an address of an IPAddressPool into loadBalancerIPs";
            report.warn(&format!("{PATH}[{at}].values"), message, hint);
        }
    }
}

fn pools(addon: &Addon) -> Vec<Value> {
    let AddonSource::Manifests(objects) = &addon.source else { return Vec::new() };
    let pools = objects.iter().filter(|object| {
        object.id.kind == "IPAddressPool" && object.id.api_version.starts_with("metallb.io/")
    });
    pools.filter_map(|pool| serde_json::from_str(pool.content.as_ref()?).ok()).collect()
}

/// Reads `FIRST-LAST` or a subnet, the only forms that MetalLB accepts.
fn range(text: &str) -> Option<Range> {
    let Some((first, last)) = text.split_once('-') else {
        return text.parse::<IpNet>().ok().map(|subnet| subnet.network()..=subnet.broadcast());
    };
    let first: IpAddr = first.trim().parse().ok()?;
    let last: IpAddr = last.trim().parse().ok()?;
    (first <= last && first.is_ipv4() == last.is_ipv4()).then_some(first..=last)
}

fn fault(range: &Range, is_automatic: bool, spec: &ClusterSpec) -> Option<String> {
    let virtual_ip = spec.virtual_ip().map(|virtual_ip| virtual_ip.address);
    // Without a load balancer of quorate, a Service may request the endpoint's address on purpose.
    let is_reserved = !is_automatic && spec.load_balancer.is_none();
    let endpoint = virtual_ip.or_else(|| spec.endpoint.host.parse().ok()).filter(|_| !is_reserved);
    if let Some(address) = endpoint.filter(|address| range.contains(address)) {
        return Some(format!("contains the endpoint {address}, which a Service may then take"));
    }
    if let Some(node) =
        spec.nodes.iter().find(|node| node.addresses().any(|ip| range.contains(&ip)))
    {
        return Some(format!("contains the address of {}", node.name));
    }
    let is_example = |address: &IpAddr| matches!(address, IpAddr::V4(ip) if ip.is_documentation());
    (is_example(range.start()) && !spec.nodes.iter().any(|node| is_example(&node.address)))
        .then(|| "is reserved for examples, and no node is in that network".to_owned())
}

/// Returns the addresses in such annotations among the values of a chart.
fn requests(values: &Value) -> Vec<IpAddr> {
    let own = REQUESTS.iter().filter_map(|annotation| values.get(annotation)?.as_str());
    let own = own.flat_map(|list| list.split(',')).filter_map(|ip| ip.trim().parse().ok());
    let inner = values.as_object().into_iter().flat_map(|fields| fields.values());
    own.chain(inner.flat_map(requests)).collect()
}

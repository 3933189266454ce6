//! Compares the manifest of a network plugin with the settings of the cluster.

use ipnet::IpNet;
use quorate_proto::goal::Subnets;
use serde_json::Value;

use super::kubeadm::{EXTRA_ARGS, Kubeadm};
use crate::spec::model::reference::boolean;
use crate::spec::parser::report::Report;

/// Variables of Calico and Weave Net, and keys in the ConfigMap of Cilium, with the subnet of pods.
const POOLS: [&str; 5] = [
    "CALICO_IPV4POOL_CIDR",
    "CALICO_IPV6POOL_CIDR",
    "IPALLOC_RANGE",
    "cluster-pool-ipv4-cidr",
    "cluster-pool-ipv6-cidr",
];

/// Reports at `path` what the objects of a manifest need, and the cluster does not have.
pub(in crate::spec) fn check(
    documents: &[Value],
    pods: Option<Subnets>,
    kubeadm: &Kubeadm,
    path: &str,
    report: &mut Report,
) {
    let of_list = |it| Value::get(it, "items").and_then(Value::as_array);
    let objects = documents.iter().flat_map(|it| of_list(it).into_iter().flatten().chain([it]));
    let objects = Vec::from_iter(objects);
    let subnets = Vec::from_iter(pods.iter().flat_map(Subnets::iter));
    for object in &objects {
        if let Some(text) = object.pointer("/data/net-conf.json").and_then(Value::as_str) {
            flannel(&serde_json::from_str(text).unwrap_or_default(), &subnets, path, report);
            needs_node_subnets("flannel", kubeadm, report);
        }
        for pool in pools(object) {
            let same_family =
                subnets.iter().find(|it| it.addr().is_ipv4() == pool.addr().is_ipv4());
            if let Some(subnet) = same_family.filter(|subnet| !subnet.contains(&pool)) {
                let message = format!(
                    "the manifest gives pods addresses in {pool}, but podSubnet is {subnet}"
                );
                let hint = "write the same subnet in both: kube-proxy, firewalls and the proxy \
                            recognise pods by podSubnet";
                report.warn(path, message, hint);
            }
        }
    }
    let is_map = |it: &&Value| it["kind"] == "ConfigMap" && name(it) == "kube-proxy";
    let is_missing = kubeadm.kube_proxy == Some(false) && !objects.iter().any(is_map);
    let mounts = |object: &&&Value| {
        let mut maps = items(object, "/spec/template/spec/volumes").map(|it| &it["configMap"]);
        maps.any(|map| map["name"] == "kube-proxy" && map["optional"] != true)
    };
    if let Some(object) = objects.iter().find(mounts).filter(|_| is_missing) {
        let message = format!(
            "{} mounts the ConfigMap kube-proxy, which a new cluster without kube-proxy does not have",
            name(object)
        );
        report.warn(
            path,
            message,
            "add that ConfigMap to the manifest, or remove kubeProxy: false",
        );
    }
}

/// Reports a controller manager that gives Nodes no podCIDR, without which the plugin fails.
pub(in crate::spec) fn needs_node_subnets(plugin: &str, kubeadm: &Kubeadm, report: &mut Report) {
    const FLAG: &str = "allocate-node-cidrs";
    if kubeadm.extra_args.controller_manager.get(FLAG).and_then(boolean) == Some(false) {
        let path = format!("{EXTRA_ARGS}.controllerManager.{FLAG}");
        let hint = "remove the flag, or use a plugin that assigns addresses itself";
        let message = format!("{plugin} needs the podCIDR that this flag gives to each Node");
        report.error(&path, message, hint);
    }
}

/// flannel exits on a node whose podCIDR is outside of its network.
fn flannel(configuration: &Value, subnets: &[IpNet], path: &str, report: &mut Report) {
    for subnet in subnets {
        let field = if subnet.addr().is_ipv4() { "Network" } else { "IPv6Network" };
        let network = configuration.get(field).and_then(|it| it.as_str()?.parse::<IpNet>().ok());
        let Some(network) = network.filter(|network| !network.contains(subnet)) else { continue };
        let message =
            format!("{field} of flannel is {network}, which does not contain podSubnet {subnet}");
        let hint = format!("write {subnet} into net-conf.json of the manifest, or plugin: flannel");
        // The first nodes get their subnets from the start of podSubnet, and work.
        if network.contains(&subnet.addr()) {
            report.warn(path, message, hint);
        } else {
            report.error(path, message, hint);
        }
    }
}

/// Returns the subnets from which a plugin with its own IPAM gives addresses to pods.
fn pools(object: &Value) -> Vec<IpNet> {
    let variables =
        items(object, "/spec/template/spec/containers").flat_map(|it| items(it, "/env"));
    let variables = variables.filter(|it| POOLS.iter().any(|name| it["name"] == *name));
    let data = object.get("data").filter(|data| data["ipam"] == "cluster-pool");
    let of_calico = items(object, "/spec/calicoNetwork/ipPools")
        .chain(object.get("spec").filter(|_| object["kind"] == "IPPool"));
    let all = variables
        .filter_map(|it| it.get("value"))
        .chain(POOLS.iter().filter_map(|key| data?.get(key)))
        .chain(of_calico.filter_map(|pool| pool.get("cidr")));
    let words = all.filter_map(Value::as_str).flat_map(|text| text.split([' ', ',']));
    words.filter_map(|word| word.parse().ok()).collect()
}

fn items<'a>(object: &'a Value, pointer: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    object.pointer(pointer).and_then(Value::as_array).into_iter().flatten()
}

fn name(object: &Value) -> &str {
    object.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default()
}

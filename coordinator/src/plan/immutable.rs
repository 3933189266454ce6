//! Compares cluster.yaml with the settings of a running cluster, for fields that `apply` does not
//! change: they are fixed, or need another procedure.

use std::fmt;

use quorate_proto::goal::{Subnets, encryption_keys, node_ip};
use quorate_proto::{Diagnose, Diagnostic, Facts, NodeName};

use crate::plan::confined::ADDRESS;
use crate::plan::machines::{runs_api_server, runs_external_etcd, uses_own_etcd};
use crate::plan::moves::COMMAND as MOVE;
use crate::plan::{Blocked, Observed};
use crate::spec::class::{Class, Field, class_of};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// The version of Kubernetes, which `quorate upgrade` changes.
pub(crate) const VERSION: &str = "spec.kubernetes.version";
const ETCD_VERSION: &str = "spec.etcd.external.version";
/// The fields that `quorate upgrade` changes.
pub(crate) const VERSIONS: [&str; 2] = [VERSION, ETCD_VERSION];
/// The field that `quorate endpoint change` changes.
pub(crate) const ENDPOINT: &str = "spec.endpoint";
const VIRTUAL_IP: &str = "spec.loadBalancer.virtualIP.address";
/// The fields that `quorate cluster move` changes.
pub(crate) const ADDRESSES: [&str; 3] = [ADDRESS, ENDPOINT, VIRTUAL_IP];
/// The argument that replaces the encryption of Secrets by quorate.
const ENCRYPTION_FILE: &str = "spec.kubeadm.extraArgs.apiServer.encryption-provider-config";
/// The reason of an edit that was made on workers, and not in cluster.yaml.
const OF_WORKERS: &str = "the control planes agree with cluster.yaml";

/// A field whose value in cluster.yaml differs from the one in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Edit {
    /// The path in cluster.yaml.
    pub field: &'static str,
    pub in_force: String,
    /// The nodes that use it.
    pub nodes: Vec<NodeName>,
    pub specified: String,
    pub class: Class,
    /// The reason why `apply` does not change it.
    pub why: &'static str,
}

impl fmt::Display for Edit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.diagnostic().fmt(f)
    }
}

impl Diagnose for Edit {
    fn diagnostic(&self) -> Diagnostic {
        let Self { field, in_force, nodes, specified, class, why } = self;
        let back = format!("set it back to {in_force}");
        let (why, hint) = match class {
            _ if *why == OF_WORKERS => {
                (OF_WORKERS.to_owned(), by_hand(field).unwrap_or_default().to_owned())
            }
            _ if *field == ENCRYPTION_FILE && encryption_keys(in_force).is_some() => (
                "Secrets are encrypted with quorate's key, and would be unreadable without it"
                    .to_owned(),
                format!(
                    "remove the argument; or copy all providers of {in_force} into your file, and \
                     first write its path into /etc/kubernetes/manifests/kube-apiserver.yaml \
                     yourself, on one control plane at a time"
                ),
            ),
            Class::Fixed => (
                format!("it cannot change once a cluster is initialised ({why})"),
                format!("{back}, or create a new cluster with {specified}"),
            ),
            Class::Procedure => (
                format!("`quorate apply` does not change it on a running cluster ({why})"),
                match command(field) {
                    Some(command) if *field == ENDPOINT => format!(
                        "run `{command}` while the previous endpoint works, and `{MOVE}` if it is gone; if neither has changed a component, you can {back}"
                    ),
                    Some(command) => {
                        format!("run `{command}` or, if it has changed no component, {back}")
                    }
                    None if ADDRESSES.contains(field) && specified != "none" => {
                        format!("if the machines have moved, run `{MOVE}`; otherwise {back}")
                    }
                    None => back,
                },
            ),
            Class::Rolling | Class::Free => ((*why).to_owned(), back),
        };
        let names = Vec::from_iter(nodes.iter().map(NodeName::as_str)).join(", ");
        let message =
            format!("{field} is {in_force} on {names}, but {specified} in cluster.yaml: {why}");
        nodes.iter().fold(Diagnostic::new("edited", message), Diagnostic::on).hint(hint)
    }
}

/// Returns how workers get the value that the rest of the cluster has.
fn by_hand(field: &str) -> Option<&'static str> {
    match field {
        ENDPOINT => Some(
            "run `quorate endpoint change` if that was interrupted, and otherwise `quorate cluster move`",
        ),
        "spec.containerd.systemdCgroup" => Some(
            "another driver stops all pods: drain the node, set it for both the kubelet and \
             containerd, and reboot",
        ),
        "spec.network.dnsDomain" => {
            Some("correct /var/lib/kubelet/config.yaml there, and restart the kubelet")
        }
        _ => None,
    }
}

/// Marks the edits of workers alone. Their value in cluster.yaml would break all other nodes.
fn blame_workers(edits: &mut [Edit], spec: &ClusterSpec, observed: &Observed) {
    let planes = Vec::from_iter(spec.with_role(Role::ControlPlane).map(|node| &node.name));
    let mut used =
        planes.iter().filter_map(|node| Some(&observed.facts(node)?.kubernetes.in_force));
    if !used.any(|used| used.endpoint.is_some() && used.kubelet_node.is_some()) {
        return;
    }
    let of_planes =
        edits.iter().filter(|edit| edit.nodes.iter().any(|node| planes.contains(&node)));
    let of_planes = Vec::from_iter(of_planes.map(|edit| edit.field));
    for edit in edits {
        if by_hand(edit.field).is_some() && !of_planes.contains(&edit.field) {
            edit.why = OF_WORKERS;
        }
    }
}

/// Returns the command that changes a field.
fn command(field: &str) -> Option<&'static str> {
    if VERSIONS.contains(&field) {
        Some("quorate upgrade")
    } else {
        (field == ENDPOINT).then_some("quorate endpoint change")
    }
}

/// Rejects a specification whose fixed fields differ from the running cluster, except those that
/// the procedure changes.
///
/// Returns each field with both values.
pub(crate) fn check(
    spec: &ClusterSpec,
    observed: &Observed,
    may_change: &[&str],
) -> Result<(), Blocked> {
    let mut edits: Vec<Edit> = Vec::new();
    // A single node may have lost the line in /etc/hosts.
    let is_node_local = observed.all_facts().any(|facts| facts.kubernetes.in_force.node_local);
    for node in &spec.nodes {
        let Some(facts) = observed.facts(&node.name) else { continue };
        // A machine that joined under another name: its kubelet still runs as that node.
        if let Some(other) = &facts.kubernetes.in_force.kubelet_node
            && other != node.name.as_str()
        {
            return Err(Blocked::JoinedAsAnother { node: node.name.clone(), other: other.clone() });
        }
        let mut differences = differences(spec, node, facts, is_node_local);
        differences.retain(|(field, ..)| !may_change.contains(field));
        for (field, in_force, specified) in differences {
            let same = |edit: &&mut Edit| edit.field == field && edit.in_force == in_force;
            if let Some(edit) = edits.iter_mut().find(same) {
                edit.nodes.push(node.name.clone());
            } else if let Some(Field { class, why, .. }) = class_of(field) {
                let (nodes, class) = (vec![node.name.clone()], *class);
                edits.push(Edit { field, in_force, nodes, specified, class, why });
            }
        }
    }
    blame_workers(&mut edits, spec, observed);
    if edits.is_empty() { Ok(()) } else { Err(Blocked::Edited(edits)) }
}

/// Returns the fields that differ on this node: path, value in use, specified value.
fn differences(
    spec: &ClusterSpec,
    node: &NodeSpec,
    facts: &Facts,
    is_node_local: bool,
) -> Vec<(&'static str, String, String)> {
    let (found, network) = (facts.kubernetes.in_force.clone(), &spec.network);
    let version = found.version.map(|version| version.to_string());
    let address = node_ip(node.address, node.second_address);
    let specified_role = node.main_role().as_str().to_owned();
    let wanted_etcd = spec.external_etcd.as_ref();
    let wanted_topology = if spec.is_stacked() { "stacked" } else { "external" };
    let wanted_topology = wanted_topology.to_owned();
    // A kubelet that has not joined runs no pods.
    let driver = found.cgroup_driver.filter(|_| found.kubelet_node.is_some());
    let arguments = &spec.kubeadm.extra_args.api_server;
    let argument = |name: &str| arguments.get(name).map(str::to_owned);
    let given_file = argument("encryption-provider-config");
    let own_keys = found.encryption.as_deref().and_then(encryption_keys);
    // One file of the user may replace another, because the user manages the keys in both.
    let lost_file = found.encryption.filter(|_| own_keys.is_some() == given_file.is_some());
    let found_key = own_keys.filter(|_| spec.encryption.is_none() && given_file.is_none());
    let found_key = found_key.and_then(|keys| keys.into_iter().max());
    let found_key = found_key.map(|key| format!("{{key: {key}}}"));
    let prefix = |found: Option<String>| found.unwrap_or_else(|| "/registry".to_owned());
    // Only an API server has a prefix.
    let found_prefix = found.etcd_servers.as_ref().map(|_| prefix(found.etcd_prefix));
    // A changed domain is reported as such.
    let domain = found.dns_domain.as_ref().unwrap_or(&network.dns_domain);
    let default_issuer = format!("https://kubernetes.default.svc.{domain}");
    let mut issuers: Vec<&str> = arguments.values("service-account-issuer").collect();
    if issuers.is_empty() {
        issuers.push(&default_issuer);
    }
    // An API server signs with its first issuer, and accepts the tokens of all.
    let signing = found.token_issuer.as_deref().and_then(|found| found.split(' ').next());
    let lost_issuer = signing.filter(|signing| !issuers.contains(signing)).map(str::to_owned);
    // Its API servers would still be used, although nothing updates their list any more.
    let is_former_balancer = found.balances
        && !node.roles.contains(&Role::LoadBalancer)
        && !spec.has_own_balancer(node)
        && !is_node_local;
    let roles = if is_former_balancer {
        Some(format!("{specified_role}, load-balancer"))
    } else {
        role(facts).map(str::to_owned)
    };
    let virtual_ip = spec.virtual_ip().filter(|_| node.roles.contains(&Role::LoadBalancer));
    let virtual_ip = virtual_ip.map_or_else(|| "none".to_owned(), |ip| ip.address.to_string());
    // Without a common member, these may be the endpoints of another, empty etcd.
    let endpoints = spec
        .custom
        .kubeadm
        .unmanaged_etcd
        .as_ref()
        .map(|etcd| etcd.endpoints.as_slice())
        .unwrap_or_default();
    let is_other = |servers: &String| {
        !uses_own_etcd(servers)
            && !servers.split(',').any(|url| endpoints.iter().any(|it| it == url))
    };
    let other_etcd =
        found.etcd_servers.clone().filter(|servers| !endpoints.is_empty() && is_other(servers));
    let values = [
        ("spec.etcd.external.endpoints", other_etcd, endpoints.join(",")),
        ("metadata.name", found.name, spec.name.clone()),
        (VERSION, version, spec.version.to_string()),
        (
            ETCD_VERSION,
            found.etcd_version.filter(|_| wanted_etcd.is_some()).map(|version| version.to_string()),
            wanted_etcd.map(|release| release.version.to_string()).unwrap_or_default(),
        ),
        (
            "spec.loadBalancer.nodeLocal",
            found.endpoint.as_ref().map(|_| is_node_local.to_string()),
            spec.node_local().is_some().to_string(),
        ),
        (ENDPOINT, found.endpoint, spec.endpoint.to_string()),
        ("spec.apiPort", found.api_port, spec.api_port.to_string()),
        (
            "spec.network.podSubnet",
            subnets(found.pod_subnet),
            spec.pod_subnet().map_or_else(|| "none".to_owned(), ToString::to_string),
        ),
        (
            "spec.network.serviceSubnet",
            subnets(found.service_subnet),
            network.service_subnet.to_string(),
        ),
        ("spec.network.dnsDomain", found.dns_domain, network.dns_domain.clone()),
        ("spec.etcd", found.etcd_servers.as_deref().map(topology), wanted_topology),
        (
            "spec.kubeadm.extraArgs.apiServer.etcd-prefix",
            found_prefix,
            prefix(argument("etcd-prefix")),
        ),
        ("spec.kubeadm.extraArgs.apiServer.service-account-issuer", lost_issuer, issuers.join(" ")),
        ("spec.encryption", found_key, "none".to_owned()),
        (ENCRYPTION_FILE, lost_file, given_file.unwrap_or_else(|| "not set".to_owned())),
        (VIRTUAL_IP, found.virtual_ip, virtual_ip),
        (
            "spec.containerd.systemdCgroup",
            driver.map(|driver| (driver == "systemd").to_string()),
            spec.containerd.systemd_cgroup.to_string(),
        ),
        (ADDRESS, found.node_ip, address),
        ("spec.nodes[].roles", roles, specified_role),
    ];
    let known = values.into_iter();
    let known = known.filter_map(|(field, found, wanted)| Some((field, found?, wanted)));
    known.filter(|(_, found, wanted)| found != wanted).collect()
}

/// Returns subnets as quorate writes them: IPv6 has several forms.
fn subnets(found: Option<String>) -> Option<String> {
    found.map(|text| text.parse::<Subnets>().map_or(text, |subnets| subnets.to_string()))
}

/// Returns where etcd runs.
fn topology(servers: &str) -> String {
    if uses_own_etcd(servers) { "stacked" } else { "external" }.to_owned()
}

/// Returns the role of a node if its files determine it.
fn role(facts: &Facts) -> Option<&'static str> {
    let held = &facts.kubernetes;
    if runs_external_etcd(facts) {
        return Some("etcd");
    }
    if held.etcd_data || runs_api_server(facts) {
        return Some("control-plane");
    }
    // A joining control plane gets the key of the authority before its kubelet gets an identity.
    (held.kubelet_conf && held.ca.is_some() && !held.ca_key).then_some("worker")
}

#[cfg(test)]
mod tests;

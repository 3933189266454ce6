//! Reasons why a machine cannot be a node as it is, each with its remedy.

use std::collections::BTreeMap;
use std::net::IpAddr;

use quorate_proto::goal::Inspection;

use super::leftovers::{is_of_kubernetes, saved_rules};
use super::{cgroups, cni_files, kubelet_flags};
use crate::host::{Command, Host, Result};
use crate::kubeadm::{CA, MANIFESTS, manifest};
use crate::node::facts::mounts;
use crate::node::layout::{OtherProgram, other_programs};

/// kubeadm selects it on nodes that run systemd-resolved.
const OF_RESOLVED: &str = "/run/systemd/resolve/resolv.conf";
const RESOLV_CONF: &str = "/etc/resolv.conf";

/// Returns what would fail the join of a new node, or its first pods.
pub(super) async fn of_new(host: &dyn Host, goal: &Inspection) -> Result<Vec<String>> {
    let mut found = network(host, goal).await?;
    found.extend(name_servers(host, goal).await?);
    let folders = mounts::restricted(host).await?;
    found.extend(folders.iter().filter(|it| it.is_of_kubelet()).map(ToString::to_string));
    found.extend(cgroups::obstacle(host, goal).await?);
    found.extend(other_units(host).await?);
    found.extend(other_kubernetes(host).await?);
    found.extend(rejected_forwarding(host).await?);
    found.extend(flags(host, goal, drop_ins(host, "kubelet").await?).await?);
    if host.text(CA).await?.is_some_and(|pem| pem.matches("BEGIN CERTIFICATE").count() > 1) {
        found.push(format!(
            "{CA} has several certificates, and the controller manager accepts one: keep only that \
             of ca.key"
        ));
    }
    Ok(found)
}

/// Returns what makes a node run with other settings than those of quorate.
pub(super) async fn of_joined(host: &dyn Host, goal: &Inspection) -> Result<Vec<String>> {
    let mut files = drop_ins(host, "kubelet").await?;
    files.extend(kubelet_flags::DEFAULTS.map(str::to_owned));
    let mut found = flags(host, goal, files).await?;
    found.extend(repeated_pods(host).await?);
    if let Some(plugin @ ("flannel" | "cilium" | "calico")) = goal.plugin.as_deref()
        && let Some(first) = cni_files(host).await?.first()
        // The plugin may be writing its own file.
        && !first.contains(plugin)
    {
        let text = host.text(first).await?.unwrap_or_default();
        // Multus calls the plugin of the next file.
        if !text.contains(plugin) && !text.contains("multus") {
            found.push(format!(
                "containerd connects pods by {first}, and not to {plugin}: run `mv {first} /root`"
            ));
        }
    }
    Ok(found)
}

async fn network(host: &dyn Host, goal: &Inspection) -> Result<Vec<String>> {
    let own = host.machine().await?.addresses;
    let foreign = goal.addresses.iter().filter(|address| !own.contains(address));
    let own = Vec::from_iter(own.iter().map(IpAddr::to_string)).join(", ");
    let reason = |address| {
        format!("no interface has the address {address}: write one of {own} into cluster.yaml")
    };
    let mut found: Vec<String> = foreign.map(reason).collect();
    let service = goal.service.to_string();
    if host.run(&Command::new("ip", &["route", "get", &service])).await?.status != 0 {
        found.push(format!(
            "there is no route to Services such as {service}, and the kernel needs one before \
             kube-proxy redirects them: add a default route, which need not lead anywhere: `ip \
             route add default dev INTERFACE`"
        ));
    }
    Ok(found)
}

/// CoreDNS forwards to these servers. It exits without one, and if it reaches itself.
async fn name_servers(host: &dyn Host, goal: &Inspection) -> Result<Option<String>> {
    let Some(mut path) = goal.resolv_conf.as_deref() else { return Ok(None) };
    if path == RESOLV_CONF && host.read(OF_RESOLVED).await?.is_some() {
        path = OF_RESOLVED;
    }
    let text = host.text(path).await?.unwrap_or_default();
    let servers = text.lines().filter_map(|line| line.strip_prefix("nameserver"));
    let servers: Vec<&str> = servers.filter_map(|rest| rest.split_whitespace().next()).collect();
    let is_local = |server: &&&str| server.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let fact = match servers.iter().find(is_local) {
        Some(local) => format!("has the name server {local}, at which CoreDNS would ask itself"),
        None if servers.is_empty() => "has no name server, which CoreDNS needs".to_owned(),
        None => return Ok(None),
    };
    Ok(Some(format!(
        "{path} {fact}: write the address of another machine there, or name another file in \
         spec.kubeadm.kubeletConfiguration.resolvConf"
    )))
}

/// Returns the paths of the administrator's drop-ins for a service.
async fn drop_ins(host: &dyn Host, service: &str) -> Result<Vec<String>> {
    let folder = format!("/etc/systemd/system/{service}.service.d");
    let names = host.list(&folder).await?.into_iter().filter(|name| name.ends_with(".conf"));
    Ok(names.map(|name| format!("{folder}/{name}")).collect())
}

async fn other_units(host: &dyn Host) -> Result<Vec<String>> {
    let reason = |OtherProgram { service, unit, started }| {
        format!(
            "{unit} starts {started} instead of the program of the package: run `systemctl \
             disable --now {service} && mv {unit} /root`"
        )
    };
    let mut others = other_programs(host).await?;
    // The package replaces a unit in its own directory.
    others.retain(|other| !other.unit.trim_start_matches("/usr").starts_with("/lib/"));
    Ok(others.into_iter().map(reason).collect())
}

/// The files of k3s and others are elsewhere, and their network would be taken for leftovers.
async fn other_kubernetes(host: &dyn Host) -> Result<Vec<String>> {
    const SERVICES: [&str; 5] = ["k0scontroller", "k0sworker", "k3s", "rke2", "snap.microk8s"];
    let mut units = host.list("/etc/systemd/system/multi-user.target.wants").await?;
    units.retain(|unit| SERVICES.iter().any(|start| unit.starts_with(start)));
    let reason =
        |unit| format!("{unit} runs another Kubernetes: uninstall it, or use another machine");
    Ok(units.first().map(reason).into_iter().collect())
}

/// Some images of clouds have this rule. Network plugins add theirs after it.
async fn rejected_forwarding(host: &dyn Host) -> Result<Option<String>> {
    let rules = saved_rules(host, "iptables").await?;
    let mut forwarding = rules.lines().filter_map(|line| line.strip_prefix("-A FORWARD "));
    let first = forwarding.find(|rule| !is_of_kubernetes(rule));
    let blocks = |rule: &&str| rule.starts_with("-j REJECT") || rule.starts_with("-j DROP");
    Ok(first.filter(blocks).map(|rule| {
        format!(
            "iptables blocks all packets of pods: run `iptables -D FORWARD {rule}`, and remove the \
             rule from its file, such as /etc/iptables/rules.v4"
        )
    }))
}

async fn flags(host: &dyn Host, goal: &Inspection, files: Vec<String>) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for path in files {
        let text = host.text(&path).await.ok().flatten().unwrap_or_default();
        found.extend(kubelet_flags::conflicting(&text, goal).into_iter().map(|flag| {
            format!(
                "{path} gives the kubelet {flag}, which contradicts cluster.yaml or its version of \
                 Kubernetes: remove the flag"
            )
        }));
    }
    Ok(found)
}

/// The kubelet reads every file whose name does not begin with a dot, and runs one of two pods with
/// the same name. If it sees one of the files disappear, it stops that pod.
async fn repeated_pods(host: &dyn Host) -> Result<Vec<String>> {
    let of_kubeadm = manifest::COMPONENTS.map(|name| (name.to_owned(), manifest::path(name)));
    let mut files = BTreeMap::from(of_kubeadm);
    let mut found = Vec::new();
    for name in host.list(MANIFESTS).await?.iter().filter(|name| !name.starts_with('.')) {
        let path = format!("{MANIFESTS}/{name}");
        if files.values().any(|known| *known == path) {
            continue;
        }
        // The kubelet skips folders.
        let Ok(Some(content)) = host.read(&path).await else { continue };
        let pod = manifest::name(&manifest::yaml(&content)).to_owned();
        if let Some(first) = files.get(&pod) {
            found.push(format!(
                "{path} defines the pod {pod} of {first}, and the kubelet may run either: run \
                 `systemctl stop kubelet && mv {path} /root; systemctl start kubelet`"
            ));
        } else if !pod.is_empty() {
            files.insert(pod, path);
        }
    }
    Ok(found)
}

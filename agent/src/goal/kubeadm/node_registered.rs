//! Goal: a node that has joined has its Node object, and a pod network that belongs to it.
//!
//! A kubelet registers only when it starts. After a restore or a deletion the new Node lacks the
//! annotations of the network plugin, and may get another subnet than the bridge of its pods has.

use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::{Api, ResourceExt as _};
use quorate_proto::goal::KubeNode;
use quorate_proto::{ActivityKind, Drift, Finding, NodeName};
use serde_json::Value;

use crate::goal::{Work, wait};
use crate::host::systemd::systemctl;
use crate::host::{ApiServer, Command, Host, HostError, Result};
use crate::kubernetes::watch::Watched;
use crate::kubernetes::{full_name, list, nodes, pods};

/// The controllers may have to elect their leaders first.
const TIMEOUT: Duration = Duration::from_secs(180);
/// flannel's subnet of this node. Other plugins do not give their pods addresses from a bridge.
const LEASE: &str = "/run/flannel/subnet.env";
const BRIDGE: &str = "cni0";
/// Exists from the registration until the network is renewed, which a reboot does too.
const PENDING: &str = "/run/quorate/registered-again";

pub(super) async fn check(host: &dyn Host, KubeNode { node, .. }: &KubeNode) -> Result<Finding> {
    let Some(object) = nodes::own(host, node).await? else {
        return Ok(Finding::from_drifts([unregistered(node)]));
    };
    let is_stale = host.read(PENDING).await?.is_some() || has_stale_bridge(host, &object).await?;
    let drift = Drift::new(
        format!("pod network of {node}"),
        "that of a former Node",
        "renewed; its pods restart",
    );
    Ok(Finding::from_drifts(is_stale.then_some(drift)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let name = &node.node;
    // The load balancer may not have noticed yet that an API server is back.
    let answers = async || nodes::own(host, name).await.map(|_| Finding::Satisfied);
    wait::until(answers, host, work, "the API server answers the kubelet", TIMEOUT).await?;
    if check(host, node).await?.is_satisfied() {
        return Ok(());
    }
    host.write(PENDING, b"", 0o600).await?;
    if nodes::own(host, name).await?.is_none() {
        work.progress.doing(ActivityKind::Own, "restarting the kubelet");
        systemctl(host, "restart", "kubelet").await?;
    }
    let has_flannel = host.read(LEASE).await?.is_some();
    let registered = async || {
        let object = nodes::own(host, name).await?;
        let is_complete = object.is_some_and(|it| !has_flannel || !subnets(&it).is_empty());
        Ok(Finding::from_drifts((!is_complete).then(|| unregistered(name))))
    };
    let watched = vec![Watched::named::<Node>(name.as_str()).at(&ApiServer::OfKubelet)];
    wait::watching(watched, registered, host, work, "the node is registered", TIMEOUT).await?;
    let object = nodes::own(host, name).await?.unwrap_or_default();
    restart_plugin(host, work, name, &object).await?;
    if has_stale_bridge(host, &object).await? {
        replace_bridge(host, work, name, &subnets(&object)).await?;
    } else if !has_flannel {
        Box::pin(renew_addresses(host, work, node)).await?;
    }
    host.remove(PENDING).await
}

fn unregistered(node: &NodeName) -> Drift {
    Drift::new(format!("node {node}"), "not registered", "registered; its pods may restart")
}

fn subnets(node: &Node) -> Vec<IpNet> {
    let subnets = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().flatten());
    subnets.filter_map(|subnet| subnet.parse().ok()).collect()
}

fn is_outside(subnets: &[IpNet], address: &str) -> bool {
    address.parse::<IpAddr>().is_ok_and(|address| !subnets.iter().any(|it| it.contains(&address)))
}

async fn has_stale_bridge(host: &dyn Host, node: &Node) -> Result<bool> {
    let subnets = subnets(node);
    if subnets.is_empty() || host.read(LEASE).await?.is_none() {
        return Ok(false);
    }
    let links = host
        .output_of(&Command::new("ip", &["-json", "address", "show", "type", "bridge"]))
        .await?;
    let links: Vec<Value> = serde_json::from_str(&links).map_err(|error| {
        HostError::Refused(format!("`ip address` has printed no JSON: {error}"))
    })?;
    let bridge = links.iter().filter(|link| link["ifname"] == BRIDGE);
    let addresses = bridge.filter_map(|link| link["addr_info"].as_array()).flatten();
    let mut global =
        addresses.filter(|it| it["scope"] == "global").filter_map(|it| it["local"].as_str());
    Ok(global.any(|address| is_outside(&subnets, address)))
}

pub(in crate::goal) async fn own_pods(host: &dyn Host, name: &NodeName) -> Result<Vec<Pod>> {
    list(Api::all(host.client(&ApiServer::OfKubelet).await?), pods::of_node(name), Some).await
}

/// Restarts the pods of network plugins that have started with the former Node.
async fn restart_plugin(
    host: &dyn Host,
    work: &Work<'_>,
    name: &NodeName,
    node: &Node,
) -> Result<()> {
    for pod in &own_pods(host, name).await? {
        if pods::is_network_plugin(pod) && pod.creation_timestamp() < node.creation_timestamp() {
            restart(host, work, pod).await?;
        }
    }
    Ok(())
}

/// Restarts the pods whose address is outside of the Node's subnets: Cilium drops their endpoints,
/// and Calico has released their addresses together with the former Node.
async fn renew_addresses(host: &dyn Host, work: &Work<'_>, on: &KubeNode) -> Result<()> {
    let (name, cluster) = (&on.node, &on.cluster);
    let allocates = !cluster.custom.without_pod_subnet
        && cluster.extra_args.controller_manager.get("allocate-node-cidrs") != Some("false");
    if !allocates || own_pods(host, name).await?.iter().all(|it| pods::own_addresses(it).is_empty())
    {
        return Ok(());
    }
    let has_subnet = async || {
        let is_complete = nodes::own(host, name).await?.is_some_and(|it| !subnets(&it).is_empty());
        Ok(Finding::from_drifts((!is_complete).then(|| unregistered(name))))
    };
    match wait::until(has_subnet, host, work, "the Node has its subnet", TIMEOUT).await {
        // A patch may have turned the allocation off.
        Err(HostError::WaitTimeout(_)) => return Ok(()),
        waited => waited?,
    }
    let node = nodes::own(host, name).await?.unwrap_or_default();
    let (subnets, registered) = (subnets(&node), node.creation_timestamp());
    let mut stale = own_pods(host, name).await?;
    stale.retain(|pod| {
        let is_foreign = |address: &IpAddr| !subnets.iter().any(|it| it.contains(address));
        pod.creation_timestamp() < registered && pods::own_addresses(pod).iter().any(is_foreign)
    });
    if stale.is_empty() {
        return Ok(());
    }
    // The former process of the plugin would give out the former addresses again.
    let has_restarted = async || {
        let is_late = |pod: &&Pod| {
            let mut containers =
                pod.status.iter().flat_map(|it| it.container_statuses.iter().flatten());
            let is_former = containers.any(|it| {
                it.state.as_ref().and_then(|it| it.running.as_ref()?.started_at.clone())
                    < registered
            });
            pods::is_network_plugin(pod) && (is_former || !pods::is_serving(pod))
        };
        let all = own_pods(host, name).await?;
        let late = all.iter().filter(is_late);
        Ok(Finding::from_drifts(late.map(|it| Drift::new(full_name(it), "not ready", "ready"))))
    };
    wait::until(has_restarted, host, work, "the network plugin has restarted", TIMEOUT).await?;
    for pod in &stale {
        restart(host, work, pod).await?;
    }
    Ok(())
}

/// Ends the sandboxes with an address of the former subnet, which no other node reaches. The kubelet
/// starts the same pods again, on a new bridge.
async fn replace_bridge(
    host: &dyn Host,
    work: &Work<'_>,
    name: &NodeName,
    subnets: &[IpNet],
) -> Result<()> {
    let leased = async || {
        let lease = host.text(LEASE).await?.unwrap_or_default();
        let mut own =
            lease.lines().filter_map(|line| line.split_once("SUBNET=")?.1.split_once('/'));
        let is_former = own.any(|(address, _)| is_outside(subnets, address));
        Ok(Finding::from_drifts(
            is_former.then(|| Drift::new(LEASE, "the former subnet", "the new one")),
        ))
    };
    wait::until(leased, host, work, "flannel has the subnet of the Node", TIMEOUT).await?;
    for pod in &own_pods(host, name).await? {
        if pod.spec.iter().any(|spec| spec.host_network == Some(true)) {
            continue;
        }
        restart(host, work, pod).await?;
    }
    host.output_of(&Command::new("ip", &["link", "delete", BRIDGE])).await.map(drop)
}

/// Ends the sandbox of a pod. Its object stays, so no webhook can keep it from starting again.
pub(in crate::goal) async fn restart(host: &dyn Host, work: &Work<'_>, pod: &Pod) -> Result<()> {
    let ctr = |args: &[&str]| Command::new("ctr", &[&["--namespace=k8s.io"], args].concat());
    work.progress.doing(ActivityKind::Own, format!("restarting pod {}", full_name(pod)));
    let filter = format!(
        r#"labels."io.cri-containerd.kind"==sandbox,labels."io.kubernetes.pod.uid"=="{}""#,
        pod.uid().unwrap_or_default()
    );
    let sandboxes = host.output_of(&ctr(&["containers", "list", "--quiet", &filter])).await?;
    for sandbox in sandboxes.lines() {
        // It fails for one that has ended.
        host.run(&ctr(&["tasks", "kill", "--signal=SIGKILL", sandbox])).await?;
    }
    Ok(())
}

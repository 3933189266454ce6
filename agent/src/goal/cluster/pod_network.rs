//! Goal: packets pass through the VXLAN of flannel. A node whose firewall drops them is Ready, and
//! so are its pods.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use quorate_proto::diagnosis::PortState;
use quorate_proto::goal::PodNetwork;
use quorate_proto::{Drift, Finding};
use serde_json::Value;

use crate::goal::{Work, wait};
use crate::host::{Command, Host, Result};
use crate::kubernetes::{all, list, nodes};

/// flannel adds the routes of a new node within seconds. After a reboot its pod may wait a minute.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Simultaneous connections.
const PROBES: usize = 256;

pub(super) async fn check(host: &dyn Host, goal: &PodNetwork) -> Result<Finding> {
    // The gateway of each route is the first address in the pod subnet of a node.
    let routes = Command::new("ip", &["-json", "route", "show", "dev", "flannel.1"]);
    let routes = host.run(&routes).await?;
    if routes.status != 0 {
        return Ok(Finding::from_drifts([Drift::new("interface flannel.1", "missing", "present")]));
    }
    let routes: Vec<Value> = serde_json::from_str(&routes.stdout).unwrap_or_default();
    let gateways = routes.iter().filter_map(|route| route.get("gateway")?.as_str()?.parse().ok());
    let gateways: Vec<IpAddr> = gateways.collect();
    let port = goal.port;
    let probe = |at: IpAddr| async move { (at, host.port_state(SocketAddr::new(at, port)).await) };
    let states: Vec<_> = stream::iter(gateways).map(probe).buffer_unordered(PROBES).collect().await;
    let lost = states.into_iter().filter(|(_, state)| *state == PortState::Unreachable);
    let silent: BTreeSet<String> = lost.map(|(gateway, _)| gateway.to_string()).collect();
    if silent.is_empty() {
        return Ok(Finding::Satisfied);
    }
    let drift = |node: Node| {
        let found = if nodes::is_ready(&node) {
            "unreachable, as if a firewall dropped the UDP port of flannel"
        } else {
            "unreachable, and the node is not Ready"
        };
        let (name, subnet) = (node.metadata.name?, node.spec?.pod_cidr?);
        let is_lost = silent.contains(subnet.split_once('/')?.0)
            && goal.nodes.iter().any(|node| node.as_str() == name);
        is_lost.then(|| Drift::new(format!("pod network of {name}"), found, "reachable"))
    };
    Ok(Finding::from_drifts(list(all(host).await?, ListParams::default(), drift).await?))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &PodNetwork) -> Result<()> {
    wait::until(|| check(host, goal), host, work, "the pod network reaches all nodes", TIMEOUT)
        .await
}

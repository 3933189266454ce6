//! Goal: the kubelet, its Node and its pods have the node's address and the endpoint of the
//! specification.
//!
//! A kubelet gives pods the address in its Node, and updates that only after it has started them.
//! So the Node changes while the kubelet is stopped.

use std::net::IpAddr;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, NodeAddress, Pod};
use kube::api::Patch;
use kube::{Api, ResourceExt as _};
use quorate_proto::goal::{KubeNode, node_ip};
use quorate_proto::{ActivityKind, Drift, Finding};
use serde_json::json;

use crate::goal::kubeadm::api_server::readiness;
use crate::goal::kubeadm::kubelet_certificate::server_drift;
use crate::goal::kubeadm::node_registered::{own_pods, restart};
use crate::goal::repair::working;
use crate::goal::{Work, wait};
use crate::host::systemd::{ServiceState, systemctl};
use crate::host::{ApiServer, Host, Result};
use crate::kubeadm::kubeconfig::Kubeconfig;
use crate::kubeadm::{KUBELET_CONF, KUBELET_FLAGS, kubelet_flags};
use crate::kubernetes::{by_quorate, nodes, pods};
use crate::node::hosts_file;

const KUBELET: &str = "kubelet";
const KUBE_PROXY: &str = "kube-proxy";
/// A load balancer needs seconds to notice an API server, and a pod has 30 s to end.
const TIMEOUT: Duration = Duration::from_secs(90);

pub(in crate::goal) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let address = previous_address(host, node).await?;
    let address = address.map(|found| {
        Drift::new(format!("--node-ip in {KUBELET_FLAGS}"), found, wanted_address(node))
    });
    let server = previous_server(host, node).await?.and_then(|server| server_drift(node, &server));
    let hosts = has_outdated_hosts(host, node).await?;
    let hosts = hosts.then(|| Drift::new("/etc/hosts of kube-proxy", "a previous copy", "current"));
    // An attempt may have been interrupted after its last change.
    let is_stopped = ServiceState::of(host, KUBELET).await?.is_stopped();
    let stopped = is_stopped.then(|| Drift::new(KUBELET, "stopped", "running"));
    Ok(Finding::from_drifts([address, server, hosts, stopped].into_iter().flatten()))
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
) -> Result<()> {
    if check(host, node).await?.is_satisfied() {
        return Ok(());
    }
    let endpoint = ApiServer::Endpoint(node.cluster.endpoint.to_string());
    let at = if node.is_control_plane() { ApiServer::Own } else { endpoint };
    let answers = || readiness(host, at.clone(), "the API server");
    wait::until(answers, host, work, "the API server answers", TIMEOUT).await?;
    work.progress.doing(ActivityKind::Own, "restarting the kubelet");
    systemctl(host, "stop", KUBELET).await?;
    let followed = Box::pin(follow(host, work, node)).await;
    systemctl(host, "start", KUBELET).await?;
    followed?;
    wait::until(|| check(host, node), host, work, "kube-proxy has restarted", TIMEOUT).await
}

async fn follow(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    // A repair must not put the previous addresses back.
    working::forget(host, KUBELET).await?;
    if let Some(previous) = previous_server(host, node).await? {
        // That of a control plane has changed together with its servers.
        let endpoint = format!("https://{}", node.cluster.endpoint);
        super::servers_moved::replace_server(host, KUBELET_CONF, &previous, &endpoint).await?;
    }
    let answers = async || nodes::own(host, &node.node).await.map(|_| Finding::Satisfied);
    wait::until(answers, host, work, "the API server answers the kubelet", TIMEOUT).await?;
    let previous = previous_address(host, node).await?;
    if previous.is_some() {
        report_addresses(host, node).await?;
    }
    for pod in &own_pods(host, &node.node).await? {
        if is_kube_proxy(pod) || (previous.is_some() && knows_address(pod)) {
            restart(host, work, pod).await?;
        }
    }
    // The flag changes last, so that an interrupted attempt is repeated.
    let Some(previous) = previous else { return Ok(()) };
    let flags = host.text(KUBELET_FLAGS).await?.unwrap_or_default();
    let flags = flags.replace(&previous, &wanted_address(node));
    host.write(KUBELET_FLAGS, flags.as_bytes(), 0o644).await
}

fn wanted_address(node: &KubeNode) -> String {
    node_ip(node.address, node.second_address)
}

async fn previous_address(host: &dyn Host, node: &KubeNode) -> Result<Option<String>> {
    let mut flags = kubelet_flags(&host.read(KUBELET_FLAGS).await?.unwrap_or_default());
    Ok(flags.remove("node-ip").filter(|found| *found != wanted_address(node)))
}

async fn previous_server(host: &dyn Host, node: &KubeNode) -> Result<Option<String>> {
    let config = Kubeconfig::parse(&host.read(KUBELET_CONF).await?.unwrap_or_default());
    Ok(config
        .ok()
        .map(|config| config.server)
        .filter(|server| server_drift(node, server).is_some()))
}

/// Returns whether kube-proxy may resolve the endpoint's name by a previous /etc/hosts. A container
/// gets a copy of that file when it starts.
async fn has_outdated_hosts(host: &dyn Host, node: &KubeNode) -> Result<bool> {
    let name = node.cluster.endpoint.host.as_str();
    let hosts = host.text(hosts_file::PATH).await?.unwrap_or_default();
    let mut entries = hosts.lines().filter_map(hosts_file::entry);
    if node.cluster.without_kube_proxy || !entries.any(|(_, names)| names.contains(&name)) {
        return Ok(false);
    }
    let written_ms = host.written_ms(hosts_file::PATH).await?;
    let own = format!("--hostname-override={}", node.node);
    let processes = host.processes(KUBE_PROXY).await?;
    Ok(processes
        .iter()
        .any(|process| process.started_ms < written_ms && process.arguments.contains(&own)))
}

async fn report_addresses(host: &dyn Host, node: &KubeNode) -> Result<()> {
    const INTERNAL: &str = "InternalIP";
    // A Node that is missing registers with its new address.
    let Some(object) = nodes::own(host, &node.node).await? else { return Ok(()) };
    let entry =
        |address: IpAddr| NodeAddress { address: address.to_string(), type_: INTERNAL.to_owned() };
    let own = [Some(node.address), node.second_address].into_iter().flatten().map(entry);
    let others = object.status.into_iter().flat_map(|status| status.addresses).flatten();
    let addresses = Vec::from_iter(own.chain(others.filter(|entry| entry.type_ != INTERNAL)));
    let patch = Patch::Merge(json!({"status": {"addresses": addresses}}));
    let api = Api::<Node>::all(host.client(&ApiServer::OfKubelet).await?);
    api.patch_status(node.node.as_str(), &by_quorate(), &patch).await?;
    Ok(())
}

fn is_kube_proxy(pod: &Pod) -> bool {
    pod.labels().get("k8s-app").is_some_and(|name| name == KUBE_PROXY)
}

/// Returns whether the containers of a pod may have started with the node's previous address.
fn knows_address(pod: &Pod) -> bool {
    let shares_network = pod.spec.iter().any(|spec| spec.host_network == Some(true));
    !pods::is_static(pod)
        && (shares_network || json!(pod.spec).to_string().contains("status.hostIP"))
}

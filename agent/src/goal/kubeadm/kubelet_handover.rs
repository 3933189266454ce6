//! Passes the static pods of a control plane to a kubelet of another minor version.
//!
//! That kubelet usually gives them other UIDs, and would end all previous ones in the same second, so
//! the API server could not hand over its clients. Therefore that ends first. A kubelet without an
//! API server ends no pod, so the agent ends each of the others when its successor is being created.
//!
//! The only control plane keeps its API server until then too, and so does one that is the endpoint:
//! if the new kubelet did not start, nothing would bring the API back. A successor that finds its port
//! taken twice is delayed for so long that the API server exits without etcd.

use std::convert::Infallible;
use std::net::IpAddr;
use std::time::Duration;

use quorate_proto::Version;
use quorate_proto::goal::KubeNode;

use super::api_server;
use super::crashes::Starts;
use crate::goal::{Work, others_serve};
use crate::host::{Command, Host, Process, Result};
use crate::kubeadm::manifest;
use crate::kubernetes::nodes;
use crate::node::facts::kubelet_version;

/// The kubelet needs longer for the sandbox of a pod, whose container then finds its port free.
const INTERVAL: Duration = Duration::from_millis(100);

/// The components that the previous kubelet has started; none if no handover is due.
pub(super) struct Handover {
    before: Starts,
    running: Vec<(&'static str, Process)>,
}

impl Handover {
    /// Prepares it between the installation of the new kubelet and the end of the previous one.
    pub(super) async fn prepare(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<Self> {
        let mut running = Vec::new();
        if is_due(host, node).await {
            // The installation may have taken minutes.
            others_serve::wait(host, work, node).await?;
            for component in manifest::COMPONENTS {
                let Some(pod) = manifest::read(host, component).await? else { continue };
                let own = manifest::processes(host, component, &pod).await?;
                running.extend(own.into_iter().map(|process| (component, process)));
            }
        }
        let before = Starts::count(host, &node.node, &manifest::COMPONENTS).await?;
        Ok(Self { before, running })
    }

    /// Ends the API server while no kubelet runs, if clients can change to another one.
    pub(super) async fn begin(
        &self,
        host: &dyn Host,
        work: &Work<'_>,
        node: &KubeNode,
    ) -> Result<()> {
        if self.running.is_empty()
            || node.cluster.control_planes.len() == 1
            || may_be_endpoint(host, node).await
        {
            return Ok(());
        }
        for (scheduler, process) in
            self.running.iter().filter(|(name, _)| *name == "kube-scheduler")
        {
            // It releases its Lease through that server.
            host.terminate(scheduler, &process.arguments).await?;
            host.pause(INTERVAL).await;
        }
        if api_server::hand_over_clients(host, work, node).await? {
            api_server::kill(host, node).await?;
        }
        Ok(())
    }

    /// Ends the components that the new kubelet replaces, until the node is `serving`. If that
    /// kubelet does not start, etcd keeps its vote.
    pub(super) async fn complete(
        &self,
        host: &dyn Host,
        node: &KubeNode,
        serving: impl Future<Output = Result<()>> + Send,
    ) -> Result<()> {
        tokio::select! {
            biased;
            served = serving => served,
            Err(error) = self.end_replaced(host, node) => Err(error),
        }
    }

    async fn end_replaced(&self, host: &dyn Host, node: &KubeNode) -> Result<Infallible> {
        let mut left = self.running.clone();
        while !left.is_empty() {
            host.pause(INTERVAL).await;
            let starts = Starts::count(host, &node.node, &manifest::COMPONENTS).await?;
            for (component, process) in std::mem::take(&mut left) {
                if !starts.has_started(&self.before, component) {
                    left.push((component, process));
                } else if host.processes(component).await?.contains(&process) {
                    end(host, component, &process).await?;
                }
            }
        }
        std::future::pending().await
    }
}

/// Returns whether the endpoint leads only to the API server of this node, or that is unknown.
async fn may_be_endpoint(host: &dyn Host, node: &KubeNode) -> bool {
    let endpoint = &node.cluster.endpoint;
    if endpoint.port != node.cluster.api_port {
        return false;
    }
    let Ok(machine) = host.machine().await else { return true };
    // Debian maps the machine's own name to 127.0.1.1.
    let is_own = |address: IpAddr| {
        address == node.address || address.is_loopback() || machine.addresses.contains(&address)
    };
    if let Ok(address) = endpoint.host.parse() {
        return is_own(address);
    }
    // Each line starts with an address.
    let found = host.output_of(&Command::new("getent", &["ahosts", &endpoint.host])).await;
    let found = found.unwrap_or_default();
    found.lines().filter_map(|line| line.split(' ').next()?.parse().ok()).all(is_own)
}

async fn end(host: &dyn Host, component: &str, process: &Process) -> Result<()> {
    if component == "kube-apiserver" {
        // After SIGTERM it would keep its port for its shutdown delay, and etcd would await its watches.
        return host.kill(component, &process.arguments).await;
    }
    host.terminate(component, &process.arguments).await
}

/// Returns whether the node has a ready API server, and its installed kubelet can be executed and has
/// another minor version than the running one.
async fn is_due(host: &dyn Host, node: &KubeNode) -> bool {
    if !api_server::serves(host, node).await {
        return false;
    }
    let object = nodes::own(host, &node.node).await.ok().flatten();
    let running =
        object.and_then(|object| object.status?.node_info?.kubelet_version.parse::<Version>().ok());
    let versions = running.zip(kubelet_version(host).await);
    versions.is_some_and(|(running, installed)| running.minor != installed.minor)
}

//! Whether the TCP host ports of the node lead to their pods.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use k8s_openapi::api::core::v1::{ContainerPort, Pod};
use kube::Api;
use quorate_proto::diagnosis::{Cause, Malfunction};

use crate::host::{ApiServer, Host, HostError, Result, within};
use crate::kubernetes::{full_name, pods};
use crate::node::cni;

/// Most pods, and most ports of each.
const SAMPLE: usize = 8;
const DEADLINE: Duration = Duration::from_secs(6);

pub(super) async fn closed(host: &dyn Host) -> Result<Vec<Malfunction>> {
    // These files spare the API a list of pods from each node.
    let mut attachments = cni::attachments(host).await?;
    attachments.retain(|attachment| {
        attachment.capability_args.get("portMappings").is_some_and(|ports| ports.get(0).is_some())
            && attachment.network().to_string().contains(r#""type":"portmap""#)
    });
    let names = BTreeSet::from_iter(attachments.iter().filter_map(|attachment| {
        attachment.argument("K8S_POD_NAMESPACE").zip(attachment.argument("K8S_POD_NAME"))
    }));
    let mut checks = Vec::new();
    for (namespace, name) in names.into_iter().take(SAMPLE) {
        checks.push(of_pod(host, namespace, name));
    }
    let late = || HostError::WaitTimeout("host ports, as the API does not answer".to_owned());
    let found = within(host, DEADLINE, try_join_all(checks)).await.ok_or_else(late)??;
    Ok(found.into_iter().flatten().collect())
}

async fn of_pod(host: &dyn Host, namespace: &str, name: &str) -> Result<Option<Malfunction>> {
    let api = Api::<Pod>::namespaced(host.client(&ApiServer::OfKubelet).await?, namespace);
    let pod = match api.get_opt(name).await.map_err(HostError::from) {
        // The rights of a kubelet end with the pod.
        Err(HostError::NoRights) => None,
        pod => pod?,
    };
    let Some(pod) = pod.filter(pods::is_serving) else { return Ok(None) };
    let mut checks = Vec::new();
    for (outer, inner) in mappings(&pod) {
        // A pod that does not listen is its tenant's matter.
        checks.push(async move {
            let is_closed = !host.accepts(outer).await && host.accepts(inner).await;
            is_closed.then(|| format!("the pod accepts connections at {inner}, but not at {outer}"))
        });
    }
    let message = join_all(checks).await.into_iter().flatten().next();
    Ok(message.map(|message| Malfunction::new(Cause::HostPortClosed, &full_name(&pod), message)))
}

/// Returns each host port with the port of the pod behind it.
fn mappings(pod: &Pod) -> Vec<(SocketAddr, SocketAddr)> {
    let mapping = |port: &ContainerPort| {
        let own =
            port.host_ip.as_deref().filter(|address| !["", "0.0.0.0", "::"].contains(address));
        let node = own.or_else(|| pod.status.as_ref()?.host_ip.as_deref())?;
        let outer = SocketAddr::new(node.parse().ok()?, port.host_port?.try_into().ok()?);
        let inner = pods::own_addresses(pod)
            .into_iter()
            .find(|inner| inner.is_ipv4() == outer.is_ipv4())?;
        Some((outer, SocketAddr::new(inner, port.container_port.try_into().ok()?)))
    };
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let ports = containers.flat_map(|container| container.ports.iter().flatten());
    ports
        .filter(|port| port.protocol.as_deref() == Some("TCP"))
        .filter_map(mapping)
        .take(SAMPLE)
        .collect()
}

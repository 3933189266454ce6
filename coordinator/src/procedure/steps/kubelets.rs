//! The kubelets whose serving certificates quorate approves.

use quorate_proto::goal::Kubelet;
use serde_json::Value;

use crate::spec::{ClusterSpec, NodeSpec};

/// The port at which API servers connect to kubelets by default.
const PORT: u16 = 10250;

/// Returns the kubelets that request their serving certificates from the API: those of all nodes,
/// in their order, or none.
pub(crate) fn requesting(spec: &ClusterSpec) -> Vec<Kubelet> {
    let settings = &spec.kubeadm.kubelet_configuration;
    // With `tlsCertFile` they serve with that certificate while it is valid.
    let requests = settings.get("serverTLSBootstrap") == Some(&Value::Bool(true))
        && !settings.contains_key("tlsCertFile");
    let port = port(spec);
    let kubelet = |node: &NodeSpec| Kubelet {
        node: node.name.clone(),
        address: node.address,
        second_address: node.second_address,
        port,
    };
    spec.kubernetes_nodes().filter(|_| requests).map(kubelet).collect()
}

/// Returns the port of all kubelets.
pub(crate) fn port(spec: &ClusterSpec) -> u16 {
    spec.kubeadm.of_kubelet("port").and_then(|port| port.parse().ok()).unwrap_or(PORT)
}

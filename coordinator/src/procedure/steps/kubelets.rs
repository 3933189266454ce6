//! The Node objects of kubelets, and their serving certificates.

use quorate_proto::goal::{ClusterGoal, Entry, Kind, KubeadmGoal, Kubelet};
use quorate_proto::{CertificateFacts, Diagnostic, Facts, Goal, NodeName, StepId};
use serde_json::Value;

use super::ClusterSteps;
use crate::plan::{Observed, StepsBuilder, Warning};
use crate::spec::{ClusterSpec, NodeSpec, Role, first_few};

/// The port at which API servers connect to kubelets by default.
const PORT: u16 = 10250;

impl ClusterSteps<'_> {
    /// Registers a node again if its Node object is gone, after its kubelet runs and an API server
    /// serves. Returns `None` for a node that is still joining, or whose agent cannot do that.
    pub(crate) fn register(&mut self, node: &NodeSpec, after: &[StepId]) -> Option<StepId> {
        self.can_register(node).then(|| {
            let is_plane = node.roles.contains(&Role::ControlPlane);
            let on =
                if is_plane { self.kube(node) } else { self.builder.kube(node, Entry::Worker) };
            self.builder.add(&node.name, Goal::Kubeadm(KubeadmGoal::NodeRegistered, on), after)
        })
    }

    fn can_register(&self, node: &NodeSpec) -> bool {
        let facts = self.observed.facts(&node.name);
        facts.is_some_and(has_identity)
    }

    /// Approves the serving certificates of kubelets, each when its kubelet runs with the new
    /// configuration: until then `kubectl logs` fails on its node.
    pub(crate) fn certify_kubelets(&mut self) {
        let kubelets = requesting(self.spec);
        if kubelets.is_empty() {
            return;
        }
        let unlisted = Vec::from_iter(self.observed.unspecified().map(|node| node.name.clone()));
        if self.spec.custom.security.verifies_kubelets && !unlisted.is_empty() {
            let waits = if self.state.verifies_kubelets {
                ""
            } else {
                "; until they are gone, API servers verify no kubelet"
            };
            let message = format!(
                "quorate approves no serving certificate for {}, which `kubectl logs` and `kubectl exec` need{waits}",
                first_few(&unlisted, 3)
            );
            let hint = "for nodes that stay, approve the requests that `kubectl get csr` lists, or set \
                        `spec.verifyKubelets: false` in cluster.yaml";
            let reason = Box::new(Diagnostic::new("kubelets-unlisted", message).hint(hint));
            self.builder.warn([Warning::Risk { reason }]);
        }
        let primary = &self.primary.name;
        // Before this step, administrators have no rights in the cluster.
        let config = StepId::new(primary, Kind::ClusterConfig);
        let requests = Goal::Cluster(ClusterGoal::KubeletRequests(kubelets.clone()));
        let mut settled = vec![config.clone()];
        let recorded = record(&mut self.builder, self.observed, primary, &kubelets, &settled);
        let nodes = self.spec.kubernetes_nodes().zip(kubelets);
        for (node, kubelet) in
            nodes.filter(|(it, _)| self.observed.why_unreachable(&it.name).is_none())
        {
            // The primary control plane may be draining the next worker.
            let by = self.state.acts_for(node);
            let mut after = vec![
                config.clone(),
                StepId::new(by, Kind::ApiServerReady),
                StepId::new(&node.name, Kind::KubeletStarted),
                StepId::new(&node.name, Kind::KubeletCertificate),
            ];
            after.extend(recorded.clone());
            // The request has the addresses of the Node object.
            after.extend(
                self.can_register(node).then(|| StepId::new(&node.name, Kind::NodeRegistered)),
            );
            let serving = Goal::Cluster(ClusterGoal::KubeletServing(kubelet));
            let served = self.builder.add(by, serving, &after);
            // A joining kubelet restarts, and sends another request. If that arrived just after the
            // approval of all requests, the check of that step would fail.
            if !self.observed.has_joined(&node.name) {
                settled.push(served);
            }
        }
        self.builder.add(primary, requests, &settled);
    }
}

/// Records the kubelets without a serving certificate, if there are several. The first approval then
/// covers the requests of the others, which matters because a control plane runs its steps in turn.
pub(crate) fn record(
    builder: &mut StepsBuilder,
    observed: &Observed,
    by: &NodeName,
    kubelets: &[Kubelet],
    after: &[StepId],
) -> Option<StepId> {
    let is_certified = |facts: &Facts| {
        facts.kubernetes.certificates.iter().any(|it| it.path == CertificateFacts::KUBELET_SERVER)
    };
    let waiting = kubelets.iter().filter(|it| observed.why_unreachable(&it.node).is_none());
    let waiting = waiting.filter(|it| !observed.facts(&it.node).is_some_and(is_certified));
    let waiting = Vec::from_iter(waiting.cloned());
    (waiting.len() > 1)
        .then(|| builder.add(by, Goal::Cluster(ClusterGoal::KubeletsRecorded(waiting)), after))
}

/// Returns whether the kubelet of a node has its kubeconfig and its client certificate.
pub(super) fn has_identity(facts: &Facts) -> bool {
    facts.kubernetes.kubelet_conf && facts.kubernetes.in_force.kubelet_node.is_some()
}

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

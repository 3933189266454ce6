//! The last steps of a bring-up: labels of nodes, and checks of the whole cluster.

use quorate_proto::goal::{BalancerGoal, ClusterGoal, EtcdGoal, Kind, KubeadmGoal, PodNetwork};
use quorate_proto::{Goal, NodeName, StepId};

use super::{BringUpSteps, ClusterSteps, ControlPlane};
use crate::plan::{Blocked, Observed};
use crate::procedure::balancers::drain_backend;
use crate::procedure::{join, kubelets};
use crate::spec::{NodeSpec, Role};

impl BringUpSteps<'_> {
    /// Adds the steps that need all nodes, and the checks of the whole cluster.
    pub(super) fn finish_cluster(&mut self, steps: &ClusterSteps<'_>, observed: &Observed) {
        self.check_etcd(steps);
        let nodes = self.check_nodes(steps, observed);
        self.check_dns(steps, nodes, observed);
    }

    /// Writes all Secrets again when each API server encrypts them with the specified key.
    pub(super) fn encrypt_secrets(&mut self, steps: &ClusterSteps<'_>) {
        let Some(key) = self.spec.encryption else { return };
        if self.state.encryption.is_used {
            let running = |plane: &ControlPlane<'_>| {
                [StepId::new(&plane.node.name, Kind::StaticPods), plane.serving.clone()]
            };
            let after: Vec<StepId> = steps.planes.iter().flat_map(running).collect();
            let encrypted = Goal::Cluster(ClusterGoal::SecretsEncrypted(key));
            self.builder.add(&self.primary.name, encrypted, &after);
        }
    }

    /// Approves the serving certificates of kubelets, each when its kubelet runs with the new
    /// configuration: until then `kubectl logs` fails on its node.
    pub(super) fn certify_kubelets(&mut self, observed: &Observed) -> Result<(), Blocked> {
        let kubelets = kubelets::requesting(self.spec);
        if kubelets.is_empty() {
            return Ok(());
        }
        let primary = &self.primary.name;
        // Before this step, administrators have no rights in the cluster.
        let config = StepId::new(primary, Kind::ClusterConfig);
        let requests = Goal::Cluster(ClusterGoal::KubeletRequests(kubelets.clone()));
        self.builder.add(primary, requests, std::slice::from_ref(&config));
        let nodes = self.spec.kubernetes_nodes().zip(kubelets);
        for (node, kubelet) in nodes.filter(|(it, _)| observed.why_unreachable(&it.name).is_none())
        {
            // The primary control plane may be draining the next worker.
            let by = &self.state.ends_drain_of(node, self.spec, observed)?.name;
            let after = [
                config.clone(),
                StepId::new(by, Kind::ApiServerReady),
                StepId::new(&node.name, Kind::KubeletStarted),
                StepId::new(&node.name, Kind::KubeletCertificate),
            ];
            let serving = Goal::Cluster(ClusterGoal::KubeletServing(kubelet));
            self.builder.add(by, serving, &after);
        }
        Ok(())
    }

    fn check_etcd(&mut self, steps: &ClusterSteps<'_>) {
        let primary = &self.primary.name;
        let kube = self.builder.kube(self.primary, self.state.entry(primary));
        let mut after = self.members.clone();
        if self.spec.external_etcd.is_some() {
            // Until then the control plane may have no certificate for etcd.
            after.extend(steps.planes.first().map(|plane| plane.serving.clone()));
        }
        self.builder.add(primary, Goal::Etcd(EtcdGoal::EtcdHealthy(kube)), &after);
    }

    /// Adds the check that all nodes are Ready, without unreachable ones that may still be joining,
    /// and labels the nodes. Returns the check, and the joins that it leaves out.
    fn check_nodes(&mut self, steps: &ClusterSteps<'_>, observed: &Observed) -> Vec<StepId> {
        let is_reachable = |node: &NodeName| observed.why_unreachable(node).is_none();
        let planes = steps.planes.iter().map(|plane| (&plane.node.name, &plane.joined));
        let workers = steps.workers.iter().map(|(node, joined)| (*node, joined));
        let (expected, left_out): (Vec<_>, Vec<_>) = planes
            .chain(workers)
            .partition(|(node, _)| is_reachable(node) || observed.is_ready(node));
        let joins = expected.iter().filter(|(node, _)| is_reachable(node));
        let joins = joins.map(|(_, joined)| (*joined).clone());
        let after: Vec<StepId> = steps.network.iter().cloned().chain(joins).collect();
        let nodes = expected.iter().map(|(node, _)| (*node).clone()).collect();
        let ready = Goal::Cluster(ClusterGoal::NodesReady(nodes));
        let ready = self.builder.add(&self.primary.name, ready, &after);
        for plane in &steps.planes {
            let kube = self.builder.kube(plane.node, plane.entry);
            let healthy = Goal::Kubeadm(KubeadmGoal::ControllersReady, kube);
            let node = &plane.node.name;
            let [kubeconfigs, pods] =
                [Kind::Kubeconfigs, Kind::StaticPods].map(|kind| StepId::new(node, kind));
            // After a restore, nodes can be registered as Ready before they join again.
            let after = [ready.clone(), kubeconfigs, pods, plane.serving.clone()];
            self.builder.add(node, healthy, &after);
        }
        let nodes: Vec<&NodeSpec> = self.spec.kubernetes_nodes().collect();
        join::finish(&mut self.builder, self.spec, observed, &nodes, &ready);
        let left_out = left_out.into_iter().map(|(_, joined)| joined.clone());
        std::iter::once(ready).chain(left_out).collect()
    }

    fn check_dns(&mut self, steps: &ClusterSteps<'_>, mut nodes: Vec<StepId>, observed: &Observed) {
        let primary = &self.primary.name;
        nodes.extend(steps.network.iter().cloned());
        let pods = Goal::Cluster(ClusterGoal::SystemPodsReady);
        let pods = self.builder.add(primary, pods, &nodes);
        // SystemPodsReady is also satisfied before CoreDNS is installed, so the steps of DNS wait
        // for the addons, too.
        let mut after = steps.network.clone();
        after.push(pods);
        // With IPv6 alone flannel has another interface, which is not checked.
        if self.spec.has_vxlan() && self.spec.network.pod_subnet.first.addr().is_ipv4() {
            // Another step shows that a node is down.
            let nodes = self.spec.kubernetes_nodes().map(|node| node.name.clone());
            let nodes = nodes.filter(|node| observed.why_unreachable(node).is_none()).collect();
            let network = PodNetwork { nodes, port: kubelets::port(self.spec) };
            let network = Goal::Cluster(ClusterGoal::PodNetwork(network));
            after.push(self.builder.add(primary, network, &after));
        }
        // All pods of CoreDNS may be on the node that was Ready first.
        let spread = Goal::Cluster(ClusterGoal::DnsSpread);
        after.push(self.builder.add(primary, spread, &after));
        let kube = self.builder.kube(self.primary, self.state.entry(primary));
        self.builder.add(primary, Goal::Cluster(ClusterGoal::ClusterDns(kube)), &after);
    }

    /// Lets load balancers send no new connections to an API server before a step stops it.
    /// `pending` places these steps before that one, and removes them if none stops it.
    pub(super) fn drain_backends(&mut self, steps: &ClusterSteps<'_>) {
        for balancer in self.spec.balancers_that_drain() {
            let configured = steps.of_balancer(&balancer.name);
            for plane in &steps.planes {
                let (name, serving) = (&plane.node.name, &plane.serving);
                drain_backend(&mut self.builder, &balancer.name, name, &configured, serving);
            }
        }
    }

    /// Adds a check that an API server answers behind each load balancer, for programs that do not
    /// report the state of their backends.
    pub(super) fn check_balancers(&mut self, steps: &ClusterSteps<'_>) {
        if self.spec.balancers_that_drain().next().is_some() {
            return;
        }
        for node in self.spec.with_role(Role::LoadBalancer) {
            let answers = BalancerGoal::BalancerAnswers(self.spec.endpoint.port);
            let mut after = steps.of_balancer(&node.name);
            after.extend(steps.planes.first().map(|plane| plane.serving.clone()));
            self.builder.add(&node.name, Goal::Balancer(answers), &after);
        }
    }
}

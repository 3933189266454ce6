//! The last steps of a procedure: labels of nodes, and checks of the whole cluster.

use quorate_proto::goal::{ClusterGoal, EtcdGoal, Kind, KubeadmGoal, PodNetwork};
use quorate_proto::{Goal, NodeName, StepId};

use super::{ClusterSteps, ControlPlanes, kubelets, workers};
use crate::spec::NodeSpec;

impl ClusterSteps<'_> {
    /// Adds the steps that need all nodes, and the checks of the whole cluster. Returns the check of
    /// DNS, which is the last one.
    pub(crate) fn verify_cluster(
        &mut self,
        balancers: &[StepId],
        planes: &ControlPlanes<'_>,
        workers: &[StepId],
        network: &[StepId],
    ) -> StepId {
        self.certify_kubelets();
        self.check_etcd(planes);
        let nodes = self.check_nodes(planes, workers, network);
        let dns = self.check_dns(network, nodes);
        self.complete_addons(&dns);
        self.drain_backends(balancers, planes);
        self.check_balancers(balancers, planes);
        dns
    }

    /// Waits until all members are healthy.
    pub(crate) fn check_etcd(&mut self, planes: &ControlPlanes<'_>) {
        if !self.spec.manages_etcd() {
            return;
        }
        let primary = &self.primary.name;
        let kube = self.kube(self.primary);
        let mut after = planes.members();
        if self.spec.external_etcd.is_some() {
            // Until then the control plane may have no certificate for etcd.
            after.extend(planes.all.first().map(|plane| plane.serving.clone()));
        }
        self.builder.add(primary, Goal::Etcd(EtcdGoal::EtcdHealthy(kube)), &after);
    }

    /// Adds the check that all nodes are Ready, without unreachable ones that may still be joining,
    /// and labels the nodes. Returns the check, and the joins that it leaves out.
    pub(crate) fn check_nodes(
        &mut self,
        planes: &ControlPlanes<'_>,
        workers: &[StepId],
        network: &[StepId],
    ) -> Vec<StepId> {
        let is_reachable = |node: &NodeName| self.observed.why_unreachable(node).is_none();
        let is_ready = |node: &NodeName| self.nodes.as_ref().is_ok_and(|all| all.is_ready(node));
        let joins = planes.all.iter().map(|plane| &plane.joined).chain(workers);
        let (expected, left_out): (Vec<_>, Vec<_>) =
            joins.cloned().partition(|join| is_reachable(&join.node) || is_ready(&join.node));
        let joins = expected.iter().filter(|join| is_reachable(&join.node));
        let after: Vec<StepId> = network.iter().chain(joins).cloned().collect();
        let nodes = expected.into_iter().map(|join| join.node).collect();
        let ready = Goal::Cluster(ClusterGoal::NodesReady(nodes));
        let ready = self.builder.add(&self.primary.name, ready, &after);
        for plane in &planes.all {
            let kube = self.kube(plane.node);
            let healthy = Goal::Kubeadm(KubeadmGoal::ControllersReady, kube);
            let node = &plane.node.name;
            let [kubeconfigs, pods] =
                [Kind::Kubeconfigs, Kind::StaticPods].map(|kind| StepId::new(node, kind));
            // After a restore, nodes can be registered as Ready before they join again.
            let after = [ready.clone(), kubeconfigs, pods, plane.serving.clone()];
            self.builder.add(node, healthy, &after);
        }
        let nodes: Vec<&NodeSpec> = self.spec.kubernetes_nodes().collect();
        workers::label_nodes(&mut self.builder, self.spec, self.observed, &nodes, &ready);
        std::iter::once(ready).chain(left_out).collect()
    }

    /// Waits for system pods, the pod network and DNS, and returns the last of these steps.
    pub(crate) fn check_dns(&mut self, network: &[StepId], mut nodes: Vec<StepId>) -> StepId {
        let primary = &self.primary.name;
        nodes.extend(network.iter().cloned());
        let pods = Goal::Cluster(ClusterGoal::SystemPodsReady);
        let pods = self.builder.add(primary, pods, &nodes);
        // SystemPodsReady is also satisfied before CoreDNS is installed, so the steps of DNS wait
        // for the addons, too.
        let mut after = network.to_vec();
        after.push(pods.clone());
        // With IPv6 alone flannel has another interface, which is not checked.
        if self.spec.has_vxlan() && self.spec.network.pod_subnet.first.addr().is_ipv4() {
            // Another step shows that a node is down.
            let nodes = self.spec.kubernetes_nodes().map(|node| node.name.clone());
            let nodes =
                nodes.filter(|node| self.observed.why_unreachable(node).is_none()).collect();
            let network = PodNetwork { nodes, port: kubelets::port(self.spec) };
            let network = Goal::Cluster(ClusterGoal::PodNetwork(network));
            after.push(self.builder.add(primary, network, &after));
        }
        if self.spec.custom.kubeadm.dns.image.disabled {
            return after.pop().unwrap_or(pods);
        }
        // All pods of CoreDNS may be on the node that was Ready first.
        let spread = Goal::Cluster(ClusterGoal::DnsSpread);
        after.push(self.builder.add(primary, spread, &after));
        let kube = self.kube(self.primary);
        self.builder.add(primary, Goal::Cluster(ClusterGoal::ClusterDns(kube)), &after)
    }
}

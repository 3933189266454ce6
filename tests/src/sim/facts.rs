//! The facts that a node's agent reports.

use quorate::spec::Role;
use quorate_proto::goal::Kind;
use quorate_proto::{
    CaFacts, CaRotationFacts, EtcdPki, Facts, InForce, KubernetesFacts, NodeFacts, NodeName,
    Sha256, UnderWay, Vitals,
};

use super::settings::version;
use super::world::SimCluster;

impl SimCluster {
    /// Returns the response to Describe.
    pub(super) fn facts(&self, name: &NodeName) -> Facts {
        let node = self.node(name);
        let plane = self.names(Role::ControlPlane).any(|plane| plane == name);
        let under_way = node.operation.as_ref().map(|operation| UnderWay {
            operation: operation.id.clone(),
            term: operation.term.clone(),
            goal: operation.goal.id(),
            since_ms: 0,
        });
        let authority =
            |number: u64| CaFacts::new(String::new(), Sha256::of(&number.to_be_bytes()));
        let has_manifests = self.has_applied(name, Kind::StaticPods);
        let pods = [
            ("etcd", node.etcd_pod && !self.has_external_etcd()),
            ("kube-apiserver", has_manifests),
            ("kube-controller-manager", has_manifests),
            ("kube-scheduler", has_manifests),
        ];
        let mut facts = Facts {
            audit: None,
            nodes: self.serves(name).then(|| self.registered()),
            node: name.clone(),
            agent_version: env!("CARGO_PKG_VERSION").to_owned(),
            machine: node.machine.clone(),
            term: node.term.clone(),
            under_way,
            kubernetes: KubernetesFacts {
                etcd_commit: None,
                hooks: Vec::new(),
                ca: node.authority.map(authority),
                ca_key: plane && node.authority.is_some(),
                super_admin: node.super_admin,
                kubelet_conf: node.super_admin || self.has_applied(name, Kind::KubeletCertificate),
                static_pods: pods.iter().filter(|pod| pod.1).map(|pod| pod.0.to_owned()).collect(),
                etcd_data: node.etcd_data,
                kubelet_version: node.applied.get(&Kind::KubeletStarted).copied().map(version),
                in_force: self.in_force(name),
                etcd_pki: self.etcd_pki(name),
                certificates: Vec::new(),
                backup: None,
                restore: None,
                drift: None,
                ca_rotation: CaRotationFacts::default(),
                vitals: self.serves(name).then(|| Vitals { serves_dns: true, ..Vitals::default() }),
                ..KubernetesFacts::default()
            },
            etcd: self.etcd_facts(name),
        };
        self.describe_credentials(name, &mut facts.kubernetes);
        self.describe_restore(name, &mut facts.kubernetes);
        node.unread.hide_facts(&mut facts);
        facts
    }

    fn etcd_pki(&self, name: &NodeName) -> EtcdPki {
        let is_authority = self.etcd_authority.as_ref() == Some(name);
        let signed = self.nodes.iter().filter(|(_, node)| node.etcd_certificate_issued);
        let signed = signed.filter(|_| is_authority);
        let has_key = self.has_applied(name, Kind::EtcdKey);
        let runs_etcd = self.names(Role::Etcd).any(|node| node == name);
        EtcdPki {
            member_request: (has_key && runs_etcd).then(String::new),
            client_request: (has_key && !runs_etcd).then(String::new),
            authority: is_authority.then(String::new),
            issued: signed.map(|(subject, _)| (subject.clone(), String::new())).collect(),
        }
    }

    fn registered(&self) -> Vec<NodeFacts> {
        let joined = self.nodes.iter().filter(|(_, node)| node.registered).map(|(name, _)| name);
        let node = |name: &NodeName| NodeFacts {
            name: name.to_string(),
            ready: self.is_ready(name),
            kubelet_version: self
                .node(name)
                .applied
                .get(&Kind::KubeletStarted)
                .copied()
                .map(version),
            drained: self.node(name).drained,
            handed_over: self.node(name).handed_over,
            unschedulable: self.node(name).unschedulable,
            ..NodeFacts::default()
        };
        joined.map(node).collect()
    }

    /// Returns the settings of a control plane: those with which the cluster was initialised.
    /// Workers report none here.
    fn in_force(&self, name: &NodeName) -> InForce {
        let spec =
            self.initialised_as.as_ref().filter(|_| self.has_applied(name, Kind::StaticPods));
        spec.map_or_else(InForce::default, |spec| InForce {
            name: Some(spec.name.clone()),
            version: self.node(name).applied.get(&Kind::StaticPods).copied().map(version),
            endpoint: Some(spec.endpoint.to_string()),
            api_port: Some(spec.api_port.to_string()),
            pod_subnet: Some(spec.network.pod_subnet.to_string()),
            service_subnet: Some(spec.network.service_subnet.to_string()),
            dns_domain: Some(spec.network.dns_domain.clone()),
            ..InForce::default()
        })
    }
}

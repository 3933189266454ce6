//! Decides for each field of each reply which roles can know it.
//!
//! Every struct is written out field by field, without `..`, so a new field does not compile until
//! it has its line here. A node is always believed about what is on its own machine: that only
//! ever counts against itself, as when a control plane is listed as a worker.

use quorate_proto::backup_objects::Part;
use quorate_proto::diagnosis::{Evidence, Objects, SurveyReply};
use quorate_proto::drill::Sample;
use quorate_proto::inquiry::Item;
use quorate_proto::team::{Answer, TeamState};
use quorate_proto::{
    CertificateFacts, ClusterSettings, EtcdPki, Event, Facts, Finding, InForce, InstalledAgent,
    KubernetesFacts, LogLine, NodeSettings, ServedCertificate,
};

use super::{Knowledge, Reply, Standing};

impl Standing {
    /// Keeps a fact of control planes and etcd nodes.
    fn of_etcd<T: Default>(self, fact: T) -> T {
        if self.knows >= Knowledge::Etcd { fact } else { T::default() }
    }

    /// Keeps a fact of control planes.
    fn of_cluster<T: Default>(self, fact: T) -> T {
        if self.knows >= Knowledge::Cluster { fact } else { T::default() }
    }

    /// Returns whether the role has a program, or any node may have it.
    fn runs(self, program: &str) -> bool {
        match program {
            "etcd" => self.knows >= Knowledge::Etcd,
            "kube-apiserver" | "kube-controller-manager" | "kube-scheduler" => {
                self.knows >= Knowledge::Cluster
            }
            _ => true,
        }
    }

    /// Returns whether the role has a certificate. Others would make the service restart the
    /// control planes for a renewal.
    fn holds(self, CertificateFacts { path, .. }: &CertificateFacts) -> bool {
        self.knows >= Knowledge::Etcd
            || path.starts_with("/var/lib/kubelet/")
            || path == "/etc/kubernetes/pki/ca.crt"
    }
}

impl Reply for Facts {
    const MULTI_LINE: &[&str] = &[
        "/kubernetes/ca/pem",
        "/kubernetes/etcd_pki",
        "/kubernetes/ca_rotation/next/pem",
        "/kubernetes/ca_rotation/cross_pem",
        "/kubernetes/ca_rotation/sealed_key",
    ];

    fn believed(self, standing: Standing) -> Self {
        Self {
            node: self.node,
            agent_version: self.agent_version,
            machine: self.machine,
            term: self.term,
            under_way: self.under_way,
            audit: self.audit,
            kubernetes: kubernetes(self.kubernetes, standing),
            etcd: standing.of_etcd(self.etcd),
            nodes: standing.of_cluster(self.nodes),
        }
    }
}

fn kubernetes(said: KubernetesFacts, standing: Standing) -> KubernetesFacts {
    KubernetesFacts {
        ca: said.ca,
        ca_key: said.ca_key,
        kubelet_conf: said.kubelet_conf,
        static_pods: said.static_pods,
        etcd_data: said.etcd_data,
        kubelet_version: said.kubelet_version,
        drift: said.drift,
        hooks: said.hooks,
        restricted_folders: said.restricted_folders,
        containerd_version: said.containerd_version,
        additions: said.additions,
        has_firewall: said.has_firewall,
        stopped: said.stopped,
        updates: said.updates,
        certificates: said.certificates.into_iter().filter(|it| standing.holds(it)).collect(),
        in_force: in_force(said.in_force, standing),
        etcd_pki: etcd_pki(said.etcd_pki, standing),
        etcd_commit: standing.of_etcd(said.etcd_commit),
        etcd_last_entry: standing.of_etcd(said.etcd_last_entry),
        etcd_state: standing.of_etcd(said.etcd_state),
        etcd_database: standing.of_etcd(said.etcd_database),
        backup: standing.of_etcd(said.backup),
        backup_password: standing.of_etcd(said.backup_password),
        restore: standing.of_etcd(said.restore),
        servers: standing.of_etcd(said.servers).map(|servers| quorate_proto::Servers {
            etcd: servers.etcd,
            quota_bytes: servers.quota_bytes,
            api_server: standing.of_cluster(servers.api_server),
            encryption: standing.of_cluster(servers.encryption),
        }),
        transfer: standing.of_etcd(said.transfer),
        keys: standing.of_etcd(said.keys),
        watched: said.watched,
        other_layout: said.other_layout,
        api_server_up_ms: standing.of_cluster(said.api_server_up_ms),
        super_admin: standing.of_cluster(said.super_admin),
        out_of_service: standing.of_cluster(said.out_of_service),
        vitals: standing.of_cluster(said.vitals),
        ca_rotation: standing.of_cluster(said.ca_rotation),
        troubled_workloads: standing.of_cluster(said.troubled_workloads),
        victims: standing.of_cluster(said.victims),
    }
}

fn in_force(said: InForce, standing: Standing) -> InForce {
    InForce {
        endpoint: said.endpoint,
        node_local: said.node_local,
        dns_domain: said.dns_domain,
        cgroup_driver: said.cgroup_driver,
        balances: said.balances,
        virtual_ip: said.virtual_ip,
        node_ip: said.node_ip,
        kubelet_node: said.kubelet_node,
        kubelet_managers: said.kubelet_managers,
        server_address: standing.of_etcd(said.server_address),
        etcd_version: standing.of_etcd(said.etcd_version),
        name: standing.of_cluster(said.name),
        version: standing.of_cluster(said.version),
        api_port: standing.of_cluster(said.api_port),
        pod_subnet: standing.of_cluster(said.pod_subnet),
        service_subnet: standing.of_cluster(said.service_subnet),
        etcd_servers: standing.of_cluster(said.etcd_servers),
        etcd_prefix: standing.of_cluster(said.etcd_prefix),
        encryption: standing.of_cluster(said.encryption),
        audit_log: standing.of_cluster(said.audit_log),
        kubelet_ca: standing.of_cluster(said.kubelet_ca),
        token_issuer: standing.of_cluster(said.token_issuer),
    }
}

fn etcd_pki(said: EtcdPki, standing: Standing) -> EtcdPki {
    EtcdPki {
        member_request: standing.of_etcd(said.member_request),
        authority: standing.of_etcd(said.authority),
        issued: standing.of_etcd(said.issued),
        client_request: standing.of_cluster(said.client_request),
    }
}

impl Reply for Evidence {
    fn believed(self, standing: Standing) -> Self {
        let mut outcomes = self.outcomes;
        outcomes.cluster = standing.of_cluster(outcomes.cluster);
        outcomes.young = standing.of_cluster(outcomes.young);
        outcomes.troubled_deployments = standing.of_cluster(outcomes.troubled_deployments);
        Self {
            outcomes,
            manifests: self.manifests,
            pod_logs: self.pod_logs,
            endpoint: self.endpoint,
            disks: self.disks,
            links: self.links,
            cni: self.cni,
            ports: self.ports,
            dns: self.dns,
            restarted: self.restarted,
            updaters: self.updaters,
            package_keys: self.package_keys,
            missing: self.missing,
            components: self.components.into_iter().filter(|it| standing.runs(&it.name)).collect(),
            served: self.served.believed(standing),
            backends: if standing.balances { self.backends } else { [].into() },
            etcd: standing.of_etcd(self.etcd),
            diverged: standing.of_etcd(self.diverged),
            api_server: standing.of_cluster(self.api_server),
        }
    }
}

impl Reply for Vec<ServedCertificate> {
    fn believed(mut self, standing: Standing) -> Self {
        self.retain(|it| standing.runs(&it.server));
        self
    }
}

impl Reply for ClusterSettings {
    /// These are an administrator's own texts.
    const MULTI_LINE: &[&str] = &[""];

    fn believed(self, standing: Standing) -> Self {
        Self {
            kubeadm: standing.of_cluster(self.kubeadm),
            kubelet: standing.of_cluster(self.kubelet),
            kube_proxy: standing.of_cluster(self.kube_proxy),
            node: self.node.map(|node| NodeSettings {
                kubelet: node.kubelet,
                kubelet_flags: node.kubelet_flags,
                manifests: standing.of_cluster(node.manifests),
                rendered: standing.of_cluster(node.rendered),
            }),
        }
    }
}

/// Replies that are only about the node, or about goals that were sent to it; and those of calls
/// that [`Standing::require`] permits as a whole.
macro_rules! believed_whole {
    ($($reply:ty),*) => {$(
        impl Reply for $reply {
            fn believed(self, _: Standing) -> Self {
                self
            }
        }
    )*};
}

believed_whole!(Finding, Event, SurveyReply, Vec<LogLine>, InstalledAgent, Objects, Sample);
believed_whole!(TeamState, Answer, Item, Vec<Part>);

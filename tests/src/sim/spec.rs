//! Specifications of any size, without a file.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use ipnet::{IpNet, Ipv4Net};
use quorate::spec::{
    Addons, ClusterSpec, Kubeadm, LoadBalancer, Network, NodeSpec, PackageSettings, Plugin,
    Registries, Role,
};
use quorate_proto::goal::{
    ApiServerFiles, BalancerProgram, Containerd, Endpoint, EtcdRelease, HealthCheck, Manifest,
    NodeLabels, Proxy,
};
use quorate_proto::{AGENT_PORT, NodeName, Sha256, Version};

const NETWORK: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 0);
/// The version of new clusters.
pub(super) const VERSION: Version = Version { major: 1, minor: 35, patch: 4 };

/// Returns a specification with one load balancer and this number of control planes and workers.
pub fn sample(planes: u8, workers: u16) -> ClusterSpec {
    let planes =
        (1..=planes).map(|at| node(&format!("cp-{at}"), 10 + u16::from(at), Role::ControlPlane));
    let workers = (1..=workers).map(|at| node(&format!("worker-{at}"), 20 + at, Role::Worker));
    let yaml = "kind: DaemonSet\n".to_owned();
    let manifest =
        Manifest { name: "flannel".to_owned(), sha256: Sha256::of(yaml.as_bytes()), yaml };
    ClusterSpec {
        name: "lab".to_owned(),
        version: VERSION,
        endpoint: Endpoint { host: "10.77.0.10".to_owned(), port: 6443 },
        api_port: 6443,
        network: Network {
            pod_subnet: subnet([10, 244, 0, 0], 16).into(),
            service_subnet: subnet([10, 96, 0, 0], 12).into(),
            dns_domain: "cluster.local".to_owned(),
        },
        external_etcd: None,
        architectures: Box::default(),
        plugin: Plugin::Manifest { manifest, images: BTreeSet::new(), has_vxlan: true },
        addons: Addons::default(),
        load_balancer: Some(LoadBalancer {
            program: BalancerProgram::Haproxy(HealthCheck::Readyz),
            virtual_ip: None,
            node_local: None,
        }),
        nodes: std::iter::once(node("lb-1", 10, Role::LoadBalancer))
            .chain(planes)
            .chain(workers)
            .collect(),
        kubeadm: Kubeadm::default(),
        custom: Box::default(),
        files: ApiServerFiles::default(),
        encryption: None,
        containerd: Containerd {
            sandbox_image: "registry.k8s.io/pause:3.10.1".to_owned(),
            systemd_cgroup: true,
            restrict_oom_score_adj: false,
            proxy: Proxy::default(),
        },
        packages: PackageSettings {
            containerd: "containerd",
            containerd_version: None,
            any_revision: true,
            repository: None,
            kubernetes: "1.35.4-1.1".to_owned(),
        },
        images: Vec::new(),
        proxy: Proxy::default(),
        registries: Registries::default(),
        backups: None,
        silenced: BTreeMap::new(),
        text: String::new(),
        worker_joins: 2,
        max_unavailable: 1,
        reboot_window: None,
        time_sync: false,
        firewall: false,
    }
}

/// Moves etcd to this number of nodes of its own.
pub fn with_external_etcd(spec: ClusterSpec, members: u8) -> ClusterSpec {
    let release = EtcdRelease {
        version: Version { major: 3, minor: 6, patch: 8 },
        url: "http://10.77.0.1/etcd.tar.gz".to_owned(),
        sha256: Sha256::of(b"etcd"),
    };
    let members =
        (1..=members).map(|at| node(&format!("etcd-{at}"), 200 + u16::from(at), Role::Etcd));
    let nodes = spec.nodes.iter().cloned().chain(members).collect();
    ClusterSpec { external_etcd: Some(release), nodes, ..spec }
}

/// Creates a node name.
///
/// # Panics
/// If the text is not a valid name.
pub fn name(name: &str) -> NodeName {
    NodeName::try_from(name).expect("a node's name")
}

fn node(node: &str, host: u16, role: Role) -> NodeSpec {
    NodeSpec {
        name: name(node),
        address: IpAddr::V4(Ipv4Addr::from_bits(NETWORK.to_bits() + u32::from(host))),
        second_address: None,
        agent_port: AGENT_PORT,
        agent_address: None,
        roles: BTreeSet::from([role]),
        labels: NodeLabels::default(),
        ssh: Default::default(),
        pool: Default::default(),
    }
}

fn subnet(address: [u8; 4], length: u8) -> IpNet {
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::from(address), length))
}

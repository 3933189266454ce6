//! A small cluster for tests.

use quorate_proto::goal::{Cluster, Endpoint, Entry, ExtraArgs, KubeNode, Peer};
use quorate_proto::{JoinMaterial, NodeName, Secret};
use serde_json::json;

/// Names and addresses of the control planes.
pub(crate) const CONTROL_PLANES: [(&str, &str); 3] =
    [("cp-1", "10.77.0.11"), ("cp-2", "10.77.0.12"), ("cp-3", "10.77.0.13")];

/// Returns cp-1 as init control plane, cp-2 as further control plane, or worker-1 as worker.
pub(crate) fn node(entry: Entry) -> KubeNode {
    let (node, address) = match entry {
        Entry::Init => ("cp-1", "10.77.0.11"),
        Entry::ControlPlane => ("cp-2", "10.77.0.12"),
        Entry::Worker => ("worker-1", "10.77.0.21"),
        Entry::FirstMember => ("etcd-1", "10.77.0.31"),
        Entry::Member => ("etcd-2", "10.77.0.32"),
        Entry::LoadBalancer => ("lb-1", "10.77.0.10"),
    };
    KubeNode {
        node: name(node),
        address: address.parse().expect("an address"),
        second_address: None,
        entry,
        taints: Vec::new(),
        cluster: cluster(),
    }
}

pub(crate) fn name(name: &str) -> NodeName {
    name.try_into().expect("a name")
}

pub(crate) fn cluster() -> Cluster {
    let peers = CONTROL_PLANES.iter().map(|(node, address)| Peer {
        node: name(node),
        address: address.parse().expect("an address"),
    });
    let kubelet = json!({"failCgroupV1": false});
    let kube_proxy = json!({"mode": "nftables", "conntrack": {"maxPerCore": 0}});
    let mut extra_args = ExtraArgs::default();
    extra_args.api_server.set("profiling", "false");
    Cluster {
        name: "lab".to_owned(),
        version: "v1.35.4".parse().expect("a version"),
        package_version: "1.35.4-1.1".to_owned(),
        endpoint: Endpoint { host: "10.77.0.10".to_owned(), port: 6443 },
        api_port: 6443,
        pod_subnet: "10.244.0.0/16".parse().expect("a subnet"),
        service_subnet: "10.96.0.0/12".parse().expect("a subnet"),
        dns_domain: "cluster.local".to_owned(),
        ca: None,
        control_planes: peers.collect(),
        external_etcd: None,
        cert_sans: vec!["k8s.example.org".to_owned()],
        kubelet: kubelet.as_object().cloned().unwrap_or_default(),
        kube_proxy: kube_proxy.as_object().cloned().unwrap_or_default(),
        without_kube_proxy: false,
        extra_args,
        api_server_files: None,
        encryption: Vec::new(),
        ignore_preflight_errors: vec!["SystemVerification".to_owned()],
        image_repository: None,
        renew_before_s: None,
        ca_rotation: None,
    }
}

pub(crate) fn material() -> JoinMaterial {
    let token = Secret::new("abcdef.0123456789abcdef".to_owned());
    JoinMaterial {
        ca_pem: Some("-----BEGIN CERTIFICATE-----\n".to_owned()),
        ..JoinMaterial::new(token, Secret::new("0f".repeat(32)))
    }
}

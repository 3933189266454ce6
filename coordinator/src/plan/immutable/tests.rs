//! Edits of cluster.yaml that are blocked on a running cluster.

use quorate_proto::{InForce, KubernetesFacts};

use super::*;
use crate::plan::{ClusterState, Observation};
use crate::spec::parse;

const SPEC: &str = "\
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  kubernetes: {version: v1.34.4}
  endpoint: {host: 10.0.0.10}
  network: {plugin: none}
  nodes:
  - {name: lb-1, address: 10.0.0.10, roles: [load-balancer]}
  - {name: cp-1, address: 10.0.0.11, roles: [control-plane]}
  - {name: worker-1, address: 10.0.0.21, roles: [worker]}
";

fn spec(text: &str) -> ClusterSpec {
    parse(text, "cluster.yaml", std::path::Path::new("/nowhere")).unwrap().spec
}

/// A control plane and a worker that use [`SPEC`].
fn running() -> Observed {
    let owned = |text: &str| Some(text.to_owned());
    let control_plane = InForce {
        kubelet_managers: None,
        name: owned("lab"),
        version: "v1.34.4".parse().ok(),
        endpoint: owned("10.0.0.10:6443"),
        api_port: owned("6443"),
        pod_subnet: owned("10.244.0.0/16"),
        service_subnet: owned("10.96.0.0/12"),
        etcd_servers: owned("https://127.0.0.1:2379"),
        token_issuer: owned("https://kubernetes.default.svc.cluster.local"),
        etcd_prefix: owned("/registry"),
        encryption: None,
        audit_log: None,
        kubelet_ca: None,
        etcd_version: None,
        balances: false,
        dns_domain: owned("cluster.local"),
        cgroup_driver: owned("systemd"),
        virtual_ip: None,
        node_ip: owned("10.0.0.11"),
        server_address: None,
        node_local: false,
        kubelet_node: owned("cp-1"),
    };
    let worker = InForce {
        endpoint: owned("10.0.0.10:6443"),
        dns_domain: owned("cluster.local"),
        node_ip: owned("10.0.0.21"),
        kubelet_node: owned("worker-1"),
        ..InForce::default()
    };
    let joined = |in_force| KubernetesFacts {
        ca: Some(quorate_proto::CaFacts::new(String::new(), quorate_proto::Sha256::of(b"ca"))),
        kubelet_conf: true,
        in_force,
        ..KubernetesFacts::default()
    };
    let planes = KubernetesFacts { ca_key: true, etcd_data: true, ..joined(control_plane) };
    let nodes = [("cp-1", planes), ("worker-1", joined(worker))];
    let node = |(node, kubernetes): (&str, KubernetesFacts)| {
        let node = NodeName::try_from(node).unwrap();
        (node.clone(), Ok(Observation::of_kubernetes(node, kubernetes)))
    };
    Observed { nodes: nodes.map(node).into() }
}

fn facts_of<'a>(observed: &'a mut Observed, node: &str) -> &'a mut KubernetesFacts {
    match observed.nodes.get_mut(&NodeName::try_from(node).unwrap()) {
        Some(Ok(Observation { facts, .. })) => &mut facts.kubernetes,
        _ => panic!("{node} was not seen"),
    }
}

fn edits(text: &str) -> Vec<Edit> {
    match check(&spec(text), &running(), &[]) {
        Ok(()) => Vec::new(),
        Err(Blocked::Edited(edits)) => edits,
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn unchanged_specification_passes() {
    assert_eq!(edits(SPEC), []);
}

#[test]
fn changed_fields_are_blocked_with_both_values() {
    let network =
        |field: &str| SPEC.replace("{plugin: none}", &format!("{{plugin: none, {field}}}"));
    let cases = [
        (SPEC.replace("v1.34.4", "v1.35.4"), "spec.kubernetes.version", "v1.34.4", "v1.35.4"),
        (SPEC.replace("v1.34.4", "v1.34.2"), "spec.kubernetes.version", "v1.34.4", "v1.34.2"),
        (SPEC.replace("name: lab", "name: other"), "metadata.name", "lab", "other"),
        (
            SPEC.replace("{host: 10.0.0.10}", "{host: 10.0.0.10, port: 7000}"),
            "spec.endpoint",
            "10.0.0.10:6443",
            "10.0.0.10:7000",
        ),
        (SPEC.replace("spec:\n", "spec:\n  apiPort: 7000\n"), "spec.apiPort", "6443", "7000"),
        (
            network("podSubnet: 10.1.0.0/16"),
            "spec.network.podSubnet",
            "10.244.0.0/16",
            "10.1.0.0/16",
        ),
        (
            network("serviceSubnet: 10.97.0.0/16"),
            "spec.network.serviceSubnet",
            "10.96.0.0/12",
            "10.97.0.0/16",
        ),
        (
            network("dnsDomain: other.local"),
            "spec.network.dnsDomain",
            "cluster.local",
            "other.local",
        ),
        (SPEC.replace("10.0.0.21", "10.0.0.22"), "spec.nodes[].address", "10.0.0.21", "10.0.0.22"),
    ];
    for (text, field, in_force, specified) in cases {
        let found = edits(&text);
        let [edit] = found.as_slice() else { panic!("{field}: {found:?}") };
        assert_eq!((edit.field, &*edit.in_force, &*edit.specified), (field, in_force, specified));
    }
}

#[test]
fn load_balancer_of_a_node_stays() {
    let mut observed = running();
    facts_of(&mut observed, "worker-1").in_force.node_local = true;
    let Err(Blocked::Edited(edits)) = check(&spec(SPEC), &observed, &[]) else { panic!() };
    assert_eq!((edits[0].field, edits[0].nodes.len()), ("spec.loadBalancer.nodeLocal", 2));
}

#[test]
fn nodes_with_equal_value_share_an_edit() {
    let found = edits(&SPEC.replace("{host: 10.0.0.10}", "{host: 10.0.0.99}"));
    let nodes: Vec<_> = found.iter().map(|edit| edit.nodes.len()).collect();
    assert_eq!(nodes, [2]);
}

#[test]
fn hint_for_an_edit_is_not_a_reset() {
    let found = edits(&SPEC.replace("{host: 10.0.0.10}", "{host: 10.0.0.99}"));
    let [edit] = found.as_slice() else { panic!("{found:?}") };
    insta::assert_snapshot!(edit);
}

#[test]
fn role_of_a_joined_node_is_not_changed() {
    let promoted = SPEC.replace("roles: [worker]", "roles: [control-plane]");
    assert_eq!(edits(&promoted)[0].field, "spec.nodes[].roles");
    let demoted = SPEC.replace(
        "name: worker-1, address: 10.0.0.21, roles: [worker]",
        "name: cp-2, address: 10.0.0.12, roles: [control-plane]",
    );
    let demoted = demoted.replace(
        "address: 10.0.0.11, roles: [control-plane]",
        "address: 10.0.0.11, roles: [worker]",
    );
    assert_eq!(edits(&demoted)[0].field, "spec.nodes[].roles");
}

/// Returns [`SPEC`] with etcd v3.6.14 on a node of its own.
fn with_external_etcd() -> String {
    let external = "spec:\n  etcd: {external: {version: v3.6.14, archive: {url: 'http://x/y', sha256: DIGEST}}}\n";
    let external = external.replace("DIGEST", &"0".repeat(64));
    let nodes = "  nodes:\n  - {name: etcd-1, address: 10.0.0.31, roles: [etcd]}\n";
    SPEC.replace("spec:\n", &external).replace("  nodes:\n", nodes)
}

#[test]
fn etcd_is_not_moved_to_other_nodes() {
    let found = edits(&with_external_etcd());
    let [edit] = found.as_slice() else { panic!("{found:?}") };
    assert_eq!((edit.field, &*edit.in_force), ("spec.etcd", "stacked"));
}

#[test]
fn version_of_external_etcd_needs_an_upgrade() {
    let spec = spec(&with_external_etcd());
    let mut observed = running();
    let facts = facts_of(&mut observed, "cp-1");
    facts.etcd_data = false;
    facts.in_force.etcd_servers = Some("https://10.0.0.31:2379".to_owned());
    facts.in_force.etcd_version = "v3.5.36".parse().ok();
    let Err(Blocked::Edited(edits)) = check(&spec, &observed, &[VERSION]) else { panic!() };
    let [edit] = &edits[..] else { panic!("{edits:?}") };
    assert_eq!(
        (edit.field, &*edit.in_force, &*edit.specified),
        (ETCD_VERSION, "v3.5.36", "v3.6.14")
    );
    assert_eq!(check(&spec, &observed, &VERSIONS), Ok(()));
}

#[test]
fn external_etcd_is_not_moved_to_control_planes() {
    let (mut observed, spec) = (running(), spec(SPEC));
    let plane = facts_of(&mut observed, "cp-1");
    plane.etcd_data = false;
    plane.in_force.etcd_servers = Some("https://10.0.0.31:2379".to_owned());
    assert!(ClusterState::of(&spec, &observed).unwrap().initialised);
    let Err(Blocked::Edited(edits)) = check(&spec, &observed, &[]) else { panic!() };
    assert_eq!((edits[0].field, &*edits[0].in_force), ("spec.etcd", "external"));
}

#[test]
fn arguments_that_lose_data_are_fixed() {
    for argument in ["service-account-issuer", "etcd-prefix"] {
        let text = format!("spec:\n  kubeadm: {{extraArgs: {{apiServer: {{{argument}: /x}}}}}}\n");
        let found = edits(&SPEC.replace("spec:\n", &text));
        let [edit] = found.as_slice() else { panic!("{found:?}") };
        assert_eq!((&*edit.specified, edit.class), ("/x", Class::Fixed));
    }
}

#[test]
fn own_file_does_not_replace_the_key_of_quorate() {
    const KMS: &str = "/etc/kubernetes/pki/kms.yaml";
    let given = format!(
        "spec:\n  kubeadm: {{extraArgs: {{apiServer: {{encryption-provider-config: {KMS}}}}}}}\n"
    );
    let given = SPEC.replace("spec:\n", &given);
    let blocked = |text: &str, in_use: Option<&str>| {
        let mut observed = running();
        facts_of(&mut observed, "cp-1").in_force.encryption = in_use.map(str::to_owned);
        match check(&spec(text), &observed, &[]) {
            Ok(()) => Vec::new(),
            Err(Blocked::Edited(edits)) => Vec::from_iter(edits.iter().map(|edit| edit.field)),
            Err(other) => panic!("{other}"),
        }
    };
    let of_quorate = quorate_proto::goal::encryption_path(&[1, 0]);
    assert_eq!(blocked(&given, Some(of_quorate.as_str())), [ENCRYPTION_FILE]);
    assert_eq!(blocked(SPEC, Some(KMS)), [ENCRYPTION_FILE]);
    assert!(blocked(SPEC, Some(of_quorate.as_str())).is_empty());
    for in_use in [None, Some(KMS), Some("/etc/kubernetes/pki/previous.yaml")] {
        assert!(blocked(&given, in_use).is_empty(), "{in_use:?}");
    }
}

#[test]
fn control_plane_keeps_its_load_balancer() {
    let mut observed = running();
    facts_of(&mut observed, "cp-1").in_force.balances = true;
    let Err(Blocked::Edited(edits)) = check(&spec(SPEC), &observed, &[]) else { panic!() };
    let values = (&*edits[0].in_force, &*edits[0].specified);
    assert_eq!(values, ("control-plane, load-balancer", "control-plane"));
}

#[test]
fn node_joined_under_other_name_is_blocked() {
    let mut observed = running();
    facts_of(&mut observed, "worker-1").in_force.kubelet_node = Some("worker-9".to_owned());
    let blocked = check(&spec(SPEC), &observed, &[]).unwrap_err();
    assert!(matches!(blocked, Blocked::JoinedAsAnother { other, .. } if other == "worker-9"));
}

#[test]
fn virtual_ip_stays_until_keepalived_stops() {
    let mut observed = running();
    facts_of(&mut observed, "cp-1").in_force.virtual_ip = Some("10.0.0.10".to_owned());
    let Err(Blocked::Edited(edits)) = check(&spec(SPEC), &observed, &[]) else { panic!() };
    let [edit] = edits.as_slice() else { panic!("{edits:?}") };
    assert_eq!((edit.field, &*edit.specified), ("spec.loadBalancer.virtualIP.address", "none"));
}

#[test]
fn cgroup_driver_of_running_kubelets_is_fixed() {
    let text = SPEC.replace(
        "nodes:\n",
        "containerd: {systemdCgroup: false}\n  kubeadm: {kubeletConfiguration: {cgroupDriver: \
         cgroupfs}}\n  nodes:\n",
    );
    let fields: Vec<_> = edits(&text).iter().map(|edit| (edit.field, edit.class)).collect();
    assert_eq!(fields, [("spec.containerd.systemdCgroup", Class::Fixed)]);
}

#[test]
fn changed_version_needs_an_upgrade() {
    let text = SPEC.replace("v1.34.4", "v1.34.5");
    let [edit] = &edits(&text)[..] else { panic!() };
    insta::assert_snapshot!(edit);
    assert_eq!(check(&spec(&text), &running(), &[VERSION]), Ok(()));
}

#[test]
fn address_of_one_kubelet_is_not_advised() {
    let mut observed = running();
    let worker = observed.nodes.get_mut(&"worker-1".parse::<NodeName>().unwrap()).unwrap();
    worker.as_mut().unwrap().facts.kubernetes.in_force.endpoint = Some("10.0.0.99:6443".to_owned());
    let hints = check(&spec(SPEC), &observed, &[]).unwrap_err().diagnostic().hints;
    assert!(matches!(&hints[..], [only] if !only.text.contains("10.0.0.99")), "{hints:?}");
}

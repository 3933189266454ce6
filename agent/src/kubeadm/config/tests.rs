//! kubeadm's configuration: golden files, and validation by kubeadm.

use quorate_proto::goal::ExternalEtcd;

use super::*;
use crate::kubeadm::sample;

/// The golden files show the input of kubeadm to reviewers. `kubeadm_accepts_every_document`
/// validates it.
#[test]
fn init_documents_match_golden_file() {
    let text = init(&sample::node(Entry::Init), Some(&sample::material()));
    assert_eq!(text, include_str!("golden/init.yaml"));
}

#[test]
fn scheduler_mounts_files_if_it_names_one() {
    let mut cluster = sample::cluster();
    cluster.api_server_files = Some("/etc/kubernetes/files/1".to_owned());
    cluster.extra_args.scheduler.set("config", "/etc/kubernetes/files/scheduler.yaml");
    let config = cluster_configuration(&cluster);
    assert_eq!(config["scheduler"]["extraVolumes"][0]["hostPath"], "/etc/kubernetes/files/1");
    assert_eq!(config["controllerManager"].get("extraVolumes"), None);
}

#[test]
fn discovery_has_the_token_if_anonymous_may_fail() {
    let (mut node, material) = (sample::node(Entry::Worker), sample::material());
    let has_token = |node: &KubeNode| {
        join_files(node, &material).unwrap()[1].1.expose().contains(material.token.expose())
    };
    assert!(!has_token(&node));
    node.cluster.extra_args.api_server.set("authentication-config", "/etc/kubernetes/files/a.yaml");
    assert!(has_token(&node));
}

#[test]
fn api_servers_mount_files_and_the_folder_of_the_audit_log() {
    let mut cluster = sample::cluster();
    cluster.api_server_files = Some("/etc/kubernetes/files/1".to_owned());
    let folders = |path: &str| {
        let mut cluster = cluster.clone();
        cluster.extra_args.api_server.set("audit-log-path", path);
        let config = cluster_configuration(&cluster);
        let volumes = config["apiServer"]["extraVolumes"].as_array().cloned().unwrap();
        let volume =
            |it: &Value| format!("{} {}", it["hostPath"], it["mountPath"]).replace('"', "");
        volumes.iter().map(volume).collect::<Vec<_>>()
    };
    let files = "/etc/kubernetes/files/1 /etc/kubernetes/files";
    assert_eq!(folders("/var/log/audit/api.log"), [files, "/var/log/audit /var/log/audit"]);
    assert_eq!(folders("-"), [files], "the standard output");
}

#[test]
fn join_documents_match_golden_files() {
    let text = join(&sample::node(Entry::ControlPlane), &sample::material());
    assert_eq!(text, include_str!("golden/join-control-plane.yaml"));
    let text = join(&sample::node(Entry::Worker), &sample::material());
    assert_eq!(text, include_str!("golden/join-worker.yaml"));
}

#[test]
fn init_without_material_has_no_secret() {
    let text = init(&sample::node(Entry::Init), None);
    assert!(!text.contains("bootstrapTokens") && !text.contains("certificateKey"), "{text}");
}

#[test]
fn join_needs_certificate_authority() {
    let mut material = sample::material();
    assert!(join_files(&sample::node(Entry::Worker), &material).is_some());
    material.ca_pem = None;
    assert!(join_files(&sample::node(Entry::Worker), &material).is_none());
}

#[test]
fn settings_are_overridden_key_by_key() {
    let mut node = sample::node(Entry::Init);
    node.cluster.kubelet.insert("cgroupDriver".to_owned(), json!("cgroupfs"));
    assert_eq!(
        kubelet(&node.cluster),
        json!({"cgroupDriver": "cgroupfs", "rotateCertificates": true, "failCgroupV1": false})
    );
    let mut base = json!({"a": {"b": 1, "c": 2}});
    merge(&mut base, &json!({"a": {"b": 3}}));
    assert_eq!(base, json!({"a": {"b": 3, "c": 2}}));
}

/// Returns the paths at which two configurations differ.
fn differing(found: &Value, wanted: &Value) -> Vec<String> {
    differences(found, wanted).into_iter().map(|difference| difference.path).collect()
}

#[test]
fn difference_is_named_by_its_path() {
    let found = json!({"a": {"b": 1}, "more": true});
    assert_eq!(differing(&found, &found), [""; 0]);
    assert_eq!(differing(&found, &json!({"a": {"b": 2}, "c": {"d": 2}})), ["a.b", "c", "more"]);
    let zero = json!({"c": false, "d": 0, "e": "", "f": []});
    assert_eq!(differing(&json!({}), &zero), [""; 0], "zero is left out");
}

#[test]
fn service_addresses_match_kubeadm() {
    let mut cluster = sample::cluster();
    assert_eq!(cluster.service_subnet.address(1).to_string(), "10.96.0.1");
    assert_eq!(cluster.service_subnet.address(10).to_string(), "10.96.0.10");
    cluster.service_subnet = "fd00:10::/112".parse().unwrap();
    assert_eq!(cluster.service_subnet.address(10).to_string(), "fd00:10::a");
}

#[test]
fn kubelet_gets_the_addresses_of_both_families() {
    let node = KubeNode { second_address: "fd00::11".parse().ok(), ..sample::node(Entry::Init) };
    assert_eq!(registration(&node)["kubeletExtraArgs"][0]["value"], "10.77.0.11,fd00::11");
}

#[test]
fn customised_documents_match_golden_file() {
    let mut node = sample::node(Entry::Init);
    *node.cluster.custom = sample::customisation();
    insta::assert_snapshot!(of_dry_run(&node, "/pki", "/patches"));
}

/// Validates the documents with the kubeadm in `QUORATE_KUBEADM_BIN`. Run it with each minor
/// version.
#[test]
#[ignore = "needs kubeadm: tests/lab/validate"]
fn kubeadm_accepts_every_document() {
    let kubeadm = std::env::var_os("QUORATE_KUBEADM_BIN").unwrap();
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().to_str().unwrap();
    let material = sample::material();
    let output = std::process::Command::new(&kubeadm).args(["version", "-o", "short"]).output();
    let version = String::from_utf8(output.unwrap().stdout).unwrap().trim().parse().unwrap();
    let node = |entry| {
        let mut node = sample::node(entry);
        node.cluster.version = version;
        if version.minor < 31 {
            node.cluster.kubelet.remove("failCgroupV1");
        }
        node
    };
    let mut dual_stack = node(Entry::Init);
    dual_stack.second_address = "fd00::11".parse().ok();
    dual_stack.cluster.pod_subnet = "10.244.0.0/16,fd00:244::/56".parse().unwrap();
    dual_stack.cluster.service_subnet = "10.96.0.0/16,fd00:96::/112".parse().unwrap();
    let mut external = node(Entry::Init);
    let members = external.cluster.control_planes.clone();
    let etcd = ExternalEtcd { version: "v3.6.11".parse().unwrap(), members };
    external.cluster.external_etcd = Some(etcd);
    let mut customised = node(Entry::Init);
    *customised.cluster.custom = sample::customisation();
    if version.minor < 31 {
        let custom = &mut customised.cluster.custom;
        (custom.extra_envs, custom.certificates) = Default::default();
    }
    let mut unmanaged = node(Entry::Init);
    unmanaged.cluster.custom.unmanaged_etcd = Some(sample::unmanaged_etcd());
    unmanaged.cluster.custom.without_pod_subnet = true;
    let sets = [
        init_files(&customised, None),
        init_files(&unmanaged, None),
        init_files(&dual_stack, None),
        init_files(&external, None),
        init_files(&node(Entry::Init), Some(&material)),
        init_files(&node(Entry::Init), None),
        join_files(&node(Entry::ControlPlane), &material).unwrap(),
        join_files(&node(Entry::Worker), &material).unwrap(),
    ];
    for files in sets {
        for (name, content) in files {
            std::fs::write(folder.path().join(name), content.expose().replace("{dir}", dir))
                .unwrap();
        }
        let config = folder.path().join(CONFIG_FILE);
        let validate = std::process::Command::new(&kubeadm)
            .args(["config", "validate", "--config"])
            .arg(&config)
            .output()
            .unwrap();
        let output = String::from_utf8_lossy(&validate.stderr);
        // kubeadm only warns of an unknown field.
        assert!(validate.status.success() && !output.contains("unknown field"), "{output}");
    }
}

#[test]
fn files_of_external_etcd_follow_the_certificates() {
    let files = json!({"caFile": "/etc/kubernetes/pki/etcd/ca.crt", "keyFile": "/etc/etcd/key"});
    let mut cluster = json!({"etcd": {"external": files}});
    move_certificates(&mut cluster, "/other");
    let moved = json!({"caFile": "/other/etcd/ca.crt", "keyFile": "/etc/etcd/key"});
    assert_eq!(cluster["etcd"]["external"], moved);
}

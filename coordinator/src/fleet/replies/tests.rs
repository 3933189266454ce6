//! Replies with every field set, read as those of each role.

use std::collections::BTreeSet;

use quorate_proto::diagnosis::Evidence;
use quorate_proto::{ClusterSettings, Facts, Finding, Secret};
use serde::Serialize;
use serde_json::{Value, json};

use super::*;

const PEM: &str = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n";

fn standing(knows: Knowledge) -> Standing {
    Standing { knows, balances: false }
}

fn facts() -> Value {
    let ca = json!({ "pem": PEM, "spki": "ab".repeat(32) });
    let in_force = json!({
        "name": "lab", "version": "v1.35.4", "endpoint": "api:6443", "api_port": "6443",
        "pod_subnet": "a", "service_subnet": "b", "etcd_servers": "c", "etcd_prefix": "d",
        "encryption": "e", "etcd_version": "v3.6.6", "token_issuer": "f", "node_ip": "g",
    });
    let certificates = ["/var/lib/kubelet/pki/kubelet.crt", "/etc/kubernetes/pki/apiserver.crt"];
    let restore = json!({ "id": "1", "source": "survivor", "node": "cp-1" });
    let kubernetes = json!({
        "ca": ca, "ca_key": true, "super_admin": true, "kubelet_conf": true,
        "static_pods": ["etcd"], "etcd_data": true, "etcd_commit": 7, "backup_password": 1, "in_force": in_force,
        "etcd_pki": { "member_request": PEM, "client_request": PEM, "issued": { "cp-1": PEM } },
        "certificates": certificates.map(|path| json!({ "path": path, "expires_s": 1 })),
        "ca_rotation": { "next": ca, "cross_pem": PEM },
        "backup": { "failed": "no\nspace\u{1b}[2J" },
        "restore": { "restore": restore, "stage": "stopping" },
        "servers": { "api_server": "v1.35.4", "etcd": "v3.6.6" },
        "etcd_database": { "alarms": ["CORRUPT"] }, "troubled_workloads": ["web"],
        "victims": { "victims": [], "is_complete": true },
    });
    json!({
        "node": "cp-1", "agent_version": "0.3.0", "machine": quorate_proto::Machine::default(),
        "term": { "number": u64::MAX, "run": "" }, "kubernetes": kubernetes,
        "etcd": { "cluster_id": 1, "members": [] }, "nodes": [],
    })
}

/// Returns the paths of the fields that a level loses, compared with the next one.
fn lost<T: Reply + Serialize>(said: &Value, less: Knowledge, more: Knowledge) -> BTreeSet<String> {
    fn walk(path: &str, less: &Value, more: &Value) -> Vec<String> {
        match more.as_object().filter(|_| less.is_object()) {
            Some(fields) => fields
                .iter()
                .flat_map(|(key, more)| walk(&format!("{path}/{key}"), &less[key], more))
                .collect(),
            None => Vec::from_iter((less != more).then(|| path.to_owned())),
        }
    }
    let read = |knows| json!(standing(knows).read::<T>("it", &said.to_string()).unwrap());
    let paths = walk("", &read(less), &read(more));
    paths.iter().map(|it| it.replace("/kubernetes", "").replacen('/', "", 1)).collect()
}

fn set(paths: &str) -> BTreeSet<String> {
    paths.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn worker_is_believed_only_about_its_machine() {
    assert_eq!(
        lost::<Facts>(&facts(), Knowledge::Machine, Knowledge::Etcd),
        set("etcd backup backup_password restore servers certificates etcd_commit etcd_database \
             etcd_pki/member_request etcd_pki/issued/cp-1 in_force/etcd_version")
    );
    // These show a control plane that cluster.yaml lists as a worker.
    let own: Facts = standing(Knowledge::Machine).read("it", &facts().to_string()).unwrap();
    let held = own.kubernetes;
    assert!(held.etcd_data && held.ca_key && held.static_pods == ["etcd"]);
    assert_eq!(held.certificates.len(), 1);
}

#[test]
fn etcd_node_is_not_believed_about_the_api() {
    assert_eq!(
        lost::<Facts>(&facts(), Knowledge::Etcd, Knowledge::Cluster),
        set("nodes super_admin troubled_workloads victims ca_rotation/next ca_rotation/cross_pem \
             servers/api_server etcd_pki/client_request in_force/name in_force/version \
             in_force/api_port in_force/pod_subnet in_force/service_subnet in_force/etcd_servers \
             in_force/etcd_prefix in_force/encryption in_force/token_issuer")
    );
}

#[test]
fn evidence_and_settings_are_filtered_by_role() {
    let evidence = json!({
        "components": [{ "name": "etcd", "state": "exited", "log": [] }],
        "served": [{ "server": "kube-apiserver", "expires_s": 1 }],
        "api_server": { "took_ms": 1 }, "backends": { "cp-1": "DOWN" }, "cni": ["10-own"],
        "etcd": { "alarm": "CORRUPT", "database_bytes": 1, "quota_bytes": 1 },
    });
    let (least, most) = (Knowledge::Machine, Knowledge::Cluster);
    assert_eq!(lost::<Evidence>(&evidence, least, most), set("components served api_server etcd"));
    let backends = |balances| {
        let read = Standing { knows: least, balances }.read("it", &evidence.to_string());
        read.map(|it: Evidence| it.backends.len()).unwrap()
    };
    assert_eq!([backends(false), backends(true)], [0, 1]);
    let node = json!({ "kubelet": 1, "manifests": { "etcd": 1 } });
    let settings = json!({ "kubeadm": 1, "kubelet": 1, "kube_proxy": 1, "node": node });
    assert_eq!(
        lost::<ClusterSettings>(&settings, least, most),
        set("kubeadm kubelet kube_proxy node/manifests/etcd")
    );
}

#[test]
fn only_pem_and_settings_keep_line_ends() {
    let plane = standing(Knowledge::Cluster);
    let mut said = facts();
    said["kubernetes"]["ca"]["pem"] = format!("\u{1b}[2J{PEM}").into();
    let read: Facts = plane.read("it", &said.to_string()).unwrap();
    let held = read.kubernetes;
    assert_eq!(held.backup.unwrap().failed.unwrap(), "no space");
    let pems = [
        held.ca.map(|it| it.pem),
        held.ca_rotation.next.map(|it| it.pem),
        held.ca_rotation.cross_pem,
        held.etcd_pki.member_request,
        held.etcd_pki.issued.into_values().next(),
    ];
    assert_eq!(pems.map(Option::unwrap), [PEM; 5]);
    assert_eq!(read.term.number, u64::MAX);

    let said = json!({ "kubeadm": { "a\u{7}": "x\n\ty\u{9b}\n" }, "kubelet": 1, "kube_proxy": 1 });
    let read: ClusterSettings = plane.read("it", &said.to_string()).unwrap();
    assert_eq!(read.kubeadm, json!({ "a": "x\n\ty\n" }));
}

#[test]
fn control_characters_are_removed_in_any_form() {
    // JSON needs no escape for these, and has several for others.
    for said in ["a\u{9b}b\\tc", "a\u{7f}b\\tc", "a\u{202e}b\\tc", "a\\u001B[1mb\\tc", "a\\bb\\tc"]
    {
        let json = format!(r#"{{"refused":{{"why":"{said}"}}}}"#);
        let read: Finding = standing(Knowledge::Machine).read("it", &json).unwrap();
        assert_eq!(Vec::from_iter(read.refusals()), ["ab", "c"], "{said:?}");
    }
    let unescaped = standing(Knowledge::Machine).read("it", "{\"unknown\":{\"why\":\"\u{7f}a\"}}");
    assert_eq!(unescaped.ok(), Some(Finding::Unknown { why: "a".to_owned() }));
}

#[test]
fn backup_password_is_only_for_servers() {
    let (node, secret) = ("it".parse().unwrap(), || Secret::new("secret".to_owned()));
    let join = JoinMaterial::new(secret(), secret());
    let backup = JoinMaterial { backup_password: Some(secret()), ..join.clone() };
    let levels = [Knowledge::Machine, Knowledge::Etcd, Knowledge::Cluster];
    let gets = |material| levels.map(|it| standing(it).may_get(&node, material).is_ok());
    assert_eq!([gets(&join), gets(&backup)], [[true; 3], [false, true, true]]);
}

#[test]
fn line_ends_of_a_certificate_hide_no_other_escape() {
    let mut said = facts();
    said["kubernetes"] = json!(quorate_proto::KubernetesFacts::default());
    said["kubernetes"]["ca"] = facts()["kubernetes"]["ca"].take();
    said["agent_version"] = "forged\nline".into();
    let read: Facts = standing(Knowledge::Machine).read("it", &said.to_string()).unwrap();
    assert_eq!(read.agent_version, "forged line");
    assert_eq!(read.kubernetes.ca.unwrap().pem, PEM);
}

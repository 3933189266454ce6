//! Reads the documents of kubeadm's `--config`, in v1beta3 or v1beta4.

use quorate_proto::goal::{Endpoint, Taint};
use serde_json::{Value, json};

use super::{Draft, merge, put, take};
use crate::spec::Role;
use crate::spec::generators::adopted::{by_name, differing, paths};
use crate::spec::parser::yaml;

const KINDS: [&str; 5] = [
    "ClusterConfiguration",
    "InitConfiguration",
    "JoinConfiguration",
    "KubeletConfiguration",
    "KubeProxyConfiguration",
];
/// The addresses that stand for none: any, and that of `kubeadm config print`.
const NO_ADDRESS: [&str; 3] = ["0.0.0.0", "::", "1.2.3.4"];

/// Whether a document is one of kubeadm, or the ConfigMap in which a cluster stores it.
pub(super) fn is_configuration(document: &Value) -> bool {
    KINDS.iter().any(|kind| document["kind"] == *kind) || stored(document).is_some()
}

fn stored(document: &Value) -> Option<&str> {
    let keys = ["ClusterConfiguration", "kubelet", "config.conf"];
    keys.iter().find_map(|key| document.get("data")?.get(key)?.as_str())
}

pub(super) fn draft(documents: Vec<Value>, existing_etcd: bool) -> Draft {
    let mut draft = Draft::default();
    for document in documents {
        let mut document = stored(&document).map(yaml::value).unwrap_or(document);
        take(&mut document, "/apiVersion");
        match take(&mut document, "/kind").as_str().unwrap_or("a document without a kind") {
            "ClusterConfiguration" => merge(&mut draft.cluster, document),
            "KubeletConfiguration" => merge(&mut draft.kubelet, document),
            "KubeProxyConfiguration" => merge(&mut draft.kube_proxy, document),
            kind @ "InitConfiguration" => node(&mut draft, kind, document, Some("")),
            kind @ "JoinConfiguration" => {
                let plane = document.get("controlPlane").map(|_| "/controlPlane");
                node(&mut draft, kind, document, plane);
            }
            other => draft.not_carried_over.push(other.to_owned()),
        }
    }
    draft.has_no_kube_proxy |= take(&mut draft.cluster, "/proxy/disabled") == true;
    if existing_etcd {
        return draft;
    }
    let members = take(&mut draft.cluster, "/etcd/external/endpoints");
    if !members.is_null() {
        draft.assume("a new etcd on the machines of etcd.external; see --existing-etcd");
    }
    for url in members.as_array().into_iter().flatten().filter_map(Value::as_str) {
        let place = url.rsplit("://").next().unwrap_or(url).trim_end_matches('/');
        let Endpoint { host, port } = Endpoint::parse(place)
            .unwrap_or_else(|| Endpoint { host: place.to_owned(), port: 2379 });
        if port != 2379 {
            draft.not_carried_over.push("the ports in etcd.external.endpoints".to_owned());
        }
        match host.parse::<std::net::IpAddr>() {
            Ok(_) => draft.add_node(None, &host, Role::Etcd),
            Err(_) => draft.add_node(Some(&host), "", Role::Etcd),
        };
    }
    draft
}

/// Reads the document of one node. `plane` points to the settings of its API server.
fn node(draft: &mut Draft, kind: &str, mut document: Value, plane: Option<&str>) {
    let mut local = |name| {
        plane
            .map(|at| take(&mut document, &format!("{at}/localAPIEndpoint/{name}")))
            .unwrap_or_default()
    };
    let (advertised, port) = (local("advertiseAddress"), local("bindPort"));
    draft.set("/apiPort", if port == 6443 { Value::Null } else { port });
    let mut registration = |name| take(&mut document, &format!("/nodeRegistration/{name}"));
    let (name, taints) = (registration("name"), registration("taints"));
    let mut arguments = by_name(&registration("kubeletExtraArgs"));
    let (node_ip, host_name) = (arguments.remove("node-ip"), arguments.remove("hostname-override"));
    let mut ignored = take(&mut draft.spec, "/kubeadm/ignorePreflightErrors");
    for check in registration("ignorePreflightErrors").as_array().into_iter().flatten() {
        let mut all = ignored.as_array().cloned().unwrap_or_default();
        all.retain(|other| other != check);
        ignored = all.into_iter().chain([check.clone()]).collect();
    }
    draft.set("/kubeadm/ignorePreflightErrors", ignored);
    if registration("criSocket").as_str().is_some_and(|it| !it.ends_with("/containerd.sock")) {
        draft.not_carried_over.push(format!("{kind}.nodeRegistration.criSocket"));
    }
    if let Some(phases) = document.get_mut("skipPhases").and_then(Value::as_array_mut) {
        draft.has_no_kube_proxy |= phases.iter().any(|phase| phase == "addon/kube-proxy");
        if phases.iter().any(|phase| phase == "addon/coredns") {
            draft.set("/kubeadm/dns/disabled", true.into());
        }
        phases.retain(|phase| phase != "addon/kube-proxy" && phase != "addon/coredns");
    }
    let (given, known) = (
        take(&mut document, "/patches/directory"),
        draft.spec.pointer("/kubeadm/patches/directory"),
    );
    if let Some(folder) = given.as_str().filter(|_| known != Some(&given)) {
        if known.is_some() {
            draft.not_carried_over.push(format!("{kind}.patches.directory"));
        } else {
            draft.assume(format!(
                "the patches in {folder} are for all nodes, and on this machine too"
            ));
            draft.set("/kubeadm/patches/directory", folder.into());
        }
    }
    let address = node_ip.as_ref().unwrap_or(&advertised).as_str();
    let address = address.filter(|it| !NO_ADDRESS.contains(it)).unwrap_or_default();
    // `kubeadm config print` calls each machine so.
    let name = host_name.as_ref().unwrap_or(&name).as_str().filter(|it| *it != "node");
    let (role, taints) = (plane.map_or(Role::Worker, |_| Role::ControlPlane), written(&taints));
    let arguments = differing(&arguments.into(), &Value::Null);
    if name.is_some() || !address.is_empty() {
        if let Some(node) = draft.add_node(name, address, role) {
            put(node, "/kubeletExtraArgs", arguments);
            put(node, "/taints", taints);
        }
    } else {
        let mut rest = json!({"taints": taints.as_array().map(|_| true)});
        if plane == Some("") && !arguments.is_null() {
            draft.assume(format!("the kubeletExtraArgs of {kind} are for all nodes"));
            draft.set("/kubeadm/extraArgs/kubelet", arguments);
        } else {
            put(&mut rest, "/kubeletExtraArgs", arguments);
        }
        put(&mut document, "/nodeRegistration", rest);
    }
    // quorate has its own timeouts, and creates tokens and keys for each join.
    for own in ["timeouts", "bootstrapTokens", "certificateKey", "discovery"] {
        if !differing(&take(&mut document, &format!("/{own}")), &Value::Null).is_null() {
            draft.not_carried_over.push(format!("{kind}.{own}"));
        }
    }
    let default = json!({"nodeRegistration": {"imagePullPolicy": "IfNotPresent"}});
    paths(kind, &differing(&document, &default), &mut draft.not_carried_over);
}

/// Returns taints as cluster.yaml has them: without that of kubeadm, unless there is none at all.
fn written(taints: &Value) -> Value {
    let Some(all) = taints.as_array() else { return Value::Null };
    let own = all.iter().filter(|it| it["key"] != "node-role.kubernetes.io/control-plane");
    // An invalid one stays as it is, and `spec check` reports it.
    let text = |it: &Value| {
        serde_json::from_value::<Taint>(differing(it, &Value::Null))
            .map_or_else(|_invalid| it.clone(), |taint| taint.to_string().into())
    };
    let own = Vec::from_iter(own.map(text));
    if own.is_empty() && !all.is_empty() { Value::Null } else { own.into() }
}

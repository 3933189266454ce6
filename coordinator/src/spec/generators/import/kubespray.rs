//! Translates the groups and variables of a Kubespray inventory.

use std::net::IpAddr;
use std::path::Path;

use quorate_proto::goal::Endpoint;
use quorate_proto::redact::masked;
use serde_json::{Value, json};

use super::inventory::{Inventory, Variables};
use super::{Draft, ImportError, has_role, put};
use crate::spec::Role;

/// The names of groups, and their former names.
const PLANES: [&str; 2] = ["kube_control_plane", "kube-master"];
const WORKERS: [&str; 2] = ["kube_node", "kube-node"];
const BASTION: &str = "bastion";
/// Variables, and the fields of a ClusterConfiguration that they become.
const CLUSTER: [(&str, &str); 22] = [
    ("kube_version", "/kubernetesVersion"),
    ("cluster_name", "/clusterName"),
    ("dns_domain", "/networking/dnsDomain"),
    ("kube_pods_subnet", "/networking/podSubnet"),
    ("kube_service_addresses", "/networking/serviceSubnet"),
    ("kube_image_repo", "/imageRepository"),
    ("supplementary_addresses_in_ssl_keys", "/apiServer/certSANs"),
    ("kube_apiserver_node_port_range", "/apiServer/extraArgs/service-node-port-range"),
    ("kube_kubeadm_apiserver_extra_args", "/apiServer/extraArgs"),
    ("kube_network_node_prefix", "/controllerManager/extraArgs/node-cidr-mask-size-ipv4"),
    ("kube_kubeadm_controller_extra_args", "/controllerManager/extraArgs"),
    ("kube_kubeadm_scheduler_extra_args", "/scheduler/extraArgs"),
    ("apiserver_extra_volumes", "/apiServer/extraVolumes"),
    ("controller_manager_extra_volumes", "/controllerManager/extraVolumes"),
    ("scheduler_extra_volumes", "/scheduler/extraVolumes"),
    ("kube_cert_validity_period", "/certificateValidityPeriod"),
    ("kube_ca_cert_validity_period", "/caCertificateValidityPeriod"),
    ("kube_asymmetric_encryption_algorithm", "/encryptionAlgorithm"),
    ("coredns_image_tag", "/dns/imageTag"),
    ("dns_memory_limit", "/dns/resources/limits/memory"),
    ("etcd_data_dir", "/etcd/local/dataDir"),
    ("etcd_quota_backend_bytes", "/etcd/local/extraArgs/quota-backend-bytes"),
];
const KUBELET: [(&str, &str); 5] = [
    ("kubelet_max_pods", "/maxPods"),
    ("kubelet_rotate_server_certificates", "/serverTLSBootstrap"),
    ("kubelet_protect_kernel_defaults", "/protectKernelDefaults"),
    ("eviction_hard", "/evictionHard"),
    ("kubelet_config_extra_args", ""),
];
const KUBE_PROXY: [(&str, &str); 3] = [
    ("kube_proxy_mode", "/mode"),
    ("kube_proxy_strict_arp", "/ipvs/strictARP"),
    ("kube_proxy_metrics_bind_address", "/metricsBindAddress"),
];
const SPEC: [(&str, &str); 3] = [
    ("kube_apiserver_port", "/apiPort"),
    ("http_proxy", "/proxy/http"),
    ("https_proxy", "/proxy/https"),
];
/// Variables, and the fields of a node that they become.
const NODE: [(&str, &str); 8] = [
    ("ansible_ssh_user", "/ssh/user"),
    ("ansible_user", "/ssh/user"),
    ("ansible_ssh_port", "/ssh/port"),
    ("ansible_port", "/ssh/port"),
    ("ansible_private_key_file", "/ssh/identityFile"),
    ("ansible_ssh_private_key_file", "/ssh/identityFile"),
    ("node_labels", "/labels"),
    ("node_taints", "/taints"),
];

pub(super) fn draft(path: &Path, mut inventory: Inventory) -> Result<Draft, ImportError> {
    // The playbooks define this group if the inventory does not.
    inventory.nest("k8s_cluster", &[PLANES, WORKERS].concat());
    let encrypted = inventory.read_beside(path)?;
    let hosts = inventory.hosts();
    let is_in = |host: &str, groups: &[&str]| {
        inventory.groups_of(host).iter().any(|it| groups.contains(it))
    };
    let Some(first) = hosts.iter().find(|host| is_in(host, &PLANES)) else {
        let message = "neither a configuration of kubeadm, nor an inventory with control planes";
        let hint = "an inventory of Kubespray has hosts in the group kube_control_plane";
        return Err(ImportError::invalid(path, None, message, hint));
    };
    let mut draft = Draft::default();
    draft
        .not_carried_over
        .extend(encrypted.iter().map(|it| format!("{} (encrypted)", it.display())));
    // The settings of the cluster are those of its first control plane.
    let common = resolved(&inventory.variables(first));
    let mut rest = common.clone();
    cluster(&mut draft, &mut rest);
    let in_kubernetes = |host: &str| is_in(host, &PLANES) || is_in(host, &WORKERS);
    let members = Vec::from_iter(hosts.iter().filter(|host| is_in(host, &["etcd"])));
    let is_external = members.iter().all(|host| !in_kubernetes(host));
    if !is_external && hosts.iter().any(|host| is_in(host, &["etcd"]) != is_in(host, &PLANES)) {
        draft.assume("etcd runs on the control planes, not on the hosts of the group etcd");
    }
    for host in &hosts {
        let mut own = resolved(&inventory.variables(host));
        let role = if is_in(host, &PLANES) {
            Role::ControlPlane
        } else if is_in(host, &WORKERS) {
            Role::Worker
        } else if is_external && members.contains(&host) {
            Role::Etcd
        } else if *host == BASTION || is_in(host, &[BASTION]) {
            draft.set("/ssh/proxyJump", jump_host(host, &mut own).into());
            continue;
        } else {
            draft.not_carried_over.push(format!("the host {host}"));
            continue;
        };
        node(&mut draft, host, role, is_in(host, &WORKERS), &mut own);
        // A variable that the cluster has taken is lost only where it has another value.
        own.retain(|name, value| rest.contains_key(name) || common.get(name) != Some(value));
        let of_host = |name: String| {
            if rest.contains_key(&name) { name } else { format!("{name} of {host}") }
        };
        draft.not_carried_over.extend(own.into_iter().map(|(name, _)| of_host(name)));
    }
    share_ssh(&mut draft);
    Ok(draft)
}

fn cluster(draft: &mut Draft, variables: &mut Variables) {
    // The defaults of Kubespray, where those of quorate differ.
    let name = variables.get("cluster_name").filter(|it| is_plain(it));
    let name = name.cloned().unwrap_or_else(|| "cluster.local".into());
    draft.cluster = json!({"clusterName": name, "networking": {
        "dnsDomain": name, "podSubnet": "10.233.64.0/18", "serviceSubnet": "10.233.0.0/18",
    }});
    carry(variables, &CLUSTER, &mut draft.cluster);
    for (_, pointer) in CLUSTER.iter().filter(|(name, _)| name.ends_with("_extra_volumes")) {
        let volumes = draft.cluster.pointer_mut(pointer).and_then(Value::as_array_mut);
        for volume in volumes.into_iter().flatten().filter_map(Value::as_object_mut) {
            // Unlike kubeadm, Kubespray mounts them read-only by default.
            let is_writable = volume.remove("writable").is_some_and(|it| it == true);
            volume.entry("readOnly").or_insert(json!(!is_writable));
        }
    }
    carry(variables, &KUBELET, &mut draft.kubelet);
    carry(variables, &KUBE_PROXY, &mut draft.kube_proxy);
    carry(variables, &SPEC, &mut draft.spec);
    if draft.spec.get("proxy").is_some() {
        let lists = ["no_proxy", "additional_no_proxy"].map(|name| take(variables, name));
        let names = lists.iter().filter_map(Value::as_str).flat_map(|it| it.split(','));
        draft.set("/proxy/no", names.map(str::trim).filter(|it| !it.is_empty()).collect());
    }
    draft.has_no_kube_proxy = take(variables, "kube_proxy_remove") == true;
    if take(variables, "kube_encrypt_secret_data") == true {
        draft.set("/encryption", json!({}));
    }
    variables.retain(|name, value| name != "container_manager" || value != "containerd");
    let plugin = variables.get("kube_network_plugin").and_then(Value::as_str).unwrap_or("calico");
    if ["calico", "cilium", "flannel"].contains(&plugin) {
        draft.set("/network/plugin", plugin.into());
        variables.remove("kube_network_plugin");
    } else {
        draft.assume(format!("no network plugin: install {plugin}, or name its manifest"));
        draft.set("/network/plugin", "none".into());
    }
    let name = take(variables, "apiserver_loadbalancer_domain_name");
    let balancer = take(variables, "loadbalancer_apiserver");
    let endpoint = if let Some(address) = balancer.get("address").and_then(Value::as_str) {
        let port =
            balancer.get("port").and_then(|it| it.to_string().trim_matches('"').parse().ok());
        let port = port.unwrap_or(6443);
        Endpoint { host: name.as_str().unwrap_or(address).to_owned(), port }
    } else {
        if variables.contains_key("loadbalancer_apiserver") {
            draft.assume("a load balancer on each node: loadbalancer_apiserver has a template");
        }
        // Kubespray too has a load balancer on each node then.
        draft.set("/loadBalancer/nodeLocal", true.into());
        Endpoint {
            host: name.as_str().unwrap_or("lb-apiserver.kubernetes.local").into(),
            port: 8443,
        }
    };
    put(&mut draft.cluster, "/controlPlaneEndpoint", endpoint.to_string().into());
}

fn node(draft: &mut Draft, host: &str, role: Role, runs_pods: bool, variables: &mut Variables) {
    let login = ["ansible_host", "ansible_ssh_host"].iter().find_map(|name| {
        let address = variables.get(*name)?.as_str()?.parse::<IpAddr>().ok()?;
        variables.remove(*name).map(|_| address)
    });
    let address = take(variables, "ip").as_str().map(str::to_owned);
    let address = address.or_else(|| Some(login.or_else(|| host.parse().ok())?.to_string()));
    let address = address.unwrap_or_default();
    // quorate uses sudo, and gives a member of etcd the name of its node.
    variables.retain(|name, value| match name.as_str() {
        "access_ip" => *value != address,
        "ansible_become" | "etcd_member_name" => false,
        _ => true,
    });
    let Some(node) = draft.add_node(Some(host), &address, role) else { return };
    put(node, "/agentAddress", login.map(|it| it.to_string()).filter(|it| *it != address).into());
    if runs_pods && has_role(node, Role::ControlPlane) {
        put(node, "/taints", json!([]));
    }
    let in_kubernetes = |(_, field): &(&str, &str)| role != Role::Etcd || field.starts_with("/ssh");
    carry(variables, &Vec::from_iter(NODE.into_iter().filter(in_kubernetes)), node);
}

fn jump_host(host: &str, variables: &mut Variables) -> String {
    let mut text = |name| {
        let value = take(variables, name);
        value.as_str().map(str::to_owned).or_else(|| Some(value.as_u64()?.to_string()))
    };
    let user = text("ansible_user").map(|user| format!("{user}@")).unwrap_or_default();
    let port = text("ansible_port").map(|port| format!(":{port}")).unwrap_or_default();
    format!("{user}{}{port}", text("ansible_host").as_deref().unwrap_or(host))
}

/// Moves the settings for SSH to the cluster if all nodes have the same.
fn share_ssh(draft: &mut Draft) {
    let first = draft.nodes.first().and_then(|node| node.get("ssh")).cloned();
    if draft.nodes.iter().all(|node| node.get("ssh") == first.as_ref()) {
        draft.nodes.iter_mut().for_each(|node| drop(super::take(node, "/ssh")));
        draft.set("/ssh", first.into());
    }
}

/// Replaces each value that is just `{{ another_variable }}`. Other templates stay.
fn resolved(variables: &Variables) -> Variables {
    fn resolve(value: &Value, variables: &Variables) -> Value {
        let named = |text: &str| variables.get(text.strip_prefix("{{")?.strip_suffix("}}")?.trim());
        let inner = |it| resolve(it, variables);
        match value {
            Value::String(text) => named(text).unwrap_or(value).clone(),
            Value::Array(items) => items.iter().map(inner).collect(),
            Value::Object(fields) => {
                fields.iter().map(|(name, it)| (name.clone(), inner(it))).collect()
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        }
    }
    variables.iter().map(|(name, it)| (name.clone(), resolve(it, variables))).collect()
}

/// Whether a value has no template, no password and nothing from a vault.
fn is_plain(value: &Value) -> bool {
    let text = value.to_string();
    !["{{", "{%", "$ANSIBLE_VAULT"].iter().any(|it| text.contains(it)) && masked(&text) == text
}

/// Removes a variable and returns its value; null if it is missing or cannot be carried over.
fn take(variables: &mut Variables, name: &str) -> Value {
    let value = variables.get(name).is_some_and(is_plain).then(|| variables.remove(name));
    value.flatten().filter(|value| value != "").unwrap_or_default()
}

fn carry(variables: &mut Variables, table: &[(&str, &str)], document: &mut Value) {
    for (name, pointer) in table {
        put(document, pointer, take(variables, name));
    }
}

//! Gives settings that have several spellings a single one, before they are checked.

use quorate_proto::goal::{Arguments, Subnets};
use serde_json::{Map, Value, json};

use super::file;
use super::report::Report;
use crate::spec::checks::network;
use crate::spec::generators::adopted::default_of;
use crate::spec::model::reference;

pub(in crate::spec) const SOCKETS: [&str; 2] =
    ["unix:///run/containerd/containerd.sock", "unix:///var/run/containerd/containerd.sock"];

/// Converts DNS names to lower case and values to the types of their settings, and removes derived
/// settings that have their derived value.
pub(in crate::spec) fn normalise(file: &mut file::File, report: &mut Report) {
    let name = file.metadata.as_ref().and_then(|metadata| metadata.name.clone());
    let Some(spec) = &mut file.spec else { return };
    lower_case(spec, report);
    for node in spec.nodes.iter_mut().flatten() {
        for (name, value) in &mut node.kubelet_configuration {
            reference::convert("kubeletConfiguration", name, value);
        }
    }
    let kubeadm = &mut spec.kubeadm;
    for (section, fields) in [
        ("kubeletConfiguration", &mut kubeadm.kubelet_configuration),
        ("kubeProxyConfiguration", &mut kubeadm.kube_proxy_configuration),
    ] {
        fields.iter_mut().for_each(|(name, value)| reference::convert(section, name, value));
    }
    // Plans and agents read the field, which the flag overrides.
    if let Some(flag) = kubeadm.extra_args.kubelet.get("rotate-server-certificates") {
        let fields = &mut kubeadm.kubelet_configuration;
        let is_on = reference::boolean(flag) == Some(true);
        if is_on || fields.contains_key("serverTLSBootstrap") {
            fields.insert("serverTLSBootstrap".to_owned(), is_on.into());
        }
    }
    remove_derived(spec, name.as_deref().unwrap_or_default());
}

fn lower_case(spec: &mut file::Spec, report: &mut Report) {
    let host = spec.endpoint.as_mut().and_then(|endpoint| endpoint.host.as_mut());
    let domain = spec.network.as_mut().and_then(|network| network.dns_domain.as_mut());
    for name in host.into_iter().chain(domain).chain(&mut spec.kubeadm.cert_sans) {
        // Zone files end names with a dot, certificates do not.
        *name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
    }
    for image in spec.kubeadm.image_repository.iter_mut().chain(&mut spec.containerd.sandbox_image)
    {
        let (registry, path) = image.split_at(image.find('/').unwrap_or(image.len()));
        *image = registry.to_ascii_lowercase() + path;
    }
    for (name, registry) in std::mem::take(&mut spec.registries) {
        if spec.registries.insert(name.to_ascii_lowercase(), registry).is_some() {
            let message = format!("the registry {name} is specified twice");
            report.error(&format!("spec.registries.{name}"), message, "remove one of them");
        }
    }
}

/// Lets people paste what kubeadm prints. With another value, these settings are errors.
fn remove_derived(spec: &mut file::Spec, name: &str) {
    let given = |field: fn(&file::Network) -> Option<&str>| spec.network.as_ref().and_then(field);
    let pods = given(|it| it.pod_subnet.as_deref()).unwrap_or(network::PODS);
    let services = given(|it| it.service_subnet.as_deref()).unwrap_or(network::SERVICES);
    let domain = given(|it| it.dns_domain.as_deref()).unwrap_or(network::DOMAIN);
    let dns = services.parse::<Subnets>().ok().map(|subnets| subnets.address(10));
    let [socket, linked] = SOCKETS;
    let kubeadm = &mut spec.kubeadm;
    remove_fields(
        &mut kubeadm.kubelet_configuration,
        &[
            ("apiVersion", json!("kubelet.config.k8s.io/v1beta1")),
            ("kind", json!("KubeletConfiguration")),
            ("clusterDNS", json!([dns])),
            ("clusterDomain", json!(domain)),
            ("staticPodPath", json!("/etc/kubernetes/manifests")),
            ("containerRuntimeEndpoint", json!("")),
            ("containerRuntimeEndpoint", json!(socket)),
            ("containerRuntimeEndpoint", json!(linked)),
        ],
    );
    let fields = &mut kubeadm.kube_proxy_configuration;
    if fields.contains_key("clientConnection") {
        let connection = default_of("KubeProxyConfiguration").get("clientConnection").cloned();
        remove_fields(fields, &[("clientConnection", connection.unwrap_or_default())]);
    }
    remove_fields(
        fields,
        &[
            ("apiVersion", json!("kubeproxy.config.k8s.io/v1alpha1")),
            ("kind", json!("KubeProxyConfiguration")),
            ("clusterCIDR", json!("")),
            ("clusterCIDR", json!(pods)),
        ],
    );
    let (arguments, port) = (&mut kubeadm.extra_args, spec.api_port.unwrap_or(6443).to_string());
    let range = ("service-cluster-ip-range", services);
    remove_flags(&mut arguments.api_server, &[range, ("secure-port", &port)]);
    let of_manager = [range, ("cluster-cidr", pods), ("cluster-name", name)];
    remove_flags(&mut arguments.controller_manager, &of_manager);
    remove_flags(&mut arguments.etcd, &[("data-dir", "/var/lib/etcd")]);
    remove_flags(&mut arguments.kubelet, &SOCKETS.map(|it| ("container-runtime-endpoint", it)));
}

fn remove_fields(fields: &mut Map<String, Value>, derived: &[(&str, Value)]) {
    fields.retain(|name, value| !derived.iter().any(|it| it.0 == name && is_part(value, &it.1)));
}

fn remove_flags(arguments: &mut Arguments, derived: &[(&str, &str)]) {
    arguments.retain(|name, value| !derived.contains(&(name, value)));
}

/// Whether a value is equal to `whole`, of whose mappings it may omit fields.
pub(in crate::spec) fn is_part(value: &Value, whole: &Value) -> bool {
    match (value, whole) {
        (Value::Object(fields), Value::Object(all)) => {
            fields.iter().all(|(name, value)| all.get(name).is_some_and(|it| is_part(value, it)))
        }
        _ => value == whole,
    }
}

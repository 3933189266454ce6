//! Applies the validation of agents to the parts of a specification that become parts of goals, so
//! that no agent rejects what `spec check` accepts.

use std::collections::BTreeMap;

use quorate_proto::Goal;
use quorate_proto::goal::Invalid;
use serde_json::{Value, json};

use super::cluster::ClusterSpec;
use super::kubeadm::{EXTRA_ARGS, ExtraArgs, KUBE_PROXY_PATH, KUBELET_PATH};
use super::pool::Pool;
use super::report::Report;

/// Reports the first text of each part that agents reject.
pub(super) fn check(spec: &ClusterSpec, has_bundle: bool, report: &mut Report) {
    for (path, part) in parts(spec, has_bundle) {
        let Err(invalid) = Goal::validate_part(&part) else { continue };
        let (text, message, hint) = match &invalid {
            Invalid::Word(text) => (
                text.as_str(),
                format!("{text:?} is not a valid name, address or URL"),
                "use ASCII without spaces, quotes, `..`, a dash at the start and \\ $ ; | < >; in a URL, \
                 write %20 for a space",
            ),
            Invalid::Line(text) => (
                text.as_str(),
                format!("{text:?} contains a line break or another control character"),
                "write the value on one line",
            ),
            Invalid::Goals(_) => ("", invalid.to_string(), "remove nodes"),
        };
        let hint = if text.contains('$') { VARIABLES } else { hint };
        let is_it =
            |written: &str| written.starts_with(text) && (written.is_empty() || !text.is_empty());
        report.error(&report.path_of(path, &is_it), message, hint);
    }
}

/// The hint for a text that looks like a variable of a shell or a template.
pub(super) const VARIABLES: &str = "quorate expands no variables: write the value, or run the file through envsubst or your \
     template engine first";

/// Returns each part with its path. Its fields have the names that they have in goals, on which the
/// validation depends.
fn parts(spec: &ClusterSpec, has_bundle: bool) -> Vec<(&'static str, Value)> {
    let kubeadm = &spec.kubeadm;
    let ExtraArgs { api_server, controller_manager, scheduler, etcd, kubelet } =
        &kubeadm.extra_args;
    let (own, custom) = (&spec.architectures, &spec.custom);
    let source = |path| if has_bundle { "spec.bundle" } else { path };
    let resolv_conf = kubeadm.of_kubelet("resolvConf").filter(|path| !path.is_empty());
    let mut labels = Vec::from_iter(spec.nodes.iter().map(|node| &node.labels));
    labels.dedup();
    let arguments = [api_server, controller_manager, scheduler, etcd, kubelet];
    let mut parts = Vec::from_iter(arguments.map(|it| (EXTRA_ARGS, json!({"extra_args": it}))));
    let mut pools = Vec::from_iter(spec.nodes.iter().map(|node| &node.pool));
    pools.dedup();
    parts.extend(pools.into_iter().map(|pool| {
        let Pool { kubelet_extra_args, kubelet_configuration, packages, kernel_modules, sysctls } =
            pool;
        let field = || kubelet_configuration.get("resolvConf")?.as_str();
        let resolv_conf =
            kubelet_extra_args.get("resolv-conf").or_else(field).filter(|path| !path.is_empty());
        let settings = json!({
            "extra_args": kubelet_extra_args,
            "kubelet": kubelet_configuration,
            "values": sysctls,
        });
        ("spec.nodes", json!([settings, packages, kernel_modules, resolv_conf]))
    }));
    parts.extend([
        (KUBELET_PATH, json!({"kubelet": kubeadm.kubelet_configuration})),
        (KUBE_PROXY_PATH, json!({"kube_proxy": kubeadm.kube_proxy_configuration})),
        ("spec.kubeadm", json!([resolv_conf, kubeadm.image_repository, kubeadm.cert_sans])),
        ("spec.kubeadm.ignorePreflightErrors", json!(kubeadm.ignore_preflight_errors)),
        ("spec.kubeadm.files", json!(spec.files)),
        ("spec.etcd", json!([&custom.kubeadm.etcd_data_dir, &custom.kubeadm.unmanaged_etcd])),
        ("spec.kubeadm", json!({"extra_envs": custom.kubeadm.extra_envs})),
        ("spec.kubeadm", json!({"extra_volumes": custom.kubeadm.extra_volumes})),
        ("spec.kubeadm", json!([&custom.kubeadm.dns, &custom.static_pods, &custom.images])),
        ("spec.hardening", json!({"values": custom.hardening})),
        ("spec.loadBalancer", json!(spec.virtual_ip().map(|it| &it.interface))),
        ("spec.nodes", json!(labels)),
        ("spec.containerd", json!(spec.containerd)),
        ("spec.packages.kubernetes", json!({"package_version": spec.packages.kubernetes})),
        (source("spec.packages"), json!([&spec.packages.repository, values(&own.bundles.own)])),
        (source("spec.images"), json!([&spec.images, values(&own.images.own)])),
        (source("spec.etcd"), json!([&spec.external_etcd, values(&own.etcd.own)])),
        ("spec.helm", json!(spec.addons.helm)),
        (super::addons::PATH, json!(Vec::from_iter(spec.addons.goals()))),
        ("spec.proxy", json!(spec.proxy)),
        ("spec.registries", json!(spec.registries.hosts)),
        ("spec.backup", json!(spec.backups)),
    ]);
    parts
}

fn values<K, V>(map: &BTreeMap<K, V>) -> Vec<&V> {
    map.values().collect()
}

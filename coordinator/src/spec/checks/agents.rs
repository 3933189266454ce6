//! Applies the validation of agents to the parts of a specification that become parts of goals, so
//! that no agent rejects what `spec check` accepts.

use std::collections::BTreeMap;

use quorate_proto::Goal;
use quorate_proto::goal::{Customisation, Invalid};
use serde_json::{Value, json};

use super::custom::Custom;
use super::kubeadm::{EXTRA_ARGS, ExtraArgs, KUBE_PROXY_PATH, KUBELET_PATH};
use super::pool::Pool;
use crate::spec::model::cluster::ClusterSpec;
use crate::spec::parser::report::Report;

/// Reports the first text of each part that agents reject.
pub(in crate::spec) fn check(spec: &ClusterSpec, has_bundle: bool, report: &mut Report) {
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
pub(in crate::spec) const VARIABLES: &str = "quorate expands no variables: write the value, or run the file through envsubst or your \
     template engine first";

/// Returns each part with its path. Its fields have the names that they have in goals, on which the
/// validation depends.
fn parts(spec: &ClusterSpec, has_bundle: bool) -> Vec<(&'static str, Value)> {
    // Without `..`, so that a new field does not compile until it is named here. Those with `_`
    // reach no goal, or are validated in full when they are read.
    let ClusterSpec {
        name: _,
        version: _,
        endpoint: _,
        api_port: _,
        network: _,
        plugin: _,
        addons,
        external_etcd,
        load_balancer: _,
        nodes,
        kubeadm,
        custom,
        files,
        encryption: _,
        containerd,
        packages,
        images,
        architectures: own,
        proxy,
        registries,
        backups,
        text: _,
        worker_joins: _,
        max_unavailable: _,
        reboot_window: _,
        time_sync: _,
        firewall: _,
        silenced: _,
    } = spec;
    let Custom {
        kubeadm: customisation,
        static_pods,
        images: own_images,
        hardening,
        upkeep,
        security: _,
        failover_ms: _,
        edition: _,
        rolls_back: _,
    } = &**custom;
    let Customisation {
        patches: _,
        extra_volumes,
        extra_envs,
        kubelet: _,
        etcd_data_dir,
        unmanaged_etcd,
        certificates: _,
        dns,
        mounts_audit_log: _,
        without_pod_subnet: _,
        takes_traffic: _,
        kube_proxy_ping_s: _,
        token_algorithm: _,
        downgrade: _,
    } = customisation;
    let ExtraArgs { api_server, controller_manager, scheduler, etcd, kubelet } =
        &kubeadm.extra_args;
    let source = |path| if has_bundle { "spec.bundle" } else { path };
    let resolv_conf = kubeadm.of_kubelet("resolvConf").filter(|path| !path.is_empty());
    let mut labels = Vec::from_iter(nodes.iter().map(|node| &node.labels));
    labels.dedup();
    let arguments = [api_server, controller_manager, scheduler, etcd, kubelet];
    let mut parts = Vec::from_iter(arguments.map(|it| (EXTRA_ARGS, json!({"extra_args": it}))));
    let mut pools = Vec::from_iter(nodes.iter().map(|node| &node.pool));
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
        ("spec.kubeadm.files", json!(files)),
        ("spec.etcd", json!([etcd_data_dir, unmanaged_etcd])),
        ("spec.kubeadm", json!({"extra_envs": extra_envs})),
        ("spec.kubeadm", json!({"extra_volumes": extra_volumes})),
        ("spec.kubeadm", json!([dns, static_pods, own_images])),
        ("spec.hardening", json!({"values": hardening})),
        ("spec.loadBalancer", json!(spec.virtual_ip().map(|it| &it.interface))),
        ("spec.nodes", json!(labels)),
        ("spec.containerd", json!(containerd)),
        ("spec.packages.kubernetes", json!({"package_version": packages.kubernetes})),
        (source("spec.packages"), json!([&packages.repository, values(&own.bundles.own)])),
        (source("spec.images"), json!([images, values(&own.images.own)])),
        (source("spec.etcd"), json!([external_etcd, values(&own.etcd.own)])),
        ("spec.helm", json!(addons.helm)),
        (super::addons::PATH, json!(Vec::from_iter(addons.goals()))),
        (super::gates::PATH, json!(upkeep.gates)),
        ("spec.proxy", json!(proxy)),
        ("spec.registries", json!(registries.hosts)),
        ("spec.backup", json!(backups)),
    ]);
    parts
}

fn values<K, V>(map: &BTreeMap<K, V>) -> Vec<&V> {
    map.values().collect()
}

//! Checks values that have the right type, and with which a component would not start or not work.

use quorate_proto::Version;
use quorate_proto::goal::{ApiServerFiles, Arguments, Taint};
use serde_json::{Map, Value};

use super::kubeadm::{EXTRA_ARGS, KUBE_PROXY_PATH, KUBELET_PATH, Kubeadm};
use super::report::Report;
use super::{file, labels};

/// Fields with a fixed set of values, from pkg/kubelet/apis/config/validation of Kubernetes.
const KUBELET_CHOICES: [(&str, &[&str]); 6] = [
    ("cpuManagerPolicy", &["none", "static"]),
    ("hairpinMode", &["promiscuous-bridge", "hairpin-veth", "none"]),
    ("memoryManagerPolicy", &["None", "Static"]),
    ("memorySwap.swapBehavior", &["NoSwap", "LimitedSwap"]),
    ("topologyManagerPolicy", &["none", "best-effort", "restricted", "single-numa-node"]),
    ("topologyManagerScope", &["container", "pod"]),
];
const KUBE_PROXY_CHOICES: [(&str, &[&str]); 1] = [("mode", &["iptables", "ipvs", "nftables"])];

const SIGNALS: [&str; 9] = [
    "allocatableMemory.available",
    "containerfs.available",
    "containerfs.inodesFree",
    "imagefs.available",
    "imagefs.inodesFree",
    "memory.available",
    "nodefs.available",
    "nodefs.inodesFree",
    "pid.available",
];

/// The folders that kubeadm mounts into the API server and the controller manager
/// (cmd/kubeadm/app/phases/controlplane/volumes.go).
const CERTIFICATES: [&str; 6] = [
    "/etc/kubernetes/pki",
    "/etc/ca-certificates",
    "/etc/pki",
    "/etc/ssl/certs",
    "/usr/local/share/ca-certificates",
    "/usr/share/ca-certificates",
];

pub(super) fn check(spec: &file::Spec, version: Version, report: &mut Report) {
    let kubeadm = &spec.kubeadm;
    kubelet(kubeadm, report);
    kube_proxy(spec, version, report);
    let arguments = &kubeadm.extra_args;
    let api_server = [&[ApiServerFiles::MOUNT][..], &CERTIFICATES].concat();
    mounted("apiServer", &arguments.api_server, &api_server, report);
    let manager = [&CERTIFICATES[..], &["/etc/kubernetes/controller-manager.conf"]].concat();
    mounted("controllerManager", &arguments.controller_manager, &manager, report);
    mounted("scheduler", &arguments.scheduler, &["/etc/kubernetes/scheduler.conf"], report);
    if !matches!(spec.etcd, Some(file::Etcd::Set(_))) {
        mounted("etcd", &arguments.etcd, &["/etc/kubernetes/pki/etcd", "/var/lib/etcd"], report);
    }
}

fn kubelet(kubeadm: &Kubeadm, report: &mut Report) {
    let settings = &kubeadm.kubelet_configuration;
    let path = |field: &str| format!("{KUBELET_PATH}.{field}");
    choices(KUBELET_PATH, settings, &KUBELET_CHOICES, report);
    let signals = |field: &str| {
        settings.get(field).and_then(Value::as_object).into_iter().flat_map(Map::keys)
    };
    for field in ["evictionHard", "evictionSoft", "evictionMinimumReclaim"] {
        for signal in signals(field).filter(|signal| !SIGNALS.contains(&signal.as_str())) {
            let hint = format!("known: {}", SIGNALS.join(", "));
            report.error(&path(field), format!("unknown eviction signal `{signal}`"), hint);
        }
    }
    let has_period = |signal: &&String| signals("evictionSoftGracePeriod").any(|it| it == *signal);
    if let Some(signal) = signals("evictionSoft").find(|signal| !has_period(signal)) {
        let hint = "add it to evictionSoftGracePeriod";
        report.error(&path("evictionSoft"), format!("{signal} has no grace period"), hint);
    }
    let percent = |field, default| settings.get(field).and_then(Value::as_i64).unwrap_or(default);
    let high = percent("imageGCHighThresholdPercent", 85);
    let low = percent("imageGCLowThresholdPercent", 80);
    if low < 0 || low >= high || high > 100 {
        let message = format!("images are removed from {high} % down to {low} % of the disk");
        let hint = "imageGCLowThresholdPercent has to be lower, and both from 0 to 100";
        report.error(&path("imageGCHighThresholdPercent"), message, hint);
    }
    let resolv_conf = settings.get("resolvConf").and_then(Value::as_str).unwrap_or_default();
    if resolv_conf.starts_with("/run/systemd/resolve/") {
        let message = format!("{resolv_conf} exists only on nodes that run systemd-resolved");
        report.warn(&path("resolvConf"), message, "remove it: kubeadm selects it on these nodes");
    }
    let arguments = &kubeadm.extra_args.kubelet;
    for text in arguments.values("node-labels") {
        labels::of_kubelet(&format!("{EXTRA_ARGS}.kubelet.node-labels"), text, report);
    }
    for text in arguments.values("register-with-taints").flat_map(|all| all.split(',')) {
        let path = format!("{EXTRA_ARGS}.kubelet.register-with-taints");
        report.parsed(&path, text.parse::<Taint>(), "write it into the taints of the node");
    }
}

fn kube_proxy(spec: &file::Spec, version: Version, report: &mut Report) {
    use file::{Plugin, PluginName, PluginSettings};
    let kubeadm = &spec.kubeadm;
    choices(KUBE_PROXY_PATH, &kubeadm.kube_proxy_configuration, &KUBE_PROXY_CHOICES, report);
    if kubeadm.ipvs_scheduler().is_some() && version.minor >= 35 {
        let message = "the mode ipvs is deprecated since Kubernetes v1.35";
        let hint = "write mode: nftables; until then quorate loads the modules of IPVS";
        report.warn(&format!("{KUBE_PROXY_PATH}.mode"), message, hint);
    }
    let is_flannel = matches!(
        spec.network.as_ref().and_then(|network| network.plugin.as_ref()),
        Some(Plugin::Named(PluginName::Flannel) | Plugin::Set(PluginSettings::Flannel(_)))
    );
    if kubeadm.kube_proxy == Some(false) && is_flannel {
        let message = "flannel does not replace kube-proxy, which Services and cluster DNS need";
        let hint = "remove kubeProxy, unless you install a replacement";
        report.warn("spec.kubeadm.kubeProxy", message, hint);
    }
}

fn choices(
    path: &str,
    settings: &Map<String, Value>,
    fields: &[(&str, &[&str])],
    report: &mut Report,
) {
    let settings = Value::Object(settings.clone());
    for (field, known) in fields {
        let value = settings.pointer(&format!("/{}", field.replace('.', "/")));
        let value = value.and_then(Value::as_str).unwrap_or_default();
        if !value.is_empty() && !known.contains(&value) {
            let hint = format!("known: {}", known.join(", "));
            report.error(&format!("{path}.{field}"), format!("unknown {field} `{value}`"), hint);
        }
    }
}

/// Reports files that the pod of a component does not have.
fn mounted(component: &str, arguments: &Arguments, volumes: &[&str], report: &mut Report) {
    let names_file = |name: &str| {
        ["file", "config", "certificate", "authority", "-key"].iter().any(|end| name.ends_with(end))
    };
    let is_mounted = |file: &str| {
        let inside = |volume: &&str| file == *volume || file.starts_with(&format!("{volume}/"));
        file.is_empty() || volumes.iter().any(inside)
    };
    for (name, file) in arguments.iter().filter(|(name, it)| names_file(name) && !is_mounted(it)) {
        let hint = match volumes {
            [ApiServerFiles::MOUNT, secrets, ..] => format!(
                "add the file to spec.kubeadm.files and write {}/NAME; copy a file with secrets to \
                 {secrets} on each control plane",
                ApiServerFiles::MOUNT
            ),
            _ => format!("its pod has only {}", volumes.join(", ")),
        };
        let message = format!("{file} is not mounted into the pod, which would not start");
        report.error(&format!("{EXTRA_ARGS}.{component}.{name}"), message, hint);
    }
}

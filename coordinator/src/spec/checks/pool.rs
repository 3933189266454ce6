//! Checks the settings that only some nodes have: kubelet, kernel and packages.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::goal::{Arguments, FORWARDING, KERNEL_DEFAULTS};
use serde_json::{Map, Value};

use crate::spec::model::cluster::Role;
use crate::spec::parser::file;
use crate::spec::parser::report::Report;

/// Packages whose version or service quorate manages.
const MANAGED: [&str; 15] = [
    "conntrack",
    "containerd",
    "containerd.io",
    "ethtool",
    "haproxy",
    "iptables",
    "keepalived",
    "kubeadm",
    "kubectl",
    "kubelet",
    "kubernetes-cni",
    "libnginx-mod-stream",
    "nginx",
    "quorate-agent",
    "runc",
];
/// The fields of the kubelet's configuration for [`COMMON_FLAGS`].
pub(in crate::spec) const COMMON_FIELDS: [&str; 7] = [
    "cgroupDriver",
    "healthzPort",
    "port",
    "readOnlyPort",
    "serverTLSBootstrap",
    "tlsCertFile",
    "tlsPrivateKeyFile",
];
/// Flags of the kubelet on which ports, certificates or containerd of all nodes depend.
pub(in crate::spec) const COMMON_FLAGS: [&str; 7] = [
    "cgroup-driver",
    "healthz-port",
    "port",
    "read-only-port",
    "rotate-server-certificates",
    "tls-cert-file",
    "tls-private-key-file",
];

/// The settings of a node or a range, in addition to those of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pool {
    /// They replace the flags of the same names in `spec.kubeadm.extraArgs.kubelet`.
    pub kubelet_extra_args: Arguments,
    /// Merged over `spec.kubeadm.kubeletConfiguration`.
    pub kubelet_configuration: Map<String, Value>,
    pub packages: BTreeSet<String>,
    pub kernel_modules: BTreeSet<String>,
    pub sysctls: BTreeMap<String, String>,
}

/// Returns the settings of an entry. `kubeadm` checks the values of its flags.
pub(in crate::spec) fn pool(entry: &file::Node, path: &str, report: &mut Report) -> Pool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-".contains(letter);
    let is_name =
        |name: &str| !name.is_empty() && !name.starts_with('-') && name.chars().all(is_plain);
    for (at, name) in entry.kernel_modules.iter().enumerate().filter(|(_, name)| !is_name(name)) {
        let hint = "write the name as for modprobe, such as nvme_tcp, without parameters";
        let path = format!("{path}.kernelModules[{at}]");
        report.error(&path, format!("{name:?} is not the name of a module"), hint);
    }
    let has_ipv6 = entry.address.as_ref().is_some_and(|address| address.contains(':'));
    let ipv6 = has_ipv6.then_some(&("net.ipv6.conf.all.forwarding", "1"));
    for (name, value) in &entry.sysctls {
        let path = format!("{path}.sysctls.{name}");
        let mut needed = KERNEL_DEFAULTS.iter().chain(&FORWARDING).chain(ipv6);
        if !name.contains(['.', '/']) || !name.split(['.', '/']).all(is_name) {
            let hint = "write it as for sysctl, such as vm.max_map_count";
            report.error(&path, format!("{name:?} is not the name of a kernel parameter"), hint);
        } else if value.trim().is_empty() {
            report.error(&path, format!("{name} is empty"), "write its value, or remove it");
        } else if let Some((_, other)) =
            needed.find(|it| it.0 == name.replace('/', ".") && it.1 != value)
        {
            report.error(&path, format!("Kubernetes needs {name} = {other}"), "remove it");
        }
    }
    for flag in COMMON_FLAGS.iter().filter(|flag| entry.kubelet_extra_args.get(flag).is_some()) {
        let path = format!("{path}.kubeletExtraArgs.{flag}");
        let hint = "move it to spec.kubeadm.extraArgs.kubelet";
        report.error(&path, format!("{flag} has to be the same on all nodes"), hint);
    }
    for field in
        COMMON_FIELDS.iter().filter(|field| entry.kubelet_configuration.contains_key(**field))
    {
        let path = format!("{path}.kubeletConfiguration.{field}");
        report.error(
            &path,
            format!("{field} has to be the same on all nodes"),
            "move it to spec.kubeadm.kubeletConfiguration",
        );
    }
    for (at, name) in entry.packages.iter().enumerate() {
        let path = format!("{path}.packages[{at}]");
        // apt removes a package whose name ends with a dash.
        let is_valid = name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && !name.ends_with('-')
            && name.chars().all(|letter| is_plain(letter) || "+.".contains(letter));
        if !is_valid {
            let hint = "write the name as for apt or dnf, such as open-iscsi, without a version";
            report.error(&path, format!("{name:?} is not the name of a package"), hint);
        } else if MANAGED.contains(&name.as_str()) {
            report.error(&path, format!("quorate manages the package {name} itself"), "remove it");
        }
    }
    let pool = Pool {
        kubelet_configuration: entry.kubelet_configuration.clone(),
        packages: entry.packages.iter().cloned().collect(),
        kubelet_extra_args: entry.kubelet_extra_args.clone(),
        kernel_modules: entry.kernel_modules.iter().cloned().collect(),
        sysctls: entry.sysctls.clone(),
    };
    let in_kubernetes = entry.has(Role::ControlPlane) || entry.has(Role::Worker);
    if pool != Pool::default() && !in_kubernetes && entry.roles.is_some() {
        let message =
            "only control planes and workers have settings of kubelet, kernel and packages";
        report.error(&format!("{path}.roles"), message, "remove them");
    }
    pool
}

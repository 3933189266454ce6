//! Warns of settings that are valid, and undo a safe default of kubeadm or Kubernetes.

use super::{Settings, items};
use crate::spec::checks::kubeadm::Kubeadm;
use crate::spec::parser::report::Report;

/// A switch, the value that undoes the default, and its effect.
type Switch = (&'static str, bool, &'static str);

const API_SERVER: [Switch; 2] = [
    ("enable-bootstrap-token-auth", false, "no node can join without bootstrap tokens"),
    ("allow-privileged", false, "kube-proxy and most network plugins need privileged pods"),
];
const ELECTION: Switch =
    ("leader-elect", false, "without an election, the copies on all control planes act at once");
const CONTROLLER_MANAGER: [Switch; 2] = [
    ("use-service-account-credentials", false, "controllers lack the rights of their own roles"),
    ELECTION,
];
const KUBELET: [Switch; 3] = [
    ("anonymous-auth", true, "kubelets accept requests without credentials"),
    ("authentication-token-webhook", false, "kubelets reject the tokens of service accounts"),
    ("rotateCertificates", false, "kubelets lose access when their certificates expire in a year"),
];
/// Admission plugins that isolate nodes, namespaces and pods.
const GUARDS: [&str; 4] =
    ["NamespaceLifecycle", "NodeRestriction", "PodSecurity", "ServiceAccount"];

pub(super) fn control_plane(kubeadm: &Kubeadm, report: &mut Report) {
    let arguments = &kubeadm.extra_args;
    let api_server = Settings::of_flags("apiServer", &arguments.api_server);
    let manager = Settings::of_flags("controllerManager", &arguments.controller_manager);
    switches(&api_server, &API_SERVER, report);
    switches(&manager, &CONTROLLER_MANAGER, report);
    switches(&Settings::of_flags("scheduler", &arguments.scheduler), &[ELECTION], report);
    for (settings, flag, defaults) in [
        (&api_server, "enable-admission-plugins", &["NodeRestriction"][..]),
        (&api_server, "authorization-mode", &["Node", "RBAC"]),
        (&manager, "controllers", &["*", "tokencleaner"]),
    ] {
        let given = settings.list(flag);
        let is_lost = |name: &&str| {
            // A controller is `tokencleaner` or `token-cleaner-controller`.
            !given.iter().any(|it| it.replace('-', "").trim_end_matches("controller") == *name)
        };
        let lost = Vec::from_iter(defaults.iter().copied().filter(is_lost)).join(",");
        if !lost.is_empty() {
            let message = format!("this list replaces that of kubeadm, and lacks {lost}");
            settings.warn(flag, &message, &format!("add {lost} to it"), report);
        }
    }
    let disabled = api_server.list("disable-admission-plugins");
    if let Some(name) = GUARDS.iter().find(|name| disabled.iter().any(|it| it == *name)) {
        let message = format!("{name} is a safeguard that the cluster has by default");
        api_server.warn("disable-admission-plugins", &message, "remove it from the list", report);
    }
    if items(&api_server.text("authorization-mode")).any(|mode| mode == "AlwaysAllow") {
        let message = "with AlwaysAllow, every user and every pod may do everything";
        api_server.warn("authorization-mode", message, "write Node,RBAC", report);
    }
    let etcd = Settings::of_flags("etcd", &arguments.etcd);
    switches(&etcd, &[("unsafe-no-fsync", true, "etcd loses data at a power failure")], report);
}

pub(super) fn kubelet(settings: &Settings<'_>, report: &mut Report) {
    switches(settings, &KUBELET, report);
    if settings.text("authorization.mode") == "AlwaysAllow" {
        let message = "every client of the cluster may run commands in all pods";
        settings.warn("authorization.mode", message, "remove it: the default is Webhook", report);
    }
    if settings.integer("readOnlyPort", 0) > 0 {
        let message = "kubelets show their pods at this port without authentication";
        settings.warn("readOnlyPort", message, "remove it, and use port 10250", report);
    }
}

fn switches(settings: &Settings<'_>, switches: &[Switch], report: &mut Report) {
    for (name, value, effect) in switches {
        if settings.boolean(name) == Some(*value) {
            settings.warn(name, effect, "remove it", report);
        }
    }
}

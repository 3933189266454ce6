//! Warns of settings with which a cluster fails a control, by the tests of kube-bench for CIS 1.11.

use super::{CIPHERS, depart};
use crate::spec::checks::components::{Setting, Settings};
use crate::spec::model::reference::boolean;
use crate::spec::parser::file;
use crate::spec::parser::report::Report;

use Test::{Absent, AtLeast, Ciphers, Has, Is, Lacks, Loopback, Present};

/// What a setting has to be, if cluster.yaml has it.
#[derive(Clone, Copy)]
enum Test {
    Absent,
    Present,
    Is(bool),
    AtLeast(i64),
    /// An item of a list.
    Has(&'static str),
    Lacks(&'static str),
    /// Only those of the profile, of TLS 1.3, and these.
    Ciphers(&'static str),
    Loopback,
}

/// The number of a control, a flag or field, and its test.
type Control = (&'static str, &'static str, Test);

const TLS_1_3: &str = "TLS_AES_128_GCM_SHA256,TLS_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256";
const NO_ROTATION: Test = Lacks("RotateKubeletServerCertificate=false");
const API_SERVER: [Control; 27] = [
    ("1.2.2", "token-auth-file", Absent),
    ("1.2.4", "kubelet-client-certificate", Present),
    ("1.2.4", "kubelet-client-key", Present),
    ("1.2.5", "kubelet-certificate-authority", Present),
    ("1.2.6", "authorization-mode", Lacks("AlwaysAllow")),
    ("1.2.7", "authorization-mode", Has("Node")),
    ("1.2.8", "authorization-mode", Has("RBAC")),
    ("1.2.10", "enable-admission-plugins", Lacks("AlwaysAdmit")),
    ("1.2.12", "disable-admission-plugins", Lacks("ServiceAccount")),
    ("1.2.13", "disable-admission-plugins", Lacks("NamespaceLifecycle")),
    ("1.2.14", "enable-admission-plugins", Has("NodeRestriction")),
    ("1.2.15", "profiling", Is(false)),
    ("1.2.16", "audit-log-path", Present),
    ("1.2.17", "audit-log-maxage", AtLeast(30)),
    ("1.2.18", "audit-log-maxbackup", AtLeast(10)),
    ("1.2.19", "audit-log-maxsize", AtLeast(100)),
    ("1.2.21", "service-account-lookup", Is(true)),
    ("1.2.22", "service-account-key-file", Present),
    ("1.2.23", "etcd-certfile", Present),
    ("1.2.24", "tls-cert-file", Present),
    ("1.2.25", "client-ca-file", Present),
    ("1.2.26", "etcd-cafile", Present),
    ("1.2.27", "encryption-provider-config", Present),
    (
        "1.2.29",
        "tls-cipher-suites",
        Ciphers(
            "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA,\
             TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
        ),
    ),
    ("1.2.30", "service-account-extend-token-expiration", Is(false)),
    ("1.2.1", "authentication-config", Present),
    ("3.2.1", "audit-policy-file", Present),
];
const CONTROLLER_MANAGER: [Control; 7] = [
    ("1.3.1", "terminated-pod-gc-threshold", AtLeast(1)),
    ("1.3.2", "profiling", Is(false)),
    ("1.3.3", "use-service-account-credentials", Is(true)),
    ("1.3.4", "service-account-private-key-file", Present),
    ("1.3.5", "root-ca-file", Present),
    ("1.3.6", "feature-gates", NO_ROTATION),
    ("1.3.7", "bind-address", Loopback),
];
const SCHEDULER: [Control; 2] =
    [("1.4.1", "profiling", Is(false)), ("1.4.2", "bind-address", Loopback)];
const ETCD: [Control; 2] = [("2.3", "auto-tls", Is(false)), ("2.6", "peer-auto-tls", Is(false))];
const KUBELET: [Control; 12] = [
    ("4.2", "protectKernelDefaults", Is(true)),
    ("4.2.1", "anonymous-auth", Is(false)),
    ("4.2.2", "authorization.mode", Lacks("AlwaysAllow")),
    ("4.2.3", "client-ca-file", Present),
    ("4.2.4", "readOnlyPort", Has("0")),
    ("4.2.5", "streamingConnectionIdleTimeout", Lacks("0")),
    ("4.2.6", "makeIPTablesUtilChains", Is(true)),
    ("4.2.10", "rotateCertificates", Is(true)),
    ("4.2.11", "featureGates", NO_ROTATION),
    (
        "4.2.12",
        "tlsCipherSuites",
        Ciphers("TLS_RSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_256_GCM_SHA384"),
    ),
    ("4.2.13", "podPidsLimit", AtLeast(1)),
    ("4.2.13", "pod-max-pids", AtLeast(1)),
];
const KUBE_PROXY: [Control; 1] = [("4.3.1", "metricsBindAddress", Loopback)];

pub(super) fn check(spec: &file::Spec, report: &mut Report) {
    let (kubeadm, flags) = (&spec.kubeadm, &spec.kubeadm.extra_args);
    for (settings, controls) in [
        (Settings::of_flags("apiServer", &flags.api_server), &API_SERVER[..]),
        (Settings::of_flags("controllerManager", &flags.controller_manager), &CONTROLLER_MANAGER),
        (Settings::of_flags("scheduler", &flags.scheduler), &SCHEDULER),
        (Settings::of_flags("etcd", &flags.etcd), &ETCD),
        (Settings::of_kubelet(kubeadm), &KUBELET),
        (Settings::of_kube_proxy(kubeadm), &KUBE_PROXY),
    ] {
        test(&settings, controls, report);
    }
    for (at, node) in spec.nodes.iter().flatten().enumerate() {
        let (flags, fields) = (&node.kubelet_extra_args, &node.kubelet_configuration);
        if flags.iter().next().is_some() || !fields.is_empty() {
            let path = format!("spec.nodes[{at}]");
            test(&Settings::of_node(kubeadm, &path, flags, fields), &KUBELET, report);
        }
    }
}

fn test(settings: &Settings<'_>, controls: &[Control], report: &mut Report) {
    for (control, name, test) in controls {
        let Some(Setting { path, text }) = settings.get(name) else { continue };
        if !test.accepts(&text, &settings.list(name)) {
            depart(&path, control, report);
        }
    }
}

impl Test {
    fn accepts(self, text: &str, items: &[String]) -> bool {
        let has = |wanted: &str| items.iter().any(|item| item.eq_ignore_ascii_case(wanted));
        match self {
            Absent => text.is_empty(),
            Present => !text.is_empty(),
            Is(wanted) => boolean(text) != Some(!wanted),
            AtLeast(least) => text.parse::<i64>().ok().is_none_or(|number| number >= least),
            Has(wanted) => has(wanted),
            Lacks(unwanted) => !has(unwanted),
            Ciphers(further) => {
                let known = [CIPHERS, TLS_1_3, further].into_iter().flat_map(|it| it.split(','));
                // Go has two names for the suites with ChaCha20.
                let is_known = |item: &String| {
                    let short = item.replace("POLY1305_SHA256", "POLY1305");
                    known.clone().any(|name| name == item || name == short)
                };
                !items.is_empty() && items.iter().all(is_known)
            }
            Loopback => text.is_empty() || text.split(':').next() == Some("127.0.0.1"),
        }
    }
}

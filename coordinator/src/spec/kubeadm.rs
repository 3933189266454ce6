//! Checks settings that override the defaults of kubeadm and containerd. Fields that quorate or
//! kubeadm derives from the rest of the specification cannot be set again.

use quorate_proto::Version;
use quorate_proto::goal::{Containerd, REGISTRY};
use serde_json::{Map, Value};

use super::file::{self, ExtraArgs, Kubeadm};
use super::removed;
use super::report::Report;
use super::version::is_dns_name;

/// A field or argument that is derived from the specification, and a hint.
pub(super) type Owned = (&'static str, &'static str);

pub(super) const KIND: [Owned; 2] =
    [("apiVersion", "remove it: quorate sets it"), ("kind", "remove it: quorate sets it")];
pub(super) const KUBELET: [Owned; 5] = [
    ("clusterDNS", "remove it: it is the tenth address of spec.network.serviceSubnet"),
    ("clusterDomain", "set spec.network.dnsDomain"),
    ("staticPodPath", "remove it: kubeadm sets it"),
    ("containerRuntimeEndpoint", "remove it: quorate configures containerd"),
    ("authentication", "remove it: kubeadm allows only API servers to connect"),
];
pub(super) const KUBE_PROXY: [Owned; 2] = [
    ("clusterCIDR", "set spec.network.podSubnet"),
    ("clientConnection", "remove it: kubeadm sets the credentials of kube-proxy"),
];
pub(super) const API_SERVER: [Owned; 5] = [
    ("advertise-address", "set the node's address"),
    ("secure-port", "set spec.apiPort"),
    ("etcd-servers", "remove it: etcd runs on the control planes"),
    ("service-cluster-ip-range", "set spec.network.serviceSubnet"),
    ("anonymous-auth", "remove it: kubelets and load balancers check API servers anonymously"),
];
pub(super) const CONTROLLER_MANAGER: [Owned; 3] = [
    ("cluster-cidr", "set spec.network.podSubnet"),
    ("cluster-name", "set metadata.name"),
    ("service-cluster-ip-range", "set spec.network.serviceSubnet"),
];
const CERTIFICATES: &str = "remove it: etcd has certificates of its own authority";
pub(super) const ETCD: [Owned; 19] = [
    ("name", "remove it: it is the name of the node"),
    ("data-dir", "remove it: quorate requires /var/lib/etcd"),
    ("wal-dir", "remove it: quorate requires /var/lib/etcd"),
    ("initial-cluster", "remove it: quorate manages the membership"),
    ("initial-cluster-state", "remove it: quorate manages the membership"),
    ("initial-cluster-token", "remove it: quorate manages the membership"),
    ("initial-advertise-peer-urls", "set the node's address"),
    ("listen-peer-urls", "set the node's address"),
    ("listen-client-urls", "set the node's address"),
    ("advertise-client-urls", "set the node's address"),
    ("force-new-cluster", "remove it: it would split the cluster"),
    ("cert-file", CERTIFICATES),
    ("key-file", CERTIFICATES),
    ("trusted-ca-file", CERTIFICATES),
    ("client-cert-auth", CERTIFICATES),
    ("peer-cert-file", CERTIFICATES),
    ("peer-key-file", CERTIFICATES),
    ("peer-trusted-ca-file", CERTIFICATES),
    ("peer-client-cert-auth", CERTIFICATES),
];
const KUBELET_ARGS: [Owned; 6] = [
    ("hostname-override", "set the node's name"),
    ("node-ip", "set the node's address"),
    ("config", "set spec.kubeadm.kubeletConfiguration"),
    ("kubeconfig", "remove it: kubeadm sets it"),
    ("bootstrap-kubeconfig", "remove it: kubeadm sets it"),
    ("container-runtime-endpoint", "remove it: quorate configures containerd"),
];

/// Feature gates of kubeadm itself: a component with an unknown gate fails to start.
const KUBEADM_GATES: [&str; 6] = [
    "ControlPlaneKubeletLocalMode",
    "EtcdLearnerMode",
    "NodeLocalCRISocket",
    "PublicKeysECDSA",
    "RootlessControlPlane",
    "WaitForAllControlPlaneComponents",
];

const REMOVED: &str = "remove it: the component does not start with it";

/// Checks the settings that override the defaults of kubeadm.
pub(super) fn kubeadm(file: &Kubeadm, version: Option<Version>, report: &mut Report) {
    const KUBELET_PATH: &str = "spec.kubeadm.kubeletConfiguration";
    const PROXY_PATH: &str = "spec.kubeadm.kubeProxyConfiguration";
    fields(KUBELET_PATH, &file.kubelet_configuration, &KUBELET, report);
    fields(PROXY_PATH, &file.kube_proxy_configuration, &KUBE_PROXY, report);
    for (path, map) in
        [(KUBELET_PATH, &file.kubelet_configuration), (PROXY_PATH, &file.kube_proxy_configuration)]
    {
        let gates = map.get("featureGates").and_then(Value::as_object);
        for gate in gates.into_iter().flatten().map(|(gate, _)| gate) {
            feature_gate(&format!("{path}.featureGates.{gate}"), gate, version, report);
        }
    }
    for (index, san) in file.cert_sans.iter().enumerate() {
        let name = san.strip_prefix("*.").unwrap_or(san);
        if san.parse::<std::net::IpAddr>().is_err() && !is_dns_name(name) {
            let message = format!("{san:?} is neither an address nor a DNS name");
            let hint = "write only the address or name, without port or scheme";
            report.error(&format!("spec.kubeadm.certSANs[{index}]"), message, hint);
        }
    }
    if file.image_repository.is_none() {
        report.default("spec.kubeadm.imageRepository", REGISTRY);
    }
    extra_args(&file.extra_args, version, report);
}

/// Returns the number of the key for Secrets.
pub(super) fn encryption(file: &file::Spec, report: &mut Report) -> Option<u16> {
    const ARGUMENT: &str = "encryption-provider-config";
    let encryption = file.encryption.as_ref()?;
    if file.kubeadm.extra_args.api_server.contains_key(ARGUMENT) {
        let path = format!("spec.kubeadm.extraArgs.apiServer.{ARGUMENT}");
        report.error(&path, "spec.encryption is set too", "remove one of them");
    }
    Some(report.or("spec.encryption.key", encryption.key, 1))
}

/// Returns the settings that override the defaults of containerd.
pub(super) fn containerd(
    file: &file::Containerd,
    kubeadm: &Kubeadm,
    version: Option<Version>,
    report: &mut Report,
) -> Containerd {
    const PATH: &str = "spec.containerd";
    let repository = kubeadm.image_repository.as_deref().unwrap_or(REGISTRY);
    let pause = format!("{repository}/pause:{}", version.map_or("3.10.1", pause_tag));
    let settings = Containerd {
        sandbox_image: report.or(
            &format!("{PATH}.sandboxImage"),
            file.sandbox_image.clone(),
            pause,
        ),
        systemd_cgroup: report.or(&format!("{PATH}.systemdCgroup"), file.systemd_cgroup, true),
        restrict_oom_score_adj: report.or(
            &format!("{PATH}.restrictOomScoreAdj"),
            file.restrict_oom_score_adj,
            false,
        ),
    };
    let driver = kubeadm.kubelet_configuration.get("cgroupDriver").and_then(Value::as_str);
    let wanted = if settings.systemd_cgroup { "systemd" } else { "cgroupfs" };
    // The default of kubeadm is systemd.
    if driver.unwrap_or("systemd") != wanted {
        let message = format!(
            "cgroupDriver of the kubelet is {}, but systemdCgroup of containerd is {}",
            driver.unwrap_or("systemd"),
            settings.systemd_cgroup
        );
        let hint = "remove both or, if systemd does not manage cgroups, write cgroupDriver: cgroupfs and \
                    systemdCgroup: false";
        report.error(&format!("{PATH}.systemdCgroup"), message, hint);
    }
    settings
}

/// Returns the tag that `kubeadm config images list` shows (constants.go of v1.30.14 to v1.37.2).
fn pause_tag(version: Version) -> &'static str {
    match version.minor {
        ..31 => "3.9",
        31..34 => "3.10",
        34 | 35 => "3.10.1",
        36.. => "3.10.2",
    }
}

fn fields(path: &str, map: &Map<String, Value>, owned: &[Owned], report: &mut Report) {
    for (field, hint) in owned.iter().chain(&KIND) {
        if map.contains_key(*field) {
            report.error(&format!("{path}.{field}"), format!("{field} cannot be set here"), *hint);
        }
    }
}

fn extra_args(file: &ExtraArgs, version: Option<Version>, report: &mut Report) {
    let components: [(&str, _, &[Owned]); 5] = [
        ("apiServer", &file.api_server, &API_SERVER),
        ("controllerManager", &file.controller_manager, &CONTROLLER_MANAGER),
        ("scheduler", &file.scheduler, &[]),
        ("etcd", &file.etcd, &ETCD),
        ("kubelet", &file.kubelet, &KUBELET_ARGS),
    ];
    for (component, arguments, owned) in components {
        for (argument, value) in arguments {
            let path = format!("spec.kubeadm.extraArgs.{component}.{argument}");
            if argument.is_empty() || argument.starts_with('-') || argument.contains(['=', ' ']) {
                let message = format!("{argument:?} is not an argument name");
                report.error(&path, message, "write NAME: VALUE, without dashes before the name");
            }
            if let Some((_, hint)) = owned.iter().find(|(name, _)| name == argument) {
                report.error(&path, format!("{argument} cannot be set here"), *hint);
            }
            if component == "kubelet"
                && let Some(why) = removed::kubelet_arg(argument, version)
            {
                report.error(&path, why, REMOVED);
            }
            if argument == "feature-gates" {
                let gates = value.split(',').filter_map(|gate| gate.split('=').next());
                gates.for_each(|gate| feature_gate(&path, gate.trim(), version, report));
            }
        }
    }
}

fn feature_gate(path: &str, gate: &str, version: Option<Version>, report: &mut Report) {
    if let Some(why) = removed::gate(gate, version) {
        report.error(path, why, REMOVED);
    }
    if KUBEADM_GATES.contains(&gate) {
        let message = format!("{gate} is a feature gate of kubeadm, not of a component");
        report.error(path, message, "remove it: kubeadm runs with its default feature gates");
    }
}

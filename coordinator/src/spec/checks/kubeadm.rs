//! Checks settings that override the defaults of kubeadm and containerd. Fields that quorate or
//! kubeadm derives from the rest of the specification cannot be set again.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

use quorate_proto::Version;
use quorate_proto::goal::{Arguments, Containerd, Proxy, REGISTRY};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::components::Settings;
use super::endpoint::normalised;
use super::version::is_dns_name;
use super::{components, images};
use crate::spec::model::reference::{Section, check_gate};
use crate::spec::parser::file::kubeadm::{Dns, ExtraEnvs, ExtraVolumes, Patches, StaticPod};
use crate::spec::parser::report::Report;
use crate::spec::parser::{file, normal};

pub(in crate::spec) const KUBELET_PATH: &str = "spec.kubeadm.kubeletConfiguration";
pub(in crate::spec) const KUBE_PROXY_PATH: &str = "spec.kubeadm.kubeProxyConfiguration";
pub(in crate::spec) const EXTRA_ARGS: &str = "spec.kubeadm.extraArgs";

/// Settings that override the defaults of kubeadm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-hints" = {
    "featureGates": "kubeadm runs with its default feature gates; for gates of the kubelet write \
                     kubeletConfiguration: {featureGates: ..}",
}))]
pub struct Kubeadm {
    /// Fields of KubeletConfiguration (kubelet.config.k8s.io/v1beta1), for all nodes.
    #[serde(default)]
    pub kubelet_configuration: Map<String, Value>,
    /// Whether kube-proxy is installed; false for a network plugin that replaces it. Default: true.
    pub kube_proxy: Option<bool>,
    /// Fields of KubeProxyConfiguration (kubeproxy.config.k8s.io/v1alpha1).
    #[serde(default)]
    pub kube_proxy_configuration: Map<String, Value>,
    #[serde(default)]
    pub extra_args: ExtraArgs,
    /// Files of the control plane, such as an audit policy or a configuration of the scheduler,
    /// relative to this file. Flags name them as /etc/kubernetes/files/NAME.
    #[serde(default)]
    pub files: Vec<String>,
    /// Preflight checks that may fail, such as SystemVerification.
    #[serde(default)]
    pub ignore_preflight_errors: Vec<String>,
    /// Where the images of Kubernetes come from. Default: registry.k8s.io.
    pub image_repository: Option<String>,
    /// Further names and addresses in the API servers' certificates.
    #[serde(default, rename = "certSANs")]
    pub cert_sans: Vec<String>,
    #[serde(default)]
    pub patches: Patches,
    #[serde(default)]
    pub extra_volumes: ExtraVolumes,
    #[serde(default)]
    pub extra_envs: ExtraEnvs,
    /// Further static pods of each control plane, such as kube-vip.
    #[serde(default)]
    pub static_pods: Vec<StaticPod>,
    /// How long the certificates of control planes are valid, from v1.31 on. Default: 8760h.
    pub certificate_validity_period: Option<String>,
    /// The same for new authorities. Default: 87600h.
    pub ca_certificate_validity_period: Option<String>,
    /// Of their keys: RSA-2048, RSA-3072, RSA-4096, ECDSA-P256 or, from v1.34 on, ECDSA-P384.
    /// It also selects the key for the tokens of a new cluster. keyAlgorithms overrides it.
    /// Default: RSA-2048.
    pub encryption_algorithm: Option<String>,
    #[serde(default)]
    pub dns: Dns,
}

impl Kubeadm {
    /// Returns a field of the kubelet's configuration as text, or the flag that overrides it.
    pub fn of_kubelet(&self, field: &str) -> Option<String> {
        Settings::of_kubelet(self).get(field).map(|setting| setting.text)
    }

    /// Returns the scheduler of IPVS, if kube-proxy runs in this mode.
    pub(crate) fn ipvs_scheduler(&self) -> Option<&str> {
        let settings = &self.kube_proxy_configuration;
        let scheduler = settings.get("ipvs").and_then(|ipvs| ipvs.get("scheduler")?.as_str());
        let is_used = settings.get("mode")? == "ipvs" && self.kube_proxy != Some(false);
        is_used.then(|| scheduler.filter(|name| !name.is_empty()).unwrap_or("rr"))
    }
}

/// Additional command-line arguments of the components, without leading dashes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ExtraArgs {
    /// Of kube-apiserver.
    #[schemars(with = "WrittenArguments")]
    pub api_server: Arguments,
    /// Of kube-controller-manager.
    #[schemars(with = "WrittenArguments")]
    pub controller_manager: Arguments,
    /// Of kube-scheduler.
    #[schemars(with = "WrittenArguments")]
    pub scheduler: Arguments,
    /// Of etcd.
    #[schemars(with = "WrittenArguments")]
    pub etcd: Arguments,
    /// Of the kubelet.
    #[schemars(with = "WrittenArguments")]
    pub kubelet: Arguments,
}

/// NAME: VALUE, or a list as in kubeadm's v1beta4, in which a name can be repeated.
#[derive(JsonSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "only its schema is used")]
pub(in crate::spec) enum WrittenArguments {
    Map(BTreeMap<String, String>),
    List(Vec<WrittenArgument>),
}

#[derive(JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "only its schema is used")]
pub(in crate::spec) struct WrittenArgument {
    /// The flag, without dashes.
    name: String,
    /// One of its values.
    value: String,
}

/// A field or argument that is derived from the specification, and a hint.
pub(in crate::spec) type Owned = (&'static str, &'static str);

pub(in crate::spec) const KIND: [Owned; 2] =
    [("apiVersion", "remove it: quorate sets it"), ("kind", "remove it: quorate sets it")];
pub(in crate::spec) const KUBELET: [Owned; 4] = [
    ("clusterDomain", "set spec.network.dnsDomain"),
    ("staticPodPath", "remove it: kubeadm sets it"),
    ("containerRuntimeEndpoint", "remove it: quorate configures containerd"),
    ("authentication", "remove it: kubeadm allows only API servers to connect"),
];
pub(in crate::spec) const KUBE_PROXY: [Owned; 2] = [
    ("clusterCIDR", "set spec.network.podSubnet"),
    ("clientConnection.kubeconfig", "remove it: kubeadm sets the credentials of kube-proxy"),
];
pub(in crate::spec) const API_SERVER: [Owned; 5] = [
    ("advertise-address", "set the node's address"),
    ("secure-port", "set spec.apiPort"),
    ("etcd-servers", "remove it: etcd runs on the control planes"),
    ("service-cluster-ip-range", "set spec.network.serviceSubnet"),
    ("anonymous-auth", "remove it: kubelets and load balancers check API servers anonymously"),
];
pub(in crate::spec) const CONTROLLER_MANAGER: [Owned; 3] = [
    ("cluster-cidr", "set spec.network.podSubnet"),
    ("cluster-name", "set metadata.name"),
    ("service-cluster-ip-range", "set spec.network.serviceSubnet"),
];
const CERTIFICATES: &str = "remove it: etcd has certificates of its own authority";
pub(in crate::spec) const ETCD: [Owned; 19] = [
    ("name", "remove it: it is the name of the node"),
    ("data-dir", "set spec.etcd.local.dataDir"),
    ("wal-dir", "remove it: quorate keeps all data of etcd in one directory"),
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
pub(in crate::spec) const KUBELET_ARGS: [Owned; 7] = [
    ("cert-dir", "remove it: quorate requires /var/lib/kubelet/pki"),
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

/// Returns the settings that override the defaults of kubeadm, with normalised addresses.
pub(in crate::spec) fn kubeadm(
    spec: &file::Spec,
    version: Option<Version>,
    report: &mut Report,
) -> Kubeadm {
    let file = &spec.kubeadm;
    if let Some(version) = version {
        let section = |name| Section { name, version };
        let kubelet = section("kubeletConfiguration");
        fields(KUBELET_PATH, &file.kubelet_configuration, kubelet, &KUBELET, report);
        let kube_proxy = section("kubeProxyConfiguration");
        fields(KUBE_PROXY_PATH, &file.kube_proxy_configuration, kube_proxy, &KUBE_PROXY, report);
        extra_args(&file.extra_args, version, report);
        components::check(spec, version, report);
        for (at, node) in spec.nodes.iter().flatten().enumerate() {
            let (path, own) = (format!("spec.nodes[{at}]"), &node.kubelet_extra_args);
            let configuration = &node.kubelet_configuration;
            if *own != Arguments::default() || !configuration.is_empty() {
                flags(
                    &format!("{path}.kubeletExtraArgs"),
                    ("kubelet", own, &KUBELET_ARGS),
                    version,
                    report,
                );
                fields(
                    &format!("{path}.kubeletConfiguration"),
                    configuration,
                    kubelet,
                    &KUBELET,
                    report,
                );
                let settings = Settings::of_node(file, &path, own, configuration);
                components::check_kubelet(&settings, spec, version, report);
            }
        }
    }
    for (index, san) in file.cert_sans.iter().enumerate() {
        let name = san.strip_prefix("*.").unwrap_or(san);
        if san.parse::<IpAddr>().is_err() && !is_dns_name(name) {
            let message = format!("{san:?} is neither an address nor a DNS name");
            let hint = "write only the address or name, without port or scheme";
            report.error(&format!("spec.kubeadm.certSANs[{index}]"), message, hint);
        }
    }
    let ignored = &file.ignore_preflight_errors;
    if ignored.len() > 1 && ignored.iter().any(|name| name.eq_ignore_ascii_case("all")) {
        let message = "kubeadm does not accept `all` together with other checks";
        report.error("spec.kubeadm.ignorePreflightErrors", message, "list only the checks");
    }
    match &file.image_repository {
        Some(repository) => images::repository("spec.kubeadm.imageRepository", repository, report),
        None => report.default("spec.kubeadm.imageRepository", REGISTRY),
    }
    Kubeadm {
        cert_sans: file.cert_sans.iter().map(|san| normalised(san)).collect(),
        ..file.clone()
    }
}

/// Returns the number of the key for Secrets.
pub(in crate::spec) fn encryption(file: &file::Spec, report: &mut Report) -> Option<u16> {
    const ARGUMENT: &str = "encryption-provider-config";
    let has_own = file.kubeadm.extra_args.api_server.get(ARGUMENT).is_some();
    let encryption = match &file.encryption {
        Some(file::Encryption::Set(settings)) => settings,
        None if !has_own => {
            report.default("spec.encryption", "{key: 1}");
            return Some(1);
        }
        Some(file::Encryption::Named(file::Off::None)) | None => return None,
    };
    if has_own {
        let path = format!("spec.kubeadm.extraArgs.apiServer.{ARGUMENT}");
        report.error(&path, "spec.encryption is set too", "remove one of them");
    }
    Some(report.or("spec.encryption.key", encryption.key, 1))
}

/// Returns the settings that override the defaults of containerd.
pub(in crate::spec) fn containerd(
    file: &file::packages::Containerd,
    kubeadm: &Kubeadm,
    version: Option<Version>,
    report: &mut Report,
) -> Containerd {
    const PATH: &str = "spec.containerd";
    let repository = kubeadm.image_repository.as_deref().unwrap_or(REGISTRY);
    let pause = format!("{repository}/pause:{}", version.map_or("3.10.1", pause_tag));
    if let Some(image) = &file.sandbox_image {
        images::image(&format!("{PATH}.sandboxImage"), image, report);
    }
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
        // Each node has its own.
        proxy: Proxy::default(),
    };
    // The default of kubeadm is systemd.
    let driver = kubeadm.of_kubelet("cgroupDriver").unwrap_or_else(|| "systemd".to_owned());
    let wanted = if settings.systemd_cgroup { "systemd" } else { "cgroupfs" };
    if driver != wanted {
        let message = format!(
            "cgroupDriver of the kubelet is {driver}, but systemdCgroup of containerd is {}",
            settings.systemd_cgroup
        );
        let hint = "remove both or, if systemd does not manage cgroups, write cgroupDriver: cgroupfs and \
                    systemdCgroup: false";
        report.error(&format!("{PATH}.systemdCgroup"), message, hint);
    }
    settings
}

/// Returns the tag that `kubeadm config images list` shows (constants.go of v1.30.14 to v1.38.0).
fn pause_tag(version: Version) -> &'static str {
    match version.minor {
        ..31 => "3.9",
        31..34 => "3.10",
        34 | 35 => "3.10.1",
        36.. => "3.10.2",
    }
}

fn fields(
    path: &str,
    map: &Map<String, Value>,
    section: Section,
    owned: &[Owned],
    report: &mut Report,
) {
    let mut others = map.clone();
    for (field, hint) in owned.iter().chain(&KIND) {
        let mut rest = others.clone();
        if remove_field(&mut rest, field).is_some_and(|value| !is_as_of_kubeadm(field, &value)) {
            others = rest;
            report.error(&format!("{path}.{field}"), format!("{field} cannot be set here"), *hint);
        }
    }
    section.check_fields(path, &others, report);
    let gates = map.get("featureGates").and_then(Value::as_object);
    for (gate, on) in gates.into_iter().flatten() {
        let path = format!("{path}.featureGates.{gate}");
        feature_gate(&path, (gate, on == true), section.version, report);
    }
}

/// Removes a field such as `clientConnection.kubeconfig`, and returns it.
pub(in crate::spec) fn remove_field(fields: &mut Map<String, Value>, name: &str) -> Option<Value> {
    match name.split_once('.') {
        Some((first, rest)) => remove_field(fields.get_mut(first)?.as_object_mut()?, rest),
        None => fields.remove(name),
    }
}

/// Whether a setting that cannot be changed has the value that it has anyway. Benchmarks for
/// security ask for these.
fn is_as_of_kubeadm(name: &str, value: &Value) -> bool {
    let wanted = match name {
        "anonymous-auth" | "client-cert-auth" | "peer-client-cert-auth" => json!("true"),
        "clientConnection.kubeconfig" => json!("/var/lib/kube-proxy/kubeconfig.conf"),
        "cert-dir" => {
            return value.as_str().map(Path::new) == Some(Path::new("/var/lib/kubelet/pki"));
        }
        "authentication" => json!({
            "anonymous": {"enabled": false},
            // How long the kubelet keeps the review of a token is free.
            "webhook": {"enabled": true, "cacheTTL": value.pointer("/webhook/cacheTTL")},
            "x509": {"clientCAFile": "/etc/kubernetes/pki/ca.crt"},
        }),
        _ => return false,
    };
    normal::is_part(value, &wanted)
}

fn extra_args(file: &ExtraArgs, version: Version, report: &mut Report) {
    let components: [(&str, _, &[Owned]); 5] = [
        ("apiServer", &file.api_server, &API_SERVER),
        ("controllerManager", &file.controller_manager, &CONTROLLER_MANAGER),
        ("scheduler", &file.scheduler, &[]),
        ("etcd", &file.etcd, &ETCD),
        ("kubelet", &file.kubelet, &KUBELET_ARGS),
    ];
    for component in components {
        flags(&format!("{EXTRA_ARGS}.{}", component.0), component, version, report);
    }
}

/// Checks the flags at a path, which are those of the component with this name in `extraArgs`.
fn flags(
    path: &str,
    (component, arguments, owned): (&'static str, &Arguments, &[Owned]),
    version: Version,
    report: &mut Report,
) {
    for (argument, value) in arguments.iter() {
        let path = format!("{path}.{argument}");
        if argument.is_empty() || argument.starts_with('-') || argument.contains(['=', ' ']) {
            let message = format!("{argument:?} is not an argument name");
            report.error(&path, message, "write NAME: VALUE, without dashes before the name");
        } else if let Some((_, hint)) = owned.iter().find(|(name, _)| *name == argument)
            && !is_as_of_kubeadm(argument, &value.into())
        {
            report.error(&path, format!("{argument} cannot be set here"), *hint);
        } else if component == "kubelet" && value.contains(is_split) {
            let message = format!("{value:?} would not reach the kubelet as one argument");
            let hint = "remove spaces, quotes and backslashes, or use kubeletConfiguration";
            report.error(&path, message, hint);
        } else if argument == "feature-gates" && component != "etcd" {
            for gate in value.split(',').filter(|gate| !gate.is_empty()) {
                gate_with_value(&path, gate, version, report);
            }
        } else if component != "etcd" {
            // The flags of etcd depend on its own version.
            Section { name: component, version }.check_flag(&path, argument, value, report);
        }
    }
    // kubeadm has no list in v1.30, and changes its order in v1.31.
    if let Some(name) = arguments.repeated().filter(|_| component == "etcd" || version.minor < 32) {
        let hint = "only the components of Kubernetes v1.32 and newer accept several values";
        report.error(path, format!("{name} is repeated"), hint);
    }
}

/// Whether systemd splits or changes the line of kubeadm-flags.env at this character.
fn is_split(letter: char) -> bool {
    letter.is_whitespace() || "\"'\\".contains(letter)
}

/// Checks `GATE=true`, which may have the prefix `kube:`.
fn gate_with_value(path: &str, text: &str, version: Version, report: &mut Report) {
    match text.trim().trim_start_matches("kube:").split_once('=') {
        Some((gate, value)) if ["true", "false"].contains(&&*value.trim().to_lowercase()) => {
            feature_gate(
                path,
                (gate.trim(), value.trim().eq_ignore_ascii_case("true")),
                version,
                report,
            );
        }
        _ => report.error(path, format!("{text:?} has no value"), "write GATE=true or GATE=false"),
    }
}

fn feature_gate(path: &str, (gate, on): (&str, bool), version: Version, report: &mut Report) {
    if KUBEADM_GATES.contains(&gate) {
        let message = format!("{gate} is a feature gate of kubeadm, not of a component");
        report.error(path, message, "remove it: kubeadm runs with its default feature gates");
    } else {
        check_gate(path, (gate, on), version, report);
    }
}

//! Checks the volumes and variables of static pods, and the settings of certificates and CoreDNS.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorate_proto::Version;
use quorate_proto::goal::{
    ApiServerFiles, CertificatePolicy, ConfigFile, Customisation, Dns, DnsImage, Variable, Volume,
};
use quorate_proto::quantity;

use super::api_server_files::is_secret_variable;
use super::components::is_quantity;
use super::kubeadm::Kubeadm;
use super::security::Security;
use super::upkeep::Upkeep;
use super::version::is_dns_name;
use super::{etcd, images, key_algorithms, network, patches, static_pods};
use crate::spec::model::reference::seconds;
use crate::spec::parser::companion::Companions;
use crate::spec::parser::file;
use crate::spec::parser::file::kubeadm::{ExtraEnv, ExtraVolume, Resources};
use crate::spec::parser::report::Report;

/// The sections of `extraArgs`, `extraVolumes` and `extraEnvs`, and their static pods.
pub(in crate::spec) const PODS: [(&str, &str); 4] = [
    ("apiServer", "kube-apiserver"),
    ("controllerManager", "kube-controller-manager"),
    ("scheduler", "kube-scheduler"),
    ("etcd", "etcd"),
];
const PATH_TYPES: [&str; 7] = [
    "BlockDevice",
    "CharDevice",
    "Directory",
    "DirectoryOrCreate",
    "File",
    "FileOrCreate",
    "Socket",
];
const DAY_S: i64 = 86_400;

/// What a cluster has beyond the flags and configurations of its components.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Custom {
    /// Without the settings of single nodes.
    pub kubeadm: Customisation,
    /// The further static pods of each control plane.
    pub static_pods: Vec<ConfigFile>,
    /// Their images.
    pub images: BTreeSet<String>,
    /// The settings of `hardening: cis` by the number of their control; empty without it.
    pub hardening: BTreeMap<String, String>,
    pub upkeep: Upkeep,
    pub security: Security,
    /// After how long a silent machine is taken out of service; `None` if that is left to Kubernetes.
    pub failover_ms: Option<u64>,
    /// The earliest edition with all changed defaults that the file gets; `None` if it gets none.
    pub edition: Option<usize>,
    /// Whether a rollback returns to this specification, so that nodes may have newer versions. No
    /// file sets it.
    pub rolls_back: bool,
}

/// Completes what `patches` and `hardening` have begun.
pub(in crate::spec) fn custom(
    spec: &file::Spec,
    version: Option<Version>,
    companions: &Companions,
    report: &mut Report,
) -> Box<Custom> {
    let (file, mut custom) = (&spec.kubeadm, Box::new(spec.custom.clone()));
    let minor = version.map_or(u16::MAX, |version| version.minor);
    custom.failover_ms = super::failover::delay_ms(spec.failover.as_deref(), report);
    let kubeadm = &mut custom.kubeadm;
    for (section, pod) in PODS {
        let volumes = volumes(
            &format!("spec.kubeadm.extraVolumes.{section}"),
            of_volumes(file, section),
            report,
        );
        kubeadm.extra_volumes.extend((!volumes.is_empty()).then(|| (pod.to_owned(), volumes)));
        let path = format!("spec.kubeadm.extraEnvs.{section}");
        let variables = variables(&path, of_variables(file, section), report);
        if !variables.is_empty() {
            needs_minor(&path, 31, minor, report);
            kubeadm.extra_envs.insert(pod.to_owned(), variables);
        }
    }
    if etcd::settings(spec).is_some() && !file.extra_envs.etcd.is_empty() {
        report.error(
            "spec.kubeadm.extraEnvs.etcd",
            "an external etcd has no static pod",
            "remove it",
        );
    }
    kubeadm.etcd_data_dir = etcd::data_dir(spec, report);
    kubeadm.unmanaged_etcd = etcd::unmanaged(spec, report);
    kubeadm.certificates = certificates(file, minor, report);
    (kubeadm.certificates.algorithm, kubeadm.token_algorithm) =
        key_algorithms::of_certificates_and_tokens(spec, minor, report);
    kubeadm.dns = dns(file, report);
    kubeadm.without_pod_subnet = spec.network.as_ref().is_some_and(network::has_no_pod_subnet);
    let log = file.extra_args.api_server.get("audit-log-path").map(Path::new);
    let mounts = mounts(spec, "apiServer");
    kubeadm.mounts_audit_log = log.is_some_and(|log| mounts.iter().any(|it| log.starts_with(it)));
    (custom.static_pods, custom.images) = static_pods::read(&file.static_pods, companions, report);
    custom
}

fn of_volumes<'a>(file: &'a Kubeadm, section: &str) -> &'a [ExtraVolume] {
    match section {
        "apiServer" => &file.extra_volumes.api_server,
        "controllerManager" => &file.extra_volumes.controller_manager,
        "scheduler" => &file.extra_volumes.scheduler,
        _ => &[],
    }
}

fn of_variables<'a>(file: &'a Kubeadm, section: &str) -> &'a [ExtraEnv] {
    match section {
        "apiServer" => &file.extra_envs.api_server,
        "controllerManager" => &file.extra_envs.controller_manager,
        "scheduler" => &file.extra_envs.scheduler,
        _ => &file.extra_envs.etcd,
    }
}

/// Returns the paths that volumes and patches mount into the pod of a section.
pub(in crate::spec) fn mounts(spec: &file::Spec, section: &str) -> Vec<String> {
    let volumes = of_volumes(&spec.kubeadm, section).iter().filter_map(|it| it.mount_path.clone());
    let pods = PODS.iter().filter(|(other, _)| *other == section);
    let patched = pods.flat_map(|(_, pod)| patches::mounts(&spec.custom.kubeadm.patches, pod));
    volumes.chain(patched).map(|path| path.trim_end_matches('/').to_owned()).collect()
}

/// Reports a setting that kubeadm of this minor version does not have.
pub(in crate::spec) fn needs_minor(path: &str, first: u16, minor: u16, report: &mut Report) {
    if minor < first {
        let hint = format!("remove it until the cluster runs v1.{first}");
        report.error(path, format!("kubeadm v1.{minor} does not have this setting"), hint);
    }
}

/// Checks a path on the nodes, and returns it.
pub(in crate::spec) fn absolute<'a>(field: &str, path: &'a str, report: &mut Report) -> &'a str {
    let mut parts = path.trim_end_matches('/').split('/').skip(1);
    if !path.starts_with('/') || parts.any(|part| ["", ".", ".."].contains(&part)) {
        // A key may have been pasted here.
        let hint = "write a path on the nodes that starts with a slash, without . and ..";
        report.error(field, "this is not an absolute path", hint);
    }
    path
}

fn volumes(path: &str, file: &[ExtraVolume], report: &mut Report) -> Vec<Volume> {
    let mut volumes: Vec<Volume> = Vec::new();
    let (mut names, mut mounts) = (BTreeSet::new(), BTreeSet::from([ApiServerFiles::MOUNT]));
    for (at, given) in file.iter().enumerate() {
        let field = |name: &str| format!("{path}[{at}].{name}");
        let (Some(name), Some(host_path), Some(mount_path)) =
            (&given.name, &given.host_path, &given.mount_path)
        else {
            continue;
        };
        if !is_dns_name(name) || name.contains('.') || name.starts_with("quorate-") {
            let hint = "use at most 63 of a-z, 0-9 and '-', without the prefix quorate-";
            report.error(&field("name"), format!("{name:?} is not a name for a volume"), hint);
        } else if !names.insert(name) {
            report.error(&field("name"), format!("there is another volume {name}"), "rename one");
        }
        if !mounts.insert(mount_path.trim_end_matches('/')) {
            let message = format!("another volume is mounted at {mount_path}");
            report.error(&field("mountPath"), message, "choose another path");
        }
        let path_type = given.path_type.clone().filter(|kind| !kind.is_empty());
        if let Some(kind) = path_type.as_deref().filter(|kind| !PATH_TYPES.contains(kind)) {
            let hint = format!("known: {}", PATH_TYPES.join(", "));
            report.error(&field("pathType"), format!("unknown pathType `{kind}`"), hint);
        }
        volumes.push(Volume {
            name: name.clone(),
            host_path: absolute(&field("hostPath"), host_path, report).to_owned(),
            mount_path: absolute(&field("mountPath"), mount_path, report).to_owned(),
            read_only: given.read_only == Some(true),
            path_type,
        });
    }
    volumes
}

fn variables(path: &str, file: &[ExtraEnv], report: &mut Report) -> Vec<Variable> {
    let (mut variables, mut names) = (Vec::new(), BTreeSet::new());
    for (at, ExtraEnv { name, value }) in file.iter().enumerate() {
        let (Some(name), path) = (name, format!("{path}[{at}].name")) else { continue };
        let value = value.clone().unwrap_or_default();
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_.-".contains(letter);
        if !name.starts_with(|first: char| !first.is_ascii_digit()) || !name.chars().all(is_plain) {
            let hint = "use letters, digits and '_', and no digit first";
            report.error(&path, format!("{name:?} is not the name of a variable"), hint);
        } else if !names.insert(name) {
            report.error(&path, format!("{name} is set twice"), "remove one");
        } else if is_secret_variable(name, &value) {
            let hint = "put it into a file on each control plane, and mount that with extraVolumes";
            report.error(&path, format!("{name} is a secret, which plans would show"), hint);
        }
        variables.push(Variable { name: name.clone(), value });
    }
    variables
}

fn certificates(file: &Kubeadm, minor: u16, report: &mut Report) -> CertificatePolicy {
    const LEAVES: &str = "spec.kubeadm.certificateValidityPeriod";
    let mut period = |path: &str, given: Option<&str>, default_s: i64| {
        let found_s = seconds(given?).and_then(|it| format!("{it:.0}").parse::<i64>().ok());
        let valid_s = found_s.filter(|it| (7 * DAY_S..=100 * 365 * DAY_S).contains(it));
        if valid_s.is_none() {
            let hint = "write hours, from 168h (a week) to 876000h; a year has 8760h";
            report.error(path, format!("{:?} is not a period for certificates", given?), hint);
        }
        // v1.30 accepts what `kubeadm config print` of later versions has.
        let valid_s = valid_s.filter(|valid_s| minor > 30 || *valid_s != default_s)?;
        needs_minor(path, 31, minor, report);
        Some(valid_s)
    };
    let (usual_s, ca_usual_s) = (CertificatePolicy::VALIDITY_S, CertificatePolicy::CA_VALIDITY_S);
    let validity_s = period(LEAVES, file.certificate_validity_period.as_deref(), usual_s);
    let of_authorities = file.ca_certificate_validity_period.as_deref();
    let ca_validity_s =
        period("spec.kubeadm.caCertificateValidityPeriod", of_authorities, ca_usual_s);
    if validity_s.unwrap_or(usual_s) > ca_validity_s.unwrap_or(ca_usual_s) {
        let hint = "raise caCertificateValidityPeriod: a certificate ends with its authority";
        report.warn(LEAVES, "certificates are valid for longer than their authorities", hint);
    } else if validity_s.is_some_and(|validity_s| validity_s < 90 * DAY_S) {
        let hint =
            "your kubeconfig expires as early, and an external etcd needs the quorate daemon";
        report.warn(LEAVES, "certificates are valid for less than 90 days", hint);
    }
    CertificatePolicy { validity_s, ca_validity_s, algorithm: None }
}

fn dns(file: &Kubeadm, report: &mut Report) -> Dns {
    const PATH: &str = "spec.kubeadm.dns";
    let file = &file.dns;
    if let Some(repository) = &file.image_repository {
        images::repository(&format!("{PATH}.imageRepository"), repository, report);
    }
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    let is_tag =
        |tag: &&String| tag.starts_with(char::is_alphanumeric) && tag.chars().all(is_plain);
    if let Some(tag) = file.image_tag.as_ref().filter(|tag| !is_tag(tag)) {
        report.error(
            &format!("{PATH}.imageTag"),
            format!("{tag:?} is not a tag"),
            "write one such as v1.12.1",
        );
    }
    let mut resources = BTreeMap::new();
    for (kind, amounts) in
        [("limits", &file.resources.limits), ("requests", &file.resources.requests)]
    {
        for (resource, amount) in amounts {
            if !["cpu", "memory", "ephemeral-storage"].contains(&resource.as_str())
                || !is_quantity(amount)
            {
                let hint =
                    "write cpu, memory or ephemeral-storage, with a quantity such as 100m or 256Mi";
                let path = format!("{PATH}.resources.{kind}.{resource}");
                report.error(&path, format!("`{resource}: {amount}` is not valid"), hint);
            }
        }
        resources.extend((!amounts.is_empty()).then(|| (kind.to_owned(), amounts.clone())));
    }
    requests_fit(&format!("{PATH}.resources"), &file.resources, report);
    let disabled = file.disabled == Some(true);
    let image = DnsImage {
        disabled,
        repository: file.image_repository.clone(),
        tag: file.image_tag.clone(),
    };
    if disabled && (file.replicas.is_some() || !resources.is_empty()) {
        report.warn(PATH, "CoreDNS is disabled, so its settings have no effect", "remove them");
    }
    Dns { image, replicas: file.replicas, resources }
}

/// Reports requests of CoreDNS above their limits, which the API server rejects.
fn requests_fit(path: &str, given: &Resources, report: &mut Report) {
    const OF_KUBEADM: [(&str, &str, &str); 3] =
        [("cpu", "100m", ""), ("memory", "70Mi", "170Mi"), ("ephemeral-storage", "", "")];
    for (resource, usual_request, usual_limit) in OF_KUBEADM {
        let given = [&given.requests, &given.limits].map(|it| it.get(resource).map(String::as_str));
        let (request, limit) = (given[0].unwrap_or(usual_request), given[1].unwrap_or(usual_limit));
        if quantity(request).zip(quantity(limit)).is_none_or(|(request, limit)| request <= limit) {
            continue;
        }
        let message = format!("the request of {request} is above the limit of {limit}");
        if given.contains(&None) {
            // A patch may change kubeadm's amount.
            let hint =
                format!("one of them is kubeadm's: set {resource} in both requests and limits");
            report.warn(path, message, hint);
        } else {
            report.error(path, message, "raise the limit");
        }
    }
}

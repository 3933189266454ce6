//! The specification: reads and validates cluster.yaml.
//!
//! `parser` validates a text against the JSON schema, and `checks` turn the result into the
//! [`ClusterSpec`] of `model`. All problems are reported together. `generators` write such texts.

mod checks;
mod generators;
pub(crate) mod migrations;
mod model;
mod parser;
pub(crate) mod secrets;

use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use checks::addons::Addons;
pub(crate) use checks::addons::images_in;
pub(crate) use checks::credentials::login as read_login;
pub use checks::custom::Custom;
pub(crate) use checks::fencing::{Bmc, Fencing, is_option_value};
pub use checks::kubeadm::{ExtraArgs, Kubeadm};
pub use checks::maintenance::RebootWindow;
pub(crate) use checks::maintenance::UpdateClass;
pub(crate) use checks::oidc::Login;
use checks::policy_controller::Controller;
pub(crate) use checks::policy_controller::NETWORK_POLICY;
pub use checks::pool::Pool;
pub use checks::security::Security;
pub(crate) use checks::security::VERIFY_KUBELETS;
pub use checks::ssh::SshSpec;
pub use checks::upkeep::Upkeep;
use checks::{
    addons, address_pools, agents, api_server_files, authorities, backup, bundle, custom, doctor,
    endpoint, etcd, hardening, images, kubeadm, maintenance, mounted_files, network, nodes, oidc,
    packages, patches, plugin, ports, proxy, registries, safeguards, security, ssh, updates,
    upkeep, version,
};
pub(crate) use generators::adopted::Adopted;
pub(crate) use generators::adopted::adopted;
pub use generators::adopted::{Existing, ExistingNode, obstacle};
pub(crate) use generators::explain::{Explanation, explain};
pub(crate) use generators::import::{Import, Imported};
pub(crate) use generators::template::{Hosts, Machines, NetworkPlugin, Resolver, Template};
use migrations::{ChangedDefault, Edition};
pub(crate) use model::architecture::Architecture;
pub use model::architecture::{Architectures, NoSource};
pub use model::class;
pub use model::cluster::{
    ClusterSpec, LoadBalancer, Network, NodeSpec, PackageSettings, Plugin, Registries, Role,
    VirtualIp,
};
use model::releases;
pub(crate) use model::releases::{default_release, end_of_life};
pub(crate) use model::{bundle_index, needs};
use parser::companion::{Companions, ReadError};
pub(crate) use parser::companion::{NO_CREDENTIALS, Recorded};
pub use parser::file::kubeadm::{
    Dns, ExtraEnv, ExtraEnvs, ExtraVolume, ExtraVolumes, InlinePatch, Patches, Resources, StaticPod,
};
use parser::foreign::Foreign;
pub use parser::problem::{Problem, Problems, Severity};
pub(crate) use parser::problem::{escaped, first_few, plural};
use parser::report::Report;
pub(crate) use parser::yaml::kubectl::documents as manifest_documents;
pub(crate) use parser::yaml::value as document;
use parser::{companion, file, normal, schema};
use quorate_proto::{Sha256, Version};

/// A valid specification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loaded {
    pub spec: ClusterSpec,
    /// The digest of the file, for records.
    pub sha256: Sha256,
    /// Problems that do not prevent its use.
    pub warnings: Vec<Problem>,
    /// Fields that are not set, with their defaults.
    pub defaults: Vec<(String, String)>,
    pub(crate) origin: Origin,
}

/// What the loader has used beside the text of a specification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Origin {
    /// The absolute directory to which its paths are relative.
    pub(crate) directory: PathBuf,
    /// The files as they were read. Those of add-ons and nodes are left out: they may be secret.
    pub(crate) files: Arc<Recorded>,
    pub(crate) edition: Edition,
    variant: Variant,
}

impl Loaded {
    /// Returns the changed defaults that it would bring to a cluster of an edition.
    pub(crate) fn new_defaults(&self, applied: Edition) -> Vec<&'static ChangedDefault> {
        applied.until(self.origin.edition).filter(|row| row.is_among(&self.defaults)).collect()
    }

    /// Returns the irreversible defaults that it gets, and that the applied text has turned off.
    pub(crate) fn postponed_defaults(
        &self,
        applied: Edition,
        text: &str,
    ) -> Vec<&'static ChangedDefault> {
        applied.postponed_in(&document(text)).filter(|row| row.is_among(&self.defaults)).collect()
    }

    /// Returns it without the defaults that a cluster of an edition does not have yet.
    pub(crate) fn in_edition(&self, applied: Edition) -> Result<Self, Problems> {
        let edition = applied.min(self.origin.edition);
        if self.new_defaults(edition).is_empty() {
            return Ok(Self { origin: Origin { edition, ..self.origin.clone() }, ..self.clone() });
        }
        self.read_in(edition)
    }

    /// Reads another text in its directory, with the defaults of an edition.
    pub(crate) fn with_text(&self, text: &str, edition: Edition) -> Result<Self, Problems> {
        let companions = Companions::on_disk(&self.origin.directory);
        parse_with(text, "cluster.yaml", companions, Variant::Tolerant, edition)
    }

    /// Reads its text again, with the defaults of an edition.
    pub(crate) fn read_in(&self, edition: Edition) -> Result<Self, Problems> {
        let (Origin { directory, files, variant, .. }, text) = (&self.origin, &self.spec.text);
        let mut loaded = if *variant == Variant::Recorded {
            replay(text, directory, Recorded::clone(files), edition)?
        } else {
            parse_with(text, "cluster.yaml", Companions::on_disk(directory), *variant, edition)?
        };
        loaded.spec.custom.rolls_back = self.spec.custom.rolls_back;
        // A command may have left nodes out.
        if loaded.spec.nodes.len() != self.spec.nodes.len() {
            loaded.spec.nodes.retain(|node| self.spec.node(&node.name).is_some());
        }
        Ok(loaded)
    }
}

/// Reads a specification, and the files that it refers to, relative to its own folder.
pub fn load(path: &Path) -> Result<Loaded, Problems> {
    load_as(path, Variant::AsWritten)
}

/// How a file is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variant {
    AsWritten,
    /// As written, with the warnings of `spec check` alone, such as an end of life near this second.
    AsOf(i64),
    /// As if it had this version of Kubernetes.
    Version(Version),
    /// With the sources from which its bundle is created.
    WithoutBundle,
    /// From a record, which has no add-ons and no files of nodes.
    Recorded,
    /// For a diagnosis or a recovery: what an earlier release has accepted is only a warning.
    Tolerant,
}

const CHECK_PATH: &str = "check the path; `quorate spec new` writes a new file";

/// Returns the hint for a specification that does not exist; `None` if it may exist.
pub(crate) fn missing_file_hint(path: &Path) -> Option<String> {
    if path.try_exists().unwrap_or(true) {
        return None;
    }
    let other = path.with_extension("yml");
    if other.is_file() {
        return Some(format!("{} exists: rename it, or select it with --file", other.display()));
    }
    Some(match std::env::current_dir() {
        Ok(directory) if path.is_relative() => format!(
            "the working directory is {}: change to the directory of the file, or select the file \
             with --file; `quorate spec new` writes a new file",
            directory.display()
        ),
        Ok(_) | Err(_) => CHECK_PATH.to_owned(),
    })
}

/// Reads a variant of a specification.
pub(crate) fn load_as(path: &Path, variant: Variant) -> Result<Loaded, Problems> {
    let name = path.display().to_string();
    let mut unread = Report::new(&name, "");
    let text = companion::read_commented(path);
    let missing = missing_file_hint(path);
    let hint = match &text {
        Err(ReadError::Large { .. }) => "write similar nodes as a range, such as worker-[1-50]",
        Err(_) | Ok(_) => missing.as_deref().unwrap_or(CHECK_PATH),
    };
    let text = unread.parsed("", text, hint);
    let text = unread.finish(text)?;
    parse_as(&text, &name, path.parent().unwrap_or_else(|| Path::new("")), variant)
}

/// Reads a specification from a text; `folder` contains the files that it refers to.
pub fn parse(text: &str, source_name: &str, folder: &Path) -> Result<Loaded, Problems> {
    parse_as(text, source_name, folder, Variant::AsWritten)
}

/// Reads a variant of a specification from a text.
pub(crate) fn parse_as(
    text: &str,
    source_name: &str,
    folder: &Path,
    variant: Variant,
) -> Result<Loaded, Problems> {
    parse_with(text, source_name, Companions::on_disk(folder), variant, Edition::CURRENT)
}

/// Reads a specification from the record of an earlier load, with the defaults that it had then.
pub(crate) fn replay(
    text: &str,
    directory: &Path,
    files: Recorded,
    edition: Edition,
) -> Result<Loaded, Problems> {
    // Releases up to 0.5.0 have stored the byte order mark.
    let unmarked = text.strip_prefix('\u{feff}').unwrap_or(text);
    let companions = Companions::replaying(directory, files);
    let mut loaded = parse_with(unmarked, "applied", companions, Variant::Recorded, edition)?;
    loaded.sha256 = Sha256::of(text.as_bytes());
    text.clone_into(&mut loaded.spec.text);
    Ok(loaded)
}

fn parse_with(
    text: &str,
    source_name: &str,
    companions: Companions,
    variant: Variant,
    edition: Edition,
) -> Result<Loaded, Problems> {
    let mut report = Report::new(source_name, text);
    report.is_tolerant = matches!(variant, Variant::Recorded | Variant::Tolerant);
    if let Some(other) = (!text.contains("quorate.dev/")).then(|| Foreign::of_text(text)).flatten()
    {
        report.error("", format!("this is {}, not a cluster.yaml", other.title()), other.hint());
        return report.finish(None);
    }
    if nodes::are_too_many(text, &mut report) {
        return report.finish(None);
    }
    let hint = "correct the YAML here or just before it; indent with spaces";
    let mut file: Option<file::File> =
        report.read_edited(schema::whole(), hint, |document| edition.state_in(document));
    if variant != Variant::Recorded {
        report.reject_undecoded();
    }
    let mut is_stop = false;
    match (variant, file.as_mut().and_then(|file| file.spec.as_mut())) {
        (Variant::Version(version), Some(spec)) => {
            let written = spec.kubernetes.as_ref().and_then(|it| it.version.as_ref()?.parse().ok());
            is_stop = written != Some(version);
            spec.kubernetes = Some(file::Kubernetes { version: Some(version.to_string()) });
            let packages = &mut spec.packages.kubernetes;
            let revision =
                packages.as_deref().and_then(|it| Some(it.split_once('-')?.1.to_owned()));
            let plain = version.to_string().trim_start_matches('v').to_owned();
            *packages = revision.map(|revision| format!("{plain}-{revision}"));
        }
        (Variant::WithoutBundle, Some(spec)) => spec.bundle = None,
        (Variant::Recorded, Some(spec)) => {
            addons::remove(spec);
            spec.is_without_files = true;
        }
        (Variant::AsWritten | Variant::AsOf(_) | Variant::Tolerant, _) | (_, None) => {}
    }
    let spec = file.and_then(|mut file| {
        if let Some(spec) = &mut file.spec {
            patches::read_all(spec, &companions, &mut report);
        }
        normal::normalise(&mut file, &mut report);
        if let Some(spec) = &mut file.spec {
            oidc::expand(spec, &mut report);
            hardening::expand(spec, &mut report);
            safeguards::expand(spec, &mut report);
            security::expand(spec, &mut report);
        }
        let spec =
            cluster(&file, text, &companions, &mut report).filter(|_| !report.has_errors())?;
        agents::check(&spec, file.spec.is_some_and(|it| it.bundle.is_some()), &mut report);
        if let Variant::AsOf(now_s) = variant {
            if let Some(message) = end_of_life(spec.version, now_s) {
                report.warn("spec.kubernetes.version", message, releases::successor_hint(now_s));
            }
            addons::network::warn_of_skew(&spec.addons, spec.version, &mut report);
            addons::network::warn_of_calico(&spec.addons, &mut report);
            authorities::warn_of_expiry(&spec, now_s, &mut report);
            mounted_files::warn_of_missing(&spec, &mut report);
        }
        Some(spec)
    });
    let mut spec = report.finish(spec)?;
    // The revision in the file is that of another version.
    spec.packages.any_revision |= is_stop;
    spec.custom.edition = Edition::needed_for(&report.defaults);
    let sha256 = Sha256::of(text.as_bytes());
    // An empty path has no absolute form, and a later command may run in another directory.
    let directory = Path::new(".").join(companions.directory());
    let directory = std::path::absolute(&directory).unwrap_or(directory).components().collect();
    let origin = Origin { directory, files: companions.into_recorded().into(), edition, variant };
    Ok(Loaded { spec, sha256, warnings: report.problems, defaults: report.defaults, origin })
}

/// Returns the JSON schema of cluster.yaml, for editors.
pub fn schema() -> String {
    format!("{:#}\n", schema::whole())
}

/// Returns `None` only after reporting an error.
fn cluster(
    file: &file::File,
    text: &str,
    companions: &Companions,
    report: &mut Report,
) -> Option<ClusterSpec> {
    let name = version::name(file, report);
    let file = file.spec.as_ref()?;
    let version = version::version(file.kubernetes.as_ref(), report);
    let ssh = ssh::ssh(&file.ssh, &SshSpec::default(), "spec.ssh", companions, report);
    let fencing = file.fencing.as_ref();
    let nodes =
        file.nodes.as_ref().map(|nodes| nodes::nodes(nodes, &ssh, fencing, companions, report));
    let nodes = nodes.unwrap_or_default();
    let mut architectures = Box::<Architectures>::default();
    let external_etcd = etcd::external(file, &mut architectures.etcd, report);
    let serving = endpoint::serving(file, &nodes, report);
    let bundles = file.bundle.as_ref().map(|bundle| bundle::Lists::read(bundle, companions));
    let bundles = bundles.unwrap_or_default();
    let mut has_policy_controller = false;
    let network = file.network.as_ref().and_then(|network| {
        let endpoint = endpoint::address(file);
        let subnets = network::network(network, &file.kubeadm, &nodes, endpoint, report);
        let pods = subnets.as_ref().filter(|_| !network::has_no_pod_subnet(network));
        let pods = pods.map(|subnets| subnets.pod_subnet);
        let controller = subnets
            .as_ref()
            .and_then(|subnets| Controller::of(file, subnets.service_subnet, &bundles, report));
        has_policy_controller = controller.is_some();
        let around = plugin::PluginInputs {
            controller: controller.as_ref(),
            pods,
            kubeadm: &file.kubeadm,
            endpoint: serving.as_ref().map(|serving| &serving.endpoint),
            companions,
        };
        let plugin = network.plugin.as_ref();
        let plugin = plugin.and_then(|plugin| plugin::plugin(plugin, &around, report));
        Some((subnets?, plugin?))
    });
    if let Some(serving) = &serving {
        ports::check(serving, file, &nodes, report);
    }
    let kubeadm = kubeadm::kubeadm(file, version, report);
    let (login, of_oidc) = oidc::oidc(file, companions, report).unzip();
    let own_files =
        hardening::files(file).into_iter().chain(of_oidc).chain(security::own_file(file)).collect();
    let mut files = api_server_files::files(file, own_files, companions, report);
    let has_baseline = security::enforce_baseline(file, &mut files, report);
    let mut custom = custom::custom(file, version, companions, report);
    let encryption = kubeadm::encryption(file, report);
    let containerd = kubeadm::containerd(&file.containerd, &file.kubeadm, version, report);
    let packages = packages::packages(file, version, companions, report);
    let images = images::archives(&file.images, companions, &mut architectures.images, report);
    let proxy = proxy::proxy(file.proxy.as_ref(), report);
    custom.upkeep = upkeep::upkeep(file, &nodes, &proxy, login, companions, report);
    let registries = registries::registries(&file.registries, companions, report);
    let backups = if custom.kubeadm.unmanaged_etcd.is_some() {
        None
    } else {
        backup::backups(file.backup.as_ref(), report)
    };
    let worker_joins = report.or("spec.joins.workers", file.joins.workers, 50);
    let all: Vec<&NodeSpec> = nodes.iter().map(|(node, _)| node).collect();
    let max_unavailable = updates::max_unavailable(&file.updates, &all, report);
    let reboot_window = maintenance::reboot_window(&file.maintenance, report);
    let silenced = doctor::silenced(&file.doctor, report);
    if file.time_sync.is_none() {
        report.default("spec.timeSync", "ntp");
    }
    if file.firewall.is_none() {
        report.default("spec.firewall", "open");
    }
    let ((network, plugin), serving) = (network?, serving?);
    let around = addons::Around {
        network: &network,
        pods: (!file.network.as_ref().is_some_and(network::has_no_pod_subnet))
            .then_some(network.pod_subnet),
        plugin: &plugin,
        endpoint: &serving.endpoint,
        kubeadm: &kubeadm,
        machines: &all,
        is_node_local: serving.load_balancer.as_ref().is_some_and(|it| it.node_local.is_some()),
        companions,
    };
    let addons = addons::addons(file, &around, report);
    custom.security.exempt =
        has_baseline.then(|| security::exempt(&plugin, &addons, &custom.static_pods, report));
    custom.security.has_policy_controller = has_policy_controller;
    let spec = ClusterSpec {
        name: name?,
        version: version?,
        endpoint: serving.endpoint,
        api_port: serving.api_port,
        network,
        plugin,
        addons,
        external_etcd,
        load_balancer: serving.load_balancer,
        nodes: nodes.into_iter().map(|(node, _)| node).collect(),
        kubeadm,
        custom,
        files,
        encryption,
        containerd,
        packages: packages?,
        images,
        architectures,
        proxy,
        registries,
        backups,
        text: text.to_owned(),
        worker_joins: usize::from(worker_joins),
        max_unavailable,
        time_sync: !matches!(file.time_sync, Some(file::TimeSync::None)),
        firewall: !matches!(file.firewall, Some(file::Firewall::Leave)),
        silenced,
        reboot_window,
    };
    address_pools::check(file, &spec, report);
    match &file.bundle {
        Some(bundle) => bundle::with(bundle, spec, &bundles, report),
        None => Some(spec),
    }
}

#[cfg(test)]
pub(crate) mod tests;

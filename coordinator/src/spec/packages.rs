//! Checks the source and the version of packages.

use std::path::Path;

use quorate_proto::Version;
use quorate_proto::goal::{DebRepository, PackageSource, RpmRepository};

use super::cluster::PackageSettings;
use super::companion::{LARGEST, read};
use super::file;
use super::report::Report;

const REPOSITORY: &str = "spec.packages.repository";
const RPM_REPOSITORY: &str = "spec.packages.rpmRepository";
const KUBERNETES: &str = "spec.packages.kubernetes";
/// In URLs, it is replaced by the minor version of Kubernetes, such as 1.35.
const MINOR: &str = "{minor}";
/// The name of the files of a repository on the nodes.
const NAME: &str = "kubernetes";

/// Returns the source of packages, and the version of kubeadm, kubelet and kubectl.
pub(super) fn packages(
    spec: &file::Spec,
    version: Option<Version>,
    folder: &Path,
    report: &mut Report,
) -> Option<PackageSettings> {
    let file = &spec.packages;
    let name = file.repository.as_ref().map(|repository| name(repository, report));
    let mut deb = match &file.repository {
        Some(repository) => Some(deb_repository(repository, folder, report)?),
        None => None,
    };
    let mut rpm = match &file.rpm_repository {
        Some(repository) => Some(rpm_repository(repository, folder, report)?),
        None => None,
    };
    let urls = deb.iter_mut().map(|deb| &mut deb.url).chain(rpm.iter_mut().map(|rpm| &mut rpm.url));
    for url in urls {
        *url = url.replace(MINOR, &format!("{}.{}", version?.major, version?.minor));
    }
    if deb.is_none() && rpm.is_none() {
        report.default(REPOSITORY, "the sources configured on the nodes");
    }
    let name = name.unwrap_or_else(|| NAME.to_owned());
    let is_given = deb.is_some() || rpm.is_some();
    let repository = is_given.then_some(PackageSource { name, deb, rpm });
    let plain = version?.to_string().trim_start_matches('v').to_owned();
    let kubernetes = report.or(KUBERNETES, file.kubernetes.clone(), format!("{plain}-1.1"));
    let upstream = kubernetes.split_once('-').map_or(kubernetes.as_str(), |(upstream, _)| upstream);
    if upstream != plain {
        let message = format!("package version {kubernetes} does not match Kubernetes v{plain}");
        let hint = format!("write the full version as apt shows it, such as {plain}-1.1");
        report.error(KUBERNETES, message, hint);
    }
    let containerd = spec.containerd.package.map(|package| match package {
        file::packages::RuntimePackage::Distribution => "containerd",
        file::packages::RuntimePackage::Docker => "containerd.io",
    });
    let containerd = report.or("spec.containerd.package", containerd, "containerd");
    Some(PackageSettings { repository, kubernetes, containerd })
}

fn name(file: &file::packages::Repository, report: &mut Report) -> String {
    let name_path = format!("{REPOSITORY}.name");
    let name = report.or(&name_path, file.name.clone(), NAME.to_owned());
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if name.is_empty() || !name.chars().all(plain) {
        let message = format!("{name:?} is not a valid name for an apt source");
        report.error(&name_path, message, "use letters, digits, '-' and '_'");
    }
    name
}

fn deb_repository(
    file: &file::packages::Repository,
    folder: &Path,
    report: &mut Report,
) -> Option<DebRepository> {
    if let Some(given) = &file.url {
        url(&format!("{REPOSITORY}.url"), given, &["http", "https", "file"], report);
    }
    let suite = report.or(&format!("{REPOSITORY}.suite"), file.suite.clone(), "/".to_owned());
    components(&suite, &file.components, report);
    let key = key(REPOSITORY, file.key_file.as_ref(), file.key.as_ref(), folder, report)?;
    Some(DebRepository { url: file.url.clone()?, suite, components: file.components.clone(), key })
}

fn rpm_repository(
    file: &file::packages::RpmRepository,
    folder: &Path,
    report: &mut Report,
) -> Option<RpmRepository> {
    if let Some(given) = &file.url {
        let path = format!("{RPM_REPOSITORY}.url");
        url(&path, given, &["http", "https", "file"], report);
        if given.contains('$') {
            report.error(&path, "the URL contains a variable of dnf", "write its value");
        }
    }
    let key = key(RPM_REPOSITORY, file.key_file.as_ref(), file.key.as_ref(), folder, report)?;
    Some(RpmRepository { url: file.url.clone()?, key })
}

/// Checks the components by sources.list(5): a suite that ends in `/` is a path and has none, any
/// other needs one.
fn components(suite: &str, components: &[String], report: &mut Report) {
    let path = format!("{REPOSITORY}.components");
    if suite.ends_with('/') && !components.is_empty() {
        let message = format!("the flat repository {suite} has no components");
        report.error(&path, message, "leave components out, or write a suite without a final '/'");
    } else if !suite.ends_with('/') && components.is_empty() {
        let message = format!("the suite {suite} needs components");
        report.error(&path, message, "write components: [main], or suite: / for a flat repository");
    }
    for word in components.iter().map(String::as_str).chain([suite]) {
        if word.is_empty() || word.contains(|c: char| c.is_whitespace() || c.is_control()) {
            let message = format!("{word:?} is not a valid suite or component");
            report.error(&path, message, "write each as one word");
        }
    }
}

/// Returns the key of the repository at a path of the specification.
fn key(
    repository: &str,
    key_file: Option<&String>,
    key: Option<&String>,
    folder: &Path,
    report: &mut Report,
) -> Option<String> {
    let (path, key) = match (key_file, key) {
        (Some(key_file), None) => {
            let path = format!("{repository}.keyFile");
            let hint =
                "give the path of the public key that signs the repository, relative to this file";
            let key = report.parsed(&path, read(&folder.join(key_file), LARGEST), hint)?;
            (path, key)
        }
        (None, Some(key)) => (format!("{repository}.key"), key.clone()),
        (Some(_), Some(_)) => {
            let message = "keyFile and key are both set";
            report.error(&format!("{repository}.key"), message, "remove one of them");
            return None;
        }
        (None, None) => {
            let message = "the signing key of the repository is missing";
            report.error(repository, message, "write keyFile: PATH of the armored public key");
            return None;
        }
    };
    if key.contains("PRIVATE KEY") {
        let hint = "export only the public key: gpg --armor --export";
        report.error(&path, "this is a private key", hint);
        return None;
    }
    if !key.contains("-----BEGIN PGP PUBLIC KEY BLOCK-----") {
        let hint = "give the armored key: gpg --armor --export, or gpg --enarmor of a .gpg file";
        report.error(&path, "this is not an armored public key", hint);
        return None;
    }
    Some(key)
}

/// Reports a URL with another scheme or with a password, as plans and the store contain URLs.
pub(super) fn url(path: &str, url: &str, schemes: &[&str], report: &mut Report) {
    let rest = url.split_once("://").filter(|(scheme, rest)| {
        let blank = |c: char| c.is_whitespace() || c.is_control();
        schemes.contains(scheme) && !rest.is_empty() && !rest.contains(blank)
    });
    let Some((_, rest)) = rest else {
        let hint = format!("write SCHEME://HOST/PATH, with one of {}", schemes.join(", "));
        // The URL is not shown, as it may contain a password.
        report.error(path, "this is not a URL that nodes can fetch", hint);
        return;
    };
    let authority = rest.split('/').next().unwrap_or_default();
    if authority.contains('@') {
        let hint = "remove it, as plans and logs show URLs; apt reads passwords from /etc/apt/auth.conf.d on \
                    the nodes, and registries have a credentialsFile";
        report.error(path, "the URL contains a user name or password", hint);
    } else if !url.starts_with("file:") && !is_authority(authority) {
        report.error(path, format!("{authority:?} is not a host"), "write HOST or HOST:PORT");
    }
}

fn is_authority(text: &str) -> bool {
    let split = text.rsplit_once(':').filter(|_| !text.ends_with(']'));
    let (host, port) = split.unwrap_or((text, "80"));
    !host.is_empty() && port.parse::<u16>().is_ok()
}

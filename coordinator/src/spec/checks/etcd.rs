//! Checks where etcd runs, and the number of its members.

use quorate_proto::goal::{ETCD_CLIENT, Endpoint, EtcdFolder, EtcdRelease, UnmanagedEtcd};
use quorate_proto::{Sha256, Version};

use super::custom::absolute;
use super::packages;
use crate::spec::model::architecture::{Architecture, Specific};
use crate::spec::model::cluster::Role;
use crate::spec::parser::report::Report;
use crate::spec::parser::{file, ranges};

const PATH: &str = "spec.etcd";
const VERSION: &str = "spec.etcd.external.version";
/// The limit that etcd recommends: each write waits for a majority of the members.
const MOST_MEMBERS: usize = 7;
/// In larger clusters, API servers and etcd need the disks and processors of their machines alone.
const MOST_NODES: usize = 100;
/// kubeadm's preflight check `ExternalEtcdVersion` from Kubernetes 1.31 on.
const LEAST: Version = Version { major: 3, minor: 5, patch: 24 };
/// The first releases of 3.6 without known defects that lose or corrupt data.
const LEAST_3_6: Version = Version { major: 3, minor: 6, patch: 5 };
const MINORS: std::ops::RangeInclusive<u16> = 5..=7;
/// The first release of each minor version in which unfinished TLS handshakes do not exhaust etcd
/// (GHSA-6vch-q96h-7gc3).
const RECOMMENDED: [Version; 3] = [
    Version { major: 3, minor: 5, patch: 33 },
    Version { major: 3, minor: 6, patch: 14 },
    Version { major: 3, minor: 7, patch: 1 },
];

/// Returns the release of an external etcd; `None` if etcd runs on the control planes. Archives
/// for one architecture are added to `specific`.
pub(in crate::spec) fn external(
    file: &file::Spec,
    specific: &mut Specific<EtcdRelease>,
    report: &mut Report,
) -> Option<EtcdRelease> {
    let entries = file.nodes.as_deref().unwrap_or_default();
    let with_role = |role| entries.iter().filter(move |entry| entry.has(role));
    let Some(file::etcd::Etcd::Set(file::etcd::EtcdSettings::External(external))) = &file.etcd
    else {
        if file.etcd.is_none() {
            report.default(PATH, "stacked");
        }
        members_of(count(with_role(Role::ControlPlane)), "control planes", report);
        if with_role(Role::Etcd).next().is_some() {
            let hint = "write etcd: {external: {version: v3.6.14, archive: {url: URL, sha256: DIGEST}}}, or \
                        remove the role etcd";
            report.error(PATH, "nodes have the role etcd, but etcd is stacked", hint);
        } else if count(entries.iter()) > MOST_NODES {
            let message = format!("more than {MOST_NODES} nodes use an etcd on the control planes");
            let hint = "run etcd on nodes of its own: etcd: {external: ..}";
            report.warn(PATH, message, hint);
        }
        return None;
    };
    if external.endpoints.is_some() {
        if with_role(Role::Etcd).next().is_some() {
            let message =
                "nodes have the role etcd, but quorate does not manage an etcd with endpoints";
            report.error(PATH, message, "remove these nodes, or write version and archive instead");
        }
        return None;
    }
    if external.version.is_none() {
        let hint = "write a release such as v3.6.14 or, for an existing etcd, its endpoints";
        report.error(VERSION, format!("{VERSION} is missing"), hint);
    }
    if with_role(Role::Etcd).next().is_none() && entries.iter().all(|it| it.roles.is_some()) {
        let hint = "give three nodes roles: [etcd], or write etcd: stacked";
        report.error(PATH, "no node has the role etcd", hint);
    }
    members_of(count(with_role(Role::Etcd)), "members of etcd", report);
    let version = version(external, report);
    let file::etcd::EtcdArchives { amd64, arm64 } = &*external.archives;
    if external.archive.is_none() && amd64.is_none() && arm64.is_none() {
        let hint = "add archive: {url: URL, sha256: DIGEST}, or archives: {amd64: .., arm64: ..}";
        report.error("spec.etcd.external", "the archive of etcd is missing", hint);
    }
    let general = release("spec.etcd.external.archive", external.archive.as_ref(), version, report);
    let named = general.as_ref().and_then(|release| named_architecture(&release.url));
    specific.is_exhaustive = general.is_none() || named.is_some();
    specific.own.extend(named.zip(general.clone()));
    for (architecture, archive) in [(Architecture::Amd64, amd64), (Architecture::Arm64, arm64)] {
        let path = format!("spec.etcd.external.archives.{architecture}");
        let Some(release) = release(&path, archive.as_ref(), version, report) else { continue };
        if let Some(other) = named_architecture(&release.url).filter(|it| *it != architecture) {
            let hint = format!("write the URL and the digest of that for linux-{architecture}");
            report.error(&format!("{path}.url"), format!("this is the release for {other}"), hint);
        }
        specific.own.insert(architecture, release);
    }
    general.or_else(|| specific.own.values().next().cloned())
}

/// Returns the settings of an external etcd, whether quorate manages it or not.
pub(in crate::spec) fn settings(file: &file::Spec) -> Option<&file::etcd::ExternalEtcd> {
    let Some(file::etcd::Etcd::Set(file::etcd::EtcdSettings::External(external))) = &file.etcd
    else {
        return None;
    };
    Some(external)
}

/// Returns the folder of a stacked etcd, unless it is the default.
pub(in crate::spec) fn data_dir(file: &file::Spec, report: &mut Report) -> Option<String> {
    const FIELD: &str = "spec.etcd.local.dataDir";
    /// A reset deletes what is below these, or the system has its own files in them.
    const TAKEN: [&str; 6] = ["/dev", "/etc", "/proc", "/run", "/sys", "/var/lib/kubelet"];
    let Some(file::etcd::Etcd::Set(file::etcd::EtcdSettings::Local(local))) = &file.etcd else {
        return None;
    };
    let folder = absolute(FIELD, local.data_dir.as_ref()?, report).trim_end_matches('/');
    // The sandbox of the agent has its own /tmp, and cannot write /usr.
    let mut taken = TAKEN.iter().chain(&["/tmp", "/var/tmp", "/usr", "/boot", "/home", "/root"]);
    let is_taken = taken.any(|other| std::path::Path::new(folder).starts_with(other));
    if is_taken || ["", "/var", "/var/lib"].contains(&folder) {
        let hint = "write a directory of its own, such as /data/etcd";
        report.error(FIELD, format!("etcd cannot keep its data in {folder}/"), hint);
    }
    Some(folder.to_owned()).filter(|folder| folder != EtcdFolder::DEFAULT)
}

/// Returns an etcd that quorate does not manage.
pub(in crate::spec) fn unmanaged(file: &file::Spec, report: &mut Report) -> Option<UnmanagedEtcd> {
    let (external, path) = (settings(file)?, |field: &str| format!("{PATH}.external.{field}"));
    let files = [
        ("caFile", &external.ca_file, "/etc/kubernetes/pki/etcd/ca.crt".to_owned()),
        ("certFile", &external.cert_file, format!("{ETCD_CLIENT}.crt")),
        ("keyFile", &external.key_file, format!("{ETCD_CLIENT}.key")),
    ];
    let Some(endpoints) = &external.endpoints else {
        for (field, ..) in files.iter().filter(|(_, given, _)| given.is_some()) {
            let hint = "remove it, or write the endpoints of an existing etcd";
            report.error(&path(field), "quorate creates the certificates of its own etcd", hint);
        }
        return None;
    };
    let file::etcd::EtcdArchives { amd64, arm64 } = &*external.archives;
    if external.version.is_some() || [&external.archive, amd64, arm64].iter().any(|it| it.is_some())
    {
        let message = "quorate installs no etcd that has endpoints";
        report.error(&path("endpoints"), message, "remove version and archive, or endpoints");
    }
    let hint = "write the client URL of each member, such as https://10.0.0.31:2379";
    if endpoints.is_empty() {
        report.error(&path("endpoints"), "etcd has no endpoints", hint);
    }
    for (at, url) in endpoints.iter().enumerate() {
        let server = url.strip_prefix("https://").and_then(Endpoint::parse);
        if server.is_none_or(|it| it.host.is_empty() || it.host.contains(['/', '@', ','])) {
            report.error(&path(&format!("endpoints[{at}]")), "this is not https://HOST:PORT", hint);
        }
    }
    if let [only] = &endpoints[..]
        && ["https://127.0.0.1:2379", "https://[::1]:2379"].contains(&only.as_str())
    {
        report.error(&path("endpoints"), "this is the address of a stacked etcd", hint);
    }
    if file.kubeadm.extra_args.etcd.iter().next().is_some() {
        let message = "quorate does not manage this etcd";
        report.error("spec.kubeadm.extraArgs.etcd", message, "remove its flags");
    }
    if matches!(file.backup, Some(file::Backup::Set(_))) {
        let hint = "remove it, and back up etcd and /etc/kubernetes/pki by other means";
        report.error("spec.backup", "quorate cannot back up an etcd that it does not manage", hint);
    }
    let [ca_file, cert_file, key_file] = files.map(|(field, given, default)| {
        let given = report.or(&path(field), given.clone(), default);
        absolute(&path(field), &given, report).to_owned()
    });
    Some(UnmanagedEtcd { endpoints: endpoints.clone(), ca_file, cert_file, key_file })
}

/// Returns the architecture in the name of a release, such as `etcd-v3.6.14-linux-arm64.tar.gz`.
fn named_architecture(url: &str) -> Option<Architecture> {
    Architecture::parse(url.strip_suffix(".tar.gz")?.rsplit_once("-linux-")?.1)
}

fn release(
    path: &str,
    archive: Option<&file::etcd::EtcdArchive>,
    version: Option<Version>,
    report: &mut Report,
) -> Option<EtcdRelease> {
    let archive = archive?;
    if let Some(url) = &archive.url {
        packages::url(&format!("{path}.url"), url, &["http", "https", "file"], report);
        let named = url.rsplit_once("/etcd-").and_then(|(_, name)| name.split_once("-linux-"));
        let named = named.and_then(|(version, _)| version.parse::<Version>().ok());
        if let Some((named, version)) = named.zip(version).filter(|(named, it)| named != it) {
            let hint = format!("write the URL and the digest of {version}, or change version");
            report.warn(&format!("{path}.url"), format!("this is the release {named}"), hint);
        }
    }
    let hint = "write what sha256sum prints for the archive";
    let digest = archive.sha256.clone().map(Sha256::try_from)?;
    let sha256 = report.parsed(&format!("{path}.sha256"), digest, hint);
    Some(EtcdRelease { version: version?, url: archive.url.clone()?, sha256: sha256? })
}

fn version(external: &file::etcd::ExternalEtcd, report: &mut Report) -> Option<Version> {
    let hint = "choose a release from v3.5.24 on, such as v3.6.14";
    let version: Version = report.parsed(VERSION, external.version.as_deref()?.parse(), hint)?;
    let least = if version.minor == 6 { LEAST_3_6 } else { LEAST };
    if version.major != 3 || !MINORS.contains(&version.minor) {
        report.error(VERSION, format!("etcd {version} is not supported"), hint);
        return None;
    }
    if version < least {
        let message = format!("etcd {version} has known defects, which {least} corrects");
        report.error(VERSION, message, hint);
    } else if let Some(newer) =
        RECOMMENDED.iter().find(|it| it.minor == version.minor && version < **it)
    {
        let message = format!(
            "etcd {version} can be exhausted by clients that do not complete TLS handshakes"
        );
        report.warn(VERSION, message, format!("choose {newer} or newer"));
    }
    Some(version)
}

/// Returns the number of nodes, with ranges expanded.
fn count<'a>(entries: impl Iterator<Item = &'a file::Node>) -> usize {
    let names = entries.filter_map(|entry| entry.name.as_ref());
    names.map(|name| ranges::count(name)).sum()
}

/// Checks the number of nodes that run etcd, which `noun` describes.
fn members_of(count: usize, noun: &str, report: &mut Report) {
    let quorum = count / 2 + 1;
    if count > MOST_MEMBERS {
        let message = format!("{count} {noun} exceed the limit of {MOST_MEMBERS}");
        let hint = format!("use 3 or 5 {noun}: each write needs {quorum} of {count} etcd members");
        report.error("spec.nodes", message, hint);
    } else if count > 0 && count.is_multiple_of(2) {
        let tolerated = count - quorum;
        let message =
            format!("{count} {noun} tolerate the loss of {tolerated}, the same as {}", count - 1);
        let hint = format!("use {} or {} {noun}", count - 1, count + 1);
        report.warn("spec.nodes", message, hint);
    }
}

//! Goal: etcd and its tools are installed from the archive of their release.
//!
//! Each release has its own program, so that a running member keeps the one it was started with.

use quorate_proto::goal::EtcdRelease;
use quorate_proto::{ActivityKind, Drift, Finding, Version};

use super::etcd_member::external::REPLACEMENT;
use crate::goal::Work;
use crate::goal::archive::{self, PROGRAMS};
use crate::host::{Command, Host, HostError, Profile, Result, Unit};
use crate::kubeadm::external_etcd::used_version;

/// Returns the path of the program of a release.
pub(super) fn program(version: Version) -> String {
    format!("{PROGRAMS}/etcd-{version}")
}

pub(super) async fn check(host: &dyn Host, goal: &EtcdRelease) -> Result<Finding> {
    let wanted = goal.version.to_string();
    let found = installed(host, goal.version).await?;
    if found.as_ref() == Some(&wanted) {
        return Ok(Finding::Satisfied);
    }
    let found = found.unwrap_or_else(|| "missing".to_owned());
    Ok(Finding::Drifted(vec![Drift::new(program(goal.version), found, wanted)]))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &EtcdRelease) -> Result<()> {
    let EtcdRelease { version: wanted, url, sha256 } = goal;
    if check(host, goal).await?.is_satisfied() {
        return Ok(());
    }
    remove(host, work, unused(host, *wanted).await?).await?;
    let path = archive::fetch(host, work, url, sha256).await?;
    work.progress.doing(ActivityKind::Own, format!("unpacking etcd {wanted}"));
    archive::unpack_programs(host, work, &path, &["etcd", "etcdctl", "etcdutl"], *wanted).await?;
    match installed(host, *wanted).await? {
        Some(found) if found == wanted.to_string() => Ok(()),
        found => {
            remove(host, work, vec![program(*wanted)]).await?;
            Err(HostError::Refused(format!(
                "{url} contains {}, and cluster.yaml has etcd {wanted}: correct spec.etcd.external",
                found.map_or_else(
                    || "no etcd for this machine".to_owned(),
                    |found| format!("etcd {found}")
                )
            )))
        }
    }
}

/// Returns the programs of former releases, each of which has tens of megabytes.
async fn unused(host: &dyn Host, wanted: Version) -> Result<Vec<String>> {
    // An interrupted change may restore the former release.
    if REPLACEMENT.is_pending(host).await? {
        return Ok(Vec::new());
    }
    let used = used_version(host).await?;
    let files = host.list(PROGRAMS).await?;
    let versions = files.iter().filter_map(|file| file.strip_prefix("etcd-")?.parse().ok());
    let unused = versions.filter(|version| *version != wanted && Some(*version) != used);
    Ok(unused.map(program).collect())
}

/// Removes programs. The executor itself cannot write to /usr.
async fn remove(host: &dyn Host, work: &Work<'_>, programs: Vec<String>) -> Result<()> {
    if programs.is_empty() {
        return Ok(());
    }
    let args: Vec<&str> =
        ["--force", "--"].into_iter().chain(programs.iter().map(String::as_str)).collect();
    let command = Command::new("rm", &args);
    host.run_unit(&Unit::new(Profile::Client, command), work.progress).await.map(drop)
}

/// Returns what the program of a release says of its version; `None` if there is none that runs.
async fn installed(host: &dyn Host, version: Version) -> Result<Option<String>> {
    let command = Command::new(&program(version), &["--version"]);
    let output = match host.run_remembered(&command).await {
        Err(HostError::Io { .. }) => return Ok(None),
        output => output?,
    };
    let mut lines = output.stdout.lines();
    Ok(lines.find_map(|line| Some(format!("v{}", line.strip_prefix("etcd Version: ")?.trim()))))
}

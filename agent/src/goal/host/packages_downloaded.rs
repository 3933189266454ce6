//! Goal: packages are downloaded, so that their installation waits for no server while the node is
//! drained.
//!
//! The files are in the package manager's cache. If that is emptied, the installation downloads
//! them again.

use quorate_proto::goal::{Package, Packages};
use quorate_proto::{ActivityKind, Drift, Finding};

use super::package_manager::{Fetch, package_manager};
use super::package_remedy::explained;
use super::packages;
use crate::goal::{Work, download};
use crate::host::{Host, Result};

/// Has the packages of the last download since the boot. The cache would not show them for a
/// repository in a local directory, from which nothing is copied.
const DOWNLOADED: &str = "/run/quorate/packages-downloaded";

pub(super) async fn check(host: &dyn Host, goal: &Packages) -> Result<Finding> {
    let states = package_manager(host).await?.states(host, &goal.packages).await?;
    let downloaded = host.text(DOWNLOADED).await?.unwrap_or_default();
    let missing = packages::missing(&goal.packages, &states).into_iter().map(line);
    let missing = missing.filter(|it| !downloaded.lines().any(|line| line == it));
    let drift = |line| Drift::new(format!("package {line}"), "not downloaded", "downloaded");
    Ok(Finding::from_drifts(missing.map(drift)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Packages) -> Result<()> {
    if check(host, goal).await?.is_satisfied() {
        return Ok(());
    }
    let manager = package_manager(host).await?;
    let states = manager.states(host, &goal.packages).await?;
    let missing = packages::missing(&goal.packages, &states);
    let attempt = || packages::fetch(manager, host, &missing, &states, Fetch::Download, work);
    download::patiently(host, work, ActivityKind::Packages, attempt).await.map_err(explained)?;
    let lines = Vec::from_iter(missing.into_iter().map(line));
    host.write(DOWNLOADED, lines.join("\n").as_bytes(), 0o600).await
}

fn line(Package { name, version, .. }: &Package) -> String {
    format!("{name} {}", version.as_deref().unwrap_or("in any version"))
}

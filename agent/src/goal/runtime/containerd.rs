//! Goal: containerd runs with the configuration that the kubelet needs.
//!
//! `config` has its files. They change together, and the former ones return if containerd does not
//! start with them.

pub(super) mod config;

use quorate_proto::goal::Containerd;
use quorate_proto::{ActivityKind, Drift, Finding};

use self::config::{CONFIG, Change, changes};
use crate::goal::repair::working;
use crate::goal::{Work, difference, own_file, pending_restart};
use crate::host::systemd::{ServiceState, reload_units, systemctl};
use crate::host::{Command, Host, HostError, Result};

pub(super) const UNIT: &str = "containerd";

pub(super) async fn check(host: &dyn Host, goal: &Containerd) -> Result<Finding> {
    let service = ServiceState::of(host, UNIT).await?;
    if let Some(refused) = Finding::refused(service.masked()) {
        return Ok(refused);
    }
    let installed = Release::installed(host).await?;
    // The file of the administrator is judged before the package is installed, too.
    let changes = match changes(host, goal, installed.unwrap_or(Release::OLDEST)).await {
        Err(HostError::Refused(why)) => return Ok(Finding::Refused { why }),
        changes => changes?,
    };
    let drift = |change: &Change| {
        let found = if change.former.is_some() { "content differs" } else { "missing" };
        let wanted = if change.path == CONFIG { summary(goal) } else { change.summary.into() };
        let mut drift = Drift::new(change.path, found, wanted);
        if change.is_foreign() {
            drift.wanted += ", other settings kept";
            drift = own_file::with_copy(drift, change.path);
        }
        if installed.is_some() { drift.in_use() } else { drift }
    };
    for Change { path, former, wanted, .. } in &changes {
        if let Some(former) = former {
            let wanted = wanted.as_deref().unwrap_or_default();
            difference::note(path, &String::from_utf8_lossy(former), wanted);
        }
    }
    let mut drifts: Vec<Drift> = changes.iter().map(drift).collect();
    if !service.active() {
        drifts.push(Drift::stopped_service("containerd", "not active"));
    } else if drifts.is_empty() && is_outdated(host, &service).await? {
        drifts.push(
            Drift::of_service("containerd", "runs with an older configuration", "restarted")
                .in_use(),
        );
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Containerd) -> Result<()> {
    work.progress.doing(ActivityKind::Own, "configuring containerd");
    let Some(release) = Release::installed(host).await? else {
        return Err(HostError::Refused(
            "containerd is not installed: run `quorate apply`, which installs it".to_owned(),
        ));
    };
    let service = ServiceState::of(host, UNIT).await?;
    let changes = changes(host, goal, release).await?;
    if !changes.is_empty() {
        pending_restart::record(host, &service).await?;
        working::forget(host, UNIT).await?;
    }
    for change in &changes {
        if change.is_foreign() {
            own_file::copy(host, change.path).await?;
        }
        write(host, change.path, change.wanted.as_ref().map(String::as_bytes)).await?;
    }
    if service.active() && !is_outdated(host, &service).await? {
        return Ok(());
    }
    work.progress.doing(ActivityKind::Own, "restarting containerd");
    match restart(host).await {
        // Pods must not lose their container runtime because of a setting.
        Err(error @ (HostError::Failed { .. } | HostError::Refused(_))) if !changes.is_empty() => {
            for change in changes.iter().rev() {
                write(host, change.path, change.former.as_deref()).await?;
            }
            reload_units(host).await?;
            systemctl(host, "restart", UNIT).await?;
            Err(error)
        }
        restarted => restarted,
    }
}

async fn is_outdated(host: &dyn Host, service: &ServiceState) -> Result<bool> {
    Ok(pending_restart::is_due(host, service).await?
        || pending_restart::has_missed(host, service, CONFIG).await?)
}

/// The configuration may have passwords of registries; systemd warns of private drop-ins.
async fn write(host: &dyn Host, path: &str, content: Option<&[u8]>) -> Result<()> {
    let mode = if path.starts_with("/etc/containerd/") { 0o600 } else { 0o644 };
    match content {
        Some(content) => host.write(path, content, mode).await,
        None => host.remove(path).await,
    }
}

async fn restart(host: &dyn Host) -> Result<()> {
    reload_units(host).await?;
    systemctl(host, "restart", UNIT).await?;
    check_cri(host).await?;
    pending_restart::confirm(host, UNIT, CONFIG).await
}

/// containerd also runs if its CRI has rejected the configuration.
pub(super) async fn check_cri(host: &dyn Host) -> Result<()> {
    let plugin =
        host.run(&Command::new("ctr", &["plugins", "ls", "--detailed", "id==cri"])).await?;
    let error = plugin.stdout.lines().find_map(|line| line.trim().strip_prefix("Message:"));
    error.map_or(Ok(()), |error| {
        Err(HostError::Refused(format!(
            "containerd rejects {CONFIG} ({}): correct it",
            error.trim()
        )))
    })
}

fn summary(goal: &Containerd) -> String {
    let driver = if goal.systemd_cgroup { "systemd" } else { "cgroupfs" };
    format!("sandbox image {}, cgroups by {driver}", goal.sandbox_image)
}

/// The version of containerd, as far as its configuration depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Release {
    major: u32,
    minor: u32,
}

impl Release {
    /// The first release with the CRI that kubelets need.
    const OLDEST: Self = Self { major: 1, minor: 6 };

    /// Returns the version of the installed containerd; `None` if it is not installed.
    async fn installed(host: &dyn Host) -> Result<Option<Self>> {
        let command = Command::new(UNIT, &["--version"]);
        let printed = match host.run_remembered(&command).await {
            Err(error) if error.program_missing() => return Ok(None),
            other => other?.success(&command)?,
        };
        let release = Self::parse(&printed).ok_or_else(|| {
            HostError::Refused(format!(
                "`containerd --version` printed {:?}, which has no version in a known format",
                printed.trim()
            ))
        })?;
        Ok(Some(release))
    }

    /// Parses `containerd PACKAGE VERSION COMMIT`. Some distributions append further words.
    fn parse(printed: &str) -> Option<Self> {
        let version = printed.split_whitespace().nth(2)?;
        let mut numbers = version.trim_start_matches('v').split('.');
        let mut number = || numbers.next()?.parse().ok();
        Some(Self { major: number()?, minor: number()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_of_each_packager_is_parsed() {
        let read = |printed| Release::parse(printed).map(|found| (found.major, found.minor));
        let debian = "containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1+b1\n";
        assert_eq!(read(debian), Some((1, 6)));
        assert_eq!(read("containerd containerd.io 1.7.24 88bf19b\n"), Some((1, 7)));
        let upstream = "containerd github.com/containerd/containerd/v2 v2.1.0-rc.1 061792f\n";
        assert_eq!(read(upstream), Some((2, 1)));
        assert_eq!(read("containerd: command not understood"), None);
    }
}

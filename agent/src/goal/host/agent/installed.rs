//! Goal: the agent runs from a package that the node has received.
//!
//! The installation restarts the executor, which ends the operation. The coordinator sends it
//! again, and the new executor, or the former one after a return, reports the result.

use quorate_proto::goal::AgentRelease;
use quorate_proto::{ActivityKind, Finding};

use super::{ATTEMPT, Attempt, RECEIVED, SCRIPT, SERVICE, Stage, WHY, reverted, settled};
use crate::goal::{Work, own_file};
use crate::host::systemd::{reload_units, systemctl};
use crate::host::{Command, Host, HostError, Result, Unit, stored};

const NEW: &str = "/var/lib/quorate-executor/upgrade/new";
const PROGRAM: &str = "/var/lib/quorate-executor/upgrade/upgrade.sh";
const UNIT: &str = "/etc/systemd/system/quorate-agent-upgrade.service";

pub(in crate::goal::host) async fn check(
    host: &dyn Host,
    release: &AgentRelease,
) -> Result<Finding> {
    super::check(host, release, &[Stage::Trial, Stage::Confirmed]).await
}

pub(in crate::goal::host) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    release: &AgentRelease,
) -> Result<()> {
    work.progress
        .doing(ActivityKind::Packages, format!("installing quorate-agent {}", release.version));
    if Stage::of(host, release).await?.is_none() {
        let former: Option<Attempt> = stored::read(host, ATTEMPT).await?;
        let is_same = former.is_some_and(|former| former.sha256 == release.sha256);
        if settled(host, is_same).await? == Some(Stage::Trial) {
            // An interrupted command has installed it.
            host.remove(RECEIVED).await?;
            return stored::write(host, ATTEMPT, &Attempt::of(release)).await;
        }
        begin(host, release).await?;
    }
    match settled(host, true).await? {
        Some(Stage::Trial | Stage::Confirmed) => Ok(()),
        _ => Err(reverted(host).await),
    }
}

/// Prepares the service. The stage is written last, because the service does nothing without one.
async fn begin(host: &dyn Host, release: &AgentRelease) -> Result<()> {
    if host.sha256(RECEIVED).await?.is_some() {
        host.output_of(&Command::new("mv", &["--", RECEIVED, NEW])).await?;
    }
    // After the move, so that no part is added to the file that was verified.
    if host.sha256(NEW).await?.as_ref() != Some(&release.sha256) {
        return Err(HostError::Refused(format!(
            "the node has not received the package with the digest {}",
            release.sha256
        )));
    }
    for path in [&Stage::Confirmed.path(), &Stage::Returned.path(), WHY] {
        host.remove(path).await?;
    }
    stored::write(host, ATTEMPT, &Attempt::of(release)).await?;
    host.write(PROGRAM, SCRIPT.as_bytes(), 0o600).await?;
    own_file::put(host, UNIT, &unit(release)).await?;
    reload_units(host).await?;
    systemctl(host, "enable", SERVICE).await?;
    host.write(&Stage::Requested.path(), b"", 0o600).await
}

/// Returns a unit that also starts at boot, which a transient one does not. The script removes it.
fn unit(AgentRelease { form, trial_s, .. }: &AgentRelease) -> String {
    format!(
        "{}[Unit]
Description=upgrade of the quorate agent
StartLimitIntervalSec=0

[Service]
Type=exec
ExecStart={} sh {PROGRAM} run {} {trial_s}
Environment=HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive
SyslogIdentifier={SERVICE}
Restart=on-failure
RestartSec=5s
KillMode=mixed
TimeoutStopSec=120

[Install]
WantedBy=multi-user.target
",
        own_file::WRITTEN,
        Unit::LAUNCHER,
        form.as_str(),
    )
}

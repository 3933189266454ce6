//! The upgrade of the agent itself.
//!
//! The executor receives a package, and hands it to a service that runs `upgrade.sh`. That service
//! outlives both agents: it installs the package, and returns to the former one unless the new
//! agent is confirmed in time. The former agent starts an attempt and the new one ends it, so its
//! files are a stored format.

pub(super) mod confirmed;
pub(super) mod installed;
pub(crate) mod package;
pub(super) mod parts;
#[cfg(test)]
pub(in crate::goal) mod tests;

use std::time::Duration;

use quorate_proto::goal::AgentRelease;
use quorate_proto::{Drift, Finding, Sha256};
use serde::{Deserialize, Serialize};

use crate::host::systemd::{ServiceState, systemctl};
use crate::host::{Host, HostError, Result, stored};

const SCRIPT: &str = include_str!("upgrade.sh");
const SERVICE: &str = "quorate-agent-upgrade";
/// The package that the coordinator has sent.
const RECEIVED: &str = "/var/lib/quorate-executor/upgrade/received";
const ATTEMPT: &str = "/var/lib/quorate-executor/upgrade/attempt.json";
/// Has one file, with the name of the stage.
const STAGE: &str = "/var/lib/quorate-executor/upgrade/stage";
/// Why the node has returned to the former agent.
const WHY: &str = "/var/lib/quorate-executor/upgrade/why";
/// The script waits ten minutes for the lock of the package database.
const TIMEOUT: Duration = Duration::from_mins(14);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The last upgrade that the node has begun.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Attempt {
    id: String,
    sha256: Sha256,
}

/// How far an attempt has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Requested,
    Installing,
    /// The new agent runs, and waits for its confirmation.
    Trial,
    Confirmed,
    Returning,
    Returned,
}

impl Stage {
    /// In their order.
    const ALL: [Self; 6] = [
        Self::Requested,
        Self::Installing,
        Self::Trial,
        Self::Confirmed,
        Self::Returning,
        Self::Returned,
    ];

    fn as_str(self) -> &'static str {
        match self {
            Self::Requested => "requested",
            Self::Installing => "installing",
            Self::Trial => "trial",
            Self::Confirmed => "confirmed",
            Self::Returning => "returning",
            Self::Returned => "returned",
        }
    }

    fn path(self) -> String {
        format!("{STAGE}/{}", self.as_str())
    }

    fn is_last(self) -> bool {
        matches!(self, Self::Confirmed | Self::Returned)
    }

    /// Returns the stage of the last attempt; `None` if none has begun.
    async fn read(host: &dyn Host) -> Result<Option<Self>> {
        // A listing during a rename may have both names.
        let names = host.list(STAGE).await?;
        Ok(Self::ALL.into_iter().rfind(|stage| names.iter().any(|name| name == stage.as_str())))
    }

    /// Returns the stage of the attempt with this release; `None` if the last one is another.
    async fn of(host: &dyn Host, release: &AgentRelease) -> Result<Option<Self>> {
        let is_own = stored::read(host, ATTEMPT).await? == Some(Attempt::of(release));
        Ok(Self::read(host).await?.filter(|_| is_own))
    }
}

impl Attempt {
    fn of(release: &AgentRelease) -> Self {
        Self { id: release.id.clone(), sha256: release.sha256.clone() }
    }
}

/// Checks that the attempt with a release is at one of these stages.
async fn check(host: &dyn Host, release: &AgentRelease, wanted: &[Stage]) -> Result<Finding> {
    let stage = Stage::of(host, release).await?;
    if stage.is_some_and(|stage| wanted.contains(&stage)) {
        return Ok(Finding::Satisfied);
    }
    let found = match stage {
        None => "not installed",
        Some(Stage::Requested | Stage::Installing) => "being installed",
        Some(Stage::Trial | Stage::Confirmed) => "not confirmed",
        Some(Stage::Returning | Stage::Returned) => "reverted",
    };
    let what = format!("quorate-agent {}", release.version);
    Ok(Finding::Drifted(vec![Drift::new(what, found, "installed")]))
}

/// Waits until the service has ended or, with `at_trial`, until it waits for a confirmation.
async fn settled(host: &dyn Host, at_trial: bool) -> Result<Option<Stage>> {
    let started_ms = host.uptime_ms();
    loop {
        let runs = ServiceState::of(host, SERVICE).await?.active_or_starting();
        let stage = Stage::read(host).await?;
        if !runs {
            if stage.is_none_or(Stage::is_last) {
                return Ok(stage);
            }
            // It has not started yet, or a person has stopped it.
            systemctl(host, "start", SERVICE).await?;
        } else if at_trial && stage == Some(Stage::Trial) {
            return Ok(stage);
        }
        if u128::from(host.uptime_ms().saturating_sub(started_ms)) >= TIMEOUT.as_millis() {
            return Err(HostError::WaitTimeout(format!(
                "the upgrade of the agent has not ended within {} s: see `journalctl -u {SERVICE}`",
                TIMEOUT.as_secs()
            )));
        }
        host.pause(POLL_INTERVAL).await;
    }
}

/// Returns the error of an attempt that has not led to the new agent.
async fn reverted(host: &dyn Host) -> HostError {
    let why = host.text(WHY).await.ok().flatten().filter(|why| !why.trim().is_empty());
    let why = why.as_deref().map_or("the reason was not recorded", str::trim);
    HostError::Refused(format!(
        "the node has its former agent: {why}; `quorate logs NODE agent` shows the details"
    ))
}

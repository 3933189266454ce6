//! The node's record of the updates of its operating system.

use std::collections::BTreeMap;

use quorate_proto::inquiry::{PendingUpdate, UpdateBacklog};
use serde::{Deserialize, Serialize};

use crate::host::{Host, Result, stored};

/// Written by every listing, also beside an operation.
const PENDING: &str = "/var/lib/quorate-executor/updates.json";
const INSTALLED: &str = "/var/lib/quorate-executor/updated.json";

/// When each pending update was first seen, in seconds since 1970.
#[derive(Default, Serialize, Deserialize)]
struct Pending {
    checked_s: i64,
    all: BTreeMap<String, i64>,
    security: BTreeMap<String, i64>,
    /// The packages that the next update removes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    old_kernels: Vec<String>,
}

/// The last rollout whose packages are installed.
#[derive(Serialize, Deserialize)]
pub(crate) struct Installed {
    pub id: String,
    /// The boot that has to end for them to be in use.
    pub outdated_boot: Option<String>,
    /// The kernel that was running, and the one before it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kernels: Vec<String>,
}

impl Installed {
    pub(crate) async fn read(host: &dyn Host) -> Result<Option<Self>> {
        stored::read(host, INSTALLED).await
    }

    pub(crate) async fn write(&self, host: &dyn Host) -> Result<()> {
        stored::write(host, INSTALLED, self).await
    }

    pub(crate) async fn needs_reboot(&self, host: &dyn Host) -> Result<bool> {
        let Some(outdated) = &self.outdated_boot else { return Ok(false) };
        Ok(host.machine().await?.boot_id == *outdated)
    }
}

/// A record that cannot be read is replaced by the next listing.
async fn pending(host: &dyn Host) -> Option<Pending> {
    stored::read(host, PENDING).await.ok().flatten()
}

pub(crate) async fn old_kernels(host: &dyn Host) -> Vec<String> {
    pending(host).await.unwrap_or_default().old_kernels
}

pub(crate) async fn record(
    host: &dyn Host,
    updates: &[PendingUpdate],
    old_kernels: Vec<String>,
) -> Result<()> {
    let (previous, checked_s) = (pending(host).await.unwrap_or_default(), host.clock_s().await);
    let since = |known: &BTreeMap<String, i64>, update: &PendingUpdate| {
        (update.name.clone(), known.get(&update.name).copied().unwrap_or(checked_s))
    };
    let all = updates.iter().map(|it| since(&previous.all, it)).collect();
    let security = updates.iter().filter(|it| it.security);
    let security = security.map(|it| since(&previous.security, it)).collect();
    stored::write(host, PENDING, &Pending { checked_s, all, security, old_kernels }).await
}

/// Returns `None` if the node has not listed its updates yet.
pub(crate) async fn backlog(host: &dyn Host) -> Option<UpdateBacklog> {
    let Pending { checked_s, all, security, .. } = pending(host).await?;
    let mut backlog = UpdateBacklog::default();
    (backlog.checked_s, backlog.all, backlog.security) = (checked_s, all.len(), security.len());
    backlog.since_s = all.into_values().min();
    backlog.security_since_s = security.into_values().min();
    if let Ok(Some(installed)) = Installed::read(host).await
        && !installed.needs_reboot(host).await.unwrap_or(true)
    {
        backlog.rollout = Some(installed.id);
    }
    Some(backlog)
}

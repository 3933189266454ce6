//! Goal: the node makes no backups any more, and has no password for them. Its repository stays.

use quorate_proto::{Drift, Finding};

use super::backed_up::{SCHEDULE, TIMER};
use crate::backup::{PASSWORD, RECORD, SETTINGS, SPEC};
use crate::goal::Work;
use crate::host::{Command, Host, Result};

/// The record is the reason for this goal, so it is removed last.
const FILES: [&str; 5] = [SETTINGS, SPEC, PASSWORD, SCHEDULE, RECORD];

pub(super) async fn check(host: &dyn Host) -> Result<Finding> {
    let mut drifts = Vec::new();
    for file in FILES {
        drifts.extend(host.read(file).await?.map(|_| Drift::new(file, "present", "removed")));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, _: &Work<'_>) -> Result<()> {
    if check(host).await?.is_satisfied() {
        return Ok(());
    }
    for verb in ["stop", "disable"] {
        host.output_of(&Command::new("systemctl", &[verb, "--", TIMER])).await?;
    }
    for file in FILES {
        host.remove(file).await?;
    }
    Ok(())
}

//! Goal: a program of the administrator has succeeded. It runs again after an interruption.

use std::time::Duration;

use quorate_proto::goal::{Hook, HookPoint};
use quorate_proto::{ActivityKind, Drift, Finding};

use crate::goal::Work;
use crate::host::{Command, Host, Profile, Result, Unit};

/// The time of each hook's last success. A reset removes it.
const RECORDS: &str = "/var/lib/quorate-executor/hooks";
const DEADLINE: Duration = Duration::from_secs(600);

pub(super) async fn check(host: &dyn Host, hook: &Hook) -> Result<Finding> {
    let record = host.text(&record(hook)).await?;
    let last_ms = record.and_then(|text| text.parse::<u64>().ok());
    let is_due = last_ms.is_none_or(|last_ms| last_ms < hook.since_ms);
    let drift = || Drift::new(format!("hook {}", hook.point.as_str()), "not run", "succeeded");
    Ok(Finding::from_drifts(is_due.then(drift)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, hook: &Hook) -> Result<()> {
    if check(host, hook).await?.is_satisfied() {
        return Ok(());
    }
    let program = format!("{}/{}", HookPoint::FOLDER, hook.point.as_str());
    work.progress.doing(ActivityKind::Own, format!("running {program}"));
    let unit = Unit::new(Profile::Hook, Command::new(&program, &[]).within(DEADLINE));
    host.run_unit(&unit, work.progress).await?;
    // The hook may have set the clock back.
    let now_ms = host.clock_ms().await.max(hook.since_ms);
    host.write(&record(hook), now_ms.to_string().as_bytes(), 0o600).await
}

fn record(hook: &Hook) -> String {
    format!("{RECORDS}/{}", hook.point.as_str())
}

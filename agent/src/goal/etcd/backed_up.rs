//! Goal: quorate-backup.timer backs up this node, and the last backup succeeded. The backup itself
//! is in `backup`.

use std::time::Duration;

use quorate_proto::goal::{BackupPlan, BackupRequest, Package, Packages};
use quorate_proto::{ActivityKind, BackupRecord, Drift, Finding, PasswordTag, Secret};
use serde::Serialize;

use crate::backup::{self, PASSWORD, SERVICE, SETTINGS, membership, settings};
use crate::goal::host::packages;
use crate::goal::{Work, own_file};
use crate::host::systemd::{
    ServiceState, is_timer_active, is_timer_disabled, reload_units, systemctl_within,
};
use crate::host::{Command, Host, HostError, Profile, Result, Unit};

pub(super) const TIMER: &str = "quorate-backup.timer";
pub(super) const SCHEDULE: &str = "/etc/systemd/system/quorate-backup.timer.d/schedule.conf";
/// Has the tag of the password that a coordinator has sent since the boot.
const SENT: &str = "/run/quorate/backup-password-sent";
/// For 8 GiB, the largest database that etcd recommends, over a slow network.
const DEADLINE: Duration = Duration::from_hours(4);

pub(super) async fn check(host: &dyn Host, plan: &BackupPlan) -> Result<Finding> {
    if let Some(why) = invalid_schedule(host, &plan.backups.schedule).await? {
        return Ok(Finding::Refused { why });
    }
    let mut drifts = match packages::check(host, &restic()).await? {
        Finding::Drifted(drifts) => drifts,
        Finding::Satisfied => Vec::new(),
        other @ (Finding::Refused { .. } | Finding::Unknown { .. }) => return Ok(other),
    };
    drifts.extend(own_file::drift(host, SETTINGS, &settings(plan), "the plan").await?);
    drifts.extend(own_file::drift(host, SCHEDULE, &schedule(plan), &plan.backups.schedule).await?);
    if host.read_secret(PASSWORD).await?.is_none() {
        drifts.push(Drift::new(PASSWORD, "missing", "the password of the site"));
    }
    if !is_timer_active(host, TIMER).await? {
        drifts.push(Drift::new(TIMER, "inactive", "active"));
    } else if is_timer_disabled(host, TIMER).await? {
        drifts.push(Drift::new(TIMER, "disabled", "enabled"));
    }
    // A backup that is still running does not count: it may fail, or follow a previous plan.
    let has_crashed = ServiceState::of(host, SERVICE).await?.failed();
    let record = backup::record(host).await?.unwrap_or_default();
    let found = shortcoming(&record, plan, has_crashed, host.clock_s().await);
    drifts.extend(found.map(|found| Drift::new("backup", found, "a verified one")));
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, plan: &BackupPlan) -> Result<()> {
    // A repository that hangs is a reason to name another one.
    if backup::plan(host).await.is_ok_and(|it| it.backups.repository != plan.backups.repository) {
        systemctl_within(host, "stop", SERVICE, DEADLINE).await?;
    }
    set_up(host, work, plan).await?;
    // A start would join the timer's backup, which may have read the previous plan.
    await_running(host, work).await?;
    if check(host, plan).await?.is_satisfied() {
        return Ok(());
    }
    back_up(host, work, plan, "").await
}

/// Installs the timer, and what a backup needs.
pub(super) async fn set_up(host: &dyn Host, work: &Work<'_>, plan: &BackupPlan) -> Result<()> {
    install_restic(host, work).await?;
    if host.read(SETTINGS).await?.is_none() || membership::is_known_as_removed(host).await? {
        membership::renew(host).await?;
    }
    own_file::put(host, SETTINGS, &settings(plan)).await?;
    let timer = async |verb: &str| {
        host.output_of(&Command::new("systemctl", &[verb, "--", TIMER])).await.map(drop)
    };
    if own_file::drift(host, SCHEDULE, &schedule(plan), "").await?.is_some()
        || !is_timer_active(host, TIMER).await?
    {
        own_file::put(host, SCHEDULE, &schedule(plan)).await?;
        reload_units(host).await?;
        timer("enable").await?;
        timer("restart").await?;
    } else if is_timer_disabled(host, TIMER).await? {
        timer("enable").await?;
    }
    Ok(())
}

/// Waits for the end of a backup that is running, whatever its result.
pub(super) async fn await_running(host: &dyn Host, work: &Work<'_>) -> Result<()> {
    if ServiceState::of(host, SERVICE).await?.active_or_starting() {
        work.progress.stalled(ActivityKind::Own, "waiting for the backup that is running");
        systemctl_within(host, "start", SERVICE, DEADLINE).await.ok();
    }
    Ok(())
}

/// Runs the service. `remedy` follows the reason for a failure.
pub(super) async fn back_up(
    host: &dyn Host,
    work: &Work<'_>,
    plan: &BackupPlan,
    remedy: &str,
) -> Result<()> {
    work.progress.doing(ActivityKind::Own, format!("backing up to {}", plan.backups.repository));
    let started = systemctl_within(host, "start", SERVICE, DEADLINE).await;
    match backup::record(host).await?.and_then(|record| record.failed) {
        Some(why) => {
            Err(HostError::Refused(format!("{why}; see `journalctl -u {SERVICE}`{remedy}")))
        }
        None => started,
    }
}

/// Installs restic and the password of the repository.
pub(super) async fn install_restic(host: &dyn Host, work: &Work<'_>) -> Result<()> {
    write_password(host, work).await?;
    // Not with the other packages: without it, everything but backups works.
    packages::apply(host, work, &restic()).await
}

/// Writes the password of the repository, unless the node has one that may be in use.
async fn write_password(host: &dyn Host, work: &Work<'_>) -> Result<()> {
    let given = work.material.and_then(|material| material.backup_password.as_ref());
    if let Some(own) = host.read_secret(PASSWORD).await?
        && (given.is_none_or(|given| *given == own) || !is_unused(host, &own).await?)
    {
        return Ok(());
    }
    let given = given.ok_or_else(|| {
        HostError::Refused(
            "the password of backups is in the state directory of the site: run the same command on the \
             machine that has it; if that directory has a retired password, save the present one with \
             `quorate backup key --set`"
                .to_owned(),
        )
    })?;
    host.write(PASSWORD, given.expose().as_bytes(), 0o600).await?;
    host.write(SENT, tag(given).as_bytes(), 0o600).await
}

/// Returns whether a coordinator has sent this password, and no backup was made with it. So a
/// restore that began with the wrong password succeeds once the right one is saved.
async fn is_unused(host: &dyn Host, own: &Secret) -> Result<bool> {
    let record = backup::record(host).await?.unwrap_or_default();
    let is_sent = host.text(SENT).await? == Some(tag(own));
    Ok(is_sent && record.backups.is_empty() && record.unverified.is_empty())
}

fn tag(password: &Secret) -> String {
    serde_json::json!(PasswordTag::of(password)).to_string()
}

/// Runs a command of the agent about backups in a unit of its own, with its plan on standard input.
pub(super) async fn run_command(
    host: &dyn Host,
    work: &Work<'_>,
    name: &str,
    plan: &impl Serialize,
) -> Result<()> {
    // It has only plain data.
    let stdin = Some(Secret::new(serde_json::to_string(plan).unwrap_or_default()));
    let command = Command::new("quorate-agent", &[name]).within(DEADLINE);
    let unit = Unit::new(Profile::Client, Command { stdin, ..command });
    host.run_unit(&unit, work.progress).await
}

fn restic() -> Packages {
    Packages { packages: vec![Package::any("restic")] }
}

/// Returns whether the node has recorded another time than that before a request.
pub(super) fn answered(what: &str, recorded_s: Option<i64>, request: &BackupRequest) -> Finding {
    let found = if recorded_s.is_none() { "none" } else { "an older one" };
    let is_new = recorded_s.is_some() && recorded_s != request.former;
    Finding::from_drifts((!is_new).then(|| Drift::new(what, found, "a new one")))
}

/// Returns why the node has no usable backup; `None` if it has one.
fn shortcoming(
    record: &BackupRecord,
    plan: &BackupPlan,
    has_crashed: bool,
    now_s: i64,
) -> Option<String> {
    if let Some(problem) = record.problem(now_s) {
        return Some(format!("the last one {problem}"));
    }
    if record.backups.is_empty() || record.repository != plan.backups.repository {
        return Some("none".to_owned());
    }
    if record.at_s.is_none() {
        return Some("none since the restore or the rotation of keys".to_owned());
    }
    if record.schedule != plan.backups.schedule {
        return Some("none by this schedule".to_owned());
    }
    has_crashed.then(|| format!("{SERVICE} was killed"))
}

fn schedule(plan: &BackupPlan) -> String {
    // The empty value removes the schedule of the package.
    format!("{}[Timer]\nOnCalendar=\nOnCalendar={}\n", own_file::WRITTEN, plan.backups.schedule)
}

/// Returns why systemd does not understand a schedule, or that it never comes.
pub(super) async fn invalid_schedule(host: &dyn Host, schedule: &str) -> Result<Option<String>> {
    let calendar = Command::new("systemd-analyze", &["calendar", "--", schedule]);
    let output = host.run_remembered(&calendar).await?;
    if output.status == 0 && !output.stdout.contains("Next elapse: never") {
        return Ok(None);
    }
    let why = output.stderr.lines().next().unwrap_or("it never comes");
    Ok(Some(format!(
        "{schedule:?} is no schedule of systemd: {why}; correct spec.backup.schedule, as in `daily` or \
         `Sat 02:00`"
    )))
}

#[cfg(test)]
mod tests {
    use quorate_proto::goal::EtcdGoal;
    use quorate_proto::{Goal, JoinMaterial};
    use serde_json::json;

    use super::*;
    use crate::goal::tests::{apply, with_backup_units};
    use crate::host::fake::FakeHost;
    use crate::host::progress::Progress;
    use crate::kubeadm::sample;

    /// Sends a password, and returns the one that the node has afterwards.
    async fn sent(host: &FakeHost, password: &str) -> String {
        let progress = Progress::new(tokio::sync::mpsc::unbounded_channel().0);
        let backup_password = Some(Secret::new(password.to_owned()));
        let material = JoinMaterial { backup_password, ..sample::material() };
        let work = Work { progress: &progress, material: Some(&material) };
        write_password(host, &work).await.unwrap();
        host.state().text(PASSWORD)
    }

    #[tokio::test]
    async fn backup_of_the_timer_does_not_stand_for_a_new_plan() {
        let goal = |plan: &BackupPlan| Goal::Etcd(EtcdGoal::BackedUp(plan.clone()));
        let previous = sample::backup_plan("hourly", "/var/backups/quorate");
        let cases = [("daily", "/var/backups/quorate", false), ("hourly", "/srv/new", true)];
        for (schedule, repository, is_stopped) in cases {
            let host = with_backup_units();
            apply(&goal(&previous), &host).await.unwrap();
            host.state().systemd.services.get_mut(SERVICE).unwrap().active = true;
            apply(&goal(&sample::backup_plan(schedule, repository)), &host).await.unwrap();
            let record = backup::record(&host).await.unwrap().unwrap();
            assert_eq!((&*record.schedule, &*record.repository), (schedule, repository));
            assert_eq!(host.history().contains(&format!("stopping {SERVICE}")), is_stopped);
        }
    }

    #[tokio::test]
    async fn first_backup_counts_only_when_it_has_ended() {
        let (host, plan) = (with_backup_units(), sample::backup_plan("daily", "/srv/backups"));
        apply(&Goal::Etcd(EtcdGoal::BackedUp(plan.clone())), &host).await.unwrap();
        host.state().files.remove(backup::RECORD);
        host.state().systemd.services.get_mut(SERVICE).unwrap().active = true;
        let missing = Drift::new("backup", "none", "a verified one");
        assert_eq!(check(&host, &plan).await.unwrap(), Finding::from_drifts([missing]));
    }

    #[tokio::test]
    async fn only_an_unused_password_is_replaced() {
        let host = FakeHost::bare();
        assert_eq!([sent(&host, "wrong").await, sent(&host, "right").await], ["wrong", "right"]);
        let record = json!({"backups": [{"id": "1", "node": "cp-1", "at_s": 1}]});
        host.state().put(backup::RECORD, &record.to_string());
        assert_eq!(sent(&host, "other").await, "right");

        let host = FakeHost::bare();
        host.state().put(PASSWORD, "of a person");
        assert_eq!(sent(&host, "other").await, "of a person");
    }
}

//! Goal: the node has the updates of a rollout, has rebooted if they need that, and serves.

use std::time::Duration;

use quorate_proto::goal::{OsUpdate, Package};
use quorate_proto::inquiry::PendingUpdate;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::package_manager::package_manager;
use super::{proxy, rebooted};
use crate::goal::{Work, download, wait};
use crate::host::{Command, Host, HostError, Result};
use crate::node::updates::{self, Installed};

/// `quorate upgrade` and `quorate agent upgrade` change these, also if somebody has ended a hold.
const OWN: [&str; 4] = ["kubeadm", "kubectl", "kubelet", "quorate-agent"];
/// The starts of the names of packages whose code stays in use until a reboot. Only Ubuntu and
/// hosts with unattended-upgrades say so themselves.
const CORE: [&str; 12] = [
    "amd64-microcode",
    "dbus",
    "glibc",
    "intel-microcode",
    "kernel",
    "libc6",
    "libssl",
    "linux-firmware",
    "linux-image",
    "microcode_ctl",
    "openssl-libs",
    "systemd",
];
const REBOOT_REQUIRED: &str = "/run/reboot-required";
const TIMEOUT: Duration = Duration::from_secs(600);
const LISTS_DEADLINE: Duration = Duration::from_secs(240);
/// The check for drift lists the updates again after this time.
const LISTED_FOR_S: u64 = 3_600;

/// Lists the pending updates by the package lists that the node has, and records them.
pub(in crate::goal) async fn pending(host: &dyn Host) -> Result<Vec<PendingUpdate>> {
    let mut all = package_manager(host).await?.updates(host).await?;
    all.retain(|it| !OWN.contains(&it.name.as_str()));
    updates::record(host, &all).await?;
    Ok(all)
}

pub(crate) async fn list_if_due(host: &dyn Host) -> Result<()> {
    let (known, now_s) = (updates::backlog(host).await, host.clock_s().await);
    if known.is_none_or(|it| it.checked_s.abs_diff(now_s) >= LISTED_FOR_S) {
        pending(host).await?;
    }
    Ok(())
}

/// Fetches the package lists. Its unit is none of an operation, as one may be under way.
pub(in crate::goal) async fn refresh(host: &dyn Host) -> Result<()> {
    let Command { program, args, .. } = package_manager(host).await?.refreshing(host).await?;
    let mut command = Command::new("systemd-run", &["--quiet", "--wait", "--pipe", "--collect"]);
    command.args.push(format!("--property=RuntimeMaxSec={}", LISTS_DEADLINE.as_secs()));
    command.args.extend(proxy::FILES.map(|path| format!("--property=EnvironmentFile=-{path}")));
    command.args.extend(["--setenv=LC_ALL=C.UTF-8".to_owned(), "--".to_owned(), program]);
    command.args.extend(args);
    let output = host.run(&command.within(LISTS_DEADLINE)).await?;
    if output.status == 0 {
        return Ok(());
    }
    let mut lines = output.stderr.lines();
    let why = lines.find(|it| it.starts_with(['E', 'F'])).unwrap_or_else(|| output.stderr.trim());
    Err(HostError::Refused(format!("the package lists cannot be fetched: {why:.300}")))
}

async fn installed(host: &dyn Host, goal: &OsUpdate) -> Result<Option<Installed>> {
    Ok(Installed::read(host).await?.filter(|it| it.id == goal.id))
}

pub(super) async fn check(host: &dyn Host, goal: &OsUpdate) -> Result<Finding> {
    let drift = match installed(host, goal).await? {
        None => {
            let wanted = "installed, with a reboot if they need one";
            Drift::new("updates of the operating system", "pending", wanted)
        }
        Some(it) if it.needs_reboot(host).await? => {
            Drift::new(format!("boot of {}", goal.on.node), "before the updates", "later")
        }
        Some(_) => return rebooted::serving(host, &goal.on).await,
    };
    Ok(Finding::Drifted(vec![drift.in_use()]))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &OsUpdate) -> Result<()> {
    let installed = match installed(host, goal).await? {
        Some(installed) => installed,
        None => {
            // The scripts of packages restart services.
            rebooted::wait_for_others(host, work, &goal.on).await?;
            Box::pin(install(host, work, goal)).await?
        }
    };
    if installed.needs_reboot(host).await? {
        rebooted::reboot(host, work, &goal.on).await?;
    }
    let what = format!("{} serves after its updates", goal.on.node);
    wait::until(|| check(host, goal), host, work, &what, TIMEOUT).await
}

async fn install(host: &dyn Host, work: &Work<'_>, goal: &OsUpdate) -> Result<Installed> {
    let manager = package_manager(host).await?;
    let mut due: Vec<PendingUpdate> = Vec::new();
    for mut update in pending(host).await? {
        let pinned = goal.packages.iter().find(|it| it.name == update.name);
        let Some(Package { version: Some(version), .. }) = pinned else { continue };
        if *version == update.version || manager.is_later(host, version, &update.installed).await? {
            update.version.clone_from(version);
            due.push(update);
        }
    }
    if due.iter().any(|it| CORE.iter().any(|core| it.name.starts_with(core))) {
        host.write(REBOOT_REQUIRED, b"*** System restart required ***\n", 0o644).await?;
    }
    let mut upgraded = Ok(());
    if !due.is_empty() {
        let upgrade = || manager.upgrade(host, work, &due);
        upgraded = download::patiently(host, work, ActivityKind::Packages, upgrade).await;
    }
    let left = pending(host).await;
    upgraded?;
    // dnf only warns of a script that fails after the files are in place.
    if let Some(PendingUpdate { name, installed, .. }) = left?.iter().find(|it| it.unfinished) {
        return Err(HostError::Refused(format!(
            "a script of the package {name} {installed} has failed on {}, and no further node is \
             updated: fix its cause, or publish a corrected package",
            goal.on.node
        )));
    }
    let machine = host.machine().await?;
    let outdated_boot = machine.reboot_required.then_some(machine.boot_id);
    let installed = Installed { id: goal.id.clone(), outdated_boot };
    installed.write(host).await?;
    Ok(installed)
}

//! Goal: the packages of a pool are installed, and those that it has lost are removed.
//!
//! Only a package that this goal has installed is removed, and only if no other one needs it.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_proto::goal::{Addition, Package, Packages};
use quorate_proto::{ActivityKind, Drift, Finding};

use super::package_manager::{has_dnf, package_manager};
use super::packages;
use crate::goal::Work;
use crate::host::{Command, Host, Profile, Result, Unit};
use crate::kubeadm::additions;

/// Other goals install these when they need them.
const KEPT: [&str; 6] =
    ["chrony", "curl", "policycoreutils-python-utils", "restic", "socat", "tar"];
/// The scripts of a driver may build the initramfs again.
const DEADLINE: Duration = Duration::from_mins(30);

async fn recorded(host: &dyn Host) -> Result<BTreeSet<String>> {
    additions::read(host, Addition::Packages.as_str()).await
}

fn is_wanted(goal: &Packages, name: &str) -> bool {
    goal.packages.iter().any(|package| package.name == name)
}

pub(super) async fn check(host: &dyn Host, goal: &Packages) -> Result<Finding> {
    let found = if goal.packages.is_empty() {
        Finding::Satisfied
    } else {
        packages::check(host, goal).await?
    };
    let mut drifts = match found {
        Finding::Satisfied => Vec::new(),
        Finding::Drifted(drifts) => drifts,
        other @ (Finding::Refused { .. } | Finding::Unknown { .. }) => return Ok(other),
    };
    let wanted = "removed, unless another package needs it";
    for name in recorded(host).await?.iter().filter(|name| !is_wanted(goal, name)) {
        drifts.push(Drift::new(format!("package {name}"), "installed by quorate", wanted));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Packages) -> Result<()> {
    let mut own = recorded(host).await?;
    if !goal.packages.is_empty() {
        let states = package_manager(host).await?.states(host, &goal.packages).await?;
        let names = goal.packages.iter().map(|package| &package.name);
        own.extend(
            names.filter(|it| !states.contains_key(*it) && !KEPT.contains(&it.as_str())).cloned(),
        );
        // An interrupted installation leaves no package without its record.
        additions::write(host, Addition::Packages.as_str(), &own).await?;
        packages::apply(host, work, goal).await?;
    }
    let (wanted, mut surplus): (BTreeSet<_>, BTreeSet<_>) =
        own.into_iter().partition(|name| is_wanted(goal, name));
    // One of them may need another.
    loop {
        let mut needed = BTreeSet::new();
        for name in &surplus {
            needed.extend((!remove(host, work, name).await?).then(|| name.clone()));
        }
        if needed.len() == surplus.len() {
            break;
        }
        surplus = needed;
    }
    for name in surplus {
        work.progress.doing(ActivityKind::Packages, format!("keeping {name}, which others need"));
    }
    additions::write(host, Addition::Packages.as_str(), &wanted).await
}

/// Removes a package, and returns false if another one needs it. Unlike apt and dnf, dpkg and rpm
/// never remove further packages.
async fn remove(host: &dyn Host, work: &Work<'_>, name: &str) -> Result<bool> {
    if package_manager(host).await?.states(host, &[Package::any(name)]).await?.is_empty() {
        return Ok(true);
    }
    let (program, action, trial) = if has_dnf(host).await? {
        ("rpm", "--erase", "--test")
    } else {
        ("dpkg", "--remove", "--no-act")
    };
    if host.run(&Command::new(program, &[trial, action, "--", name])).await?.status != 0 {
        return Ok(false);
    }
    work.progress.doing(ActivityKind::Packages, format!("{program} {action} {name}"));
    let mut command = Command::new(program, &[action, "--", name]).within(DEADLINE);
    command.env.push(("DEBIAN_FRONTEND".to_owned(), "noninteractive".to_owned()));
    host.run_unit(&Unit::new(Profile::Packages, command), work.progress).await?;
    Ok(true)
}

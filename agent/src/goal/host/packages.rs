//! Goal: packages are installed. Those of Kubernetes are held, so that an upgrade of the system
//! does not upgrade the kubelet.

use std::collections::BTreeMap;

use quorate_proto::goal::{Package, Packages};
use quorate_proto::{Drift, Finding};

use super::package_manager::{PackageManager, State, Versions, package_manager};
use crate::goal::Work;
use crate::host::{Host, HostError, Result};

/// Exists once the package lists were fetched since the boot. Those of an image name versions that
/// mirrors no longer have.
const REFRESHED: &str = "/run/quorate/package-lists-refreshed";

pub(in crate::goal) async fn check(host: &dyn Host, goal: &Packages) -> Result<Finding> {
    let look = async {
        let manager = package_manager(host).await?;
        let states = manager.states(host, &goal.packages).await?;
        refuse_downgrades(manager, host, &missing(goal, &states), &states).await?;
        let drift = |package| drift(package, states.get(&package.name));
        Ok(Finding::from_drifts(goal.packages.iter().filter_map(drift)))
    };
    match look.await {
        Err(HostError::Refused(why)) => Ok(Finding::Refused { why }),
        finding => finding,
    }
}

/// Returns the differences of packages, also of those that `apply` would refuse.
pub(in crate::goal) async fn drifts(host: &dyn Host, packages: &[Package]) -> Result<Vec<Drift>> {
    let states = package_manager(host).await?.states(host, packages).await?;
    Ok(packages.iter().filter_map(|package| drift(package, states.get(&package.name))).collect())
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &Packages,
) -> Result<()> {
    let manager = package_manager(host).await?;
    let mut states = manager.states(host, &goal.packages).await?;
    if manager.repair(host, &states, work).await? {
        states = manager.states(host, &goal.packages).await?;
    }
    let missing = missing(goal, &states);
    if !missing.is_empty() {
        refuse_downgrades(manager, host, &missing, &states).await?;
        install(manager, host, &missing, work).await?;
        // An upgrade removes the hold.
        states = manager.states(host, &goal.packages).await?;
    }
    let is_held = |name: &str| states.get(name).is_none_or(|state| state.held);
    let held = goal.packages.iter().filter(|package| package.held);
    let hold: Vec<&str> =
        held.map(|package| package.name.as_str()).filter(|name| !is_held(name)).collect();
    if hold.is_empty() {
        return Ok(());
    }
    manager.hold(host, &hold, work).await
}

fn missing<'a>(goal: &'a Packages, states: &BTreeMap<String, State>) -> Vec<&'a Package> {
    let is_missing = |package: &&Package| {
        let state = states.get(&package.name).filter(|state| state.installed);
        state.is_none_or(|state| package.version.as_ref().is_some_and(|v| *v != state.version))
    };
    goal.packages.iter().filter(|package| !is_only_held(package)).filter(is_missing).collect()
}

/// Whether another goal installs the package.
fn is_only_held(package: &Package) -> bool {
    package.held && package.version.is_none()
}

fn drift(package: &Package, state: Option<&State>) -> Option<Drift> {
    let wanted = package.version.as_deref().map_or("any version", |version| version);
    let what = format!("package {}", package.name);
    let found = match state {
        None if is_only_held(package) => return None,
        None => "not installed".to_owned(),
        Some(state) if !state.installed => "partly installed".to_owned(),
        Some(State { version, held, .. }) => match &package.version {
            Some(wanted) if wanted != version => version.clone(),
            _ if package.held && !held => format!("{version}, not held"),
            _ => return None,
        },
    };
    Some(Drift::new(what, found, wanted))
}

/// Rejects a version that is older than the installed one.
async fn refuse_downgrades(
    manager: &dyn PackageManager,
    host: &dyn Host,
    missing: &[&Package],
    states: &BTreeMap<String, State>,
) -> Result<()> {
    for package in missing {
        let (Some(wanted), Some(state)) = (&package.version, states.get(&package.name)) else {
            continue;
        };
        if state.version != *wanted && manager.is_newer(host, &state.version, wanted).await? {
            return Err(HostError::Refused(format!(
                "{} {} is installed and newer than the requested {wanted}, and quorate does not \
                 downgrade packages: request the installed version, or downgrade the package \
                 yourself",
                package.name, state.version
            )));
        }
    }
    Ok(())
}

/// Installs packages. The package lists are fetched at the first installation, for an unknown
/// version, and after a failure.
async fn install(
    manager: &dyn PackageManager,
    host: &dyn Host,
    missing: &[&Package],
    work: &Work<'_>,
) -> Result<()> {
    if host.read(REFRESHED).await?.is_some()
        && are_known(missing, &manager.versions(host, missing).await?)
    {
        match manager.install(host, missing, work).await {
            Err(HostError::Failed { .. }) => {}
            result => return result,
        }
    }
    let refreshed = manager.refresh(host, work).await;
    let known = manager.versions(host, missing).await?;
    match refreshed {
        // The source of another vendor may be broken.
        Err(HostError::Failed { .. }) if are_known(missing, &known) => {}
        refreshed => refreshed?,
    }
    refuse_unknown(missing, &known)?;
    host.write(REFRESHED, b"", 0o600).await?;
    manager.install(host, missing, work).await
}

fn are_known(packages: &[&Package], versions: &Versions) -> bool {
    packages.iter().all(|Package { name, version, .. }| {
        let known = versions.get(name);
        known.is_some_and(|known| version.as_ref().is_none_or(|version| known.contains(version)))
    })
}

/// Rejects a version that no source has.
fn refuse_unknown(missing: &[&Package], known: &Versions) -> Result<()> {
    // A package without versions may be virtual.
    let pinned = missing.iter().filter_map(|package| Some((package, package.version.as_ref()?)));
    for (Package { name, .. }, wanted) in pinned {
        let available = known.get(name).map(Vec::as_slice).unwrap_or_default();
        if !available.contains(wanted) {
            let available =
                if available.is_empty() { "none".to_owned() } else { available.join(", ") };
            return Err(HostError::Refused(format!(
                "no package source of this node has {name} {wanted}; available versions: \
                 {available}. Use one of them in spec.packages.kubernetes, or add the repository \
                 that has yours in spec.packages.repository"
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn package_drifts_by_version_hold_and_state() {
        let pinned = Package::pinned("kubelet", "1.2");
        let found = |version: &str, installed, held| {
            let state = State { version: version.to_owned(), installed, held };
            drift(&pinned, Some(&state)).map(|drift| drift.found)
        };
        assert_eq!(found("1.2", true, true), None);
        assert_eq!(found("1.2", true, false).unwrap(), "1.2, not held");
        assert_eq!(found("1.1", true, true).unwrap(), "1.1");
        assert_eq!(found("1.2", false, true).unwrap(), "partly installed");
        assert_eq!(drift(&pinned, None).unwrap().found, "not installed");
        let state = State { version: "1".to_owned(), installed: true, held: false };
        assert_eq!(drift(&Package::any("socat"), Some(&state)), None);
        let held = Package::held("kubelet");
        assert_eq!(drift(&held, Some(&state)).unwrap().found, "1, not held");
        assert_eq!(drift(&held, None), None);
    }
}

//! Goal: packages are installed. Those of Kubernetes are held, so that an upgrade of the system
//! does not upgrade the kubelet.

use std::collections::BTreeMap;

use quorate_proto::goal::{Package, Packages};
use quorate_proto::{ActivityKind, Drift, Finding};

use super::package_files;
use super::package_manager::{
    Fetch, PackageManager, State, Versions, package_manager, with_alternatives,
};
use super::package_remedy::{explained, no_source};
use crate::goal::{Work, download};
use crate::host::{Host, HostError, Result};

/// Exists once the package lists were fetched since the boot. Those of an image name versions that
/// mirrors no longer have.
const REFRESHED: &str = "/run/quorate/package-lists-refreshed";

pub(in crate::goal) async fn check(host: &dyn Host, goal: &Packages) -> Result<Finding> {
    examine(host, goal, true).await
}

/// Checks as [`check`] does, but ignores lost files.
pub(in crate::goal) async fn check_versions(host: &dyn Host, goal: &Packages) -> Result<Finding> {
    examine(host, goal, false).await
}

async fn examine(host: &dyn Host, goal: &Packages, with_files: bool) -> Result<Finding> {
    let look = async {
        let manager = package_manager(host).await?;
        let states = manager.states(host, &goal.packages).await?;
        let missing = missing(&goal.packages, &states);
        refuse_downgrades(manager, host, &missing, &states).await?;
        // `apply` repairs an interrupted installation of the goal's own packages.
        if !missing.is_empty()
            && states.values().all(|state| state.installed)
            && let Some(refused) = Finding::refused(manager.obstacle(host).await?)
        {
            return Ok(refused);
        }
        let drift = |package| drift(package, states.get(&package.name));
        let mut drifts = Vec::from_iter(goal.packages.iter().filter_map(drift));
        if with_files {
            drifts.extend(package_files::drifts(manager, host, &states).await?);
        }
        Ok(Finding::from_drifts(drifts))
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
    let missing = missing(&goal.packages, &states);
    if !missing.is_empty() {
        refuse_downgrades(manager, host, &missing, &states).await?;
        let attempt = || fetch(manager, host, &missing, &states, Fetch::Install, work);
        download::patiently(host, work, ActivityKind::Packages, attempt)
            .await
            .map_err(explained)?;
        // An upgrade removes the hold.
        states = manager.states(host, &goal.packages).await?;
    }
    let held = goal.packages.iter().filter(|it| it.held).filter_map(|it| states.get(&it.name));
    let hold: Vec<&str> = held.filter(|it| !it.held).map(|it| it.name.as_str()).collect();
    if !hold.is_empty() {
        manager.hold(host, &hold, work).await?;
    }
    Box::pin(package_files::restore(manager, host, work, &states)).await
}

pub(super) fn missing<'a>(
    packages: &'a [Package],
    states: &BTreeMap<String, State>,
) -> Vec<&'a Package> {
    let is_missing = |package: &&Package| {
        let state = states.get(&package.name).filter(|state| state.installed);
        state.is_none_or(|state| !package.accepts(&state.version))
    };
    packages.iter().filter(|package| !is_only_held(package)).filter(is_missing).collect()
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
        Some(state) if !package.accepts(&state.version) => state.version.clone(),
        Some(state) if package.held && !state.held => format!("{}, not held", state.version),
        Some(_) => return None,
    };
    Some(Drift::new(what, found, wanted))
}

/// Rejects a version that is older than the installed one, except in a rollback.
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
        // With its epoch, every version would be newer than one without.
        let epoch = state.version.split_once(':').filter(|_| !wanted.contains(':'));
        let found = epoch.map_or(state.version.as_str(), |(_, version)| version);
        if !package.may_downgrade
            && !package.accepts(&state.version)
            && manager.is_newer(host, found, wanted).await?
            && !takes_back_upgrade(manager, host, package).await?
        {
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

/// Returns whether kubeadm or kubectl goes back to a version that the kubelet has not passed. They
/// are the first that an upgrade installs, and have no state.
async fn takes_back_upgrade(
    manager: &dyn PackageManager,
    host: &dyn Host,
    package: &Package,
) -> Result<bool> {
    let ("kubeadm" | "kubectl", Some(wanted)) = (&*package.name, &package.version) else {
        return Ok(false);
    };
    let states = manager.states(host, &[Package::pinned("kubelet", wanted)]).await?;
    let Some(State { version, .. }) = states.get("kubelet") else { return Ok(false) };
    Ok(package.accepts(version) || !manager.is_newer(host, version, wanted).await?)
}

/// Installs or downloads packages. The package lists are fetched the first time, for an unknown
/// version, and after a failure.
pub(super) async fn fetch(
    manager: &dyn PackageManager,
    host: &dyn Host,
    missing: &[&Package],
    states: &BTreeMap<String, State>,
    how: Fetch,
    work: &Work<'_>,
) -> Result<()> {
    if host.read(REFRESHED).await?.is_some()
        && let Some(selected) = select_all(missing, states, &manager.versions(host, missing).await?)
    {
        match manager.fetch(host, &Vec::from_iter(&selected), how, work).await {
            Err(HostError::Failed { .. }) => {}
            result => return result,
        }
    }
    let Search { selected, unfetched } = search(manager, host, missing, states, work).await?;
    host.write(REFRESHED, b"", 0o600).await?;
    let installed = manager.fetch(host, &Vec::from_iter(&selected), how, work).await;
    let Err(HostError::Failed { output, .. }) = &installed else { return installed };
    let unknown = missing.iter().find(|it| is_reported_unknown(&it.name, output));
    // Old lists name files that the mirror no longer has.
    let is_stale = output.iter().any(|line| line.contains("  404  "));
    match (unfetched, unknown) {
        (Some(error), _) if unknown.is_some() || is_stale => Err(error),
        (None, Some(package)) => Err(HostError::Refused(no_source(host, package, &[]).await?)),
        _ => installed,
    }
}

fn is_reported_unknown(name: &str, output: &[String]) -> bool {
    let errors = [
        "Unable to locate package",
        "Unable to find a match",
        "No match for argument",
        "has no installation candidate",
    ];
    let mut lines = output.iter().filter(|line| errors.iter().any(|error| line.contains(error)));
    lines.any(|line| line.split(' ').any(|word| word.trim_matches('\'') == name))
}

/// The packages as the sources name them.
pub(super) struct Search {
    selected: Vec<Package>,
    /// Why some lists are missing or old. The source of another vendor may be broken.
    unfetched: Option<HostError>,
}

/// Fetches the package lists, and returns the packages as the sources name them.
///
/// # Errors
/// `Refused` for a version that no source has.
pub(super) async fn search(
    manager: &dyn PackageManager,
    host: &dyn Host,
    missing: &[&Package],
    states: &BTreeMap<String, State>,
    work: &Work<'_>,
) -> Result<Search> {
    let unfetched = match manager.refresh(host, work).await {
        Err(error @ HostError::Failed { .. }) => Some(error),
        refreshed => refreshed.map(|()| None)?,
    };
    let known = manager.versions(host, missing).await?;
    let mut selected = Vec::new();
    for package in missing {
        match select(package, states.get(&package.name), &known) {
            Some(found) => selected.push(found),
            // A package without versions may be virtual.
            None if package.version.is_none() => selected.push((*package).clone()),
            None => {
                if let Some(error) = unfetched {
                    return Err(error);
                }
                let available = known.get(&package.name).map(Vec::as_slice).unwrap_or_default();
                return Err(HostError::Refused(no_source(host, package, available).await?));
            }
        }
    }
    Ok(Search { selected, unfetched })
}

fn select_all(
    packages: &[&Package],
    states: &BTreeMap<String, State>,
    known: &Versions,
) -> Option<Vec<Package>> {
    packages.iter().map(|package| select(package, states.get(&package.name), known)).collect()
}

/// Returns a package with the full version that a source has. apt lists the newest revision first.
///
/// An installed package of containerd is replaced only by the requested one, and only if it lacks
/// the version.
fn select(package: &Package, state: Option<&State>, known: &Versions) -> Option<Package> {
    if package.version.is_none() {
        return known.contains_key(&package.name).then(|| package.clone());
    }
    let names = match state {
        Some(state) => vec![state.name.as_str(), &package.name],
        None => [vec![package.name.as_str()], with_alternatives([package])].concat(),
    };
    names.into_iter().find_map(|name| {
        let version = known.get(name)?.iter().find(|version| package.accepts(version))?;
        Some(Package { may_downgrade: package.may_downgrade, ..Package::pinned(name, version) })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn package_drifts_by_version_hold_and_state() {
        let pinned = Package::pinned("kubelet", "1.2");
        let found = |version: &str, installed, held| {
            let state = State { name: String::new(), version: version.to_owned(), installed, held };
            drift(&pinned, Some(&state)).map(|drift| drift.found)
        };
        assert_eq!(found("1.2", true, true), None);
        assert_eq!(found("1.2", true, false).unwrap(), "1.2, not held");
        assert_eq!(found("1.1", true, true).unwrap(), "1.1");
        assert_eq!(found("1.2", false, true).unwrap(), "partly installed");
        assert_eq!(drift(&pinned, None).unwrap().found, "not installed");
        let state =
            State { name: String::new(), version: "1".to_owned(), installed: true, held: false };
        assert_eq!(drift(&Package::any("socat"), Some(&state)), None);
        let held = Package::held("kubelet");
        assert_eq!(drift(&held, Some(&state)).unwrap().found, "1, not held");
        assert_eq!(drift(&held, None), None);
    }
}

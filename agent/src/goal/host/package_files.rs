//! Restores the files that installed packages have lost, from the same version of each.
//!
//! The package is only unpacked. A reinstallation would run its scripts, which restart containerd
//! and HAProxy outside of the arbiter, and would overwrite the programs that an administrator or a
//! network plugin has replaced.

mod alternatives;
mod needed;

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::{ActivityKind, Drift, Secret};

pub(super) use self::needed::Directories;
use super::package_manager::{Contents, PackageManager, State};
use crate::goal::{Work, download, own_file};
use crate::host::{Command, Host, HostError, Profile, Result, Unit};

const SCRIPT: &str = include_str!("package_files/restore.sh");

/// Packages, each with one that it may bring, and that has programs or units of its own.
const DEPENDENCIES: [(&str, &str); 8] = [
    ("containerd.io", "libseccomp"),
    ("iptables", "iptables-libs"),
    ("iptables", "libnftnl"),
    ("containerd", "runc"),
    ("kubeadm", "cri-tools"),
    ("kubelet", "kubernetes-cni"),
    ("nginx", "nginx-common"),
    ("nginx", "nginx-core"),
];

/// Returns a difference for each lost file. None is in use: its restoration interrupts nothing.
pub(super) async fn drifts(
    manager: &dyn PackageManager,
    host: &dyn Host,
    states: &BTreeMap<String, State>,
) -> Result<Vec<Drift>> {
    let mut drifts = Vec::new();
    for Contents { name, version, paths } in lost(manager, host, states).await? {
        let wanted = format!("as in package {name} {version}");
        drifts.extend(paths.into_iter().map(|path| Drift::new(path, "missing", &wanted)));
    }
    if states.contains_key("iptables") {
        drifts.extend(alternatives::drifts(host).await?);
    }
    Ok(drifts)
}

/// Restores the lost files of these packages and of their dependencies.
///
/// # Errors
/// `Refused` if the installed version of a package cannot be fetched.
pub(super) async fn restore(
    manager: &dyn PackageManager,
    host: &dyn Host,
    work: &Work<'_>,
    states: &BTreeMap<String, State>,
) -> Result<()> {
    if states.contains_key("iptables") {
        alternatives::restore(host, work).await?;
    }
    let mut outcome = Ok(());
    for package in lost(manager, host, states).await? {
        let restored = match unpack(manager, host, work, &package).await {
            Err(HostError::Failed { output, .. }) => do_without(host, &package, &output).await,
            restored => restored,
        };
        // A tool that the mirror has dropped must not keep runc from returning.
        outcome = outcome.and(restored);
    }
    outcome
}

/// Returns the packages that have lost files, with only these.
async fn lost(
    manager: &dyn PackageManager,
    host: &dyn Host,
    states: &BTreeMap<String, State>,
) -> Result<Vec<Contents>> {
    let mut names = BTreeSet::new();
    for state in states.values().filter(|state| state.installed) {
        let brought = DEPENDENCIES.iter().filter(|(package, _)| *package == state.name);
        names.extend(brought.map(|(_, dependency)| *dependency));
        names.insert(state.name.as_str());
    }
    let mut damaged = Vec::new();
    if names.is_empty() {
        return Ok(damaged);
    }
    let mut directories = Directories::default();
    for package in manager.contents(host, &Vec::from_iter(names)).await? {
        let mut paths = Vec::new();
        for path in &package.paths {
            if needed::is_needed(&package.name, path)
                && directories.is_lost(host, path).await?
                && !manager.omits(host, path).await?
            {
                paths.push(path.clone());
            }
        }
        if !paths.is_empty() {
            damaged.push(Contents { paths, ..package });
        }
    }
    Ok(damaged)
}

async fn unpack(
    manager: &dyn PackageManager,
    host: &dyn Host,
    work: &Work<'_>,
    package: &Contents,
) -> Result<()> {
    let Contents { name, version, paths } = package;
    work.progress.doing(ActivityKind::Packages, format!("restoring files of {name} {version}"));
    let (format, fetch) = manager.downloading(host, package).await?;
    let list = paths.join("\n") + "\n";
    let mut unit = script(&[format, name, version, &fetch.program], "paths", &list);
    unit.command.args.extend(fetch.args);
    unit.command.env = fetch.env;
    unit.command.deadline = fetch.deadline;
    let attempt = || host.run_unit(&unit, work.progress);
    match attempt().await {
        Err(HostError::Failed { .. }) => {}
        ended => return ended,
    }
    // The package lists may be old or deleted. The source of another vendor may be broken.
    match manager.refresh(host, work).await {
        Ok(()) | Err(HostError::Failed { .. }) => {}
        Err(error) => return Err(error),
    }
    download::patiently(host, work, ActivityKind::Packages, attempt).await
}

/// Handles a package that could not be unpacked, by the output of that attempt.
async fn do_without(host: &dyn Host, package: &Contents, output: &[String]) -> Result<()> {
    let Contents { name, version, paths } = package;
    // A unit works without variables, so they must not block the upgrade that has just replaced
    // the source of the installed kubelet.
    if let [path] = paths.as_slice()
        && needed::is_environment(name, path)
    {
        let text = format!("# quorate could not restore this file from {name} {version}.\n");
        return own_file::put(host, path, &text).await;
    }
    Err(HostError::Refused(format!(
        "cannot restore {} from package {name} {version} ({}): add a source that has this version, \
         copy the files from another node, or upgrade the package, which may restart its service; \
         a link to /bin/false in the place of a program says that it is not needed",
        paths.join(", "),
        output.last().map_or("no output", String::as_str)
    )))
}

/// Returns a unit that runs restore.sh beside one more file. The executor cannot write to /usr.
pub(super) fn script(args: &[&str], file: &str, content: &str) -> Unit {
    let command = Command::new("sh", &[&["{dir}/restore.sh"], args].concat());
    let files = [("restore.sh", SCRIPT), (file, content)];
    let files = files.map(|(name, text)| (name.to_owned(), Secret::new(text.to_owned())));
    Unit::new(Profile::Packages, command).with_files(files.into())
}

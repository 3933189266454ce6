//! The updates that apt has for a node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_proto::ActivityKind;
use quorate_proto::inquiry::PendingUpdate;

use super::{
    JOURNAL, all_packages, apt_get, configure_pending, parse_states, run, with_sources, with_status,
};
use crate::goal::Work;
use crate::host::{Command, Host, Profile, Result, Unit};

/// For several kernels, with their initramfs and modules of DKMS.
const DEADLINE: Duration = Duration::from_hours(1);

pub(super) async fn pending(host: &dyn Host) -> Result<Vec<PendingUpdate>> {
    // It leaves out held packages, and those whose update would remove others.
    // apt takes the executor's mount namespace for a chroot, where it includes all phased updates.
    let no_chroot = "--option=Dir::Bin::ischroot=/bin/false";
    let trial = Command::new("apt-get", &[no_chroot, "--simulate", "--with-new-pkgs", "upgrade"]);
    let trial = with_sources(host, trial.within(Duration::from_secs(120))).await?;
    let mut updates = parse_simulation(&host.output_of(&trial).await?);
    let listed = all_packages(host).await?;
    let states = parse_states(&listed, |_| true);
    for name in ['F', 'H', 'U'].into_iter().flat_map(|status| with_status(&listed, status)) {
        let version = states.get(name).map_or("", |state| &state.version);
        let same = || PendingUpdate::new(name, version, version);
        updates.entry(name.to_owned()).or_insert_with(same).unfinished = true;
    }
    if !updates.is_empty() {
        let mut policy = Command::new("apt-cache", &["policy", "--"]);
        policy.args.extend(updates.keys().cloned());
        let policy = host.output_of(&with_sources(host, policy).await?).await?;
        let fixed = with_security_fix(&policy);
        updates.values_mut().for_each(|it| it.security = fixed.contains(it.name.as_str()));
    }
    Ok(updates.into_values().collect())
}

pub(super) async fn upgrade(host: &dyn Host, work: &Work<'_>, due: &[PendingUpdate]) -> Result<()> {
    // apt refuses to run after an interrupted dpkg.
    if !host.list(JOURNAL).await?.is_empty() {
        configure_pending(host, work, DEADLINE).await?;
    }
    work.progress.doing(ActivityKind::Packages, format!("apt-get upgrades {} packages", due.len()));
    let mut command = apt_get(&["--only-upgrade", "--no-install-recommends", "install", "--"]);
    command.args.extend(due.iter().map(|it| format!("{}={}", it.name, it.version)));
    // These ask on a terminal whatever the front end of debconf is.
    let silent = [("APT_LISTCHANGES_FRONTEND", "none"), ("APT_LISTBUGS_FRONTEND", "none")];
    let silent = silent.into_iter().chain([("UCF_FORCE_CONFFOLD", "1")]);
    command.env.extend(silent.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let command = with_sources(host, command.within(DEADLINE)).await?;
    run(host, &Unit::new(Profile::Packages, command), work).await
}

/// Parses lines such as `Inst libc6 [2.36-9] (2.36-9+deb12u4 Debian:12.5/stable [amd64])`. New
/// dependencies have no installed version.
fn parse_simulation(actions: &str) -> BTreeMap<String, PendingUpdate> {
    let update = |line: &str| {
        let mut words = line.strip_prefix("Inst ")?.split(' ');
        let name = words.next()?;
        let installed = words.next()?.strip_prefix('[')?.strip_suffix(']')?;
        let update = PendingUpdate::new(name, installed, words.next()?.strip_prefix('(')?);
        Some((name.to_owned(), update))
    };
    actions.lines().filter_map(update).collect()
}

/// Returns the packages in the output of `apt-cache policy` of which a security suite has a version
/// above the installed one, up to the candidate. That may be in another suite, and includes the fix.
fn with_security_fix(policy: &str) -> BTreeSet<&str> {
    let (mut fixed, mut package) = (BTreeSet::new(), None);
    let (mut candidate, mut is_included) = (None, false);
    for line in policy.lines() {
        if !line.starts_with(' ') {
            (package, is_included) = (line.strip_suffix(':'), false);
        } else if let Some(version) = line.strip_prefix("  Candidate: ") {
            candidate = Some(version);
        } else if line.starts_with(" *** ") {
            package = None;
        } else if !line.ends_with(" Packages") {
            is_included |= line.split_whitespace().next() == candidate;
        } else if is_included && line.contains("security") {
            fixed.extend(package);
        }
    }
    fixed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_dependencies_are_no_updates() {
        let actions = "Inst libc6:i386 [2.36-9] (2.36-9+deb12u4 Debian:12.5/stable [i386]) []\n\
            Inst linux-image-6.1.0-18-amd64 (6.1.76-1 Debian:12.5/stable [amd64])\nConf libc6\n";
        let found = Vec::from_iter(parse_simulation(actions).into_values());
        assert_eq!(found, [PendingUpdate::new("libc6:i386", "2.36-9", "2.36-9+deb12u4")]);
    }

    #[test]
    fn a_fix_counts_only_above_the_installed_version() {
        let from =
            |suite| format!("        500 http://mirror/ubuntu {suite}/main amd64 Packages\n");
        let (updates, security) = (from("noble-updates"), from("noble-security"));
        let policy = format!(
            "a:\n  Candidate: 3\n     3 500\n{updates}     2 500\n{security} *** 1 100\n\
             b:\n  Candidate: 3\n     3 500\n{updates} *** 2 500\n{security}\
             pinned:\n  Candidate: 2\n     3 -1\n{security}     2 500\n{updates} *** 1 100\n"
        );
        assert_eq!(Vec::from_iter(with_security_fix(&policy)), ["a"]);
    }
}

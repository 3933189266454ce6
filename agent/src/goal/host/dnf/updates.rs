//! The updates that dnf has for a node.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_proto::ActivityKind;
use quorate_proto::inquiry::PendingUpdate;

use super::Dnf;
use crate::goal::Work;
use crate::goal::host::updated::KERNEL;
use crate::host::{Command, Host, Profile, Result, Unit};

/// For several kernels, with their initramfs and modules of DKMS.
const DEADLINE: Duration = Duration::from_hours(1);
/// The output of the last upgrade. rpm keeps no trace of a script that has failed.
const LOG: &str = "/var/lib/quorate-executor/dnf-upgrade.log";
/// The exit code of `dnf check-update`.
const HAS_UPDATES: i32 = 100;

pub(super) async fn pending(dnf: Dnf, host: &dyn Host) -> Result<Vec<PendingUpdate>> {
    // Unlike repoquery, it selects by locks, priorities and open advisories.
    let query = async |options: &[&str]| {
        let args = [&["--quiet", "--cacheonly", "check-update"], options].concat();
        let command = dnf.command(host, &args).await?;
        let mut output = host.run(&command).await?;
        if output.status == HAS_UPDATES {
            output.status = 0;
        }
        output.success(&command).map(|table| available(&table))
    };
    let (mut newest, fixed) = (query(&[]).await?, query(&["--security"]).await?);
    // It resolves no dependencies, and one such update would fail the whole transaction.
    if !newest.is_empty() {
        for (name, _) in rows_below("Skipping", &trial(dnf, host, &[]).await?) {
            newest.remove(&name);
        }
    }
    let mut updates = BTreeMap::new();
    for (name, version) in installed(host, newest.keys().cloned().collect()).await? {
        let Some(newest) = newest.get(&name) else { continue };
        let mut update = PendingUpdate::new(&name, &version, newest);
        update.security = fixed.contains_key(&name);
        updates.insert(name, update);
    }
    let log = host.text(LOG).await?.unwrap_or_default();
    for (name, version) in installed(host, with_failed_script(&log)).await? {
        let same = PendingUpdate::new(&name, &version, &version);
        updates.entry(name).or_insert(same).unfinished = true;
    }
    Ok(updates.into_values().collect())
}

/// Returns the kernels that dnf removes for new ones, by its `installonly_limit`.
pub(super) async fn displaced(
    dnf: Dnf,
    host: &dyn Host,
    updates: &[PendingUpdate],
) -> Result<Vec<String>> {
    let kernels = updates.iter().filter(|update| update.name.starts_with(KERNEL));
    let kernels =
        Vec::from_iter(kernels.map(|kernel| format!("{}-{}", kernel.name, kernel.version)));
    if kernels.is_empty() {
        return Ok(Vec::new());
    }
    let removed = rows_below(
        "Removing",
        &trial(dnf, host, &Vec::from_iter(kernels.iter().map(String::as_str))).await?,
    );
    Ok(removed.into_iter().map(|(name, version)| format!("{name}-{version}")).collect())
}

/// Returns the transaction that would upgrade these packages, or all.
async fn trial(dnf: Dnf, host: &dyn Host, names: &[&str]) -> Result<String> {
    let args = [&["--cacheonly", "--assumeno", "--setopt=best=False", "upgrade"], names].concat();
    // The answer "no" is a failure.
    Ok(host.run(&dnf.command(host, &args).await?).await?.stdout)
}

/// A refresh does not wait for a transaction, which writes its process ID into one of these.
pub(super) async fn lock_holder(host: &dyn Host) -> Result<Option<String>> {
    for path in ["/var/lib/dnf/rpmdb_lock.pid", "/run/dnf/rpmtransaction.lock"] {
        let Some(pid) = host.text(path).await?.and_then(|text| text.trim().parse::<u32>().ok())
        else {
            continue;
        };
        if host.text(&format!("/proc/{pid}/comm")).await?.is_some() {
            return Ok(Some(format!("process {pid} holds {path}")));
        }
    }
    Ok(None)
}

pub(super) async fn upgrade(
    dnf: Dnf,
    host: &dyn Host,
    work: &Work<'_>,
    due: &[PendingUpdate],
) -> Result<()> {
    let mut tee = "tee";
    for (verb, is_same) in [("reinstall", true), ("upgrade", false)] {
        let chosen = due.iter().filter(|it| (it.version == it.installed) == is_same);
        let names = Vec::from_iter(chosen.map(|it| format!("{}-{}", it.name, it.version)));
        if names.is_empty() {
            continue;
        }
        work.progress
            .doing(ActivityKind::Packages, format!("dnf {verb}s {} packages", names.len()));
        let options = ["--assumeyes", verb, "--setopt=install_weak_deps=False", "--"];
        let Command { program, args, env, .. } = dnf.command(host, &options).await?;
        let script = format!("\"$@\" 2>&1 | {tee} {LOG}");
        let mut command = Command::new("bash", &["-o", "pipefail", "-c", &script, "dnf", &program]);
        command.args.extend(args.into_iter().chain(names));
        let command = Command { env, ..command.within(DEADLINE) };
        host.run_unit(&Unit::new(Profile::Packages, command), work.progress).await?;
        tee = "tee --append";
    }
    Ok(())
}

/// Returns the versions of those packages that are installed. Of several, as of kernels, the last
/// installed one counts.
async fn installed(host: &dyn Host, packages: Vec<String>) -> Result<BTreeMap<String, String>> {
    if packages.is_empty() {
        return Ok(BTreeMap::new());
    }
    let mut query = Command::new("rpm", &["--query", "--queryformat=%{NAME} %{EVR}\\n", "--"]);
    query.args.extend(packages);
    // Its status counts the packages that are not installed.
    Ok(versions(&host.run(&query).await?.stdout))
}

/// Parses rows such as `glibc.x86_64  2.34-100.el9  baseos`. dnf 4 wraps a long one.
fn available(table: &str) -> BTreeMap<String, String> {
    let table = table.split("Obsoleting ").next().unwrap_or_default().replace("\n ", " ");
    let row = |line: &str| {
        let [package, version, _repository] = Vec::from_iter(line.split_whitespace())[..] else {
            return None;
        };
        let (name, _architecture) = package.rsplit_once('.')?;
        Some((name.to_owned(), version.trim_start_matches("0:").to_owned()))
    };
    table.lines().filter_map(row).collect()
}

/// Returns the names and versions below the headings of a transaction that start so.
fn rows_below(heading: &str, transaction: &str) -> Vec<(String, String)> {
    let (mut packages, mut is_below) = (Vec::new(), false);
    for line in transaction.replace("\n  ", " ").lines() {
        // dnf 4 adds a line in parentheses to the heading of conflicts.
        if !line.starts_with([' ', '(']) {
            is_below = line.starts_with(heading);
        } else if let ([name, _, version, ..], true) =
            (&Vec::from_iter(line.split_whitespace())[..], is_below)
        {
            packages.push(((*name).to_owned(), version.trim_start_matches("0:").to_owned()));
        }
    }
    packages
}

fn versions(listed: &str) -> BTreeMap<String, String> {
    let pairs = listed.lines().filter_map(|line| line.split_once(' '));
    let pairs = pairs.filter(|(_, version)| !version.contains(' '));
    pairs.map(|(name, version)| (name.to_owned(), version.to_owned())).collect()
}

/// Finds rpm's `%post(PACKAGE) scriptlet failed` in the output of dnf.
fn with_failed_script(log: &str) -> Vec<String> {
    let package = |line: &str| {
        let name = line.split_once(") scriptlet failed")?.0.rsplit_once('(')?.1;
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "+.-_~^:".contains(it);
        name.chars().all(is_plain).then(|| name.to_owned())
    };
    log.lines().filter_map(package).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rows_of_updates_count() {
        let table = "\nUpgrades\npython3.11.x86_64\n        2:3.0-1  appstream\nopen.noarch  3-1  l \n\
            Security: kernel-5.14.x86_64 is an installed security update\n\
            Obsoleting Packages\nnew.noarch  1-1  l \n    old.noarch  1-1  @l\n";
        let found =
            Vec::from_iter(available(table).into_iter().map(|(name, to)| format!("{name} {to}")));
        assert_eq!(found, ["open 3-1", "python3.11 2:3.0-1"]);
    }

    #[test]
    fn removals_are_read_from_a_transaction() {
        let transaction = "Removing:\n kernel-core noarch 0:1-1 l 0.0 B\nInstalling:\n kernel-core noarch \
            0:4-1 l 0.0 B\n\nTransaction Summary:\n Removing:  1 package\n";
        assert_eq!(
            rows_below("Removing", transaction),
            [("kernel-core".to_owned(), "1-1".to_owned())]
        );
    }
}

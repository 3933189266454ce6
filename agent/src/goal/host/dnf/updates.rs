//! The updates that dnf has for a node.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_proto::ActivityKind;
use quorate_proto::inquiry::PendingUpdate;

use super::Dnf;
use crate::goal::Work;
use crate::host::{Command, Host, Profile, Result, Unit};

/// For several kernels, with their initramfs and modules of DKMS.
const DEADLINE: Duration = Duration::from_hours(1);
/// The output of the last upgrade. rpm keeps no trace of a script that has failed.
const LOG: &str = "/var/lib/quorate-executor/dnf-upgrade.log";

pub(super) async fn pending(dnf: Dnf, host: &dyn Host) -> Result<Vec<PendingUpdate>> {
    let query = async |options: &[&str]| {
        let query = ["--quiet", "--cacheonly", "repoquery", "--upgrades", "--latest-limit=1"];
        let args = [&query[..], &["--queryformat=%{name} %{evr}\\n"], options].concat();
        host.output_of(&dnf.command(host, &args).await?).await.map(|listed| versions(&listed))
    };
    let (mut newest, fixed) = (query(&[]).await?, query(&["--security"]).await?);
    // Locks do not apply to queries.
    for (locked, _) in dnf.locks(host).await? {
        newest.remove(&locked);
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

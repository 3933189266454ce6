//! Goal: kernel parameters have their values, now and after a reboot.

use std::collections::BTreeMap;

use quorate_proto::goal::Sysctls;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::boot_file::{BootFile, LAST};
use crate::goal::Work;
use crate::host::{Host, HostError, Result};

const FOLDER: &str = "/etc/sysctl.d";
/// A file hides those of the same name in the folders before it (sysctl.d(5)).
const FOLDERS: [&str; 4] =
    ["/usr/lib/sysctl.d", "/usr/local/lib/sysctl.d", "/run/sysctl.d", FOLDER];

pub(super) async fn check(host: &dyn Host, goal: &Sysctls) -> Result<Finding> {
    let mut drifts = Vec::new();
    for (name, wanted) in &goal.values {
        let found = host.text(&file(name)?).await?;
        if !found.as_deref().is_some_and(|found| is_equal(found, wanted)) {
            // Only root may read tcp_fastopen_key and stable_secret.
            let is_secret = ["_key", "_secret"].iter().any(|end| name.ends_with(end));
            let found = match found.as_deref() {
                None => "unknown to the kernel",
                Some(_) if is_secret => "another value",
                Some(found) => found.trim(),
            };
            drifts.push(Drift::new(name, found, wanted));
        }
    }
    let summary = format!("{} values", goal.values.len());
    let overrides = overrides(host, goal).await?;
    let final_ones =
        overrides.iter().filter(|it| it.is_final).map(|Override { path, line, .. }| {
            format!(
                "{path} sets `{line}` at boot, and Kubernetes needs another value: remove the line"
            )
        });
    if let Some(refused) = Finding::refused(final_ones) {
        return Ok(refused);
    }
    let files = config(goal).drifts(host, !overrides.is_empty(), &summary).await?;
    if !files.is_empty() {
        let drift =
            |it: Override| Drift::new(it.path, it.line, format!("overridden by {LAST}")).foreign();
        drifts.extend(overrides.into_iter().map(drift).chain(files));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Sysctls) -> Result<()> {
    work.progress.doing(ActivityKind::Own, "setting kernel parameters");
    config(goal).put(host, !overrides(host, goal).await?.is_empty()).await?;
    for (name, value) in &goal.values {
        let path = file(name)?;
        match host.text(&path).await? {
            Some(found) if is_equal(&found, value) => {}
            Some(_) => host.set(&path, value).await?,
            None => {
                return Err(HostError::Refused(format!(
                    "the kernel has no parameter {name}: load the module that adds it \
                     (br_netfilter adds net.bridge.*), or remove it from cluster.yaml"
                )));
            }
        }
    }
    Ok(())
}

fn config(goal: &Sysctls) -> BootFile {
    let lines = goal.values.iter().map(|(name, value)| format!("{name} = {value}"));
    BootFile { folder: FOLDER, lines: lines.collect() }
}

/// A line with another value, in a file that is read after k8s.conf.
struct Override {
    path: String,
    line: String,
    /// It is also read after the last file of quorate.
    is_final: bool,
}

async fn overrides(host: &dyn Host, goal: &Sysctls) -> Result<Vec<Override>> {
    let mut files = BTreeMap::new();
    for folder in FOLDERS {
        files.extend(host.list(folder).await?.into_iter().map(|name| (name, folder)));
    }
    files.retain(|name, _| name.ends_with(".conf") && name.as_str() > "k8s.conf" && name != LAST);
    let differs = |line: &&str| {
        let Some((name, found)) = line.split_once('=') else { return false };
        let name = name.trim().trim_start_matches('-').replace('/', ".");
        // Both names are the same parameter.
        let name = name.replace("ipv4.conf.all.forwarding", "ipv4.ip_forward");
        goal.values.get(&name).is_some_and(|wanted| !is_equal(found, wanted))
    };
    let mut overrides = Vec::new();
    let paths =
        files.iter().map(|(name, folder)| (format!("{folder}/{name}"), name.as_str() > LAST));
    // `sysctl --system` and tuned read this file last.
    for (path, is_final) in Vec::from_iter(paths.chain([("/etc/sysctl.conf".to_owned(), true)])) {
        // A masked file is a link to /dev/null, which cannot be read.
        let text = host.text(&path).await.ok().flatten().unwrap_or_default();
        let found = |line: &str| Override { path: path.clone(), line: line.into(), is_final };
        overrides.extend(text.lines().filter(differs).map(found));
    }
    Ok(overrides)
}

/// Returns the file of a parameter. As in sysctl(8), the first separator of a name, dot or slash,
/// separates its parts, and the other belongs to a part: names of interfaces contain dots.
fn file(name: &str) -> Result<String> {
    let slashed = name.chars().find(|c| ['.', '/'].contains(c)) == Some('/');
    let swap = |c| match c {
        '.' => '/',
        '/' => '.',
        other => other,
    };
    let path: String = if slashed { name.to_owned() } else { name.chars().map(swap).collect() };
    if path.split('/').any(|part| ["", ".", ".."].contains(&part)) {
        return Err(HostError::Refused(format!(
            "{name:?} is not the name of a kernel parameter: write it as net.ipv4.ip_forward"
        )));
    }
    Ok(format!("/proc/sys/{path}"))
}

/// Returns whether two values are equal. The kernel separates numbers with tabs.
fn is_equal(found: &str, wanted: &str) -> bool {
    found.split_whitespace().eq(wanted.split_whitespace())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_may_have_dots_or_slashes() {
        assert_eq!(file("net.ipv4.ip_forward").unwrap(), "/proc/sys/net/ipv4/ip_forward");
        let vlan = "/proc/sys/net/ipv4/conf/eth0.7/forwarding";
        assert_eq!(file("net/ipv4/conf/eth0.7/forwarding").unwrap(), vlan);
        assert_eq!(file("net.ipv4.conf.eth0/7.forwarding").unwrap(), vlan);
    }

    #[test]
    fn names_cannot_leave_proc_sys() {
        for name in ["../../etc/passwd", "kernel/../../etc/passwd", "net..ipv4", "", "/etc/passwd"]
        {
            assert!(file(name).is_err(), "{name}");
        }
    }

    #[test]
    fn values_are_compared_without_spacing() {
        assert!(is_equal("4096\t131072\t6291456\n", "4096 131072 6291456"));
        assert!(!is_equal("1\n", "10"));
    }
}

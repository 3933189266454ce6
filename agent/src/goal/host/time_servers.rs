//! Goal: each installed NTP client has the servers of cluster.yaml, beside its own.

use quorate_proto::goal::{Package, Packages, TimeServers};
use quorate_proto::{ActivityKind, Drift, Finding};

use super::{packages, time_sync};
use crate::goal::Work;
use crate::goal::own_file::{self, Shared, WRITTEN};
use crate::host::systemd::{ServiceState, systemctl};
use crate::host::{Host, Result};
use crate::kubeadm::additions;

const TIMESYNCD: &str = "/etc/systemd/timesyncd.conf.d/quorate.conf";
const IGNORE: &str = "authselectmode ignore";
const MINSANE: &str = "tos minsane 1";
const BEGIN: &str = "# BEGIN quorate: spec.ntpServers";
const END: &str = "# END quorate";

/// Ubuntu has its pools in the first.
const CHRONY_PARTS: [&str; 3] = ["/etc/chrony/sources.d", "/etc/chrony/conf.d", "/etc/chrony.d"];

/// Returns a client's configuration with the servers.
async fn with_servers(
    host: &dyn Host,
    path: &str,
    text: &str,
    servers: &[String],
) -> Result<String> {
    let mut others = edited(text, &[], None);
    let setting = if path.contains("chrony") {
        for directory in CHRONY_PARTS {
            for name in host.list(directory).await? {
                if name.ends_with(".sources") || name.ends_with(".conf") {
                    others.push('\n');
                    others.extend(host.text(&format!("{directory}/{name}")).await?);
                }
            }
        }
        for_chrony(&others)
    } else {
        for_ntpd(&others)
    };
    Ok(edited(text, servers, setting))
}

fn directives(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.split('#').next().unwrap_or_default().split_whitespace().collect())
}

/// By default chrony selects no plain server while its NTS sources are unreachable. A mode
/// of the administrator stays.
fn for_chrony(others: &str) -> Option<&'static str> {
    let is_authenticated = |words: &[&str]| {
        matches!(words, ["server" | "pool" | "peer", _, options @ ..]
            if options.contains(&"nts"))
    };
    let has_mode = directives(others).any(|words| words.first() == Some(&"authselectmode"));
    (!has_mode && directives(others).any(|words| is_authenticated(&words))).then_some(IGNORE)
}

/// Debian's ntpsec sets no clock with fewer than three working sources.
fn for_ntpd(others: &str) -> Option<&'static str> {
    let needed = |words: Vec<&str>| {
        let mut options = words.strip_prefix(&["tos"])?.iter();
        options.find(|word| **word == "minsane").and_then(|_| options.next()?.parse::<usize>().ok())
    };
    directives(others).filter_map(needed).last().filter(|needed| *needed > 1).map(|_| MINSANE)
}

fn edited(text: &str, servers: &[String], setting: Option<&str>) -> String {
    let mut is_own = false;
    let mut edited = String::from_iter(text.split_inclusive('\n').filter(|line| {
        is_own |= line.trim_end() == BEGIN;
        let is_kept = !is_own;
        is_own &= line.trim_end() != END;
        is_kept
    }));
    if !servers.is_empty() {
        edited.extend((!edited.is_empty() && !edited.ends_with('\n')).then_some('\n'));
        edited.extend([BEGIN, "\n"]);
        edited.extend(servers.iter().flat_map(|server| ["server ", server, " iburst\n"]));
        edited.extend(setting.into_iter().flat_map(|line| [line, "\n"]));
        edited.extend([END, "\n"]);
    }
    edited
}

async fn drop_in(host: &dyn Host, servers: &[String]) -> Result<Option<String>> {
    let is_needed =
        !servers.is_empty() && ServiceState::of(host, "systemd-timesyncd").await?.installed();
    Ok(is_needed.then(|| format!("{WRITTEN}[Time]\nNTP={}\n", servers.join(" "))))
}

pub(super) async fn check(host: &dyn Host, goal: &TimeServers) -> Result<Finding> {
    let shown = |all: &[String]| if all.is_empty() { "none".to_owned() } else { all.join(", ") };
    let (wanted, mut drifts) = (shown(&goal.servers), Vec::new());
    for path in TimeServers::CONFIGS {
        let config = Shared::read(host, path).await?;
        let edited = with_servers(host, path, &config.text, &goal.servers).await?;
        if !config.text.is_empty() && config.text != edited {
            drifts.push(Drift::new(format!("servers of quorate in {path}"), "others", &wanted));
            let added = [IGNORE, MINSANE]
                .into_iter()
                .find(|it| edited.contains(it) && !config.text.contains(it));
            drifts.extend(
                added.map(|line| Drift::new(format!("`{line}` in {path}"), "missing", "added")),
            );
            drifts.extend(config.announcement());
        }
    }
    if host.text(TIMESYNCD).await? != drop_in(host, &goal.servers).await? {
        drifts.push(Drift::new(format!("servers in {TIMESYNCD}"), "others", &wanted));
    }
    let in_use: Vec<String> = additions::read(host, TimeServers::RECORD).await?;
    if in_use != goal.servers {
        drifts.push(Drift::new("NTP servers from cluster.yaml", shown(&in_use), wanted));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &TimeServers) -> Result<()> {
    if check(host, goal).await?.is_satisfied() {
        return Ok(());
    }
    let has_client = time_sync::client(host, ServiceState::installed).await?.is_some();
    if !has_client && !goal.servers.is_empty() && !time_sync::in_container(host).await? {
        let packages = vec![Package::any(time_sync::PACKAGE)];
        packages::apply(host, work, &Packages { packages }).await?;
    }
    work.progress.doing(ActivityKind::Own, "configuring NTP servers");
    // Until the client has restarted, the record matches no specification.
    additions::write(host, TimeServers::RECORD, &vec!["(changing)".to_owned()]).await?;
    for path in TimeServers::CONFIGS {
        let config = Shared::read(host, path).await?;
        if !config.text.is_empty() {
            config
                .write(host, &with_servers(host, path, &config.text, &goal.servers).await?)
                .await?;
        }
    }
    match drop_in(host, &goal.servers).await? {
        Some(text) => own_file::put(host, TIMESYNCD, &text).await?,
        None => host.remove(TIMESYNCD).await?,
    }
    if let Some(unit) = time_sync::client(host, ServiceState::active).await? {
        systemctl(host, "restart", unit).await?;
    }
    additions::write(host, TimeServers::RECORD, &goal.servers).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_block_is_replaced_and_removed() {
        let own = "pool 2.debian.pool.ntp.org iburst\n";
        let first = edited(own, &["a".to_owned(), "b".to_owned()], Some("tos minsane 1"));
        let second = edited(&format!("{first}makestep 1 3"), &["c".to_owned()], None);
        assert_eq!(second, format!("{own}makestep 1 3\n{BEGIN}\nserver c iburst\n{END}\n"));
        assert_eq!(edited(&first, &[], None), own);
    }

    #[test]
    fn other_sources_do_not_outvote_the_servers() {
        let ubuntu = "pool 1.ntp.ubuntu.com iburst maxsources 1 nts prefer\n";
        assert_eq!(for_chrony(ubuntu), Some("authselectmode ignore"));
        assert_eq!(for_chrony(&format!("{ubuntu}authselectmode require")), None);
        assert_eq!(for_chrony("pool a iburst # nts\n"), None);
        let debian = "tos maxclock 11\ntos minclock 4 minsane 3\n";
        assert_eq!([for_ntpd(debian), for_ntpd("tos maxclock 11")], [Some("tos minsane 1"), None]);
    }
}

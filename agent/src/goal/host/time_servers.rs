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
const BEGIN: &str = "# BEGIN quorate: spec.ntpServers";
const END: &str = "# END quorate";

fn edited(text: &str, servers: &[String]) -> String {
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
        if !config.text.is_empty() && config.text != edited(&config.text, &goal.servers) {
            drifts.push(Drift::new(format!("servers of quorate in {path}"), "others", &wanted));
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
            config.write(host, &edited(&config.text, &goal.servers)).await?;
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
        let first = edited(own, &["a".to_owned(), "b".to_owned()]);
        let second = edited(&format!("{first}makestep 1 3"), &["c".to_owned()]);
        assert_eq!(second, format!("{own}makestep 1 3\n{BEGIN}\nserver c iburst\n{END}\n"));
        assert_eq!(edited(&first, &[]), own);
    }
}

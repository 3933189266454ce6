//! The links by which portmap and the kubelet run iptables. A script creates them, so the package
//! does not contain them.

use quorate_proto::Drift;

use super::Directories;
use crate::goal::Work;
use crate::host::{Command, Host, Profile, Result, Unit};

const NAMES: [&str; 6] = [
    "iptables",
    "iptables-restore",
    "iptables-save",
    "ip6tables",
    "ip6tables-restore",
    "ip6tables-save",
];

pub(super) async fn drifts(host: &dyn Host) -> Result<Vec<Drift>> {
    let links = missing(host).await?.into_iter();
    Ok(links.map(|(link, target)| Drift::new(link, "missing", target)).collect())
}

/// Returns each missing link with its target.
async fn missing(host: &dyn Host) -> Result<Vec<(String, String)>> {
    let mut directories = Directories::default();
    let mut links = Vec::new();
    for name in NAMES {
        let link = format!("/usr/sbin/{name}");
        // It keeps the administrator's choice between nft and legacy.
        let target = format!("/etc/alternatives/{name}");
        if !directories.has(host, &link).await?
            && directories.is_lost(host, &format!("/usr/bin/{name}")).await?
            && directories.has(host, &target).await?
        {
            links.push((link, target));
        }
    }
    Ok(links)
}

pub(super) async fn restore(host: &dyn Host, work: &Work<'_>) -> Result<()> {
    for (link, target) in missing(host).await? {
        let command = Command::new("ln", &["--symbolic", "--", &target, &link]);
        host.run_unit(&Unit::new(Profile::Client, command), work.progress).await?;
    }
    Ok(())
}

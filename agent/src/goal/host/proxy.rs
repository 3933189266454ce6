//! Goal: the downloads of quorate use the proxy of the specification, and no connection within the
//! cluster uses one.
//!
//! All services inherit a proxy in the `DefaultEnvironment` of systemd. containerd keeps it, and
//! drop-ins remove it from the others.

use quorate_proto::goal::{NodeFile, Proxy};
use quorate_proto::{ActivityKind, Drift, Finding};

use crate::goal::Work;
use crate::goal::own_file::{self, WRITTEN};
use crate::host::systemd::reload_units;
use crate::host::{Command, Host, PROXY_VARIABLES, Result};

const VARIABLES: &str = "/etc/quorate/proxy.env";
/// The second one has the URLs again, with a password.
pub(super) const FILES: [&str; 2] = [VARIABLES, NodeFile::PROXY_CREDENTIALS];
/// Services that connect to other nodes, or to their own.
const DIRECT: [&str; 3] = ["etcd", "keepalived", "kubelet"];

pub(super) async fn check(host: &dyn Host, goal: &Proxy) -> Result<Finding> {
    let mut drifts = Vec::new();
    if read(host, VARIABLES).await? != goal.variables() {
        let wanted = goal.https.as_ref().or(goal.http.as_ref()).map_or("none", String::as_str);
        drifts.push(Drift::new("proxy for downloads", "another setting", wanted));
    }
    if !unprotected(host).await?.is_empty() {
        let wanted =
            format!("not used by {}, nor by quorate, which uses spec.proxy", DIRECT.join(", "));
        drifts.push(Drift::new("DefaultEnvironment of systemd", "has a proxy", wanted));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Proxy) -> Result<()> {
    work.progress.doing(ActivityKind::Own, "configuring the proxy");
    let lines: Vec<_> =
        goal.variables().iter().map(|(name, it)| format!("{name}={it}\n")).collect();
    if lines.is_empty() {
        host.remove(VARIABLES).await?;
    } else {
        own_file::put(host, VARIABLES, &format!("{WRITTEN}{}", lines.concat())).await?;
    }
    let drop_in = format!("{WRITTEN}[Service]\nUnsetEnvironment={}\n", PROXY_VARIABLES.join(" "));
    for path in unprotected(host).await? {
        own_file::put(host, &path, &drop_in).await?;
        reload_units(host).await?;
    }
    Ok(())
}

/// Returns the environment for a program that downloads.
pub(in crate::goal) async fn variables(host: &dyn Host) -> Result<Vec<(String, String)>> {
    let mut variables = read(host, VARIABLES).await?;
    for (name, value) in read(host, NodeFile::PROXY_CREDENTIALS).await? {
        variables.iter_mut().filter(|it| it.0 == name).for_each(|it| it.1.clone_from(&value));
    }
    Ok(variables)
}

async fn read(host: &dyn Host, path: &str) -> Result<Vec<(String, String)>> {
    let text = host.text(path).await?.unwrap_or_default();
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    Ok(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

/// Returns the drop-ins that are needed and missing.
async fn unprotected(host: &dyn Host) -> Result<Vec<String>> {
    let inherited = host.output_of(&Command::new("systemctl", &["show-environment"])).await?;
    let mut names = inherited.lines().filter_map(|line| line.split('=').next());
    let mut missing = Vec::new();
    if names.any(|name| PROXY_VARIABLES.contains(&name)) {
        for unit in DIRECT {
            let path = format!("/etc/systemd/system/{unit}.service.d/10-quorate-proxy.conf");
            if host.read(&path).await?.is_none() {
                missing.push(path);
            }
        }
    }
    Ok(missing)
}

//! The service of an external etcd, which has no manifest.

use std::net::IpAddr;

use quorate_proto::Version;
use serde_json::Value;

use super::{ETCD_CONFIG, addresses, manifest};
use crate::host::{Host, Result};

pub(crate) const UNIT: &str = "/etc/systemd/system/etcd.service";
/// The line of the unit with its command.
pub(crate) const START: &str = "ExecStart=";

/// Returns the version that the service runs; `None` if it does not exist.
pub(crate) async fn used_version(host: &dyn Host) -> Result<Option<Version>> {
    let unit = host.text(UNIT).await?.unwrap_or_default();
    let command = unit.lines().find_map(|line| line.strip_prefix(START));
    let program = command.and_then(|command| command.split(' ').next());
    Ok(program.and_then(|program| program.rsplit_once('-')?.1.parse().ok()))
}

/// Returns the address in the configuration of the member.
pub(crate) async fn address(host: &dyn Host) -> Result<Option<IpAddr>> {
    let config = manifest::yaml(&host.read(ETCD_CONFIG).await?.unwrap_or_default());
    let url = config.get("initial-advertise-peer-urls").and_then(Value::as_str);
    Ok(url.and_then(|url| addresses::all(url).next()))
}

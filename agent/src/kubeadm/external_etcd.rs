//! The service of an external etcd, which has no manifest.

use quorate_proto::Version;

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

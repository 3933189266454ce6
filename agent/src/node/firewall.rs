//! Which firewall a node uses.

use crate::host::systemd::ServiceState;
use crate::host::{Host, Result};

const UFW: &str = "/etc/ufw/ufw.conf";
/// Belongs to the package of firewalld.
const FIREWALLD: &str = "/usr/lib/firewalld";

/// Returns whether one runs or starts at boot. No program is started if none is installed.
pub(super) async fn is_in_use(host: &dyn Host) -> Result<bool> {
    let is_installed = !host.list(FIREWALLD).await?.is_empty();
    if is_installed {
        let service = ServiceState::of(host, "firewalld").await?;
        if service.active_or_starting() || service.in_use() {
            return Ok(true);
        }
    }
    uses_ufw(host).await
}

pub(crate) async fn uses_ufw(host: &dyn Host) -> Result<bool> {
    // The configuration remains if the package is removed or its service disabled. `ufw enable`
    // does not start the service, and it is also active while the firewall is disabled.
    let config = host.text(UFW).await?.unwrap_or_default();
    let is_enabled = config.lines().any(|line| line.trim() == "ENABLED=yes");
    Ok(is_enabled && ServiceState::of(host, "ufw").await?.in_use())
}

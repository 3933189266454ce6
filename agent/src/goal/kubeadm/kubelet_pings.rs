//! Lets the kubelet replace a connection to a dead API server before its healthy node is NotReady.
//!
//! Many load balancers do not close such a connection. client-go pings it after 30 s and waits 15 s
//! for the answer, and the kubelet's last report may be 10 s older. That exceeds the grace period of
//! 40 or 50 s. Only the ping comes sooner here, so a slow API server keeps its time for the answer.

use crate::goal::own_file;
use crate::host::{Host, Result};

/// The drop-ins of an administrator come later, and override it.
const DROP_IN: &str = "/etc/systemd/system/kubelet.service.d/00-quorate-pings.conf";
const SETTINGS: &str = "[Service]\nEnvironment=HTTP2_READ_IDLE_TIMEOUT_SECONDS=5\n";

/// Writes the drop-in before a start of the kubelet. It is no reason for a restart by itself.
pub(super) async fn prepare(host: &dyn Host) -> Result<()> {
    // The CIS benchmark requires this mode.
    own_file::put_with_mode(host, DROP_IN, &[own_file::WRITTEN, SETTINGS].concat(), 0o600).await
}

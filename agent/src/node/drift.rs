//! The result of the node's last check for drift.

use quorate_proto::{DriftRecord, in_one_line};

use crate::host::{Host, Result, stored};

pub(crate) const RECORD: &str = "/var/lib/quorate-executor/drift.json";

/// Returns the result of the last check; `None` if there was none. A record that cannot be read is
/// reported as drift.
pub async fn record(host: &dyn Host) -> Result<Option<DriftRecord>> {
    let at_s = host.clock_s().await;
    let unreadable = |error| Some(DriftRecord { at_s, drifted: vec![in_one_line(&error)] });
    Ok(stored::read(host, RECORD).await.unwrap_or_else(unreadable))
}

//! Keeps the controller of a DaemonSet from replacing pods, because it knows neither roles nor zones.
//!
//! A failed rollout keeps its hold. The controller would otherwise give the new template to all
//! nodes, if its pods are ready for a moment.

use quorate_proto::{Drift, Finding};
use serde_json::json;

use super::TIMEOUT;
use crate::goal::{Work, wait};
use crate::host::{Host, Result};
use crate::kubernetes::workloads::{HELD, Id, Strategy, has_hold};

/// Sets `OnDelete` before the template changes, unless the workload has a strategy of its own.
pub(super) async fn take(host: &dyn Host, work: &Work<'_>, id: &Id) -> Result<()> {
    if id.get(host).await?.is_none_or(|workload| workload.strategy != Strategy::Default) {
        return Ok(());
    }
    let note =
        "OnDelete is temporary: `quorate apply` continues the rollout, and restores RollingUpdate";
    let strategy = json!({"updateStrategy": {"type": "OnDelete"}});
    id.patch(host, json!({"metadata": {"annotations": {HELD: note}}, "spec": strategy})).await?;
    settle(host, work, id).await
}

/// Undoes [`take`].
pub(super) async fn release(host: &dyn Host, work: &Work<'_>, id: &Id) -> Result<()> {
    if id.get(host).await?.is_none_or(|workload| !has_hold(&workload.metadata)) {
        return Ok(());
    }
    let spec = json!({"updateStrategy": {"type": "RollingUpdate"}});
    id.patch(host, json!({"metadata": {"annotations": {HELD: null}}, "spec": spec})).await?;
    settle(host, work, id).await
}

/// Waits for the controller's new status, which would conflict with the next write.
async fn settle(host: &dyn Host, work: &Work<'_>, id: &Id) -> Result<()> {
    let observed = async || {
        let behind = id.get(host).await?.filter(|workload| !workload.is_observed);
        Ok(Finding::from_drifts(behind.map(|_| Drift::new("status", "outdated", "current"))))
    };
    let what = format!("the controller manager has seen the strategy of {}", id.name);
    wait::until(observed, host, work, &what, TIMEOUT).await
}

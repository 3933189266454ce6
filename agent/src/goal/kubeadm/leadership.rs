//! Waits for the election that follows the end of the leading controller manager.
//!
//! Until then no controller runs: the next drain would evict pods that stay in their Services.

use std::sync::OnceLock;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use quorate_proto::{Drift, Finding};

use crate::goal::{Work, wait};
use crate::host::{Host, Result};
use crate::kubernetes::{SYSTEM, namespaced};

pub(super) const CONTROLLER_MANAGER: &str = "kube-controller-manager";
/// By default the leader renews its Lease every 2 s, and another one takes it after 15 s.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until the Lease is renewed. That may never happen, as with `--leader-elect=false`, so the
/// timeout is no error.
pub(super) async fn await_leader(host: &dyn Host, work: &Work<'_>) {
    let first = OnceLock::new();
    let renewed = async || {
        let Some(now) = renewal(host).await? else { return Ok(Finding::Satisfied) };
        let drift = Drift::new(format!("Lease {CONTROLLER_MANAGER}"), "not renewed", "renewed");
        Ok(Finding::from_drifts((*first.get_or_init(|| now.clone()) == now).then_some(drift)))
    };
    wait::until(renewed, host, work, "a controller manager leads", TIMEOUT).await.ok();
}

async fn renewal(host: &dyn Host) -> Result<Option<MicroTime>> {
    let lease = namespaced::<Lease>(host, SYSTEM).await?.get_opt(CONTROLLER_MANAGER).await?;
    Ok(lease.and_then(|lease| lease.spec?.renew_time))
}

//! The certificate authority of the cluster on a node, and its replacement.

use quorate_proto::{CaFacts, CaRotationFacts};

use crate::host::{Host, Result};
use crate::kubeadm::{CA, CROSS_CA, NEXT, pki};

/// API server and kubelet notice a new ca.crt immediately, or when they compare it every minute.
const RELOAD_MS: u64 = 65_000;

/// Returns the certificate authority; `None` if the node has none.
pub(crate) async fn authority(host: &dyn Host) -> Result<Option<CaFacts>> {
    let Some(pem) = host.read(CA).await? else { return Ok(None) };
    let Ok(authority) = pki::authority(&String::from_utf8_lossy(&pem)) else { return Ok(None) };
    let age_ms = host.uptime_ms().saturating_sub(host.written_ms(CA).await?);
    Ok(Some(CaFacts { is_new: age_ms < RELOAD_MS, ..authority }))
}

/// Returns the state of a replacement, also of a completed one.
pub(crate) async fn of(host: &dyn Host) -> Result<CaRotationFacts> {
    let Some(cross_pem) = host.text(CROSS_CA).await? else { return Ok(CaRotationFacts::default()) };
    let next = host.text(&format!("{NEXT}/ca.crt")).await?;
    let key = host.read(&format!("{NEXT}/ca.key")).await?.unwrap_or_default();
    // A replacement before this one has left its cross certificate.
    let next = next.filter(|next| {
        pki::have_same_key(&cross_pem, next) && pki::is_key_of(&key, next.as_bytes())
    });
    Ok(CaRotationFacts {
        next: next.and_then(|next| pki::authority(&next).ok()),
        created_s: pki::created_s(&cross_pem).unwrap_or_default(),
        cross_pem: Some(cross_pem),
        sealed_key: host.text(&format!("{NEXT}/ca.key.sealed")).await?,
    })
}

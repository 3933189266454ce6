//! Goal: the control plane has the certificate authority that replaces the cluster's, with its key.
//!
//! One control plane creates both. The others get the key encrypted, and accept it only with a
//! certificate that the present authority has signed.

use std::time::{Duration, UNIX_EPOCH};

use quorate_proto::goal::{CaRotation, CaStage, KubeNode};
use quorate_proto::{ActivityKind, Drift, Finding};
use quorate_trust::cross_certificate;

use super::guard;
use super::next_authority_sealed::open;
use crate::goal::Work;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::{CA, CA_KEY, CROSS_CA, NEXT, phase, pki};
use crate::node::facts;

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    if let Some(why) = guard::foreign_data(host, node, node.cluster.ca.as_ref()).await? {
        return Ok(Finding::Refused { why });
    }
    if is_prepared(host, node).await? {
        return Ok(Finding::Satisfied);
    }
    if received(node).is_none()
        && let Some(why) = obstacle(host).await?
    {
        return Ok(Finding::Refused { why });
    }
    Ok(Finding::Drifted(vec![Drift::new(format!("{NEXT}/ca.crt"), "missing", "present")]))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    guard::refuse_foreign_data(host, node, work.material).await?;
    if is_prepared(host, node).await? {
        return Ok(());
    }
    match received(node) {
        Some(rotation) => install(host, work, rotation).await,
        None => create(host, work, node).await,
    }
}

/// Returns the authority of another control plane; `None` if this one has to create it.
fn received(node: &KubeNode) -> Option<&CaRotation> {
    node.cluster.ca_rotation.as_ref().filter(|rotation| rotation.stage != CaStage::Complete)
}

async fn is_prepared(host: &dyn Host, node: &KubeNode) -> Result<bool> {
    let next = facts::ca_rotation(host).await?.next;
    let Some(rotation) = received(node) else { return Ok(next.is_some()) };
    let is_it = |pem: &str| pki::have_same_key(pem, &rotation.authority_pem);
    let key = host.read(CA_KEY).await?.unwrap_or_default();
    let ca = host.text(CA).await?.unwrap_or_default();
    let signs = is_it(&ca) && pki::is_key_of(&key, ca.as_bytes());
    Ok(signs || next.is_some_and(|next| is_it(&next.pem)))
}

/// Returns why the authority of the cluster cannot be replaced.
async fn obstacle(host: &dyn Host) -> Result<Option<String>> {
    let ca = host.text(CA).await?.unwrap_or_default();
    let key = host.read(CA_KEY).await?.unwrap_or_default();
    Ok(if !pki::is_key_of(&key, ca.as_bytes()) {
        Some(format!(
            "{CA_KEY} is not the key of {CA}: an external certificate authority has to be replaced where \
             its key is"
        ))
    } else if pki::certificates(&ca).len() != 1 {
        Some(format!("{CA} has several certificates: leave only the one that belongs to {CA_KEY}"))
    } else if !pki::can_sign_authority(&ca) {
        Some(format!(
            "{CA} may not sign another authority, so clients that know only this one would reject the API \
             servers: replace it manually"
        ))
    } else {
        None
    })
}

async fn create(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    if let Some(why) = obstacle(host).await? {
        return Err(HostError::Refused(why));
    }
    // kubeadm fails if one of the files is missing.
    for file in ["ca.crt", "ca.key"] {
        host.remove(&format!("{NEXT}/{file}")).await?;
    }
    phase::certificate_in(host, work, node, NEXT, "ca").await?;
    let next = host.text(&format!("{NEXT}/ca.crt")).await?.unwrap_or_default();
    let ca = host.text(CA).await?.unwrap_or_default();
    let Some(key) = host.read_secret(CA_KEY).await? else { return Ok(()) };
    let now = UNIX_EPOCH + Duration::from_millis(host.clock_ms().await);
    let cross = cross_certificate(&ca, &key, &next, now);
    let cross = cross.map_err(|error| HostError::Refused(error.to_string()))?;
    host.write(CROSS_CA, cross.as_bytes(), 0o644).await
}

async fn install(host: &dyn Host, work: &Work<'_>, rotation: &CaRotation) -> Result<()> {
    work.progress.doing(ActivityKind::Own, "installing the next certificate authority");
    let CaRotation { authority_pem, cross_pem, sealed_key, holder, .. } = rotation;
    let key = open(phase::material(work)?, sealed_key);
    let key = key.filter(|key| pki::is_key_of(key.expose().as_bytes(), authority_pem.as_bytes()));
    let key = key.ok_or_else(|| {
        HostError::NotYet(format!("{holder} has not encrypted the key of the next authority yet"))
    })?;
    let ca = host.text(CA).await?.unwrap_or_default();
    if !pki::is_cross_certificate(cross_pem, authority_pem, &ca) {
        return Err(HostError::Refused(format!(
            "the certificate authority of the cluster has not signed the next one of {holder}: compare {CA} \
             of the control planes"
        )));
    }
    host.write(&format!("{NEXT}/ca.key"), key.expose().as_bytes(), 0o600).await?;
    // The facts of another node may have more than was verified.
    let [authority, cross] = [authority_pem, cross_pem].map(|pem| pki::first_certificate(pem));
    host.write(&format!("{NEXT}/ca.crt"), authority.as_bytes(), 0o644).await?;
    host.write(CROSS_CA, cross.as_bytes(), 0o644).await
}

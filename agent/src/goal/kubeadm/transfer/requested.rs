//! Goal: the node has a key for receiving the certificate authorities, and reports its public part.

use quorate_proto::{Drift, Finding};

use crate::goal::Work;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::transfer::{KEY, REQUEST};

pub(in crate::goal) async fn check(host: &dyn Host) -> Result<Finding> {
    let wanted = host.read_secret(KEY).await?.as_ref().and_then(super::public);
    let is_missing = wanted.is_none() || host.text(REQUEST).await? != wanted;
    Ok(Finding::from_drifts(is_missing.then(|| Drift::new(REQUEST, "missing", "present"))))
}

pub(in crate::goal) async fn apply(host: &dyn Host, _work: &Work<'_>) -> Result<()> {
    if check(host).await?.is_satisfied() {
        return Ok(());
    }
    let pair = super::new_key().and_then(|key| Some((super::public(&key)?, key)));
    let (public, key) =
        pair.ok_or_else(|| HostError::Refused("no key was generated".to_owned()))?;
    host.write(KEY, key.expose().as_bytes(), 0o600).await?;
    host.write(REQUEST, public.as_bytes(), 0o600).await
}

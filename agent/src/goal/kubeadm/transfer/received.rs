//! Goal: a control plane has the files that all control planes share, from the init control plane.

use quorate_proto::goal::Transfer;
use quorate_proto::{ActivityKind, Finding};

use crate::goal::Work;
use crate::goal::kubeadm::certificates::{preflight, shared_drifts, shared_paths};
use crate::goal::kubeadm::guard;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::{CA, pki, transfer};

pub(in crate::goal) async fn check(host: &dyn Host, goal: &Transfer) -> Result<Finding> {
    if let Some(why) = guard::foreign_data(host, &goal.on, goal.on.cluster.ca.as_ref()).await? {
        return Ok(Finding::Refused { why });
    }
    Ok(Finding::from_drifts(shared_drifts(host, &goal.on).await?))
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &Transfer,
) -> Result<()> {
    let Transfer { on, peer, .. } = goal;
    if shared_drifts(host, on).await?.is_empty() {
        return transfer::end(host).await;
    }
    let opened = super::receive(host, goal).await?;
    let mut files = Vec::from_iter(shared_paths(on).into_iter().zip(opened.expose().split('\0')));
    let pem = files.iter().find(|(path, _)| path == CA).map(|(_, pem)| *pem);
    let ca = pem.and_then(|pem| pki::authority(pem).ok()).map(|authority| authority.spki);
    if ca.is_none() || on.cluster.ca.is_some() && ca != on.cluster.ca {
        return Err(HostError::Refused(format!(
            "{peer} has sent another certificate authority than that of the cluster: compare {CA} \
             of the control planes"
        )));
    }
    if let Some(why) = guard::foreign_data(host, on, ca.as_ref()).await? {
        return Err(HostError::Refused(why));
    }
    // That of `kubeadm join` would need an API server.
    preflight(host, work, on, false).await?;
    work.progress.doing(ActivityKind::Own, format!("writing the authorities of {peer}"));
    host.write(transfer::RECEIVED, b"", 0o600).await?;
    // A plan takes a node with ca.key for one that can initialise the cluster.
    files.sort_by_key(|(path, _)| (path.ends_with("/pki/ca.key"), path == CA));
    for (path, text) in files {
        host.write(&path, text.as_bytes(), if path.ends_with(".key") { 0o600 } else { 0o644 })
            .await?;
    }
    transfer::end(host).await
}

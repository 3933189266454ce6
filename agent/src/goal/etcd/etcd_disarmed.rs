//! Goal: etcd does not have the alarm NOSPACE, with which it rejects all writes.

use quorate_proto::{Drift, EtcdDatabase, Finding};

use crate::goal::Work;
use crate::host::{Host, HostError, Result, Upkeep};
use crate::node::etcd_space;

pub(super) async fn check(host: &dyn Host) -> Result<Finding> {
    let (_, own) = etcd_space::own(host).await?;
    let drift = || Drift::new("the alarm of etcd", EtcdDatabase::NOSPACE, "none");
    Ok(Finding::from_drifts(own.is_full().then(drift)))
}

pub(super) async fn apply(host: &dyn Host, _: &Work<'_>) -> Result<()> {
    let (own_url, own) = etcd_space::own(host).await?;
    if !own.is_full() {
        return Ok(());
    }
    for (url, answer) in etcd_space::of_voters(host).await? {
        // A member that is down raises the alarm again if it returns without room.
        let Ok(database) = answer else { continue };
        if let Some(quota) =
            etcd_space::quota(host, &database).await?.filter(|it| database.bytes >= *it)
        {
            return Err(HostError::Refused(format!(
                "etcd at {url} still has {} bytes, and its quota is {quota}: raise {} in \
                 spec.kubeadm.extraArgs.etcd, run `quorate apply`, then the same command again",
                database.bytes,
                EtcdDatabase::QUOTA
            )));
        }
    }
    host.maintain_etcd(own_url, Upkeep::Disarm).await
}

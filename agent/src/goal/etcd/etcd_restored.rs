//! Goal: the member of this node has the data of a restore. It starts when its certificates and
//! settings are as specified.

use quorate_proto::{Drift, Finding, Restore, RestoreRecord, RestoreStage};

use crate::backup::restore::{self, move_across, remove, rename};
use crate::goal::Work;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::{PKI, etcd_folder};

pub(super) async fn check(host: &dyn Host, restore: &Restore) -> Result<Finding> {
    let is_restored = restore::stage(host, restore).await? == Some(RestoreStage::Restored);
    let drift = Drift::new(etcd_folder::member(host).await?, "missing", "the restored data");
    Ok(Finding::from_drifts((!is_restored).then_some(drift)))
}

pub(super) async fn apply(host: &dyn Host, _: &Work<'_>, restore: &Restore) -> Result<()> {
    if check(host, restore).await?.is_satisfied() {
        return Ok(());
    }
    if restore::stage(host, restore).await? != Some(RestoreStage::Stopped) {
        return Err(HostError::Refused("etcd has not been stopped for the restore".to_owned()));
    }
    let prepared = restore::prepared(host, restore).await?;
    let [pki, member] = ["pki", "member"].map(|name| format!("{prepared}/{name}"));
    // An interrupted attempt may have moved them.
    if !host.list(&pki).await?.is_empty() && host.list(PKI).await?.is_empty() {
        move_across(host, &pki, PKI).await?;
    }
    if !host.list(&member).await?.is_empty() {
        rename(host, &member, &etcd_folder::member(host).await?).await?;
    }
    let backup = restore::prepared_from(host, restore).await?;
    let record = RestoreRecord { restore: restore.clone(), stage: RestoreStage::Restored, backup };
    restore::set_record(host, &record).await?;
    remove(host, &prepared).await
}

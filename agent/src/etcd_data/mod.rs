//! Finds out whether etcd still has the data that it had.
//!
//! etcd cannot know that: a member with an empty disk gets its previous IDs again, and raft accepts
//! it. So each control plane and etcd node is a client that remembers its last acknowledged write
//! (`witness`), in a file outside the data directory (`record`).

pub(crate) mod acceptance;
mod member;
pub(crate) mod record;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod wal;
pub(crate) mod witness;

use quorate_proto::{Divergence, EtcdData, EtcdFacts};

pub(crate) use self::member::{MOUNT_DROP_IN, Member, client_url, mount_drop_in};
use crate::host::{Comparison, Host, Result};
use crate::kubeadm::etcd_folder;

/// Returns what the files of the node say about its data; `None` if it neither has a member nor
/// has recorded a cluster.
pub(crate) async fn facts(host: &dyn Host) -> Result<Option<EtcdData>> {
    let (member, record) = (Member::of(host).await?, record::read(host).await?);
    if (member.is_none() && record.is_none()) || etcd_folder::is_unmanaged(host).await? {
        return Ok(None);
    }
    let mut data = EtcdData {
        directory: etcd_folder::path(host).await?,
        cluster_id: wal::cluster_id(host).await,
        ..EtcdData::default()
    };
    if let Some(member) = member {
        (data.is_sealed, data.awaits_mount) = (Some(member.is_sealed), member.awaits_mount);
    }
    if let Some(record) = record {
        data.voters = Some(record.members.len());
        (data.identity, data.contradictions) = (Some(record.identity), record.contradictions);
    }
    Ok(Some(data))
}

/// Returns the members that are unhealthy because their revisions differ.
pub(crate) async fn diverged(host: &dyn Host, facts: Option<&EtcdFacts>) -> Vec<Divergence> {
    let is_mixed = |it: &EtcdFacts| it.leader.is_some() && it.voters().any(|voter| !voter.healthy);
    if !facts.is_some_and(is_mixed) {
        return Vec::new();
    }
    // Without an answer, such a member is still reported as unhealthy.
    host.etcd_divergence(Comparison::Revisions).await.unwrap_or_default()
}

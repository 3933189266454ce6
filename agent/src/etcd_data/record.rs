//! Stores the identity of the cluster, and the node's last acknowledged write.

use quorate_proto::{ClusterIdentity, Contradiction, Sha256};
use serde::{Deserialize, Serialize};

use crate::host::{Host, Result, stored};
pub(super) use crate::kubeadm::etcd_origin::read as authority;

pub(crate) const PATH: &str = "/var/lib/quorate-executor/etcd-identity.json";

/// The content of the file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The digest of etcd's first CA certificate. After `kubeadm reset` the record no longer applies.
    pub(crate) authority: Sha256,
    /// The key that only this node writes. Its last write has the revision of the identity.
    pub(crate) key: String,
    pub(crate) identity: ClusterIdentity,
    /// The client URLs of the voters, for the time when the node's own member is down.
    pub(crate) members: Vec<String>,
    pub(crate) contradictions: Vec<Contradiction>,
    /// When a person accepted these data, in seconds since 1970. Earlier backups may be ahead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) accepted_s: Option<i64>,
}

/// Returns the record; `None` if there is none for the cluster whose certificates the node has.
pub(crate) async fn read(host: &dyn Host) -> Result<Option<Record>> {
    let Some(authority) = authority(host).await? else { return Ok(None) };
    Ok(stored::read::<Record>(host, PATH).await?.filter(|it| it.authority == authority))
}

pub(super) async fn write(host: &dyn Host, record: &Record) -> Result<()> {
    stored::write(host, PATH, record).await
}

//! Identifies a cluster by the digest of its first etcd CA, as backups and the record of etcd's data
//! do. After a rotation, a comment in etcd/ca.crt has that digest, so that it reaches joining nodes.

use quorate_proto::Sha256;

use super::ETCD_CA;
use crate::host::{Host, Result};

const COMMENT: &str = "# quorate identifies this cluster by its first etcd CA (v1): ";

/// Returns the identity of the node's cluster; `None` if the node has no CA for etcd.
pub(crate) async fn read(host: &dyn Host) -> Result<Option<Sha256>> {
    Ok(host.read(ETCD_CA).await?.map(|file| of(&file)))
}

/// Returns the identity in the content of an etcd/ca.crt.
pub(crate) fn of(file: &[u8]) -> Sha256 {
    noted(&String::from_utf8_lossy(file)).unwrap_or_else(|| Sha256::of(file))
}

/// Returns the identity in the comment; `None` if the CA was never rotated.
pub(crate) fn noted(file: &str) -> Option<Sha256> {
    file.lines().find_map(|line| line.strip_prefix(COMMENT)?.to_owned().try_into().ok())
}

/// Returns the line that gives the successor of a file the same identity.
pub(crate) fn comment(file: &[u8]) -> String {
    format!("{COMMENT}{}\n", of(file))
}

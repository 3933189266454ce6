//! Which cluster the etcd data on a node belong to, and what contradicts that.

use serde::{Deserialize, Serialize};

/// The etcd data of a control plane or an etcd node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EtcdData {
    /// The data directory, such as `/var/lib/etcd`.
    pub directory: String,
    /// Whether the member exits if it starts without data; `None` if the node has no member.
    pub is_sealed: Option<bool>,
    /// Whether the member starts only after its data directory is mounted.
    pub awaits_mount: bool,
    /// The cluster ID in the member's write-ahead log, which is known while etcd is down.
    pub cluster_id: Option<u64>,
    /// `None` until the node has seen all voters agree.
    pub identity: Option<ClusterIdentity>,
    /// The number of voters at the node's last write, which is known while etcd is down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub voters: Option<usize>,
    /// The members that serve data without the node's last acknowledged write.
    pub contradictions: Vec<Contradiction>,
    /// The members whose revisions differ from those of the others.
    pub diverged: Vec<Divergence>,
}

/// A cluster, and how far its data got. Nodes record it outside etcd's data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterIdentity {
    /// etcd's cluster ID. A restore changes it. A second `kubeadm init` at one address does not.
    pub cluster_id: u64,
    /// The UID of the namespace kube-system; `None` if it cannot be read from etcd.
    pub uid: Option<String>,
    /// A revision that etcd has reached.
    pub revision: i64,
    /// When it did so, in seconds since 1970.
    pub at_s: i64,
    /// A raft index that the node's own member has committed; `None` if it has no member.
    pub commit: Option<u64>,
}

impl ClusterIdentity {
    /// Returns the identity of data at a revision.
    pub fn new(cluster_id: u64, uid: Option<String>, revision: i64) -> Self {
        Self { cluster_id, uid, revision, ..Self::default() }
    }

    /// Returns whether both are the same etcd cluster, as far as they are known.
    pub fn is_same_cluster(&self, other: &Self) -> bool {
        self.cluster_id == other.cluster_id && !self.has_other_uid(other)
    }

    /// Returns whether a restore has replaced the other cluster by this one. It keeps the objects
    /// of Kubernetes, and continues with higher revisions.
    pub fn succeeds(&self, other: &Self) -> bool {
        self.cluster_id != other.cluster_id
            && !self.has_other_uid(other)
            && self.revision > other.revision
    }

    fn has_other_uid(&self, other: &Self) -> bool {
        self.uid.as_ref().zip(other.uid.as_ref()).is_some_and(|(own, other)| own != other)
    }
}

/// A member that has a leader, and lacks a write which etcd has acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contradiction {
    /// The client URL of the member.
    pub url: String,
    /// Whether it is the member of the node that reports it.
    pub is_own: bool,
    /// The data that it serves.
    pub found: ClusterIdentity,
}

impl Contradiction {
    /// Returns the contradiction by the member at a client URL.
    pub fn new(url: String, is_own: bool, found: ClusterIdentity) -> Self {
        Self { url, is_own, found }
    }
}

/// A member whose data differ from those of at least half of the members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Divergence {
    /// The name of the member.
    pub member: String,
    /// Its revision or hash, and that of another member.
    pub evidence: String,
}

impl Divergence {
    /// Returns the divergence of a member.
    pub fn new(member: String, evidence: String) -> Self {
        Self { member, evidence }
    }
}

impl EtcdData {
    /// Returns whether the node has a member that could start without its data.
    pub fn is_unprotected(&self) -> bool {
        self.is_sealed.is_some_and(|is_sealed| !is_sealed || !self.awaits_mount)
    }

    /// Returns whether the node's own member serves another cluster than the recorded one.
    pub fn serves_other_cluster(&self) -> bool {
        let mut own = self.contradictions.iter().filter(|it| it.is_own);
        own.any(|it| self.identity.as_ref().is_some_and(|known| !known.is_same_cluster(&it.found)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(cluster_id: u64, uid: &str, revision: i64) -> ClusterIdentity {
        ClusterIdentity::new(cluster_id, (!uid.is_empty()).then(|| uid.to_owned()), revision)
    }

    #[test]
    fn second_init_is_another_cluster() {
        let known = identity(7, "a", 2_278);
        let found = [identity(7, "a", 9), identity(7, "", 9), identity(7, "b", 9)];
        assert_eq!(found.map(|it| known.is_same_cluster(&it)), [true, true, false]);
    }

    #[test]
    fn only_a_restore_succeeds_a_cluster() {
        let known = identity(7, "a", 2_278);
        assert!(identity(8, "a", 1_000_002_000).succeeds(&known));
        for other in [identity(8, "a", 9), identity(8, "b", 9_000), identity(7, "a", 9_000)] {
            assert!(!other.succeeds(&known), "{other:?}");
        }
    }
}

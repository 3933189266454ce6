//! Makes a young etcd v3.5 member write a snapshot of its raft log before it is upgraded.
//!
//! A member replays its log from the last such snapshot at each start. If that includes the entry
//! that once set the cluster version to 3.5, etcd v3.6 takes it for a downgrade, and writes a
//! snapshot in the middle of the replay, with the voters of that moment and today's members
//! (`ClusterVersionSet` in `server/etcdserver/apply`, at least up to v3.6.18). At the next start it
//! rejects the replayed joins as duplicates. The member is then its own only voter, elects itself,
//! and serves without the writes of the others.
//!
//! The entry is among the first after an init or a restore, so the danger lasts until the first
//! regular snapshot: `snapshot-count` entries later, which is about an hour by default.

use std::time::Duration;

use quorate_proto::goal::KubeNode;
use quorate_proto::{Drift, EtcdMember, Finding};

use crate::goal::{Work, wait};
use crate::host::{Host, Result};
use crate::kubeadm::etcd_folder;

/// The cluster version is set right after the first election, far below this raft index.
const PAST_VERSION: u64 = 1_000;
/// Empty entries between two checks.
const BATCH: u32 = 2_000;
/// kubeadm's `snapshot-count` takes seconds, and etcd's own default ten times as long.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Prepares a healthy member for a restart as a version of etcd, such as `3.6.5-0`.
pub(super) async fn before_start_as(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    version: &str,
) -> Result<()> {
    let is_3_5 = |version: &str| version.trim_start_matches('v').starts_with("3.5.");
    let url = EtcdMember::client_url(node.address);
    if is_3_5(version) || !is_3_5(&host.etcd_database(&url).await?.version) {
        return Ok(());
    }
    let attempt = async || {
        if newest(host).await? > PAST_VERSION {
            return Ok(Finding::Satisfied);
        }
        host.etcd_pad(&url, BATCH).await?;
        Ok(Finding::from_drifts([Drift::new("snapshot of the raft log", "none yet", "written")]))
    };
    let what = format!("the etcd member {} has a snapshot for its upgrade", node.node);
    wait::until(attempt, host, work, &what, TIMEOUT).await
}

/// Returns the raft index of the newest snapshot, whose file is `TERM-INDEX.snap`; 0 without one.
async fn newest(host: &dyn Host) -> Result<u64> {
    let names = host.list(&format!("{}/snap", etcd_folder::member(host).await?)).await?;
    let index = |name: &String| {
        u64::from_str_radix(name.strip_suffix(".snap")?.split_once('-')?.1, 16).ok()
    };
    Ok(names.iter().filter_map(index).max().unwrap_or_default())
}

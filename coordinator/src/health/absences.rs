//! Decides when an absence has lasted long enough to speak of a loss. Before that, a machine may
//! only be rebooting, and advice to remove it or to restore etcd would destroy data for nothing.

use quorate_proto::{Facts, NodeName};

use super::vitals;
use crate::plan::Observed;

/// A server with much memory needs several minutes to boot.
const LOST_S: u64 = 600;

/// Returns whether a node is known to have been away for long. One that is no Kubernetes node, or
/// whose kubelet reports, never is.
pub(crate) fn may_be_lost(node: &NodeName, observed: &Observed) -> bool {
    let away_s = vitals(observed).and_then(|vitals| vitals.not_ready_s.get(node.as_str()));
    // After the boot of a whole site, the age includes the time for which it was off.
    let mut planes = observed.all_facts().filter(|facts| facts.nodes.is_some());
    away_s.is_some_and(|away_s| *away_s >= LOST_S)
        && planes.any(|facts| facts.machine.up_ms / 1_000 >= LOST_S)
}

/// Returns whether etcd has accepted a write recently, or a machine with its data has just booted.
pub(crate) fn quorum_may_return(observed: &Observed) -> bool {
    let age_s = |facts: &Facts| {
        let data = facts.kubernetes.etcd_state.as_ref()?;
        let written_s = data.identity.as_ref().map_or(0, |identity| identity.at_s.unsigned_abs());
        let since_s = (facts.machine.clock_ms / 1_000).saturating_sub(written_s);
        Some(since_s.min(facts.machine.up_ms / 1_000))
    };
    observed.all_facts().filter_map(age_s).any(|age_s| age_s < LOST_S)
}

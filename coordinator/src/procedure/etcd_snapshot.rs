//! The steps that save etcd before an upgrade.

use quorate_proto::goal::EtcdGoal;
use quorate_proto::{Goal, Occasion, StepId, Version};

use super::back_up;
use crate::plan::{ConcurrencyGroup, Observed, StepsBuilder, Warning, votes};
use crate::spec::ClusterSpec;

/// The loss of one node leaves a snapshot.
const COPIES: usize = 2;

/// Adds backups or, without these, snapshots on the nodes, and returns the steps. They are pending
/// only if a step behind them is.
pub(super) fn save_etcd(
    builder: &mut StepsBuilder,
    spec: &ClusterSpec,
    observed: &Observed,
    backup: bool,
) -> Vec<StepId> {
    if spec.custom.rolls_back {
        // With the occasion of an upgrade, it would replace the backup that a rollback returns to.
        let before = || back_up::before(Occasion::Restore, builder, spec, observed, &[]);
        return backup.then(before).unwrap_or_default();
    }
    builder.warn(
        (!spec.manages_etcd() && !has_begun(spec, observed)).then_some(Warning::EtcdNotSaved),
    );
    if backup && spec.backups.is_some() {
        if has_begun(spec, observed) {
            return Vec::new();
        }
        return back_up::before(Occasion::Upgrade, builder, spec, observed, &[]);
    }
    let members = spec.etcd_members().map(|node| &node.name);
    // A member that does not work yet is repaired by the steps behind these.
    let works = |node: &&_| observed.why_unreachable(node).is_none() && votes(node, observed);
    let external = spec.external_etcd.as_ref().map(|release| release.version);
    let is_new = |version: &Version| {
        let mut used = observed.all_facts().filter_map(|it| it.kubernetes.in_force.etcd_version);
        used.any(|used| used != *version)
    };
    let changes = external.filter(is_new);
    let snapshot = || Goal::Etcd(EtcdGoal::EtcdSnapshot(changes.unwrap_or(spec.version)));
    let save = |node| builder.add_in_group(ConcurrencyGroup::EtcdDisks, node, snapshot(), &[]);
    members.filter(works).take(COPIES).map(save).collect()
}

/// Returns whether components have the new versions, so that a backup would be no way back.
fn has_begun(spec: &ClusterSpec, observed: &Observed) -> bool {
    let mut used = observed.all_facts().map(|facts| &facts.kubernetes.in_force);
    let etcd = spec.external_etcd.as_ref().map(|release| release.version);
    used.clone().any(|it| it.version == Some(spec.version))
        && (etcd.is_none() || used.any(|it| it.etcd_version == etcd))
}

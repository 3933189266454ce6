//! Selects the data of a restore, and the member that gets them.

use std::collections::BTreeSet;

use quorate_proto::goal::Backups;
use quorate_proto::{Backup, NodeName, RestoreSource, Version};
use serde::{Deserialize, Serialize};

use crate::plan::wrong_data::{self, WrongData};
use crate::plan::{Blocked, Observed};
use crate::spec::ClusterSpec;

/// The source that a person selects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum From {
    /// A backup of etcd by its ID, or the newest one.
    Backup(Option<String>),
    /// A member that lost its quorum, or the one with the newest data.
    Survivor(Option<NodeName>),
}

/// What the copies on the coordinator's machine offer to a restore.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outside {
    /// The newest backup of each copy.
    pub newest: Vec<Backup>,
    /// Whether a copy has the backup that a person has named.
    pub has_named: bool,
}

/// Returns the backup with an ID, or the newest one, and a member that can read it, if need be
/// from a copy that it gets before the run.
pub(super) fn backup(
    id: Option<&str>,
    outside: &Outside,
    spec: &ClusterSpec,
    observed: &Observed,
) -> Result<(NodeName, RestoreSource), Blocked> {
    let members = spec.etcd_members().map(|node| &node.name);
    let is_shared = spec.backups.as_ref().is_some_and(Backups::is_shared);
    let copied = only_outside(id, outside, spec, observed).map(|backup| backup.id.as_str());
    let known = known(id, spec, observed);
    if let Some((node, backup)) = known.filter(|_| copied.is_none()) {
        // A node that is lost may have added a newer one to a common repository.
        let id = (id.is_some() || !is_shared).then(|| backup.id.clone());
        return Ok((node.clone(), RestoreSource::Backup(id)));
    }
    // Only machines that have made a backup know what the repository has.
    let are_new = spec.etcd_members().all(|node| observed.backups(&node.name).is_none());
    let is_sent = are_new || copied.is_some() || outside.has_named;
    // A node with backups of its own cannot take the copy of another repository.
    let is_taken = |node: &NodeName| !is_shared && observed.backups(node).is_some();
    match members
        .min_by_key(|node| (is_taken(node), !observed.has_joined(node)))
        .filter(|_| is_shared || (is_sent && spec.backups.is_some()))
    {
        Some(node) => Ok((node.clone(), RestoreSource::Backup(copied.or(id).map(str::to_owned)))),
        None => Err(Blocked::NoBackup { id: id.map(str::to_owned) }),
    }
}

/// Returns the backup that is selected although members have others, if only a copy has it: its
/// node is lost, and the survivors' backups are older.
pub(super) fn only_outside<'a>(
    id: Option<&str>,
    outside: &'a Outside,
    spec: &ClusterSpec,
    observed: &Observed,
) -> Option<&'a Backup> {
    let is_shared = spec.backups.as_ref().is_some_and(Backups::is_shared);
    let (_, newest) = known(None, spec, observed).filter(|_| !is_shared)?;
    let of_cluster = outside.newest.iter().filter(|copied| copied.cluster == newest.cluster);
    let copied = Backup::select(of_cluster, id)?;
    let is_newer = |own: &Backup| (copied.revision(), copied.at_s) > (own.revision(), own.at_s);
    known(id, spec, observed).is_none_or(|(_, own)| is_newer(own)).then_some(copied)
}

/// Returns the backup among those that members have recorded, and such a member. Only its ID
/// selects an unverified one.
pub(super) fn known<'a>(
    id: Option<&str>,
    spec: &ClusterSpec,
    observed: &'a Observed,
) -> Option<(&'a NodeName, &'a Backup)> {
    let of_members = || recorded(observed).filter(|(node, _)| spec.has_member(node));
    let Some(selected) = Backup::select(of_members().map(|(_, backup)| backup), id) else {
        return observed.nodes.keys().filter(|node| spec.has_member(node)).find_map(|node| {
            Some((node, observed.backups(node)?.unverified.iter().find(|it| it.is_named(id))?))
        });
    };
    of_members().find(|(_, backup)| *backup == selected)
}

pub(super) fn recorded(observed: &Observed) -> impl Iterator<Item = (&NodeName, &Backup)> {
    let records = observed.nodes.keys().filter_map(|node| Some((node, observed.backups(node)?)));
    records.flat_map(|(node, record)| record.backups.iter().map(move |backup| (node, backup)))
}

/// Returns the version of Kubernetes at the time of a backup. For one of an external etcd, that is
/// the version in the nearest backup of a control plane.
pub(super) fn kubernetes_of(backup: &Backup, observed: &Observed) -> Option<Version> {
    let distance = |other: &Backup| Some((other.at_s.abs_diff(backup.at_s), other.kubernetes?));
    let nearest = || recorded(observed).filter_map(|(_, other)| distance(other)).min();
    backup.kubernetes.or_else(|| Some(nearest()?.1))
}

/// Returns the highest revision that a member or a backup has. Clients may have seen it.
pub(super) fn highest_revision(observed: &Observed) -> u64 {
    let served = observed.all_facts().filter_map(|it| it.etcd.as_ref()?.revision.try_into().ok());
    let served = served.chain(wrong_data::current(observed).map(|it| it.revision.unsigned_abs()));
    recorded(observed).map(|(_, backup)| backup.revision()).chain(served).max().unwrap_or_default()
}

/// Returns the member with the newest data, if the others cannot bring the quorum back. With
/// `replace` they may be able to, and any member with data can be named.
pub(super) fn survivor(
    wanted: Option<&NodeName>,
    replace: bool,
    spec: &ClusterSpec,
    observed: &Observed,
) -> Result<NodeName, Blocked> {
    let members = spec.etcd_members().filter_map(|node| observed.facts(&node.name));
    let survivors: Vec<_> = members.filter(|facts| facts.kubernetes.etcd_data).collect();
    if let Some(wanted) = wanted {
        if !survivors.iter().any(|facts| facts.node == *wanted) {
            return Err(Blocked::NoSurvivor);
        }
        if replace {
            return Ok(wanted.clone());
        }
    }
    // Raft indexes are comparable only within one history.
    let wrong = WrongData::of(spec, observed);
    let is_right = |node: &NodeName| wrong.as_ref().is_none_or(|wrong| !wrong.concerns(node));
    let nodes = Vec::from_iter(survivors.iter().map(|it| it.node.clone()).filter(is_right));
    if !survivors.is_empty()
        && (nodes.is_empty() || !wanted.is_none_or(is_right))
        && let Some(wrong) = &wrong
    {
        return Err(wrong.blocked());
    }
    let clusters = nodes
        .iter()
        .filter_map(|it| observed.facts(it)?.kubernetes.etcd_state.as_ref()?.cluster_id);
    if BTreeSet::from_iter(clusters).len() > 1 {
        return Err(Blocked::SeveralSurvivors { nodes, newest: None });
    }
    // As in an election, the last entry decides: the others may not have learnt of its commit.
    let end = |node: &NodeName| {
        let held = &observed.facts(node)?.kubernetes;
        held.etcd_last_entry.or_else(|| Some((0, held.etcd_commit?)))
    };
    let newest = nodes.iter().rev().max_by_key(|node| end(node)).ok_or(Blocked::NoSurvivor)?;
    let chosen = wanted.unwrap_or(newest).clone();
    if nodes.len() == 1 {
        return Ok(chosen);
    }
    if let Some((own, highest)) = end(&chosen).zip(end(newest))
        && own < highest
    {
        let (newest, behind) = (newest.clone(), highest.1.saturating_sub(own.1).max(1));
        return Err(Blocked::OlderSurvivor { node: chosen, newest, behind });
    }
    let voters = observed.etcd().map(|(_, etcd)| etcd.voters().count());
    if !replace && voters.is_some_and(|voters| nodes.len() > voters / 2) {
        return Err(Blocked::QuorumCanReturn { nodes });
    }
    let is_known = nodes.iter().all(|node| end(node).is_some());
    if !is_known || (voters.is_none() && !replace) {
        let newest = is_known.then(|| newest.clone());
        return Err(Blocked::SeveralSurvivors { nodes, newest });
    }
    Ok(chosen)
}

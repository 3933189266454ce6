//! Compares the password of the backups on the nodes with the saved one. A node keeps the password
//! that it has, so its backups succeed even if nothing else can open them.

use quorate_proto::{BackupRecord, NodeName, PasswordTag};

use super::{Observed, Warning};
use crate::spec::ClusterSpec;

/// Returns whether a node has the saved password; `None` if it has none, or does not report it.
pub(crate) fn is_saved(node: &NodeName, saved: PasswordTag, observed: &Observed) -> Option<bool> {
    Some(observed.facts(node)?.kubernetes.backup_password? == saved)
}

/// Returns the warning about the nodes that are known to have another password.
pub(crate) fn warning(saved: PasswordTag, observed: &Observed) -> Option<Warning> {
    let differs = |node: &&NodeName| is_saved(node, saved, observed) == Some(false);
    let nodes = Vec::from_iter(observed.nodes.keys().filter(differs).cloned());
    (!nodes.is_empty()).then_some(Warning::OtherBackupPassword { nodes })
}

/// Returns the passwords with which nodes have made backups, each with the record of these.
pub(crate) fn in_use(observed: &Observed) -> impl Iterator<Item = (PasswordTag, &BackupRecord)> {
    let held = observed.all_facts().map(|facts| &facts.kubernetes);
    let known = held.filter_map(|held| Some((held.backup_password?, held.backup.as_ref()?)));
    known.filter(|(_, record)| !record.repository.is_empty())
}

/// Returns whether the nodes have replaced the saved password, as they have for each copy of the
/// state directory from before a rotation. No further node may get it then.
pub(crate) fn is_retired(saved: PasswordTag, spec: &ClusterSpec, observed: &Observed) -> bool {
    let wanted = spec.backups.as_ref().map(|backups| &backups.repository);
    in_use(observed).any(|(own, _)| own != saved)
        && !in_use(observed).any(|(own, record)| own == saved && Some(&record.repository) == wanted)
}

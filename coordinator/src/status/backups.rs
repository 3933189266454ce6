//! The backups that nodes have recorded.

use std::collections::BTreeMap;

use quorate_proto::{Backup, Drill, NodeName};
use serde::Serialize;

use crate::plan::Observed;
use crate::spec::{ClusterSpec, Role};

/// The output of `quorate backup list --output json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct BackupStatus {
    /// The verified backups, newest first.
    pub backups: Vec<Backup>,
    /// The snapshots of etcd whose check could not be completed, newest first.
    pub unverified: Vec<Backup>,
    /// What is wrong with the last backup of a node, such as that it failed or is outdated.
    pub problems: BTreeMap<NodeName, String>,
    /// The last test with a temporary control plane.
    pub drill: Option<Drill>,
    /// How long ago the newest backup of etcd was made.
    pub age_s: Option<i64>,
    /// The control planes and members of etcd whose backups are unknown.
    pub unreachable: Vec<NodeName>,
}

impl BackupStatus {
    /// Derives the status. `now_ms` is the time in milliseconds since 1970.
    pub fn of(spec: &ClusterSpec, observed: &Observed, now_ms: u64) -> Self {
        let now_s = i64::try_from(now_ms / 1000).unwrap_or(i64::MAX);
        let mut status = Self::default();
        for node in &spec.nodes {
            let has_backups =
                [Role::ControlPlane, Role::Etcd].iter().any(|it| node.roles.contains(it));
            if has_backups && observed.facts(&node.name).is_none() {
                status.unreachable.push(node.name.clone());
            }
            let Some(record) = observed.backups(&node.name) else { continue };
            status.problems.extend(record.problem(now_s).map(|why| (node.name.clone(), why)));
            status.backups.extend(record.backups.iter().cloned());
            status.unverified.extend(record.unverified.iter().cloned());
            let drill = status.drill.iter().chain(&record.drill);
            status.drill = drill.max_by_key(|drill| drill.at_s).cloned();
        }
        // Nodes with a common repository have the same ones.
        for backups in [&mut status.backups, &mut status.unverified] {
            backups.sort_by(|one, other| (other.at_s, &other.id).cmp(&(one.at_s, &one.id)));
            backups.dedup_by(|one, other| one.id == other.id);
        }
        let newest = Backup::select(status.backups.iter(), None);
        status.age_s = newest.map(|newest| now_s - newest.at_s);
        status
    }
}

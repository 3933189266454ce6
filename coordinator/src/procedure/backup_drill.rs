//! Starts a temporary control plane with the newest backup.

use quorate_proto::goal::{BackupRequest, Backups, EtcdGoal};
use quorate_proto::{Backup, Goal, NodeName, Role as OperatorRole};

use super::back_up::plan;
use super::{Steps, Title};
use crate::plan::{Blocked, ClusterState, DesiredSteps, Observed, StepsBuilder};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// A test that a person requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupDrill {
    /// The node with the newest backup.
    pub node: NodeName,
    /// The time of its last test before the request, in seconds since 1970.
    pub former: Option<i64>,
}

impl BackupDrill {
    /// Returns the test of the newest backup of etcd, on a node that can read it.
    pub fn of(spec: &ClusterSpec, observed: &Observed) -> Result<Self, Blocked> {
        if !spec.manages_etcd() {
            return Err(Blocked::UnmanagedEtcd);
        }
        // A control plane cannot read the folders of other nodes.
        if spec.external_etcd.is_some() && !spec.backups.as_ref().is_none_or(Backups::is_shared) {
            return Err(Blocked::NoDrill);
        }
        let newest = |node: &NodeSpec| {
            let record = observed.backups(&node.name)?;
            let revision = Backup::select(record.backups.iter(), None).map(Backup::revision);
            let former = record.drill.as_ref().map(|drill| drill.at_s);
            Some((revision, Self { node: node.name.clone(), former }))
        };
        let newest = spec.with_role(Role::ControlPlane).filter_map(newest);
        let newest = newest.max_by_key(|(revision, _)| *revision);
        newest.map(|(_, drill)| drill).ok_or(Blocked::NoBackup { id: None })
    }
}

impl Steps for BackupDrill {
    fn title(&self, cluster: &str) -> Title {
        Title {
            command: "quorate backup drill".to_owned(),
            purpose: Some("to test the newest backup".to_owned()),
            done: format!("the newest backup of cluster {cluster} served as a control plane"),
            idle: format!("the newest backup of cluster {cluster} has passed a drill meanwhile"),
            ..Title::default()
        }
    }

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        let state = ClusterState::of_existing(spec, observed)?;
        let Some(backups) = &spec.backups else { return Err(Blocked::NoBackups) };
        let node = spec.node(&self.node).ok_or(Blocked::NoBackup { id: None })?;
        let mut builder = StepsBuilder::new(spec, &state);
        let facts = observed.facts(&node.name);
        facts.map(|facts| spec.check_etcd_archive(facts)).transpose()?;
        let programs = spec.sources(facts).etcd.cloned().map(EtcdGoal::EtcdInstalled);
        let programs = programs.map(|goal| builder.add(&node.name, Goal::Etcd(goal), &[]));
        let request =
            BackupRequest { plan: plan(spec, backups, node), former: self.former, before: None };
        builder.add(&node.name, Goal::Etcd(EtcdGoal::Drilled(request)), programs.as_slice());
        Ok(builder.finish())
    }
}

//! Stops etcd and the API servers, gives one member the data of a backup or of a member that lost
//! its quorum, and starts the servers again as they ran. `restore_recovery` has the runs after it.

use quorate_proto::goal::{EtcdGoal, Kind, RestorePlan};
use quorate_proto::{
    Backup, Goal, NodeName, Occasion, Restore, RestoreRecord, RestoreSource, RestoreStage,
    Role as OperatorRole, StepId, Version,
};

use super::back_up::{self, plan as backup_plan};
use super::prepare::prepare;
use super::restore_recovery::without;
use super::restore_source::{self, From, Outside};
use super::restore_start::Start;
use super::{NO_BACKUP, Steps, Title};
use crate::plan::{Blocked, ClusterState, DesiredSteps, Observed, StepsBuilder, etcd_view, moves};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// The part of the preparation that a joined node needs before it starts servers as specified.
const SOFTWARE: [Kind; 6] = [
    Kind::EtcdFolder,
    Kind::Proxy,
    Kind::PackageSource,
    Kind::Packages,
    Kind::Registries,
    Kind::Images,
];

/// A restore that a person requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restoration {
    /// The ID of a new restore. One that is under way continues.
    pub id: String,
    pub from: From,
    /// Whether to discard the data of an etcd that has its quorum, or of newer members.
    pub replace: bool,
    /// Whether an etcd that has its quorum is backed up first.
    pub backup: bool,
    pub outside: Outside,
}

impl Steps for Restoration {
    fn title(&self, cluster: &str) -> Title {
        let (source, option) = match &self.from {
            From::Backup(None) => ("the newest backup".to_owned(), String::new()),
            From::Backup(Some(id)) => (format!("backup {id}"), format!(" --snapshot {id}")),
            From::Survivor(node) => {
                let node = node.as_ref().map(|node| format!(" {node}")).unwrap_or_default();
                (format!("the surviving member{node}"), format!(" --from-survivor{node}"))
            }
        };
        let replace = if self.replace { " --replace" } else { "" };
        let backup = if self.backup { "" } else { NO_BACKUP };
        let done = format!("cluster {cluster} has the data of {source}");
        Title {
            command: format!("quorate restore{option}{replace}{backup}"),
            purpose: Some(format!("to restore the data of {source}")),
            idle: done.clone(),
            done,
            ..Title::default()
        }
    }

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Admin
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        check_reachable(spec, observed)?;
        if let Some(steps) = restore_authority(spec, observed)? {
            return Ok(steps);
        }
        if self.keeps_etcd(spec, observed) {
            return Ok(DesiredSteps::default());
        }
        let mut builder = StepsBuilder::new(spec, &state(spec, observed)?);
        let continued = self.continued(observed)?;
        // The servers would resume with their previous addresses.
        if let Some(record) = continued.filter(|record| is_of_move(&record.restore, observed)) {
            return Err(incomplete(&record.restore, observed));
        }
        let restore = self.restore(spec, observed)?;
        let start = Start::of(&restore, spec, observed)?;
        // To stop the members again would discard later changes.
        if continued.is_some_and(|record| record.stage == RestoreStage::Restored) {
            start.resume(&mut builder, &[]);
            return Ok(builder.finish());
        }
        if continued.is_none() {
            start.check()?;
        }
        let mut first = Vec::new();
        for node in start.needing_software() {
            first.extend(prepare(&mut builder, spec, observed, node).all);
        }
        let backs_up = self.backup && continued.is_none() && has_leader(observed);
        let restored = replace_data(&mut builder, &start, first, backs_up);
        start.resume(&mut builder, &[restored]);
        // Without a quorum, a restart of containerd would block the plan.
        Ok(without(builder.finish(), |step| {
            let is_needed =
                matches!(step.goal, Goal::Etcd(_)) || SOFTWARE.contains(&step.goal.kind());
            observed.has_joined(&step.id.node) && !is_needed
        }))
    }
}

/// Adds the steps that stop all servers after `first`, and give one member the data. Returns the last one.
pub(super) fn replace_data(
    builder: &mut StepsBuilder,
    start: &Start<'_>,
    mut first: Vec<StepId>,
    backs_up: bool,
) -> StepId {
    let Start { restore, node, spec, observed, .. } = *start;
    let add = |builder: &mut StepsBuilder, node: &NodeSpec, goal, after: &[StepId]| {
        builder.add(&node.name, Goal::Etcd(goal), after)
    };
    let prepared = prepared(start);
    // A backup that cannot be read stops nothing. A member has to stop before it is read.
    let from_backup = matches!(restore.source, RestoreSource::Backup(_));
    if from_backup {
        first = vec![add(builder, node, prepared.clone(), &first)];
    }
    let read = first.first().filter(|_| from_backup).cloned();
    if backs_up {
        first.extend(back_up::before(Occasion::Restore, builder, spec, observed, &first));
    }
    let stop = |it| add(builder, it, EtcdGoal::EtcdStopped(restore.clone()), &first);
    let mut needed: Vec<StepId> = members(spec).map(stop).collect();
    needed.push(read.unwrap_or_else(|| add(builder, node, prepared, &needed)));
    add(builder, node, EtcdGoal::EtcdRestored(restore.clone()), &needed)
}

/// Returns the goal that reads the data, and compares them with the servers that will start.
fn prepared(start: &Start<'_>) -> EtcdGoal {
    let Start { restore, node, spec, observed, .. } = *start;
    let is_backup = matches!(restore.source, RestoreSource::Backup(_));
    let prefix = spec.kubeadm.extra_args.api_server.get("etcd-prefix").unwrap_or("/registry");
    EtcdGoal::RestorePrepared(RestorePlan {
        restore: restore.clone(),
        address: node.address,
        backups: spec.backups.as_ref().map(|backups| backup_plan(spec, backups, node)),
        kubernetes: start.reader(),
        encryption: start.encryption(),
        revision: restore_source::highest_revision(observed),
        quota_bytes: Some(start.quota_bytes()),
        bootstrap_tokens: is_backup
            .then(|| format!("/{}/secrets/kube-system/bootstrap-token-", prefix.trim_matches('/'))),
    })
}

impl Restoration {
    /// Returns the newest version of the API servers that start again as they ran; `None` if they
    /// start as specified.
    pub(crate) fn resumed_version(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> Option<Version> {
        Start::of(&self.restore(spec, observed).ok()?, spec, observed).ok()?.resumed
    }

    fn restore(&self, spec: &ClusterSpec, observed: &Observed) -> Result<Restore, Blocked> {
        match self.continued(observed)? {
            Some(record) => Ok(record.restore.clone()),
            None => self.begin(spec, observed),
        }
    }

    /// Returns the backup that etcd has got or, as far as the nodes know, will get.
    pub fn source<'a>(&'a self, spec: &ClusterSpec, observed: &'a Observed) -> Option<&'a Backup> {
        let From::Backup(id) = &self.from else { return None };
        if self.is_continued(observed) {
            return records(observed).find_map(|(_, record)| record.backup.as_ref());
        }
        let known = restore_source::known(id.as_deref(), spec, observed);
        let copied = restore_source::only_outside(id.as_deref(), &self.outside, spec, observed);
        copied.or_else(|| Some(known?.1)).filter(|_| !self.keeps_etcd(spec, observed))
    }

    /// Returns whether the nodes have begun this restore.
    pub(crate) fn is_continued(&self, observed: &Observed) -> bool {
        self.continued(observed).is_ok_and(|record| record.is_some())
    }

    /// Returns whether only the control planes were lost, and their external etcd works.
    fn keeps_etcd(&self, spec: &ClusterSpec, observed: &Observed) -> bool {
        let has_api_server =
            observed.all_facts().any(|it| it.kubernetes.in_force.version.is_some());
        spec.external_etcd.is_some()
            && self.from == From::Backup(None)
            && !self.replace
            && has_leader(observed)
            && !has_api_server
            && under_way(observed).is_none()
    }

    /// Returns the restore that is under way, if this is the same.
    fn continued<'a>(&self, observed: &'a Observed) -> Result<Option<&'a RestoreRecord>, Blocked> {
        let Some(record) = under_way(observed) else { return Ok(None) };
        let restore = &record.restore;
        let is_it = match (&self.from, &restore.source) {
            (From::Backup(wanted), RestoreSource::Backup(id)) => {
                wanted.as_ref().is_none_or(|it| id.as_ref().is_some_and(|id| id.starts_with(it)))
            }
            (From::Survivor(wanted), RestoreSource::Survivor) => {
                wanted.as_ref().is_none_or(|wanted| *wanted == restore.node)
            }
            _ => false,
        };
        if is_it {
            // The record may be on a disk that was reverted, or etcd has found its quorum again.
            if record.stage < RestoreStage::Restored && has_leader(observed) && !self.replace {
                return Err(Blocked::EtcdServes);
            }
            return Ok(Some(record));
        }
        // The restored data may not be what was expected.
        let is_replaced = self.replace && record.stage == RestoreStage::Restored;
        if is_replaced { Ok(None) } else { Err(incomplete(restore, observed)) }
    }

    fn begin(&self, spec: &ClusterSpec, observed: &Observed) -> Result<Restore, Blocked> {
        if has_leader(observed) && !self.replace {
            return Err(Blocked::EtcdServes);
        }
        let (node, source) = match &self.from {
            From::Backup(id) => {
                restore_source::backup(id.as_deref(), &self.outside, spec, observed)?
            }
            From::Survivor(node) => {
                let node = restore_source::survivor(node.as_ref(), self.replace, spec, observed)?;
                (node, RestoreSource::Survivor)
            }
        };
        Ok(Restore { id: self.id.clone(), source, node })
    }
}

/// Ends a restore that has stopped etcd, with the former data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortRestore;

impl Steps for AbortRestore {
    fn title(&self, cluster: &str) -> Title {
        Title {
            command: "quorate restore --abort".to_owned(),
            purpose: Some("to abort the restore".to_owned()),
            done: format!("etcd of cluster {cluster} has its former data"),
            idle: format!("no restore is under way in cluster {cluster}"),
            ..Title::default()
        }
    }

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Admin
    }

    /// The node that was to get the data comes first: if it has them, others must not serve the
    /// former ones.
    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        check_reachable(spec, observed)?;
        let mut builder = StepsBuilder::new(spec, &state(spec, observed)?);
        let (first, others): (Vec<_>, Vec<_>) =
            records(observed).partition(|(node, record)| **node == record.restore.node);
        let mut before = Vec::new();
        for (node, record) in first.into_iter().chain(others) {
            let aborted = Goal::Etcd(EtcdGoal::RestoreAborted(record.restore.clone()));
            let aborted = builder.add(node, aborted, &before);
            if *node == record.restore.node {
                before.push(aborted);
            }
        }
        Ok(builder.finish())
    }
}

/// Refuses other procedures while etcd has no data: they would initialise a new cluster.
pub(super) fn check_complete(observed: &Observed) -> Result<(), Blocked> {
    match under_way(observed) {
        Some(record) if record.stage < RestoreStage::Restored => {
            Err(incomplete(&record.restore, observed))
        }
        _ => Ok(()),
    }
}

/// Adds the steps that end a restore after all others. The record of the node that got the data
/// goes last: without it, those of other nodes say that etcd has none.
pub(super) fn end(builder: &mut StepsBuilder, observed: &Observed, last: &[StepId]) {
    let (restored, others): (Vec<_>, Vec<_>) =
        records(observed).partition(|(node, record)| **node == record.restore.node);
    let mut after = last.to_vec();
    for (node, _) in others.into_iter().chain(restored) {
        after.push(builder.add(node, Goal::Etcd(EtcdGoal::RestoreEnded), &after));
    }
}

/// Returns the node whose member has the restored data, until the restore has ended.
pub(super) fn restored_member(observed: &Observed) -> Option<&NodeName> {
    let record = under_way(observed)?;
    (record.stage == RestoreStage::Restored).then_some(&record.restore.node)
}

/// Returns the record of the node that has come furthest.
pub(super) fn under_way(observed: &Observed) -> Option<&RestoreRecord> {
    records(observed).map(|(_, record)| record).max_by_key(|record| record.stage)
}

fn records(observed: &Observed) -> impl Iterator<Item = (&NodeName, &RestoreRecord)> {
    let record = |node| Some((node, observed.facts(node)?.kubernetes.restore.as_ref()?));
    observed.nodes.keys().filter_map(record)
}

/// Returns the command that continues the restore that is under way.
pub(crate) fn unfinished_restore(observed: &Observed) -> Option<String> {
    under_way(observed).map(|record| command(&record.restore, observed))
}

pub(super) fn incomplete(restore: &Restore, observed: &Observed) -> Blocked {
    Blocked::RestoreIncomplete { command: command(restore, observed) }
}

fn is_of_move(restore: &Restore, observed: &Observed) -> bool {
    restore.source == RestoreSource::Survivor
        && observed.all_facts().any(|facts| facts.kubernetes.ca_key && moves::has_note(facts))
}

fn command(restore: &Restore, observed: &Observed) -> String {
    match &restore.source {
        _ if is_of_move(restore, observed) => moves::COMMAND.to_owned(),
        RestoreSource::Backup(Some(id)) => format!("quorate restore --snapshot {id}"),
        RestoreSource::Backup(None) => "quorate restore".to_owned(),
        RestoreSource::Survivor => format!("quorate restore --from-survivor {}", restore.node),
    }
}

/// Workers may belong to a cluster whose control planes are lost.
fn state(spec: &ClusterSpec, observed: &Observed) -> Result<ClusterState, Blocked> {
    let nodes = members(spec).cloned().collect();
    ClusterState::with_any_etcd(&ClusterSpec { nodes, ..spec.clone() }, observed)
}

/// Returns the nodes with etcd or an API server.
pub(super) fn members(spec: &ClusterSpec) -> impl Iterator<Item = &NodeSpec> {
    let is_member = |node: &&NodeSpec| {
        [Role::ControlPlane, Role::Etcd].iter().any(|it| node.roles.contains(it))
    };
    spec.nodes.iter().filter(is_member)
}

/// An unreachable node could serve former data to clients.
fn check_reachable(spec: &ClusterSpec, observed: &Observed) -> Result<(), Blocked> {
    let unreachable = members(spec).find_map(|node| {
        Some((node.name.clone(), observed.why_unreachable(&node.name)?.to_owned()))
    });
    match unreachable {
        Some((node, why)) => Err(Blocked::MayServeFormerData { node, why }),
        None => Ok(()),
    }
}

pub(super) fn has_leader(observed: &Observed) -> bool {
    etcd_view(observed).is_some_and(|etcd| etcd.leader.is_some())
}

/// Returns the steps that come before all others if no control plane has the certificate
/// authorities, which the backups of an external etcd do not have.
fn restore_authority(
    spec: &ClusterSpec,
    observed: &Observed,
) -> Result<Option<DesiredSteps>, Blocked> {
    let has_key =
        |node: &NodeSpec| observed.facts(&node.name).is_some_and(|it| it.kubernetes.ca_key);
    if spec.external_etcd.is_none() || spec.with_role(Role::ControlPlane).any(has_key) {
        return Ok(None);
    }
    let first = spec.with_role(Role::ControlPlane).next().ok_or(Blocked::NoControlPlane)?;
    let backups = spec.backups.as_ref().ok_or(Blocked::AuthorityLost)?;
    // The data of etcd belong to no cluster yet.
    let alone = ClusterSpec { nodes: vec![first.clone()], ..spec.clone() };
    let mut builder = StepsBuilder::new(spec, &ClusterState::of(&alone, observed)?);
    let machine = prepare(&mut builder, spec, observed, first).all;
    let goal = Goal::Etcd(EtcdGoal::AuthorityRestored(backup_plan(spec, backups, first)));
    builder.add(&first.name, goal, &machine);
    Ok(Some(builder.finish()))
}

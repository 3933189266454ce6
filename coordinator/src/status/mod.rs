//! The state of a cluster by the facts of its nodes: no goal is checked and no node claimed, so it
//! is fast while nodes are down, and does not disturb an active run.
//!
//! Facts do not prove that goals are satisfied: only `verify` checks that.

mod backups;
mod certificates;
mod databases;
mod etcd;
mod next;
mod node;
pub(crate) mod readiness;
mod summary;
#[cfg(test)]
pub(crate) mod tests;
mod virtual_ip;

use std::collections::BTreeSet;

pub use backups::{BackupStatus, Copied, OutsideCopy};
pub use certificates::{AGENT, CertificateStatus, CertificatesStatus, ServedStatus};
pub use databases::{DatabaseStatus, DatabasesStatus};
pub(crate) use etcd::repair as etcd_remedy;
pub use etcd::{EtcdStatus, MemberState, MemberStatus};
pub(crate) use next::Unsettled;
pub use next::recovery;
pub use node::{NodeStatus, OperationStatus, Stage, StartedBy};
use quorate_proto::{Diagnostic, NodeName, RunId, Version};
use serde::Serialize;
pub use virtual_ip::VirtualIpStatus;

use crate::health::Health;
use crate::health::victims::{self, Victims};
use crate::plan::{Blocked, Observed, check_joins};
use crate::procedure::Procedure;
use crate::run::driver::{LockHolder, Survey};
use crate::spec::{ClusterSpec, first_few};
use crate::store::StoredRun;

/// The output of `quorate status --output json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Status {
    pub cluster: String,
    /// The versions of running API servers, lowest first.
    pub versions: Vec<Version>,
    /// In one line.
    pub summary: String,
    /// The next command, in one line.
    pub next: String,
    /// Reasons that would block a run, each with a hint.
    pub blocked: Vec<String>,
    /// The active run of this state folder.
    pub running: Option<RunningHere>,
    /// In the order of the specification.
    pub nodes: Vec<NodeStatus>,
    /// Nodes of the cluster that are not in the specification.
    pub unspecified: Vec<String>,
    pub virtual_ip: Option<VirtualIpStatus>,
    /// `None` if no member is reachable.
    pub etcd: Option<EtcdStatus>,
    /// The client URLs of an etcd that quorate does not manage.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unmanaged_etcd: Vec<String>,
    /// `None` if the specification has no backups.
    pub backup: Option<BackupStatus>,
    pub(crate) victims: Victims,
}

/// The runs of this state folder, which explain the origin of operations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Runs {
    /// The active run.
    pub holder: Option<LockHolder>,
    /// All recorded runs.
    pub recorded: Vec<StoredRun>,
}

/// The active run of this state folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RunningHere {
    pub run: RunId,
    pub pid: u32,
    /// Milliseconds.
    pub for_ms: u64,
}

impl Status {
    /// Derives the status. `now_ms` is the time in milliseconds since 1970 after the survey.
    pub fn of(spec: &ClusterSpec, survey: &Survey, runs: &Runs, now_ms: u64) -> Self {
        Self::with_health(
            spec,
            survey,
            &Health::of(spec, &survey.observed, now_ms),
            runs,
            None,
            now_ms,
        )
    }

    /// Does the same for a survey that is already judged. `of_record` is what only the record of the
    /// applied specification shows.
    pub(crate) fn with_health(
        spec: &ClusterSpec,
        survey: &Survey,
        health: &Health,
        runs: &Runs,
        of_record: Option<Unsettled>,
        now_ms: u64,
    ) -> Self {
        let observed = &survey.observed;
        let etcd = EtcdStatus::of(spec, observed, health.etcd.as_ref());
        let objects = observed.node_list().ok();
        let out_of_service = observed.out_of_service();
        let nodes = spec.nodes.iter().map(|node| {
            let known = objects.as_ref().and_then(|all| all.get(&node.name));
            let status = NodeStatus::of(node, known, observed, etcd.as_ref(), runs, now_ms);
            let out_of_service = out_of_service.contains(node.name.as_str());
            NodeStatus { out_of_service, ..status.with_etcd_of(spec) }
        });
        let nodes: Vec<NodeStatus> = nodes.collect();
        let running = runs.holder.as_ref().map(|LockHolder { pid, run, since_ms }| RunningHere {
            run: run.clone(),
            pid: *pid,
            for_ms: now_ms.saturating_sub(*since_ms),
        });
        let wrong = health.wrong_data.clone().filter(|_| survey.check_trusted(spec).is_ok());
        let blocked = match &wrong {
            // Its remedy is the next command.
            Some(wrong) => wrong.lines(),
            None => blocked(spec, survey).iter().map(ToString::to_string).collect(),
        };
        let held = CertificatesStatus::of(spec, observed, now_ms).certificates;
        // No certificate of a kubelet keeps etcd or the API down, so none hides their repair.
        let has_expired = held
            .iter()
            .any(|held| held.days_left < 0 && !held.path.starts_with("/var/lib/kubelet/"));
        let older = spec.kubernetes_nodes().find(|node| {
            let object = objects.as_ref().and_then(|all| all.get(&node.name));
            object.and_then(|object| object.kubelet_version).is_some_and(|own| own < spec.version)
        });
        Self {
            cluster: spec.name.clone(),
            versions: versions(observed),
            summary: summary::of(&nodes, wrong.as_ref()),
            next: next::of(
                &nodes,
                health,
                &blocked,
                running.as_ref(),
                has_expired && wrong.is_none(),
                wrong.map(|it| it.remedy).or_else(|| etcd::repair(spec, observed)),
                older.map(|node| Unsettled::Upgrade(node.name.clone())).or(of_record),
            ),
            blocked,
            running,
            nodes,
            unspecified: observed.unspecified().map(|node| node.name.clone()).collect(),
            virtual_ip: VirtualIpStatus::of(spec, observed),
            etcd,
            unmanaged_etcd: spec
                .custom
                .kubeadm
                .unmanaged_etcd
                .iter()
                .flat_map(|it| it.endpoints.clone())
                .collect(),
            backup: spec.backups.as_ref().map(|_| BackupStatus::of(spec, observed, now_ms)),
            victims: victims::of(observed),
        }
    }

    /// Replaces the advice for failed nodes, because the cluster is shut down on purpose.
    pub(crate) fn after_shutdown(self) -> Self {
        let are_off = self.nodes.iter().any(|node| node.unreachable.is_some());
        let first = if are_off { "switch on all machines, then " } else { "" };
        let next = format!("{first}run `quorate cluster resume`");
        Self {
            summary: format!(
                "shut down on purpose by `quorate cluster shutdown`; {}",
                self.summary
            ),
            next: if self.running.is_some() { self.next } else { next },
            blocked: Vec::new(),
            ..self
        }
    }

    /// Takes the next command from the verdict of `doctor`.
    pub(crate) fn with_verdict(self, verdict: Option<&Diagnostic>) -> Self {
        let next = verdict.and_then(|it| it.hints.first());
        Self { next: next.map_or(self.next, |hint| hint.text.clone()), ..self }
    }
}

/// Returns the reasons that would block `quorate apply`, or some of its steps.
pub(crate) fn blocked(spec: &ClusterSpec, survey: &Survey) -> Vec<Diagnostic> {
    let observed = &survey.observed;
    let checked = survey
        .check_trusted(spec)
        .and_then(|()| Procedure::outline_of_bring_up(spec, observed))
        .and_then(|it| it.require_all_nodes().and_then(|()| check_joins(&it, observed)));
    checked.err().iter().flat_map(Blocked::diagnostics).collect()
}

fn versions(observed: &Observed) -> Vec<Version> {
    let versions = observed.all_facts().filter_map(|facts| facts.kubernetes.in_force.version);
    versions.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Joins names, at most the first few.
pub(crate) fn names<'a>(nodes: impl IntoIterator<Item = &'a NodeName>) -> String {
    first_few(&Vec::from_iter(nodes.into_iter().map(ToString::to_string)), 4)
}

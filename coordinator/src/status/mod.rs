//! The state of a cluster by the facts of its nodes: no goal is checked and no node claimed, so it
//! is fast while nodes are down, and does not disturb an active run.
//!
//! Facts do not prove that goals are satisfied: only `verify` checks that.

mod advice;
mod backups;
mod certificates;
mod databases;
mod etcd;
mod judgement;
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
pub(crate) use judgement::{Circumstances, Explanation, Judgement, Summary, Unsettled};
pub use next::recovery;
pub(crate) use next::{Action, Next, if_lost};
pub use node::{NodeStatus, OperationStatus, Stage, StartedBy};
use quorate_proto::{NodeName, RunId, Version};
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
        let circumstances = Circumstances { runs: runs.clone(), ..Circumstances::default() };
        Judgement::of(spec, survey, &circumstances, now_ms).status
    }

    /// Derives all but `blocked` and `next`, which are part of the judgement.
    fn of_nodes(
        spec: &ClusterSpec,
        survey: &Survey,
        health: &Health,
        Circumstances { runs, is_shut_down, copies, .. }: &Circumstances,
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
        let shutdown = "shut down on purpose by `quorate cluster shutdown`; ";
        let summary = summary::of(&nodes, wrong.as_ref());
        let backup =
            || BackupStatus::of(spec, observed, now_ms).with_copies(copies.as_deref(), now_ms);
        Self {
            cluster: spec.name.clone(),
            versions: versions(observed),
            summary: if *is_shut_down { format!("{shutdown}{summary}") } else { summary },
            next: String::new(),
            blocked: Vec::new(),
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
            backup: spec.backups.as_ref().map(|_| backup()),
            victims: victims::of(observed),
        }
    }
}

/// Returns the reason that would block `quorate apply`, or some of its steps.
fn blocked(spec: &ClusterSpec, survey: &Survey) -> Option<Blocked> {
    let observed = &survey.observed;
    let checked = survey
        .check_trusted(spec)
        .and_then(|()| Procedure::outline_of_bring_up(spec, observed))
        .and_then(|it| it.require_all_nodes().and_then(|()| check_joins(&it, observed)));
    checked.err()
}

fn versions(observed: &Observed) -> Vec<Version> {
    let versions = observed.all_facts().filter_map(|facts| facts.kubernetes.in_force.version);
    versions.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Joins names, at most the first few.
pub(crate) fn names<'a>(nodes: impl IntoIterator<Item = &'a NodeName>) -> String {
    first_few(&Vec::from_iter(nodes.into_iter().map(ToString::to_string)), 4)
}

//! The one judgement of a troubled cluster: its cause and the next command, for `status`, plans,
//! failed runs and the dashboard. It is the worst finding of `doctor`.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_proto::diagnosis::{Cause, Severity};
use quorate_proto::{Diagnose, Diagnostic, EtcdMember, Facts, NodeFacts};

use super::{
    Case, Cluster, Confidence, Finding, Gathered, Report, exists, gather_after, has_cluster,
};
use crate::fleet::Fleet;
use crate::plan::wrong_data::WrongData;
use crate::plan::{Clocks, ClusterState, Observed, votes};
use crate::procedure::unfinished_restore;
use crate::run::driver::{Survey, now_ms, survey};
use crate::spec::{ClusterSpec, NodeSpec, Role};
use crate::status::{VirtualIpStatus, etcd_remedy};

/// The static pods that each control plane has.
const OF_CONTROL_PLANES: [&str; 3] =
    ["kube-apiserver", "kube-controller-manager", "kube-scheduler"];

impl Diagnose for Finding {
    fn diagnostic(&self) -> Diagnostic {
        let found = Diagnostic::new(self.cause.id(), &self.text).hint(&self.remedy);
        let found = self.nodes.iter().fold(found, Diagnostic::on);
        self.evidence.iter().fold(found, Diagnostic::because)
    }
}

impl Report {
    /// Returns the worst finding that keeps a component of the cluster, or its plans, from working.
    pub(crate) fn worst(&self) -> Option<&Finding> {
        let matters =
            |it: &&Finding| it.severity >= Severity::Error || it.cause == Cause::SameMachineId;
        self.findings.iter().filter(matters).find(|it| !it.is_peripheral)
    }
}

/// Returns the verdict for these facts; `None` if they show no trouble, or `apply` has work left.
///
/// Only trouble on a running machine costs further calls. `is_suspect` says that checks have shown
/// some.
pub(crate) async fn of(
    fleet: &Arc<dyn Fleet>,
    spec: &ClusterSpec,
    survey: &Survey,
    is_suspect: bool,
) -> Option<Finding> {
    let observed = &survey.observed;
    let is_new = |node: &NodeSpec| {
        node.main_role() != Role::LoadBalancer
            && observed.facts(&node.name).is_some_and(|facts| !has_cluster(facts))
    };
    let is_changing = observed.all_facts().any(|facts| facts.under_way.is_some());
    let is_restoring = unfinished_restore(observed).is_some();
    if !exists(observed) || is_changing || is_restoring || spec.nodes.iter().any(is_new) {
        return None;
    }
    // Its machine may be running, which the probes of other nodes show.
    let still_votes = observed.unreachable().any(|(node, _)| votes(node, observed));
    let gathered = if is_suspect || still_votes || is_troubled(spec, observed) {
        Box::pin(gather_after(survey.clone(), fleet, spec)).await
    } else if observed.unreachable().next().is_some() {
        Gathered { survey: survey.clone(), ..Gathered::default() }
    } else {
        return None;
    };
    let worst = Report::of(spec, &gathered, now_ms()).worst()?.clone();
    let nodes = observed.node_list().ok();
    let object = |node| nodes.as_ref()?.get(node);
    let is_maintained = !worst.nodes.is_empty()
        && worst.nodes.iter().all(|node| object(node).is_some_and(NodeFacts::in_maintenance));
    (!is_maintained).then_some(worst)
}

/// Returns the verdict after a step has failed or a plan was blocked. A cause of low confidence is
/// left out, because components may still be returning from a rollback.
pub(crate) async fn after_failure(
    fleet: &Arc<dyn Fleet>,
    spec: &ClusterSpec,
) -> Option<Diagnostic> {
    let worst = of(fleet, spec, &survey(fleet, spec, None).await, true).await?;
    (worst.confidence > Confidence::Low).then(|| worst.diagnostic())
}

/// Returns whether the facts show that something does not work on a reachable node.
fn is_troubled(spec: &ClusterSpec, observed: &Observed) -> bool {
    let (nodes, now_s) =
        (observed.node_list(), i64::try_from(now_ms() / 1_000).unwrap_or(i64::MAX));
    let etcd = observed.etcd().map(|(_, etcd)| etcd);
    let is_unwell = |node: &NodeSpec, facts: &Facts| {
        let held = &facts.kubernetes;
        let has = |pod: &&str| held.static_pods.iter().any(|it| it == pod);
        let serves = facts.nodes.is_some() && OF_CONTROL_PLANES.iter().all(has);
        let mut voters = etcd.iter().flat_map(|etcd| etcd.voters());
        let votes = voters.any(|it| it.healthy && it.is_of(&node.name, node.address));
        !held.stopped.is_empty()
            || held.certificates.iter().any(|it| it.expires_s < now_s)
            || (node.has_kubelet() && nodes.as_ref().is_ok_and(|all| !all.is_ready(&node.name)))
            || (node.roles.contains(&Role::ControlPlane) && !serves)
            || (spec.has_member(&node.name) && !votes)
    };
    let is_unwell =
        |node: &NodeSpec| observed.facts(&node.name).is_some_and(|it| is_unwell(node, it));
    let mut ids = BTreeSet::new();
    let mut machines = observed.all_facts().map(|it| &it.machine.machine_id);
    spec.nodes.iter().any(is_unwell)
        || machines.any(|id| !id.is_empty() && !ids.insert(id))
        || etcd.is_some_and(|etcd| etcd.members.iter().any(EtcdMember::is_joining))
        || VirtualIpStatus::of(spec, observed).is_some_and(|it| !it.is_assigned())
        || Clocks::of(spec, observed).is_ok_and(|it| !it.wrong.is_empty())
        || ClusterState::of(spec, observed).is_err()
}

/// Lets the findings about etcd as a whole name the command that `status` derives from its members.
pub(super) fn with_remedy_of_etcd(mut cases: Vec<Case>, cluster: Cluster<'_>) -> Vec<Case> {
    let is_of_etcd = |Case { finding: it, .. }: &&mut Case| {
        let causes = [Cause::QuorumLost, Cause::MachineDown, Cause::EtcdFull];
        it.severity == Severity::Critical && causes.contains(&it.cause)
    };
    // Wrong data have a remedy of their own, which keeps the best copy.
    if WrongData::of(cluster.spec, cluster.observed).is_none()
        && let Some(remedy) = etcd_remedy(cluster.spec, cluster.observed)
    {
        for case in cases.iter_mut().filter(is_of_etcd) {
            (case.finding.remedy, case.by_hand) = (remedy.clone(), remedy.clone());
        }
    }
    cases
}

//! The explanation of a troubled cluster: its cause and the next command, for `status`, plans,
//! failed runs and the dashboard. It is the worst finding of `doctor`.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_proto::diagnosis::{Cause, Severity};
use quorate_proto::{Diagnose, Diagnostic, NodeFacts};
use tracing::debug;

use super::{Case, Cluster, Confidence, Finding, Gathered, Report, gather_after};
use crate::fleet::Fleet;
use crate::health::{Fault, Health, NodeFault, exists, has_cluster};
use crate::plan::{Clocks, ClusterState, Observed, moves, votes};
use crate::procedure::unfinished_restore;
use crate::run::driver::{Survey, now_ms, survey};
use crate::spec::{ClusterSpec, NodeSpec, Role};
use crate::status::{Explanation, etcd_remedy, if_lost};

impl Diagnose for Finding {
    fn diagnostic(&self) -> Diagnostic {
        let found = Diagnostic::new(self.cause.id(), &self.text).hint(&self.remedy);
        let found = self.nodes.iter().fold(found, Diagnostic::on);
        self.evidence.iter().fold(found, Diagnostic::because)
    }
}

impl Finding {
    /// Returns what it adds to the judgement of the facts.
    pub(crate) fn explain(&self) -> Explanation {
        Explanation {
            severity: self.severity,
            is_certain: self.confidence == Confidence::High,
            remedy: self.action.map(|action| action.with(&self.remedy)),
        }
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
    let health = Health::of(spec, &survey.observed, now_ms());
    with_health(fleet, spec, survey, &health, is_suspect).await
}

/// Does the same for a survey that is already judged.
pub(crate) async fn with_health(
    fleet: &Arc<dyn Fleet>,
    spec: &ClusterSpec,
    survey: &Survey,
    health: &Health,
    is_suspect: bool,
) -> Option<Finding> {
    let gathered = examine(fleet, spec, survey, health, is_suspect).await?;
    unless_maintained(Report::of(spec, &gathered, now_ms()).worst()?, &survey.observed)
}

/// Returns the evidence for a verdict; `None` if there can be none.
pub(super) async fn examine(
    fleet: &Arc<dyn Fleet>,
    spec: &ClusterSpec,
    survey: &Survey,
    health: &Health,
    is_suspect: bool,
) -> Option<Gathered> {
    let observed = &survey.observed;
    if !is_settled(spec, observed, is_suspect) {
        return None;
    }
    // Its machine may be running, which the probes of other nodes show.
    let still_votes = observed.unreachable().any(|(node, _)| votes(node, observed));
    let fault = health.failures().find(|fault| has_evidence(fault, observed));
    if is_suspect || still_votes || fault.is_some() || blocks_plans(spec, observed) {
        debug!(is_suspect, still_votes, fault = fault.map(Fault::to_string), "examining the nodes");
        Some(Box::pin(gather_after(survey.clone(), fleet, spec)).await)
    } else if observed.unreachable().next().is_some() {
        Some(Gathered { survey: survey.clone(), ..Gathered::default() })
    } else {
        debug!("no verdict: the facts show no fault");
        None
    }
}

/// Returns the verdict of a report that was made for another purpose.
pub(crate) fn of_report(
    report: &Report,
    spec: &ClusterSpec,
    observed: &Observed,
) -> Option<Finding> {
    let worst = report.worst().filter(|_| is_settled(spec, observed, false))?;
    unless_maintained(worst, observed)
}

/// Returns whether the bring-up and all changes are complete. Until then, they explain faults.
fn is_settled(spec: &ClusterSpec, observed: &Observed, is_suspect: bool) -> bool {
    let is_new = |node: &NodeSpec| {
        node.main_role() != Role::LoadBalancer
            && observed.facts(&node.name).is_some_and(|facts| !has_cluster(facts))
    };
    let is_busy = observed.all_facts().any(|facts| facts.under_way.is_some());
    let is_changing = is_busy && !(is_suspect && super::waiting::only_waits(observed));
    let is_restoring = unfinished_restore(observed).is_some();
    if !exists(observed) || is_changing || is_restoring || spec.nodes.iter().any(is_new) {
        debug!(is_changing, is_restoring, "no verdict: a bring-up or a change is not complete");
        return false;
    }
    true
}

/// Returns the finding, unless all of its nodes are in maintenance.
pub(super) fn unless_maintained(worst: &Finding, observed: &Observed) -> Option<Finding> {
    let nodes = observed.node_list().ok();
    let object = |node| nodes.as_ref()?.get(node);
    let is_maintained = !worst.nodes.is_empty()
        && worst.nodes.iter().all(|node| object(node).is_some_and(NodeFacts::in_maintenance));
    if is_maintained {
        debug!(finding = worst.text, "no verdict: its nodes are in maintenance");
    }
    (!is_maintained).then(|| worst.clone())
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

/// Returns whether further calls can show the cause of a fault.
fn has_evidence(fault: &Fault, observed: &Observed) -> bool {
    if let Fault::Node { node, fault, .. } = fault {
        return *fault != NodeFault::InMaintenance && observed.facts(node).is_some();
    }
    // The usual reason is a node that was taken out of cluster.yaml for its removal.
    !matches!(fault, Fault::MemberUnknown(_))
}

/// Returns whether the facts block plans, although the cluster may work.
fn blocks_plans(spec: &ClusterSpec, observed: &Observed) -> bool {
    let mut ids = BTreeSet::new();
    let mut machines = observed.all_facts().map(|facts| &facts.machine.machine_id);
    machines.any(|id| !id.is_empty() && !ids.insert(id))
        || Clocks::of(spec, observed).is_ok_and(|it| !it.wrong.is_empty())
        || ClusterState::of(spec, observed).is_err()
}

/// Gives the findings about lost machines and about etcd as a whole the advice of the judgement.
pub(super) fn with_advice_of_status(mut cases: Vec<Case>, cluster: Cluster<'_>) -> Vec<Case> {
    // Wrong data have a remedy of their own, which keeps the best copy.
    let of_etcd =
        etcd_remedy(cluster.spec, cluster.observed).filter(|_| cluster.health.wrong_data.is_none());
    let of_move = moves::remedy(cluster.spec, cluster.observed);
    for Case { finding, by_hand, .. } in &mut cases {
        let is_of_etcd = finding.severity == Severity::Critical
            && [Cause::QuorumLost, Cause::MachineDown, Cause::EtcdFull].contains(&finding.cause);
        let advice = match (&of_move, &of_etcd) {
            (Some(remedy), _) if finding.cause != Cause::MachineDown => remedy.clone(),
            (_, Some(remedy)) if is_of_etcd => remedy.clone(),
            _ if finding.cause == Cause::MachineDown => {
                finding.remedy.clone() + &if_lost(&finding.nodes, cluster.observed)
            }
            _ => continue,
        };
        by_hand.clone_from(&advice);
        (finding.remedy, finding.action) = (advice, None);
    }
    cases
}

//! Checks all nodes in two rounds: facts, then every goal. Changes nothing but the term that claims
//! the nodes, if one is given.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use quorate_proto::goal::HostGoal;
use quorate_proto::{Finding, Goal, NodeName, Sha256, Term};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{sleep, timeout};

use crate::fleet::{Fleet, FleetError, admitted_together};
use crate::health::{owes_vitals, vitals};
use crate::plan::{AbsenceCause, Blocked, ClockOffset, NodeList, Observation};
use crate::procedure::Procedure;
use crate::run::machine::{Assessment, Checks, Goals, Survey};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// The pause before nodes are checked again.
pub(super) const PAUSE: Duration = Duration::from_secs(1);
/// Nodes that are checked at the same time. They have all just answered.
pub(super) const CHECKS: usize = 512;
/// With more nodes, open connections to all of them would be most of a plan's memory.
const LARGE: usize = 250;
/// After this time, the usual call shows which check of a worker hangs.
const OWN_CHECK: Duration = Duration::from_secs(5);

/// The digests of the goals that workers have found satisfied.
type Unchanged = BTreeMap<NodeName, Sha256>;

/// Requests the facts of all nodes in parallel. After a claim no older operation can start on a
/// reachable node, so the result stays complete.
pub async fn survey(fleet: &Arc<dyn Fleet>, spec: &ClusterSpec, claim: Option<&Term>) -> Survey {
    collect(spec, |node| describe(fleet, &node.name, claim)).await
}

/// Does the same for a command that makes no further call to workers. The connections to thousands
/// of them would be most of its memory.
pub(crate) async fn last_survey(fleet: &Arc<dyn Fleet>, spec: &ClusterSpec) -> Survey {
    collect(spec, |node| async move {
        let answer = describe(fleet, &node.name, None).await;
        if node.main_role() == Role::Worker {
            fleet.disconnect(&node.name);
        }
        answer
    })
    .await
}

/// Calls those nodes once more whose failure the rest of the cluster does not see, because one
/// missed call is no verdict. The failover notices a dead machine before a call times out.
pub(crate) async fn confirmed(
    mut survey: Survey,
    fleet: &Arc<dyn Fleet>,
    spec: &ClusterSpec,
) -> Survey {
    let observed = &survey.observed;
    let (objects, out_of_service) = (observed.node_list().ok(), observed.out_of_service());
    let is_doubtful = |node: &&NodeSpec| match observed.nodes.get(&node.name) {
        Some(Ok(Observation { facts, .. })) => {
            let runs_api_server = facts.kubernetes.api_server_up_ms.is_some();
            let is_late = runs_api_server && facts.nodes.is_none() && facts.under_way.is_none();
            is_late || (owes_vitals(facts) && vitals(observed).is_none())
        }
        Some(Err(absence)) => {
            let is_ready =
                |objects: &NodeList<'_>| objects.get(&node.name).is_none_or(|object| object.ready);
            matches!(absence.cause, AbsenceCause::Silent | AbsenceCause::Unknown)
                && objects.as_ref().is_some_and(is_ready)
                && !out_of_service.contains(node.name.as_str())
        }
        None => false,
    };
    // Without a quorum, the API servers have a reason not to answer.
    let may_serve = objects.is_some() || observed.has_etcd_leader();
    let doubtful = Vec::from_iter(spec.nodes.iter().filter(|_| may_serve).filter(is_doubtful));
    let calls = Vec::from_iter(doubtful.iter().map(|node| describe(fleet, &node.name, None)));
    for (node, answer) in doubtful.iter().zip(join_all(calls).await) {
        if answer.is_ok() {
            survey.take(node.name.clone(), answer);
        }
    }
    survey.without_unmanaged_etcd(spec)
}

/// Lets each worker also check the goals that it watches, before its connection is closed. The
/// desired goals depend on the facts of all nodes, and are usually the same.
async fn survey_with_checks(fleet: &Arc<dyn Fleet>, spec: &ClusterSpec) -> (Survey, Unchanged) {
    let unchanged = Mutex::new(Unchanged::new());
    let found = &unchanged;
    let in_turn =
        |node| admitted_together(move || Box::pin(describe_and_check(fleet, node, found)));
    let survey = collect(spec, in_turn).await;
    (survey, unchanged.into_inner())
}

async fn describe_and_check(
    fleet: &Arc<dyn Fleet>,
    node: &NodeSpec,
    unchanged: &Mutex<Unchanged>,
) -> Result<Observation, FleetError> {
    let answer = describe(fleet, &node.name, None).await?;
    if let Some(digest) = &answer.facts.kubernetes.watched
        && node.is_only_worker()
    {
        let goal = [Goal::Host(HostGoal::Unchanged(digest.clone()))];
        if timeout(OWN_CHECK, fleet.check(&node.name, &goal)).await
            == Ok(Ok(vec![Finding::Satisfied]))
        {
            fleet.disconnect(&node.name);
            unchanged.lock().await.insert(node.name.clone(), digest.clone());
        }
    }
    Ok(answer)
}

async fn collect<'a, F: Future<Output = Result<Observation, FleetError>>>(
    spec: &'a ClusterSpec,
    request: impl FnMut(&'a NodeSpec) -> F,
) -> Survey {
    let requests = spec.nodes.iter().map(request);
    let mut survey = Survey::default();
    for (node, answer) in spec.nodes.iter().zip(join_all(requests).await) {
        survey.take(node.name.clone(), answer);
    }
    survey.without_unmanaged_etcd(spec)
}

/// Requests the facts of one node, and compares its clock.
pub(super) async fn describe(
    fleet: &Arc<dyn Fleet>,
    node: &NodeName,
    claim: Option<&Term>,
) -> Result<Observation, FleetError> {
    let before = now_ms();
    let facts = fleet.describe(node, claim).await?;
    let clock = ClockOffset {
        least_ms: offset(facts.machine.clock_ms, now_ms()),
        most_ms: offset(facts.machine.clock_ms, before),
    };
    Ok(Observation { facts: Box::new(facts), clock })
}

/// Returns the time of the coordinator in milliseconds since 1970.
pub fn now_ms() -> u64 {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or(Duration::ZERO);
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Returns how far `theirs` is ahead of `ours`.
fn offset(theirs: u64, ours: u64) -> i64 {
    let size = i64::try_from(theirs.abs_diff(ours)).unwrap_or(i64::MAX);
    if theirs >= ours { size } else { -size }
}

/// Checks every goal of a procedure on all nodes, and plans the pending steps.
///
/// `recent` has facts that were just read. If they block the plan, newer ones have to confirm that.
pub async fn assess(
    fleet: &Arc<dyn Fleet>,
    spec: &ClusterSpec,
    procedure: &Procedure,
    recent: Option<&Survey>,
) -> Result<Assessment, Blocked> {
    if let Some(recent) = recent {
        let checks = Box::pin(check(fleet, spec, procedure, recent.clone())).await;
        if let Ok(assessment) = checks.and_then(|checks| checks.assess(procedure)) {
            return Ok(assessment);
        }
    }
    let once = async || {
        let (survey, unchanged) = if *procedure == Procedure::BringUp && spec.nodes.len() > LARGE {
            survey_with_checks(fleet, spec).await
        } else {
            (survey(fleet, spec, None).await, Unchanged::new())
        };
        check_others(fleet, survey.checks(spec, procedure)?, &unchanged).await.assess(procedure)
    };
    let mut assessed = once().await;
    if assessed.as_ref().is_err_and(Blocked::may_pass) {
        sleep(PAUSE).await;
        assessed = once().await;
    }
    assessed
}

/// Checks every goal of a procedure on all reachable nodes.
pub async fn check(
    fleet: &Arc<dyn Fleet>,
    spec: &ClusterSpec,
    procedure: &Procedure,
    survey: Survey,
) -> Result<Checks, Blocked> {
    Ok(check_others(fleet, survey.checks(spec, procedure)?, &Unchanged::new()).await)
}

async fn check_others(fleet: &Arc<dyn Fleet>, mut checks: Checks, unchanged: &Unchanged) -> Checks {
    let turns = Semaphore::new(CHECKS);
    let requests = checks.requests().map(async |(node, goals)| {
        let desired = || Goal::digest(goals.steps().map(|step| &step.goal));
        if unchanged.get(&node).is_some_and(|checked| *checked == desired()) {
            return (node, Ok(vec![Finding::Satisfied; goals.steps().count()]));
        }
        let answer = check_in_turn(&**fleet, &turns, &node, &goals).await;
        (node, answer)
    });
    for (node, answer) in join_all(requests).await {
        checks.take(node, answer);
    }
    checks
}

/// Checks goals on a node. They are copied only for that time: those of all nodes are large.
pub(super) async fn check_in_turn(
    fleet: &dyn Fleet,
    turns: &Semaphore,
    node: &NodeName,
    goals: &Goals,
) -> Result<Vec<Finding>, FleetError> {
    let _turn = turns.acquire().await;
    let goals: Vec<Goal> = goals.steps().map(|step| step.goal.clone()).collect();
    fleet.check(node, &goals).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_offset_has_a_sign() {
        assert_eq!((offset(1500, 1000), offset(1000, 1500)), (500, -500));
    }
}

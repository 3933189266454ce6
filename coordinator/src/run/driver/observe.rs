//! Checks all nodes in two rounds: facts, then every goal. Changes nothing but the term that claims
//! the nodes, if one is given.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use quorate_proto::goal::Lifetime;
use quorate_proto::{Capability, Finding, Goal, NodeName, Term};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::fleet::{Fleet, FleetError};
use crate::plan::{Blocked, ClockOffset, Observation, Observed, Step};
use crate::procedure::Procedure;
use crate::run::machine::{Assessment, Checks, Goals, Survey};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// The pause before nodes are checked again.
pub(super) const PAUSE: Duration = Duration::from_secs(1);
/// Nodes that are checked at the same time. They have all just answered.
pub(super) const CHECKS: usize = 512;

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
/// # Errors
/// Returns the reasons why they cannot be planned, each with a hint.
pub async fn assess(
    fleet: &Arc<dyn Fleet>,
    spec: &ClusterSpec,
    procedure: &Procedure,
) -> Result<Assessment, Vec<String>> {
    assess_as_data(fleet, spec, procedure).await.map_err(|blocked| blocked.reasons())
}

/// Does the same, and returns the reasons as a value.
pub(crate) async fn assess_as_data(
    fleet: &Arc<dyn Fleet>,
    spec: &ClusterSpec,
    procedure: &Procedure,
) -> Result<Assessment, Blocked> {
    let once = async || {
        let survey = survey(fleet, spec, None).await;
        check(fleet, spec, procedure, survey).await?.assess(procedure)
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
    let mut checks = survey.checks(spec, procedure)?;
    let turns = Semaphore::new(CHECKS);
    let requests = checks.requests().map(async |(node, goals)| {
        let answer = check_in_turn(&**fleet, &turns, &node, &goals).await;
        (node, answer)
    });
    for (node, answer) in join_all(requests).await {
        checks.take(node, answer);
    }
    Ok(checks)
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

/// Sends each node its goals of the specification, which it checks for drift from now on, and its
/// records. Returns the calls that failed.
pub async fn watch_for_drift(fleet: &Arc<dyn Fleet>, spec: &ClusterSpec) -> Vec<FleetError> {
    watch_as_observed(fleet, spec, survey(fleet, spec, None).await.observed).await
}

/// Does the same with facts that are still current.
pub(crate) async fn watch_as_observed(
    fleet: &Arc<dyn Fleet>,
    spec: &ClusterSpec,
    observed: Observed,
) -> Vec<FleetError> {
    let desired = match Procedure::BringUp.desired_steps(spec, &observed) {
        Ok(desired) => desired,
        Err(blocked) => {
            let why = format!("its goals are unknown: {blocked}");
            let failed = |node| FleetError::Refused { node, why: why.clone() };
            return observed.nodes.into_keys().map(failed).collect();
        }
    };
    let is_record = |step: &&Step| {
        step.goal.traits().lifetime == Lifetime::Record
            && observed.supports(&step.id.node, Capability::RECORDS)
    };
    let records = Vec::from_iter(desired.steps.iter().filter(is_record).cloned());
    let mut of_nodes = desired.lasting();
    for record in records {
        of_nodes.entry(record.id.node.clone()).or_default().push(record);
    }
    let calls = of_nodes.into_iter().map(async |(node, steps)| {
        fleet.watch(&node, steps.into_iter().map(|step| step.goal).collect()).await.err()
    });
    join_all(calls).await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_offset_has_a_sign() {
        assert_eq!((offset(1500, 1000), offset(1000, 1500)), (500, -500));
    }
}

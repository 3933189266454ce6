//! Checks all nodes, and waits for those that were reachable before.
//!
//! A restarted agent is back within seconds. Without the wait, a run that checks at that moment
//! would end with pending steps.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use quorate_proto::{NodeName, Term};

use super::bystanders::Bystanders;
use super::effect::{Call, Input, Turn};
use super::survey::{Assessment, Checks, Survey, answering, unreachable};
use crate::fleet::FleetError;
use crate::plan::{Blocked, DesiredSteps, Findings, Observed, Plan, pending, pending_apart};
use crate::procedure::{self, Procedure};
use crate::run::{RunEvent, UnreachableNode};
use crate::spec::ClusterSpec;

/// How long missing nodes are awaited. A rebooting machine may take longer; the next `apply`
/// includes it.
const WAIT_MS: u64 = 20_000;
const PAUSE_MS: u64 = 1_000;

/// Plans the steps of a run.
pub trait Planner: Debug + Send + Sync {
    /// Lists every step, including satisfied ones.
    fn desired_steps(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> Result<DesiredSteps, Blocked>;

    /// Returns whether a run that interrupts nothing may leave out the workers without steps.
    fn spares_workers(&self) -> bool {
        false
    }

    /// Lists every step but those of such workers.
    fn steps_without(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
        workers: &BTreeSet<NodeName>,
    ) -> Result<DesiredSteps, Blocked> {
        Ok(self.desired_steps(spec, observed)?.without_nodes(workers))
    }

    /// Returns the stage that the steps belong to, if the procedure has several.
    fn stage(&self, _: &ClusterSpec, _: &Observed) -> Option<procedure::Stage> {
        None
    }

    /// Returns the number of steps in the rounds that are known to follow a plan.
    fn later_steps(&self, _: &ClusterSpec, _: &Observed, _: &Plan) -> usize {
        0
    }

    /// Plans the pending steps.
    fn pending(
        &self,
        desired: &DesiredSteps,
        findings: &Findings,
        observed: &Observed,
    ) -> Result<Plan, Blocked> {
        pending(desired, findings, observed)
    }
}

impl Planner for Procedure {
    fn desired_steps(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> Result<DesiredSteps, Blocked> {
        Self::desired_steps(self, spec, observed)
    }

    fn stage(&self, spec: &ClusterSpec, observed: &Observed) -> Option<procedure::Stage> {
        Self::stage(self, spec, observed)
    }

    fn later_steps(&self, spec: &ClusterSpec, observed: &Observed, plan: &Plan) -> usize {
        self.later_rounds(spec, observed, plan).iter().filter_map(|stage| stage.steps).sum()
    }

    fn spares_workers(&self) -> bool {
        matches!(self, Self::BringUp | Self::Join(_))
    }

    fn steps_without(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
        workers: &BTreeSet<NodeName>,
    ) -> Result<DesiredSteps, Blocked> {
        Self::steps_without(self, spec, observed, workers)
    }

    fn pending(
        &self,
        desired: &DesiredSteps,
        findings: &Findings,
        observed: &Observed,
    ) -> Result<Plan, Blocked> {
        pending_apart(desired, findings, observed, self.confinement())
    }
}

/// The specification and the procedure of a run.
#[derive(Debug)]
pub struct Target {
    pub spec: ClusterSpec,
    pub planner: Box<dyn Planner>,
}

/// A refresh in progress.
#[derive(Debug, Clone)]
pub struct Refresh {
    target: Arc<Target>,
    /// The term that claims the nodes.
    claim: Option<Term>,
    bystanders: Option<Arc<Bystanders>>,
    /// Nodes that were reachable before.
    expected: BTreeSet<NodeName>,
    began_ms: u64,
    /// Whether `RunEvent::Waiting` was recorded.
    waiting_recorded: bool,
    stage: Stage,
    /// Pending calls.
    calls: BTreeMap<Call, NodeName>,
    /// Nodes that answered Describe.
    answering: BTreeSet<NodeName>,
    /// Whether all nodes were asked again because a check had no result.
    repeated: bool,
}

#[derive(Debug, Clone)]
enum Stage {
    Describing(Survey),
    /// Waits before the next attempt, which asks only the missing nodes if there are any.
    Pausing {
        until_ms: u64,
        missing: Vec<NodeName>,
    },
    /// Asks the missing nodes. These have not answered again.
    Polling(Vec<NodeName>),
    Checking(Box<Checks>),
    Done,
}

/// The result of a refresh.
#[derive(Debug, Clone)]
pub enum RefreshResult {
    Assessed(Box<Assessment>),
    Blocked(Blocked),
    /// A run newer than the one that claims controls a node.
    Superseded {
        node: NodeName,
        by: Term,
    },
}

impl Refresh {
    /// Requests the facts of all nodes. After a claim no older operation can start on a reachable
    /// node, so the result stays complete.
    pub fn begin(
        target: Arc<Target>,
        claim: Option<Term>,
        expected: BTreeSet<NodeName>,
        turn: &mut Turn<'_>,
    ) -> Self {
        Self::without(None, target, claim, expected, turn)
    }

    /// Does the same, without a call to bystanders.
    pub(super) fn without(
        bystanders: Option<Arc<Bystanders>>,
        target: Arc<Target>,
        claim: Option<Term>,
        expected: BTreeSet<NodeName>,
        turn: &mut Turn<'_>,
    ) -> Self {
        let mut refresh = Self {
            target,
            claim,
            bystanders,
            expected,
            began_ms: turn.now_ms,
            waiting_recorded: false,
            stage: Stage::Done,
            calls: BTreeMap::new(),
            answering: BTreeSet::new(),
            repeated: false,
        };
        refresh.describe(turn);
        refresh
    }

    /// Handles an answer or a timer. After an interrupt it does not wait for nodes.
    pub fn handle(
        &mut self,
        input: Input,
        interrupted: bool,
        turn: &mut Turn<'_>,
    ) -> Option<RefreshResult> {
        match (input, &mut self.stage) {
            (Input::Described { call, answer }, Stage::Describing(survey)) => {
                survey.take(self.calls.remove(&call)?, answer);
            }
            (Input::Checked { call, answer }, Stage::Checking(checks)) => {
                checks.take(self.calls.remove(&call)?, answer);
            }
            (Input::Described { call, answer }, Stage::Polling(missing)) => {
                let node = self.calls.remove(&call)?;
                let is_back = matches!(answer, Ok(_) | Err(FleetError::Superseded { .. }));
                missing.extend((!is_back).then_some(node));
            }
            (Input::TimePassed, Stage::Pausing { until_ms, missing })
                if *until_ms <= turn.now_ms =>
            {
                for node in std::mem::take(missing) {
                    self.calls.insert(turn.describe(node.clone(), self.claim.clone()), node);
                }
                self.stage = Stage::Polling(Vec::new());
            }
            // A call that is not awaited any more, or an input that a refresh does not need.
            _ => return None,
        }
        self.proceed(interrupted, turn)
    }

    /// Returns the end of the current pause.
    pub fn wake_at(&self) -> Option<u64> {
        match self.stage {
            Stage::Pausing { until_ms, .. } => Some(until_ms),
            Stage::Describing(_) | Stage::Polling(_) | Stage::Checking(_) | Stage::Done => None,
        }
    }

    /// Returns the reachable nodes, once the refresh has ended.
    pub(super) fn take_answering(&mut self) -> BTreeSet<NodeName> {
        std::mem::take(&mut self.answering)
    }

    fn describe(&mut self, turn: &mut Turn<'_>) {
        let observed = self.bystanders.as_deref().map(Bystanders::observed).unwrap_or_default();
        let nodes = self.target.spec.nodes.iter().map(|node| &node.name);
        for node in nodes.filter(|node| !observed.nodes.contains_key(*node)) {
            self.calls.insert(turn.describe(node.clone(), self.claim.clone()), node.clone());
        }
        self.stage = Stage::Describing(Survey { observed, ..Survey::default() });
    }

    /// Continues once all calls are answered.
    fn proceed(&mut self, interrupted: bool, turn: &mut Turn<'_>) -> Option<RefreshResult> {
        if !self.calls.is_empty() {
            return None;
        }
        match std::mem::replace(&mut self.stage, Stage::Done) {
            Stage::Describing(survey) => {
                let survey = survey.without_unmanaged_etcd(&self.target.spec);
                self.described(survey, interrupted, turn)
            }
            Stage::Checking(checks) => {
                let lost = unreachable(&checks.observed, |node| self.answering.contains(node));
                let result = self.checked(*checks);
                let may_pass = matches!(&result, RefreshResult::Blocked(why) if why.may_pass());
                let is_unlisted = matches!(result, RefreshResult::Blocked(Blocked::NoApiServer));
                if is_unlisted && !interrupted && turn.now_ms < self.began_ms + WAIT_MS {
                    self.wait_for(Vec::new(), turn);
                    return None;
                }
                let is_final = lost.is_empty() && !may_pass;
                if is_final || interrupted || std::mem::replace(&mut self.repeated, true) {
                    return Some(result);
                }
                self.expected.extend(lost.iter().map(|lost| lost.node.clone()));
                self.began_ms = turn.now_ms;
                self.wait_for(lost, turn);
                None
            }
            Stage::Polling(missing) => {
                if missing.is_empty() || interrupted || turn.now_ms >= self.began_ms + WAIT_MS {
                    // The answers of the other nodes are old by now.
                    self.describe(turn);
                } else {
                    self.stage = Stage::Pausing { until_ms: turn.now_ms + PAUSE_MS, missing };
                }
                None
            }
            Stage::Pausing { .. } | Stage::Done => None,
        }
    }

    /// Asks all nodes again after a pause, and as soon as these answer.
    fn wait_for(&mut self, unreachable: Vec<UnreachableNode>, turn: &mut Turn<'_>) {
        let missing = unreachable.iter().map(|it| it.node.clone()).collect();
        if !unreachable.is_empty() && !std::mem::replace(&mut self.waiting_recorded, true) {
            turn.record(RunEvent::Waiting { unreachable, seconds: WAIT_MS / 1_000 });
        }
        self.stage = Stage::Pausing { until_ms: turn.now_ms + PAUSE_MS, missing };
    }

    fn described(
        &mut self,
        survey: Survey,
        interrupted: bool,
        turn: &mut Turn<'_>,
    ) -> Option<RefreshResult> {
        let missing = unreachable(&survey.observed, |node| self.expected.contains(node));
        let may_wait = turn.now_ms < self.began_ms + WAIT_MS && !interrupted;
        if !missing.is_empty() && survey.superseded.is_none() && may_wait {
            self.wait_for(missing, turn);
            return None;
        }
        self.answering = answering(&survey.observed);
        if let Some((node, by)) = survey.superseded {
            return Some(RefreshResult::Superseded { node, by });
        }
        let Target { spec, planner } = &*self.target;
        let checks = survey.checks_of(spec, |observed| match &self.bystanders {
            Some(bystanders) => planner.steps_without(spec, observed, &bystanders.names),
            None => planner.desired_steps(spec, observed),
        });
        match checks {
            Err(Blocked::NoApiServer) if may_wait => {
                self.wait_for(Vec::new(), turn);
                None
            }
            Err(error) => Some(RefreshResult::Blocked(error)),
            Ok(checks) => {
                for (node, goals) in checks.requests() {
                    self.calls.insert(turn.check(node.clone(), goals), node);
                }
                self.stage = Stage::Checking(Box::new(checks));
                // Without a reachable node there is nothing to check.
                self.proceed(interrupted, turn)
            }
        }
    }

    fn checked(&self, checks: Checks) -> RefreshResult {
        match checks.assess(&*self.target.planner) {
            Ok(assessment) => RefreshResult::Assessed(Box::new(assessment)),
            Err(error) => RefreshResult::Blocked(error),
        }
    }
}

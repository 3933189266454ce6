//! The checks of all nodes, the findings of doctor, and the plan. They cost the nodes seconds, so
//! they are repeated only after a change, or rarely.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_proto::diagnosis::{Evidence, Objects, Probes};
use quorate_proto::inquiry::{Inquiry, Item};
use quorate_proto::{
    Diagnose as _, Diagnostic, Facts, Finding, Goal, NodeName, Sha256, StepId, Term, in_one_line,
};
use quorate_trust::Right;

use super::look::Look;
use super::pages::Changes;
use crate::doctor::verdict::of_report;
use crate::doctor::{Diagnosis, Known, Report, gather};
use crate::fleet::{Fleet, FleetError};
use crate::plan::{Findings, Plan};
use crate::procedure::{Procedure, Upgrade};
use crate::run::driver::{Checks, check, now_ms, survey};
use crate::status::Explanation;
use crate::workflow::{Paths, Session};

/// The least pause between two examinations: after a change of the cluster, and without one.
const SOONEST_MS: u64 = 2_000;
const PERIOD_MS: u64 = 60_000;

pub(super) struct Examination {
    /// Its start, in milliseconds since 1970.
    pub(super) at_ms: u64,
    took_ms: u64,
    /// That of the survey before it.
    state: Sha256,
    /// `None` if the credentials of this process do not allow it.
    pub(super) report: Option<Report>,
    /// The cause of the cluster's trouble, from the report.
    pub(super) verdict: Option<Diagnostic>,
    /// What that cause adds to the judgement.
    pub(super) explanation: Option<Explanation>,
    /// Whether a node reaches a ready API server at the endpoint; `None` if no node has tried.
    pub(super) endpoint_serves: Option<bool>,
    /// The text of each lasting goal of a node, with its finding.
    pub(super) checks: HashMap<NodeName, Vec<(String, Finding)>>,
    /// An error has the reasons that block it.
    pub(super) plan: Result<Plan, Vec<String>>,
    /// The plan of `quorate upgrade`, if another version in cluster.yaml blocks that of `apply`.
    pub(super) upgrade: Option<Result<Plan, Vec<String>>>,
    /// Those of the upgrade, or else of the plan.
    pub(super) changes: Changes,
}

impl Examination {
    pub(super) async fn make(look: &Look, paths: &Paths) -> Self {
        let (at_ms, session, procedure) = (now_ms(), &look.session, Procedure::BringUp);
        let (fleet, spec) = (&session.fleet, &session.loaded.spec);
        // The plan reports what blocks the checks.
        let checked = check(fleet, spec, &procedure, survey(fleet, spec, None).await).await.ok();
        let checks = checked.as_ref().map(of_nodes).unwrap_or_default();
        let findings = checked.map(|it| it.findings).unwrap_or_default();
        let reading: Arc<dyn Fleet> = Arc::new(Reading { fleet: Arc::clone(fleet), findings });
        let (mut report, mut cause, mut endpoint_serves) = (None, None, None);
        if session.require_role(Right::Examine.least()).is_ok() {
            let mut gathered = gather(&reading, spec).await;
            gathered.measurements = None;
            gathered.copies = session.copies();
            for (_, finding) in &mut gathered.differences {
                *finding = finding.without_secrets();
            }
            let tried = gathered.evidence.values().filter_map(|it| it.endpoint.as_ref());
            endpoint_serves = tried.map(|it| it.problem.is_none()).max();
            let diagnosis = Diagnosis::of(spec, &gathered, Known::of(&look.judgement), now_ms());
            cause = of_report(report.insert(diagnosis.report), spec, &gathered.survey.observed)
                .filter(|_| !look.judgement.is_on_purpose());
        }
        let reading = Session::over(session.loaded.clone(), paths.clone(), reading);
        let assess = async |procedure: &Procedure| match &reading {
            Ok(session) => {
                session.assess(procedure).await.map(|it| it.plan).map_err(|error| error.reasons())
            }
            Err(error) => Err(vec![in_one_line(error)]),
        };
        let (plan, mut upgrade) = (assess(&procedure).await, None);
        if plan.is_err() && look.has_other_version() {
            upgrade = Some(assess(&Procedure::Upgrade(Upgrade::of(spec))).await);
        }
        let changes =
            upgrade.as_ref().unwrap_or(&plan).as_ref().map(Changes::of).unwrap_or_default();
        let (took_ms, state) = (now_ms().saturating_sub(at_ms), look.state.clone());
        Self {
            at_ms,
            took_ms,
            state,
            report,
            verdict: cause.as_ref().map(|cause| cause.diagnostic()),
            explanation: cause.as_ref().map(|cause| cause.explain()),
            endpoint_serves,
            checks,
            plan,
            upgrade,
            changes,
        }
    }

    fn period_ms(&self) -> u64 {
        PERIOD_MS.max(5 * self.took_ms)
    }

    /// Returns whether the next examination should start.
    pub(super) fn is_due(&self, look: &Look, now_ms: u64) -> bool {
        let pause_ms = if self.state == look.state { self.period_ms() } else { SOONEST_MS };
        now_ms.abs_diff(self.at_ms) > self.took_ms + pause_ms
    }

    /// Returns whether it is recent, and of the cluster as a survey has found it.
    pub(super) fn is_current(&self, look: &Look, now_ms: u64) -> bool {
        self.state == look.state && now_ms.abs_diff(self.at_ms) < 2 * self.period_ms()
    }
}

fn of_nodes(checks: &Checks) -> HashMap<NodeName, Vec<(String, Finding)>> {
    let mut found: HashMap<_, Vec<_>> = HashMap::new();
    for step in checks.desired.steps.iter().filter(|step| !step.transient) {
        if let Some(finding) = checks.findings.get(&step.id) {
            found
                .entry(step.id.node.clone())
                .or_default()
                .push((step.goal.done(), finding.clone()));
        }
    }
    found
}

/// The calls that only read. It answers checks from those that were just made, and has no survey of
/// new machines, which opens ports and writes to their disks.
struct Reading {
    fleet: Arc<dyn Fleet>,
    findings: Findings,
}

#[async_trait]
impl crate::fleet::RestrictedFleet for Reading {
    async fn describe(&self, node: &NodeName, _claim: Option<&Term>) -> Result<Facts, FleetError> {
        self.fleet.describe(node, None).await
    }

    async fn check(&self, node: &NodeName, goals: &[Goal]) -> Result<Vec<Finding>, FleetError> {
        let known = |goal: &Goal| self.findings.get(&StepId::new(node, goal.id())).cloned();
        let known: Option<Vec<Finding>> = goals.iter().map(known).collect();
        match known {
            Some(findings) => Ok(findings),
            None => self.fleet.check(node, goals).await,
        }
    }

    async fn inquire(&self, node: &NodeName, inquiry: Inquiry) -> Result<Vec<Item>, FleetError> {
        self.fleet.inquire(node, inquiry).await
    }

    async fn examine(&self, node: &NodeName, probes: &Probes) -> Result<Evidence, FleetError> {
        self.fleet.examine(node, probes).await
    }

    async fn objects(&self, node: &NodeName) -> Result<Objects, FleetError> {
        self.fleet.objects(node).await
    }
}

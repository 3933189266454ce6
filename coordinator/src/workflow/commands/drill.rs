//! Injects faults into a healthy cluster, one run each, and measures their effect.

use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::diagnosis::Cause;
use quorate_proto::drill::{Fault, Measurement, Sample};
use quorate_proto::{EtcdMember, Role as OperatorRole};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::doctor::{Finding, Gathered, Report, dns_query, gather};
use crate::drill::{DrillReport, FaultResult, Moments, Series, Stopwatch, leader_changes};
use crate::procedure::{FaultDrill, Intolerable, Procedure};
use crate::run::Outcome;
use crate::run::driver::now_ms;
use crate::workflow::{Caller, Flow, Notice, Observer, Problem, Session, Workflow, WorkflowError};

/// Requests before a fault show that the measurement works.
const BEFORE: Duration = Duration::from_secs(2);
/// How long other components may take after the node of a fault has recovered. The kubelet waits
/// up to five minutes before it starts a container again.
const SETTLING: Duration = Duration::from_secs(330);
const PAUSE: Duration = Duration::from_secs(1);
/// Longer than a reboot may take.
const MEASUREMENT_S: u16 = 3_600;
const FAILED: Outcome = Outcome::Failed { pending: Vec::new() };

/// A request for a drill. Its result is [`Notice::Drilled`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillRequest {
    /// Empty for the default faults that the cluster tolerates.
    pub faults: Vec<Fault>,
    /// How long a lasting fault stays.
    pub seconds: u16,
    /// How long a cut of the network stays, if that differs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut_seconds: Option<u16>,
    /// The longest gap with which a fault passes.
    pub most_gap_ms: u64,
    /// The faults to which a person has consented. No other one is injected.
    pub consented: Vec<Fault>,
}

/// The faults of a drill that are not measured yet.
pub struct DrillCourse {
    /// Each with its node, or the reason why it is skipped.
    pub faults: Vec<(Fault, Result<FaultDrill, Intolerable>)>,
    gathered: Gathered,
}

impl DrillCourse {
    /// Returns the faults that would be injected.
    pub fn tolerated(&self) -> Vec<Fault> {
        self.faults.iter().filter(|(_, drill)| drill.is_ok()).map(|(fault, _)| *fault).collect()
    }
}

#[async_trait]
impl Workflow for DrillRequest {
    const KIND: &str = "drill";
    const COMMAND: &str = "quorate drill";
    type Progress = DrillReport;
    type Course = DrillCourse;

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Operator
    }

    fn continues(&self, former: &Self) -> bool {
        self.faults == former.faults && self.seconds == former.seconds
    }

    /// One report is about one state of the cluster.
    fn continued_within(&self) -> Duration {
        Duration::from_hours(1)
    }

    async fn judge(
        &self,
        session: &Session,
        report: &mut DrillReport,
        observer: &dyn Observer,
    ) -> Result<DrillCourse, WorkflowError> {
        let gathered = healthy(session, observer).await?;
        let spec = &session.loaded.spec;
        let kubernetes = spec.version.to_string();
        if report.faults.is_empty() || report.kubernetes != kubernetes {
            let cluster = spec.name.clone();
            *report =
                DrillReport { cluster, kubernetes, started_ms: now_ms(), ..DrillReport::default() };
        }
        report.most_gap_ms = self.most_gap_ms;
        report.skipped.clear();
        let mut faults = Vec::new();
        let selected = if self.faults.is_empty() { Fault::defaults() } else { self.faults.clone() };
        for fault in selected {
            if report.faults.iter().any(|measured| measured.fault == fault) {
                continue;
            }
            let drill = self.drill(fault, session, &gathered);
            match &drill {
                Ok(_) => {}
                Err(why) if self.faults.is_empty() => report.skipped.push((fault, why.to_string())),
                Err(why) => return Err(intolerable(fault, why).into()),
            }
            faults.push((fault, drill));
        }
        if report.faults.is_empty() && report.skipped.len() == faults.len() {
            let reasons = report.skipped.iter().map(|(fault, why)| format!("{fault}: {why}"));
            let problem = Problem::blocked("the cluster tolerates no fault")
                .unchanged()
                .because(Vec::from_iter(reasons).join("; "))
                .hint("`quorate doctor` lists the best practices that it lacks");
            return Err(problem.into());
        }
        Ok(DrillCourse { faults, gathered })
    }

    async fn run(
        &self,
        course: DrillCourse,
        flow: &mut Flow<'_, DrillReport>,
    ) -> Result<Outcome, WorkflowError> {
        if let Some(fault) = course.tolerated().iter().find(|it| !self.consented.contains(it)) {
            let problem = Problem::blocked(format!("the fault {fault} has no consent"));
            return Err(problem.unchanged().hint("run the same command again").into());
        }
        for FaultResult { fault, .. } in &flow.progress.faults {
            let text = format!("continuing an interrupted drill: {fault} is measured already");
            flow.notify(Notice::Note(&text));
        }
        let ended = self.inject_all(course, flow).await;
        if !flow.progress.faults.is_empty() {
            flow.notify(Notice::Drilled(&flow.progress));
        }
        if flow.progress.faults.iter().all(|it| it.has_passed(self.most_gap_ms)) {
            return ended;
        }
        // The next drill follows a repair, and has to measure again.
        flow.complete()?;
        ended.map(|outcome| if outcome == Outcome::Satisfied { FAILED } else { outcome })
    }
}

impl DrillRequest {
    fn drill(
        &self,
        fault: Fault,
        session: &Session,
        gathered: &Gathered,
    ) -> Result<FaultDrill, Intolerable> {
        let pods = gathered.objects.iter().flat_map(|objects| &objects.pods);
        let dns: Vec<&str> =
            pods.filter(|it| it.is_dns && it.is_ready).map(|it| it.node.as_str()).collect();
        let is_cut = matches!(fault, Fault::NetworkCut | Fault::WorkerCut);
        let seconds = self.cut_seconds.filter(|_| is_cut).unwrap_or(self.seconds);
        let injection = (Uuid::now_v7().to_string(), seconds);
        FaultDrill::of(fault, &session.loaded.spec, &gathered.survey.observed, &dns, injection)
    }

    /// Injects the faults until one does not end in a healthy cluster.
    async fn inject_all(
        &self,
        course: DrillCourse,
        flow: &mut Flow<'_, DrillReport>,
    ) -> Result<Outcome, WorkflowError> {
        let (session, faults, mut gathered) = (flow.session, course.tolerated(), course.gathered);
        for fault in faults {
            if flow.caller.has_interrupted() {
                return Ok(flow.interrupted());
            }
            // The leader and the virtual IP address may have moved.
            let drill =
                self.drill(fault, session, &gathered).map_err(|why| intolerable(fault, &why))?;
            flow.notify(Notice::Note(&format!("\n{fault}: {}", drill.text())));
            let (outcome, moments, samples) = inject(flow, &drill).await?;
            if !moments.was_injected() || matches!(outcome, Outcome::Interrupted { .. }) {
                return Ok(if outcome == Outcome::Satisfied { FAILED } else { outcome });
            }
            if moments.was_cut_short(drill.seconds()) {
                let message = format!("the fault {fault} was ended early on {}", drill.node);
                return Err(Problem::failed(message).hint("run the same command again").into());
            }
            let problems;
            (gathered, problems) = settled(session, &flow.caller).await;
            let result = FaultResult {
                fault,
                seconds: drill.seconds(),
                endpoint: Series::of(&samples, |sample| sample.endpoint_ms),
                service: Series::of(&samples, |sample| sample.service_ms),
                leader_changes: leader_changes(&samples),
                recovery_ms: moments.recovery_ms(drill.seconds()),
                problems,
                node_runs_dns: Some(drill.node_runs_dns),
                node: drill.node,
                observer: drill.observer,
            };
            let has_recovered = result.has_recovered();
            flow.progress.faults.push(result);
            flow.save()?;
            if !has_recovered {
                let error = Problem::failed(format!(
                    "the cluster has not recovered from the fault {fault}"
                ));
                return Err(error.hint("run `quorate doctor` for the cause").into());
            }
        }
        Ok(Outcome::Satisfied)
    }
}

/// Runs the procedure of a fault while another control plane measures.
async fn inject(
    flow: &mut Flow<'_, DrillReport>,
    drill: &FaultDrill,
) -> Result<(Outcome, Moments, Vec<Sample>), WorkflowError> {
    let session = flow.session;
    let spec = &session.loaded.spec;
    let (service, name) = dns_query(spec);
    let etcd = spec.etcd_members().map(|node| EtcdMember::client_url(node.address)).collect();
    let measurement = Measurement { service, name, etcd, seconds: MEASUREMENT_S };
    let (sender, mut received) = mpsc::unbounded_channel();
    let mut measuring = session.fleet.measure(&drill.observer, &measurement, sender);
    let (view, moments) = Stopwatch::around(Some(flow.caller.observer.view()));
    let mut run = Box::pin(async {
        sleep(BEFORE).await;
        let procedure = Procedure::Fault(drill.clone());
        let outcome = flow.run_shown(session, procedure, || Box::new(view)).await?;
        // Requests that began during the fault are still under way.
        sleep(BEFORE).await;
        Ok::<_, WorkflowError>(outcome)
    });
    let outcome = tokio::select! {
        outcome = &mut run => outcome?,
        ended = &mut measuring => {
            let was_injected = moments.borrow().was_injected();
            if was_injected {
                run.await?;
            }
            let problem = Problem {
                cause: ended.err().map(|error| error.why()),
                ..Problem::failed(format!("the measurement on {} has failed", drill.observer))
            };
            return Err(problem.hint("run `quorate doctor`, then the same command again").into());
        }
    };
    let moments = *moments.borrow();
    Ok((outcome, moments, std::iter::from_fn(|| received.try_recv().ok()).collect()))
}

/// Examines the cluster.
///
/// # Errors
/// Unless it is healthy, and no run is changing it.
async fn healthy(session: &Session, observer: &dyn Observer) -> Result<Gathered, Problem> {
    let gathered = gather(&session.fleet, &session.loaded.spec).await;
    let report = Report::of(&session.loaded.spec, &gathered, now_ms());
    // Unreachable nodes may have a cluster, and are among the findings.
    let is_known = gathered.survey.observed.unreachable().next().is_none();
    let (why, hint) = if !report.exists && is_known {
        ("there is no cluster".to_owned(), "run `quorate apply` first")
    } else if let Some(operation) = report.operations.first() {
        (
            format!("an operation is running on {operation}"),
            "wait until `quorate status` shows none",
        )
    } else if report.findings.iter().any(is_failure) {
        observer.notify(Notice::Unhealthy(&report.findings));
        (
            "the cluster is not healthy".to_owned(),
            "resolve the above, then run the same command again",
        )
    } else if let Some(call) = gathered.failed_calls.first() {
        (format!("a node was not examined: {call}"), "run the same command again")
    } else {
        return Ok(gathered);
    };
    Err(Problem::blocked("drill blocked, no changes were made").because(why).hint(hint))
}

/// A cluster has to tolerate faults also while a rotation is paused.
fn is_failure(finding: &Finding) -> bool {
    !finding.cause.is_of_others() && finding.cause != Cause::RotationUnfinished
}

/// Examines the cluster until it is healthy, and returns the problems that remain otherwise.
async fn settled(session: &Session, caller: &Caller<'_>) -> (Gathered, Vec<String>) {
    let (spec, started) = (&session.loaded.spec, Instant::now());
    let mut shown = Vec::new();
    loop {
        let gathered = gather(&session.fleet, spec).await;
        let Report { findings, operations, .. } = Report::of(spec, &gathered, now_ms());
        let problems =
            findings.into_iter().filter(is_failure).map(|finding| finding.text).chain(operations);
        let problems: Vec<String> = problems.chain(gathered.failed_calls.clone()).collect();
        if problems.is_empty() || started.elapsed() > SETTLING || caller.has_interrupted() {
            return (gathered, problems);
        }
        if problems != shown {
            let text = format!("waiting until the cluster is healthy: {}", problems.join("; "));
            caller.observer.notify(Notice::Note(&text));
            shown = problems;
        }
        sleep(PAUSE).await;
    }
}

fn intolerable(fault: Fault, why: &Intolerable) -> Problem {
    let message =
        format!("the cluster would not tolerate the fault {fault}, so it was not injected");
    Problem::blocked(message).because(why.to_string()).hint("select other faults with --fault")
}

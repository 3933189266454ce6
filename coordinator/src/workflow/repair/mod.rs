//! `quorate repair`: diagnoses the cluster, carries out the mildest remedy of its worst problem, and
//! diagnoses again, until it verifies or only a person can help.

mod baseline;
mod choice;
mod examination;
mod rejoin;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::goal::{DrainedPods, Evictions};
use quorate_proto::{NodeName, Role};
pub(crate) use rejoin::RejoinRequest;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use self::baseline::Baseline;
use self::choice::{Choice, Means};
use self::examination::{Examination, Patience};
use self::rejoin::{Options, Progress, Rebuild, await_not_ready, rebuild};
use super::install::InstallRequest;
use super::{Flow, Notice, Observer, Problem, Session, Workflow, WorkflowError};
use crate::doctor::prescription::{Prescription, RepairReport};
use crate::procedure::RepairWork;
use crate::run::Outcome;
use crate::run::driver::watch_for_drift;

/// The pause between two diagnoses while a remedy takes effect.
const PAUSE: Duration = Duration::from_secs(2);

const UNFINISHED: &str = "the last change of the cluster is unfinished or not recorded, so no settings \
                          were written: `quorate plan` shows what is left";

/// The person or program that has requested a repair.
#[async_trait]
pub(crate) trait Attendant: Send + Sync {
    /// Shows remedies that it has not seen yet, and decides whether they are carried out.
    async fn consent(&self, report: &RepairReport) -> Result<(), Problem>;
    /// Receives the result.
    fn conclude(&self, report: &RepairReport);
}

/// A request to repair a cluster.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RepairRequest {
    /// Empty for the whole cluster.
    pub(crate) nodes: BTreeSet<NodeName>,
    pub(crate) backup: bool,
    /// For agents that are stopped.
    #[serde(skip)]
    pub(crate) install: InstallRequest,
    /// `None` only in a stored request.
    #[serde(skip)]
    pub(crate) attendant: Option<Arc<dyn Attendant>>,
}

/// The specification to restore, and the first diagnosis.
pub(crate) struct RepairCourse {
    baseline: Baseline,
    first: Examination,
}

impl RepairCourse {
    pub(crate) fn report(&self) -> &RepairReport {
        &self.first.report
    }
}

#[async_trait]
impl Workflow for RepairRequest {
    const KIND: &str = "repair";
    type Progress = Progress;
    type Course = RepairCourse;

    fn least_role(&self) -> Role {
        Role::Operator
    }

    fn continues(&self, former: &Self) -> bool {
        self.nodes == former.nodes
    }

    /// Later the same symptom is another fault, for which the mild remedies come first again.
    fn continued_within(&self) -> Duration {
        Duration::from_hours(1)
    }

    async fn judge(
        &self,
        session: &Session,
        progress: &mut Progress,
        _: &dyn Observer,
    ) -> Result<RepairCourse, WorkflowError> {
        let baseline = Baseline::of(session).await?;
        let spec = &baseline.session.loaded.spec;
        if let Some(unknown) = self.nodes.iter().find(|node| spec.node(node).is_none()) {
            let unknown = Problem::invalid(format!("cluster {} has no node {unknown}", spec.name));
            return Err(unknown.unchanged().hint("`quorate status` lists the nodes").into());
        }
        let examined = Examination::of(self, session, &baseline, progress, None);
        Ok(RepairCourse { first: Box::pin(examined).await?, baseline })
    }

    async fn run(
        &self,
        RepairCourse { baseline, first }: RepairCourse,
        flow: &mut Flow<'_, Progress>,
    ) -> Result<Outcome, WorkflowError> {
        let attendant =
            self.attendant.as_ref().ok_or_else(|| Problem::failed("nobody can consent"))?;
        let (mut applied, mut consented) = (Vec::new(), Vec::<Prescription>::new());
        let (mut patience, mut now) = (Patience::after(&first), first);
        let mut awaited = None;
        loop {
            patience.note(&now);
            if let Some((prescription, choice, keys)) = now.next.take() {
                if !consented.iter().any(|it| prescription.is_part_of(it)) {
                    let answer =
                        flow.caller.unless_interrupted(attendant.consent(&now.report)).await;
                    if answer.transpose()?.is_none() {
                        return Ok(flow.interrupted());
                    }
                    consented.append(&mut now.report.remedies);
                }
                match Box::pin(self.carry_out(&choice, &now, &baseline, flow)).await {
                    Ok(ended @ (Outcome::Interrupted { .. } | Outcome::Superseded { .. })) => {
                        return Ok(ended);
                    }
                    Ok(_) => patience.begin(&prescription),
                    // The next diagnosis shows what is left.
                    Err(error) => flow.notify(Notice::Error(&error)),
                }
                // After a failure too: the diagnosis finds a node that has left.
                flow.progress.rebuild = None;
                flow.progress.tried.extend(keys);
                flow.save()?;
                applied.push(prescription);
                awaited = None;
            } else if let Some(what) = now.awaited.take() {
                if awaited.as_ref() != Some(&what) {
                    flow.notify(Notice::Note(&format!("waiting: {what}")));
                }
                awaited = Some(what);
                flow.caller.unless_interrupted(sleep(PAUSE)).await;
            } else {
                break;
            }
            let examined =
                Examination::of(self, flow.session, &baseline, &flow.progress, Some(&patience));
            let Some(examined) = flow.caller.unless_interrupted(Box::pin(examined)).await else {
                return Ok(flow.interrupted());
            };
            now = examined?;
        }
        let mut outcome = Outcome::Failed { pending: Vec::new() };
        if now.report.verified {
            outcome =
                Box::pin(self.verify(&baseline, flow, &**attendant, !applied.is_empty())).await?;
        }
        if !baseline.is_applied {
            flow.notify(Notice::Note(UNFINISHED));
        }
        let verified = outcome == Outcome::Satisfied;
        attendant.conclude(&RepairReport { verified, applied, ..now.report });
        // After the work of a person, the mild remedies are worth another try.
        flow.complete()?;
        Ok(outcome)
    }
}

impl RepairRequest {
    fn options(&self) -> Options {
        let words = self.nodes.iter().map(|node| format!(" {node}"));
        let words = words.chain((!self.backup).then(|| " --no-backup".to_owned()));
        Options {
            command: format!("quorate repair{}", String::from_iter(words)),
            evictions: Evictions::DEFAULT,
            pods: DrainedPods::default(),
            backup: self.backup,
            has_moved: false,
        }
    }

    async fn carry_out(
        &self,
        choice: &Choice,
        now: &Examination,
        Baseline { session, .. }: &Baseline,
        flow: &mut Flow<'_, Progress>,
    ) -> Result<Outcome, WorkflowError> {
        if let Means::Rebuild(node, part) = &choice.means {
            if flow.progress.rebuild.as_ref().is_none_or(|it| it.node != *node) {
                flow.progress.rebuild = Some(Rebuild::new(node, *part, &now.observed));
            }
            return rebuild(flow, session, &self.options()).await;
        }
        let Some(procedure) = choice.procedure(&self.options(), &now.observed) else {
            let nodes = Vec::from_iter(choice.nodes.iter().cloned());
            let (install, spec) =
                (InstallRequest { nodes, ..self.install.clone() }, &session.loaded.spec);
            let installation = install.examine(spec, Some(session), flow.caller.observer).await?;
            let has_ended = installation.run_in(session, &flow.caller).await?;
            return Ok(if has_ended { Outcome::Satisfied } else { flow.interrupted() });
        };
        if let Means::Run(RepairWork::Settings { nodes, .. }) = &choice.means {
            flow.caller.unless_interrupted(await_not_ready(flow, session, nodes)).await;
        }
        flow.run_in(session, procedure).await
    }

    /// Waits for what a diagnosis does not, such as the last pods of the system.
    async fn verify(
        &self,
        baseline: &Baseline,
        flow: &mut Flow<'_, Progress>,
        attendant: &dyn Attendant,
        has_acted: bool,
    ) -> Result<Outcome, WorkflowError> {
        if !self.nodes.is_empty() {
            return Ok(Outcome::Satisfied);
        }
        let checks = self.options().procedure(RepairWork::Verify);
        let mut outcome = Outcome::Satisfied;
        let plan = baseline.session.assess(&checks).await?.plan;
        if !has_acted && examination::changes(&plan) {
            let report =
                RepairReport { remedies: vec![Prescription::of_dns()], ..Default::default() };
            if flow
                .caller
                .unless_interrupted(attendant.consent(&report))
                .await
                .transpose()?
                .is_none()
            {
                return Ok(flow.interrupted());
            }
        }
        if !plan.is_complete() {
            outcome = flow.run_in(&baseline.session, checks).await?;
        }
        if has_acted && outcome == Outcome::Satisfied {
            watch(baseline, flow).await;
        }
        Ok(outcome)
    }
}

/// Lets the nodes record their goals and working files again, which a reset or a remedy has dropped.
async fn watch(baseline: &Baseline, flow: &Flow<'_, Progress>) {
    // The stored specification lacks the add-ons.
    if baseline.is_applied && baseline.is_file {
        let Session { fleet, loaded, .. } = &baseline.session;
        flow.notify(Notice::NotWatched(&watch_for_drift(fleet, &loaded.spec).await));
        baseline.session.confirm(&baseline.shared).await;
    }
}

//! `quorate repair`: diagnoses the cluster, carries out the mildest remedy of its worst problem, and
//! diagnoses again, until it verifies or only a person can help.

mod choice;
mod curable;
mod custody;
mod examination;
mod patience;
mod preview;
mod rejoin;
mod treatment;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::goal::{Action, DrainedPods, Evictions, Vacated};
use quorate_proto::{NodeName, Role};
pub(crate) use rejoin::RejoinRequest;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use self::choice::Means;
use self::examination::Examination;
use self::patience::Patience;
use self::rejoin::{Options, Progress, Rebuild, await_not_ready, rebuild};
use self::treatment::{Treatment, changes};
use crate::doctor::prescription::{Prescription, RepairReport, Replaced};
use crate::plan::{Observed, Plan};
use crate::procedure::{Procedure, RepairWork};
use crate::run::Outcome;
use crate::run::driver::watch_for_drift;
use crate::workflow::baseline::Baseline;
use crate::workflow::install::InstallRequest;
use crate::workflow::storage::unprobed;
use crate::workflow::{Flow, Notice, Observer, Problem, Session, Workflow, WorkflowError};

/// The pause between two diagnoses while a remedy takes effect.
const PAUSE: Duration = Duration::from_secs(1);

/// The files that people edit, and that a reset or a new member writes again.
const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";
const ETCD_MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";

const UNFINISHED: &str = "the last change of the cluster is unfinished or not recorded, so no settings \
                          were written: `quorate plan` shows what is left";

/// The person or program that has requested a repair.
#[async_trait]
pub(crate) trait Attendant: Send + Sync {
    /// Shows remedies that it has not seen yet, and decides whether they are carried out.
    async fn consent(&self, report: &RepairReport) -> Result<(), Problem>;
    /// Receives what was replaced, if the repair ends without a result.
    fn list(&self, replaced: &[Replaced]);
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
    /// Whether no run follows its first diagnosis, so that this has to include the last checks.
    #[serde(skip)]
    pub(crate) is_dry_run: bool,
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
    const COMMAND: &str = "quorate repair";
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
        observer: &dyn Observer,
    ) -> Result<RepairCourse, WorkflowError> {
        let baseline = Box::pin(Baseline::of(session).await?.with_applied_files()).await?;
        if let Some(edits) = baseline.session.pending_edits() {
            observer.notify(Notice::Warning(&edits.hint("a repair does not apply them")));
        }
        let spec = &baseline.session.loaded.spec;
        if let Some(unknown) = self.nodes.iter().find(|node| spec.node(node).is_none()) {
            let unknown = Problem::invalid(format!("cluster {} has no node {unknown}", spec.name));
            return Err(unknown.unchanged().hint("`quorate status` lists the nodes").into());
        }
        let mut first = Box::pin(Examination::of(self, session, &baseline, progress, None)).await?;
        if self.is_dry_run && first.report.verified {
            let plan = Box::pin(baseline.session.assess(&self.checks())).await?.plan;
            let pending = plan.steps.iter().map(|pending| &pending.step);
            let pending =
                pending.map(|step| format!("{}: not yet: {}", step.id.node, step.goal.done()));
            first.report.not_examined.extend(pending);
            let unprobed = unprobed::read(session)?.into_iter();
            let open = unprobed
                .map(|node| format!("{node}: whether a pod starts, as none did in its last probe"));
            first.report.not_examined.extend(open);
            first.report.verified = plan.is_complete();
        }
        if self.is_dry_run {
            first.report.health = Some(Box::pin(first.health(&baseline.session, true)).await);
        }
        Ok(RepairCourse { first, baseline })
    }

    async fn run(
        &self,
        RepairCourse { baseline, first }: RepairCourse,
        flow: &mut Flow<'_, Progress>,
    ) -> Result<Outcome, WorkflowError> {
        let attendant =
            self.attendant.as_ref().ok_or_else(|| Problem::failed("nobody can consent"))?;
        let ended = Box::pin(self.treat(first, &baseline, flow, &**attendant)).await;
        let (replaced, unlisted) =
            preview::replaced(&*baseline.session.fleet, &flow.progress.replacing).await;
        let (outcome, mut report) = match ended {
            Ok((outcome, Some(report))) => (outcome, report),
            early => {
                attendant.list(&replaced);
                return Ok(early?.0);
            }
        };
        if !baseline.is_applied {
            flow.notify(Notice::Note(UNFINISHED));
        }
        report.not_examined.splice(..0, unlisted);
        if self.nodes.is_empty() && !flow.session.loaded.spec.addons.is_empty() {
            report
                .not_examined
                .push("whether the add-ons are ready, which `quorate verify` checks".to_owned());
        }
        attendant.conclude(&RepairReport { replaced, ..report });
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
            spares_voter: true,
        }
    }

    /// Returns the run with which a repair of its nodes ends.
    fn checks(&self) -> Procedure {
        let nodes = self.nodes.clone();
        let work =
            if nodes.is_empty() { RepairWork::Verify } else { RepairWork::VerifyNodes(nodes) };
        self.options().procedure(work)
    }

    /// Carries out remedies until none is left. Returns no report after an interruption.
    async fn treat(
        &self,
        first: Examination,
        baseline: &Baseline,
        flow: &mut Flow<'_, Progress>,
        attendant: &dyn Attendant,
    ) -> Result<(Outcome, Option<RepairReport>), WorkflowError> {
        let (mut applied, mut consented) = (Vec::new(), Vec::<Prescription>::new());
        let probed = Box::pin(first.with_probe(self, baseline, flow, None));
        let Some(probed) = flow.caller.unless_interrupted(probed).await else {
            return Ok((flow.interrupted(), None));
        };
        let mut now = probed?;
        let mut patience = Patience::after(&now.texts);
        let mut awaited = None;
        loop {
            patience.note(&now.texts);
            if let Some((prescription, treatment, keys)) = now.next.take() {
                if !consented.iter().any(|it| prescription.is_part_of(it)) {
                    let asked = Instant::now();
                    let answer =
                        flow.caller.unless_interrupted(attendant.consent(&now.report)).await;
                    if answer.transpose()?.is_none() {
                        return Ok((flow.interrupted(), None));
                    }
                    consented.append(&mut now.report.remedies);
                    // Meanwhile a colleague may have cordoned the node, or edited the file.
                    if asked.elapsed() > PAUSE {
                        now.awaited = Some("a new diagnosis after your answer".to_owned());
                        continue;
                    }
                }
                match Box::pin(self.carry_out(&treatment, &now, baseline, flow)).await {
                    Ok(ended @ (Outcome::Interrupted { .. } | Outcome::Superseded { .. })) => {
                        return Ok((ended, None));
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
            let examined = async {
                let patience = Some(&patience);
                let next = Examination::of(self, flow.session, baseline, &flow.progress, patience);
                next.await?.with_probe(self, baseline, flow, patience).await
            };
            let Some(examined) = flow.caller.unless_interrupted(Box::pin(examined)).await else {
                return Ok((flow.interrupted(), None));
            };
            now = examined?;
        }
        let mut outcome = Outcome::Failed { pending: Vec::new() };
        if now.report.verified {
            outcome =
                Box::pin(self.verify(baseline, &now, flow, attendant, !applied.is_empty())).await?;
        }
        let verified = outcome == Outcome::Satisfied;
        if !verified {
            now.report.health = Some(Box::pin(now.health(&baseline.session, false)).await);
        }
        Ok((outcome, Some(RepairReport { verified, applied, ..now.report })))
    }

    /// Copies the files that a remedy is about to replace, unless it does that itself.
    async fn copy_files(
        &self,
        Treatment { choice, preview }: &Treatment,
        id: &str,
        session: &Session,
        flow: &mut Flow<'_, Progress>,
    ) -> Result<Outcome, WorkflowError> {
        let mut files = preview.files.clone();
        if let Means::Rebuild(node, part) = &choice.means
            && flow.progress.rebuild.is_none()
        {
            let edited = if *part == Vacated::Node { KUBELET_CONFIG } else { ETCD_MANIFEST };
            files.insert(node.clone(), [edited.to_owned()].into());
        }
        let nodes = BTreeSet::from_iter(files.keys().cloned());
        for node in &nodes {
            flow.progress.replacing.entry(node.clone()).or_default().push(id.to_owned());
        }
        if nodes.is_empty() || matches!(choice.means, Means::Mend(..)) {
            return Ok(Outcome::Satisfied);
        }
        let paths = BTreeSet::from_iter(files.into_values().flatten());
        let action = Action::CopyFiles(paths.into_iter().collect());
        let copy = self.options().procedure(RepairWork::Mend { id: id.to_owned(), nodes, action });
        flow.run_in(session, copy).await
    }

    async fn carry_out(
        &self,
        treatment: &Treatment,
        now: &Examination,
        Baseline { session, .. }: &Baseline,
        flow: &mut Flow<'_, Progress>,
    ) -> Result<Outcome, WorkflowError> {
        let choice = &treatment.choice;
        let id = Uuid::now_v7().to_string();
        let copied = Box::pin(self.copy_files(treatment, &id, session, flow)).await?;
        if copied != Outcome::Satisfied {
            return Ok(copied);
        }
        if let Means::Rebuild(node, part) = &choice.means {
            if flow.progress.rebuild.as_ref().is_none_or(|it| it.node != *node) {
                flow.progress.rebuild =
                    Some(Rebuild::new(node, *part, &now.gathered.survey.observed));
            }
            return rebuild(flow, session, &self.options()).await;
        }
        let Some(procedure) =
            treatment.procedure(&id, &self.options(), &now.gathered.survey.observed)
        else {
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

    /// Ends a repair whose last diagnosis has found no problem.
    async fn verify(
        &self,
        baseline: &Baseline,
        last: &Examination,
        flow: &mut Flow<'_, Progress>,
        attendant: &dyn Attendant,
        has_acted: bool,
    ) -> Result<Outcome, WorkflowError> {
        let session = &baseline.session;
        let checked =
            Box::pin(session.assess_for(&self.checks(), None, Some(&last.gathered.survey))).await?;
        let observed = if checked.plan.is_complete() {
            checked.observed
        } else {
            let outcome =
                Box::pin(self.await_checks(baseline, checked.plan, flow, attendant, has_acted))
                    .await?;
            if outcome != Outcome::Satisfied {
                return Ok(outcome);
            }
            session.reopened()?.observe().await
        };
        let scope = Some(&self.nodes).filter(|nodes| !nodes.is_empty());
        let probed =
            flow.probe_changed_except(session, scope, Some(&observed), &last.started).await;
        let outcome = probed.unwrap_or_else(|error| {
            flow.notify(Notice::Error(&error));
            Outcome::Failed { pending: Vec::new() }
        });
        if has_acted && outcome == Outcome::Satisfied {
            watch(baseline, &observed, flow, self.nodes.is_empty()).await;
        }
        Ok(outcome)
    }

    /// Waits for what a diagnosis does not, such as the last pods of the system.
    async fn await_checks(
        &self,
        baseline: &Baseline,
        plan: Plan,
        flow: &mut Flow<'_, Progress>,
        attendant: &dyn Attendant,
        has_acted: bool,
    ) -> Result<Outcome, WorkflowError> {
        let checks = self.checks();
        if !has_acted && changes(&plan) {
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
        flow.run_in(&baseline.session, checks).await
    }
}

/// Lets the nodes record their goals again, which a reset or a remedy has dropped.
async fn watch(
    baseline: &Baseline,
    observed: &Observed,
    flow: &Flow<'_, Progress>,
    is_all_verified: bool,
) {
    // The stored specification lacks the add-ons.
    if baseline.is_applied && baseline.is_file {
        let Session { fleet, loaded, .. } = &baseline.session;
        flow.notify(Notice::NotWatched(&watch_for_drift(fleet, &loaded.spec, observed).await));
        if is_all_verified {
            baseline.session.confirm(&baseline.shared).await;
        }
    }
}

//! One diagnosis of a repair, and what follows from it: a remedy, a wait, or the end.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_proto::NodeName;
use quorate_proto::diagnosis::{Cause, Remedy, Severity};
use quorate_proto::goal::Vacated;

use super::RepairRequest;
use super::choice::{Choice, Means, Situation, keys};
use super::custody::{self, Custody};
use super::patience::{self, LASTS, Patience, SETTLES, booting};
use super::preview::Preview;
use super::rejoin::Progress;
use super::treatment::{Treatment, Verdict, choose};
use crate::doctor::pod_probe::PodProbe;
use crate::doctor::prescription::{Prescription, Referral, RepairReport, Trouble};
use crate::doctor::young::YoungSymptom;
use crate::doctor::{
    Case, Confidence, Diagnosis, Finding, Gathered, Known, Target, gather_after, verdict, waiting,
};
use crate::plan::Blocked;
use crate::run::driver::{confirmed, now_ms, survey};
use crate::status::{Judgement, Summary};
use crate::workflow::baseline::{Baseline, is_upgrading};
use crate::workflow::{Flow, Notice, Session, WorkflowError};

/// How long the operations of another run are awaited.
const OPERATIONS: Duration = Duration::from_mins(10);

pub(super) struct Examination {
    pub(super) report: RepairReport,
    pub(super) gathered: Arc<Gathered>,
    /// The nodes on which its probe has started a pod.
    pub(super) started: BTreeSet<NodeName>,
    /// The remedy to carry out now, and what the progress records of it.
    pub(super) next: Option<(Prescription, Treatment, Vec<String>)>,
    /// What may still change by itself.
    pub(super) awaited: Option<String>,
    /// Those of all findings.
    pub(super) texts: BTreeSet<String>,
    /// The worst of them.
    cause: Option<Finding>,
}

impl Examination {
    /// `patience` is `None` for the first diagnosis.
    pub(super) async fn of(
        request: &RepairRequest,
        file: &Session,
        baseline: &Baseline,
        progress: &Progress,
        patience: Option<&Patience>,
    ) -> Result<Self, WorkflowError> {
        let Session { fleet, loaded, .. } = &baseline.session;
        let spec = &loaded.spec;
        let survey = Box::pin(confirmed(survey(fleet, spec, None).await, fleet, spec)).await;
        let gathered = Box::pin(gather_after(survey, fleet, spec)).await;
        let diagnosis = Diagnosis::of(spec, &gathered, known(baseline, &gathered), now_ms());
        Box::pin(Self::judge(diagnosis, gathered, request, file, baseline, progress, patience))
            .await
    }

    /// Returns the judgement of the cluster, apart from the repair that is asking.
    pub(super) async fn health(&self, session: &Session, is_dry_run: bool) -> Summary {
        let survey = &self.gathered.survey;
        let mut circumstances = session.context(&survey.observed, None).await.circumstances;
        circumstances.runs.holder.take_if(|_| !is_dry_run);
        let judgement = Judgement::of(&session.loaded.spec, survey, &circumstances, now_ms());
        judgement.summary(session.role(), self.cause.as_ref().map(Finding::explain).as_ref())
    }

    /// Probes the selected nodes if nothing else is left to do, and judges them again. A person
    /// starts a repair because something fails, which may show only in a pod.
    pub(super) async fn with_probe(
        self,
        request: &RepairRequest,
        baseline: &Baseline,
        flow: &Flow<'_, Progress>,
        patience: Option<&Patience>,
    ) -> Result<Self, WorkflowError> {
        if !self.report.verified || self.awaited.is_some() {
            return Ok(self);
        }
        let Session { fleet, loaded, .. } = &baseline.session;
        let spec = &loaded.spec;
        let nodes = spec.kubernetes_nodes().map(|node| node.name.clone());
        let mut nodes = BTreeSet::from_iter(
            nodes.filter(|node| request.nodes.is_empty() || request.nodes.contains(node)),
        );
        if nodes.is_empty() {
            return Ok(self);
        }
        // A path is judged by comparing nodes, so the selected ones get two peers. Workers come first.
        let mut others =
            Vec::from_iter(spec.kubernetes_nodes().filter(|node| !nodes.contains(&node.name)));
        others.sort_by_key(|node| !node.is_only_worker());
        nodes.extend(others.into_iter().take(2).map(|node| node.name.clone()));
        let timeout_s =
            if patience.is_some() { PodProbe::PATIENT_S } else { PodProbe::DIAGNOSIS_S };
        let note = format!("probe: starting short-lived pods, for up to {timeout_s} s");
        flow.notify(Notice::Note(&note));
        let mut gathered = Arc::unwrap_or_clone(self.gathered);
        let probe = Box::pin(PodProbe::with_paths(
            &**fleet,
            &gathered.survey.observed,
            spec,
            &nodes,
            timeout_s,
        ))
        .await;
        probe.lines().iter().for_each(|line| flow.notify(Notice::Note(line)));
        probe.add_to(&mut gathered);
        let known = Known { probe: Some(&probe), ..known(baseline, &gathered) };
        let mut diagnosis = Diagnosis::of(spec, &gathered, known, now_ms());
        if !probe.is_complete() {
            let open = "some nodes or paths of the probe; `quorate doctor --probe` lists them";
            diagnosis.report.not_examined.push(open.to_owned());
        }
        let judged = Self::judge(
            diagnosis,
            gathered,
            request,
            flow.session,
            baseline,
            &flow.progress,
            patience,
        );
        let started = nodes.into_iter().filter(|node| probe.has_started(node)).collect();
        Ok(Self { started, ..Box::pin(judged).await? })
    }

    async fn judge(
        Diagnosis { report: diagnosis, cases, remarks }: Diagnosis,
        gathered: Gathered,
        request: &RepairRequest,
        file: &Session,
        baseline: &Baseline,
        progress: &Progress,
        patience: Option<&Patience>,
    ) -> Result<Self, WorkflowError> {
        let Session { fleet, loaded, .. } = &baseline.session;
        let spec = &loaded.spec;
        let gathered = Arc::new(gathered);
        let observed = &gathered.survey.observed;
        if !diagnosis.exists && observed.unreachable().next().is_none() {
            return Err(Blocked::NoCluster.into());
        }
        let cause = verdict::of_report(&diagnosis, spec, observed);
        let report = RepairReport {
            cluster: spec.name.clone(),
            scope: request.nodes.iter().cloned().collect(),
            not_examined: diagnosis.not_examined,
            notices: remarks.notices.len(),
            ..RepairReport::default()
        };
        let texts = cases.iter().map(|case| case.finding.text.clone()).collect();
        let mut this = Self {
            report,
            gathered: Arc::clone(&gathered),
            started: BTreeSet::new(),
            next: None,
            awaited: None,
            texts,
            cause,
        };
        let waited = patience.map_or(Duration::ZERO, Patience::waited);
        // The wait of an interrupted run may be one for this very repair.
        let is_changing = !waiting::only_waits(observed);
        if let Some(operation) =
            diagnosis.operations.first().filter(|_| is_changing && waited < OPERATIONS)
        {
            this.awaited = Some(format!("an operation of another run, on {operation}"));
            this.report.not_examined.extend(this.awaited.clone());
            return Ok(this);
        }
        if !diagnosis.is_complete && waited < SETTLES && !baseline.session.is_shut_down(observed) {
            this.awaited = Some("not all nodes have answered".to_owned());
        }
        let custody = Custody::of(&custody::cordoned(&**fleet, observed).await, &cases);
        this.continue_rebuild(progress, &custody);
        let situation = Situation {
            spec,
            file: &file.loaded.spec,
            is_applied: baseline.is_applied,
            observed,
            cases: &cases,
            evidence: &gathered.evidence,
            custody: &custody,
            tried: &progress.tried,
        };

        // An unfinished upgrade blocks the plan of `quorate apply`, and is no fault.
        let is_upgrading = !baseline.is_applied && is_upgrading(spec, observed);
        let faults = cases.iter().filter(|case| {
            let is_expected = is_upgrading && case.finding.cause == Cause::PlanBlocked;
            let is_foreign = is_of_others(&case.target, &gathered);
            let finding = &case.finding.text;
            if is_expected {
                tracing::debug!(finding, "no remedy: an unfinished upgrade explains it");
            } else if is_foreign {
                tracing::debug!(finding, "no remedy: the workload is not quorate's");
            }
            !is_expected && !is_foreign
        });
        let mut is_open = false;
        for case in Vec::from_iter(faults) {
            if case.finding.cause == Cause::RotationUnfinished {
                this.report.tolerated.push(Trouble::of(case));
                continue;
            }
            let concerns =
                Box::pin(this.consider(case, request, &situation, baseline, patience)).await;
            is_open |= concerns && !case.finding.cause.is_of_others();
        }
        is_open |= this.await_young(remarks.young, &custody, waited);
        this.report.verified = diagnosis.is_complete && !is_open && this.next.is_none();
        Ok(this)
    }

    /// Reports the young symptoms of the selected nodes. Returns whether one of them is awaited.
    fn await_young(
        &mut self,
        mut young: Vec<YoungSymptom>,
        custody: &Custody,
        waited: Duration,
    ) -> bool {
        let scope = &self.report.scope;
        let is_selected =
            |node: &NodeName| (scope.is_empty() || scope.contains(node)) && !custody.holds(node);
        young.retain(|symptom| symptom.node.as_ref().is_none_or(is_selected));
        let awaited =
            patience::awaited(&young, waited).map(|YoungSymptom { node, text, .. }| {
                let node = node.as_ref().map(|node| format!("{node}: ")).unwrap_or_default();
                format!("{node}{text}, which is too young to judge")
            });
        self.report.young = young;
        let is_awaited = awaited.is_some();
        self.awaited = self.awaited.take().or(awaited);
        is_awaited
    }

    /// Decides what becomes of a finding. Returns whether it is a problem of the selected nodes.
    async fn consider(
        &mut self,
        case: &Case,
        request: &RepairRequest,
        situation: &Situation<'_>,
        baseline: &Baseline,
        patience: Option<&Patience>,
    ) -> bool {
        let text = &case.finding.text;
        let Some(case) = selected(case, &request.nodes) else {
            if !affects(case, &request.nodes) {
                tracing::debug!(finding = text, "no remedy: it does not affect the selected nodes");
                self.report.elsewhere += 1;
                return false;
            }
            let reason = "it affects the selected nodes, but its cause is elsewhere";
            let hint = "run `quorate repair` without nodes".to_owned();
            self.refer(case, Referral::of(case, reason, Some(hint)), patience);
            return true;
        };
        let (held, rest) = situation.custody.split(&case);
        let is_held = !held.is_empty();
        self.report.manual.extend(held);
        let Some(case) = rest else {
            tracing::debug!(finding = text, "no remedy: its nodes belong to a person");
            return true;
        };
        if let Some(node) = booting(&case, situation.observed) {
            tracing::debug!(finding = text, %node, "no remedy yet: the node has just booted");
            let starting = format!("{node} has just booted, and its components are starting");
            if !self.report.not_examined.contains(&starting) {
                self.report.not_examined.push(starting.clone());
            }
            self.awaited.get_or_insert(starting);
            return true;
        }
        if patience.is_some_and(|patience| !patience.is_ripe(&case)) {
            tracing::debug!(finding = text, "no remedy yet: it may pass");
            self.awaited.get_or_insert_with(|| headline(&case));
            return true;
        }
        match choose(&case, situation, &self.gathered.survey, &baseline.session, &request.options())
            .await
        {
            Verdict::Treat(treatment) => self.prescribe(&case, treatment, patience),
            Verdict::Refer(referral) => self.refer(&case, referral, patience),
            Verdict::Tolerate => {
                tracing::debug!(finding = text, "no remedy: nothing fails because of it");
                self.report.tolerated.push(Trouble::of(&case));
                return is_held;
            }
        }
        true
    }

    fn prescribe(&mut self, case: &Case, treatment: Treatment, patience: Option<&Patience>) {
        let Choice { remedy, nodes, means } = &treatment.choice;
        let mut prescription = Prescription::of(case, *remedy, nodes.iter().cloned().collect());
        prescription.differences.clone_from(&treatment.preview.differences);
        self.report.remedies.push(prescription.clone());
        let confidence = case.finding.confidence;
        let waited = patience.map_or(Duration::ZERO, Patience::waited);
        // One diagnosis of a busy cluster finds servers that are only slow.
        let is_unconfirmed = patience.is_none() && confidence == Confidence::Low;
        let is_early =
            matches!(means, Means::Rebuild(..)) && confidence < Confidence::High && waited < LASTS;
        let finding = &case.finding.text;
        if is_unconfirmed || is_early {
            tracing::debug!(finding, %remedy, ?confidence, "waiting: the finding has to last");
            self.awaited.get_or_insert_with(|| headline(case));
        } else if self.next.is_none() {
            tracing::debug!(finding, %remedy, "next: the mildest remedy of the worst finding");
            let keys = keys(case, *remedy, nodes);
            self.next = Some((prescription, treatment, keys));
        } else {
            tracing::debug!(finding, %remedy, "postponed: another remedy comes first");
        }
    }

    fn refer(&mut self, case: &Case, referral: Referral, patience: Option<&Patience>) {
        let is_certain = case.finding.confidence == Confidence::High;
        let is_confirmed = patience.map_or(is_certain, |patience| patience.confirms(case));
        let is_early = patience.is_none_or(|patience| patience.waited() < SETTLES);
        if !is_confirmed || (referral.may_pass && is_early) {
            self.awaited.get_or_insert_with(|| headline(case));
        }
        tracing::debug!(finding = case.finding.text, why = referral.reason, "left to a person");
        self.report.manual.push(referral);
    }

    /// Puts the rebuild first that an interrupted repair has begun, unless a person has taken over.
    fn continue_rebuild(&mut self, progress: &Progress, custody: &Custody) {
        let Some(rebuild) = &progress.rebuild else { return };
        let (node, part) = (&rebuild.node, rebuild.part);
        if custody.is_in_maintenance(node) {
            return;
        }
        let remedy = if part == Vacated::Node { Remedy::Rejoin } else { Remedy::ReplaceMember };
        let (text, nodes) = ("its repair was interrupted".to_owned(), vec![node.clone()]);
        let trouble = Trouble { cause: Cause::NodeNotJoined, text, nodes, evidence: Vec::new() };
        let (action, interrupts) = (remedy.row().text.to_owned(), remedy.row().interrupts);
        let prescription =
            Prescription { trouble, remedy, action, interrupts, differences: Vec::new() };
        let means = Means::Rebuild(node.clone(), part);
        let choice = Choice { remedy, nodes: [node.clone()].into(), means };
        self.report.remedies.push(prescription.clone());
        self.next =
            Some((prescription, Treatment { choice, preview: Preview::default() }, Vec::new()));
    }
}

/// Returns whether a target is a pod of a Deployment that others have put into kube-system. `doctor`
/// names it, but it is not quorate's to restart, and decides no run.
fn is_of_others(target: &Target, gathered: &Gathered) -> bool {
    let Target::Pod(pod) = target else { return false };
    let deployment = pod.strip_prefix("kube-system/").and_then(|name| name.rsplitn(3, '-').nth(2));
    let Some(deployment) = deployment else { return false };
    let mut lists =
        gathered.evidence.values().flat_map(|found| &found.outcomes.troubled_deployments);
    lists.any(|names| names.iter().any(|name| name == deployment))
}

/// Returns the part of a case that concerns these nodes.
fn selected(case: &Case, nodes: &BTreeSet<NodeName>) -> Option<Case> {
    let case = case.on(|node| nodes.is_empty() || nodes.contains(node));
    (nodes.is_empty() || !case.finding.nodes.is_empty()).then_some(case)
}

/// Returns whether a cause elsewhere has effects on these nodes. Every node needs the API and DNS.
fn affects(case: &Case, nodes: &BTreeSet<NodeName>) -> bool {
    case.finding.severity == Severity::Critical || !case.affected.is_disjoint(nodes)
}

fn headline(Case { finding, .. }: &Case) -> String {
    let node = finding.nodes.first().map(|node| format!("{node}: ")).unwrap_or_default();
    format!("{node}{}; checking whether this is temporary", finding.text)
}

fn known(Baseline { session, .. }: &Baseline, gathered: &Gathered) -> Known<'static> {
    let is_shut_down = session.is_shut_down(&gathered.survey.observed);
    Known { has_begun_rotation: session.is_moving(), is_shut_down, ..Known::default() }
}

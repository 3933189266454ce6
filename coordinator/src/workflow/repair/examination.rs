//! One diagnosis of a repair, and what follows from it: a remedy, a wait, or the end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_proto::NodeName;
use quorate_proto::diagnosis::{Cause, Remedy};
use quorate_proto::goal::Vacated;
use tokio::time::Instant;
use uuid::Uuid;

use super::RepairRequest;
use super::baseline::{Baseline, is_upgrading};
use super::choice::{Choice, Means, Situation, keys};
use super::rejoin::{Options, Progress};
use crate::doctor::prescription::{Prescription, Referral, RepairReport, Trouble};
use crate::doctor::{Case, Confidence, Report, gather_after};
use crate::plan::{Blocked, Observed, Plan};
use crate::procedure::{BackUp, Defrag, Procedure, Renewal, RepairWork};
use crate::run::driver::{assess_as_data, now_ms, survey};
use crate::workflow::{Session, WorkflowError};

/// An uncertain finding is left to a person only if it is still there after this time.
const CONFIRMED: Duration = Duration::from_secs(10);
/// A node is Ready, and its system pods are, within this time after their cause has ended.
const SETTLES: Duration = Duration::from_secs(60);
/// How long an uncertain cause has to last before a node is rebuilt for it. A machine that has just
/// booted has such symptoms too.
const LASTS: Duration = Duration::from_secs(150);
/// How long the operations of another run are awaited.
const OPERATIONS: Duration = Duration::from_mins(10);

pub(super) struct Examination {
    pub(super) report: RepairReport,
    pub(super) observed: Observed,
    /// The remedy to carry out now, and what the progress records of it.
    pub(super) next: Option<(Prescription, Choice, Vec<String>)>,
    /// What may still change by itself.
    pub(super) awaited: Option<String>,
    texts: BTreeSet<String>,
}

/// Tells a fault from the symptoms that pass while a remedy takes effect.
pub(super) struct Patience {
    began: Instant,
    /// The end of the last remedy.
    acted: Option<Instant>,
    /// The findings for which a remedy was carried out.
    treated: BTreeSet<String>,
    /// The findings from before any remedy.
    original: BTreeSet<String>,
    /// Since when each finding has been in every diagnosis.
    seen: BTreeMap<String, Instant>,
}

impl Patience {
    pub(super) fn after(first: &Examination) -> Self {
        let (treated, original) = (BTreeSet::new(), first.texts.clone());
        Self { began: Instant::now(), acted: None, treated, original, seen: BTreeMap::new() }
    }

    pub(super) fn note(&mut self, examination: &Examination) {
        let since = |text| self.seen.get(text).copied().unwrap_or_else(Instant::now);
        self.seen = examination.texts.iter().map(|text| (text.clone(), since(text))).collect();
    }

    /// Returns whether a finding is certain, or has lasted. On a busy machine they come and go, which
    /// must not keep a repair waiting.
    fn confirms(&self, case: &Case) -> bool {
        case.finding.confidence == Confidence::High
            || self.seen.get(&case.finding.text).is_some_and(|since| since.elapsed() > CONFIRMED)
            || self.acted.unwrap_or(self.began).elapsed() > LASTS
    }

    /// Notes that a remedy has just been carried out.
    pub(super) fn begin(&mut self, prescription: &Prescription) {
        self.acted = Some(Instant::now());
        self.treated.insert(prescription.trouble.text.clone());
    }

    fn is_settled(&self) -> bool {
        self.acted.is_none_or(|acted| acted.elapsed() > SETTLES)
    }

    fn is_ripe(&self, case: &Case) -> bool {
        let is_own_fault = match case.finding.confidence {
            Confidence::High => true,
            Confidence::Medium => self.original.contains(&case.finding.text),
            Confidence::Low => false,
        };
        let has_lasted = self.is_settled() && (is_own_fault || self.confirms(case));
        has_lasted || (is_own_fault && !self.treated.contains(&case.finding.text))
    }
}

impl Choice {
    /// Returns its first run; `None` if it has none.
    pub(super) fn procedure(&self, options: &Options, observed: &Observed) -> Option<Procedure> {
        let id = Uuid::now_v7().to_string();
        Some(match self.means.clone() {
            Means::Mend(nodes, action) => options.procedure(RepairWork::Mend { id, nodes, action }),
            Means::Run(work) => options.procedure(work),
            Means::Rebuild(node, part) => options.leave(&node, part),
            Means::Renew => Procedure::Renew(Renewal { before_s: None }),
            Means::Defragment => Procedure::Defrag(Defrag::of(id, observed)),
            Means::BackUp => Procedure::BackUp(BackUp::now(observed)),
            Means::StartAgent => return None,
        })
    }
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
        let gathered = Box::pin(gather_after(survey(fleet, spec, None).await, fleet, spec)).await;
        let (diagnosis, cases) = Report::with_cases(spec, &gathered, now_ms());
        let observed = gathered.survey.observed;
        if !diagnosis.exists && observed.unreachable().next().is_none() {
            return Err(Blocked::NoCluster.into());
        }
        // An unfinished upgrade blocks the plan of `quorate apply`, and is no fault.
        let is_upgrading = !baseline.is_applied && is_upgrading(spec, &observed);
        let own = cases.iter().filter(|case| {
            let is_expected = is_upgrading && case.finding.cause == Cause::PlanBlocked;
            !is_expected && !is_of_others(&case.subject, &observed)
        });
        let selected = Vec::from_iter(own.filter_map(|it| selected(it, &request.nodes)));
        let report = RepairReport {
            cluster: spec.name.clone(),
            verified: selected.is_empty() && diagnosis.is_complete,
            not_examined: if diagnosis.is_complete { Vec::new() } else { diagnosis.not_examined },
            ..RepairReport::default()
        };
        let texts = cases.iter().map(|it| it.finding.text.clone()).collect();
        let mut this = Self { report, observed, next: None, awaited: None, texts };
        let waited = patience.map_or(Duration::ZERO, |it| it.acted.unwrap_or(it.began).elapsed());
        if let Some(operation) = diagnosis.operations.first().filter(|_| waited < OPERATIONS) {
            this.report.verified = false;
            this.awaited = Some(format!("an operation of another run, on {operation}"));
            this.report.not_examined.extend(this.awaited.clone());
            return Ok(this);
        }
        if !diagnosis.is_complete && waited < SETTLES {
            this.awaited = Some("not all nodes have answered".to_owned());
        }
        this.continue_rebuild(progress);

        let observed = this.observed.clone();
        let situation = Situation {
            spec,
            file: &file.loaded.spec,
            is_applied: baseline.is_applied,
            observed: &observed,
            cases: &cases,
            tried: &progress.tried,
        };
        for case in &selected {
            if patience.is_some_and(|it| !it.is_ripe(case)) {
                this.awaited.get_or_insert_with(|| headline(case));
                continue;
            }
            match choose(case, &situation, &baseline.session, &request.options()).await {
                Ok(choice) => this.prescribe(case, choice, waited),
                Err(referral) => {
                    let is_certain = case.finding.confidence == Confidence::High;
                    let is_confirmed = is_certain || patience.is_some_and(|it| it.confirms(case));
                    if !is_confirmed || (referral.may_pass && waited < SETTLES) {
                        this.awaited.get_or_insert_with(|| headline(case));
                    }
                    this.report.manual.push(referral);
                }
            }
        }
        Ok(this)
    }

    fn prescribe(&mut self, case: &Case, choice: Choice, waited: Duration) {
        let prescription =
            Prescription::of(case, choice.remedy, choice.nodes.iter().cloned().collect());
        self.report.remedies.push(prescription.clone());
        let is_uncertain = case.finding.confidence < Confidence::High;
        if matches!(choice.means, Means::Rebuild(..)) && is_uncertain && waited < LASTS {
            self.awaited.get_or_insert_with(|| headline(case));
        } else if self.next.is_none() {
            let keys = keys(case, choice.remedy, &choice.nodes);
            self.next = Some((prescription, choice, keys));
        }
    }

    /// Puts the rebuild first that an interrupted repair has begun.
    fn continue_rebuild(&mut self, progress: &Progress) {
        let Some(rebuild) = &progress.rebuild else { return };
        let (node, part) = (&rebuild.node, rebuild.part);
        let remedy = if part == Vacated::Node { Remedy::Rejoin } else { Remedy::ReplaceMember };
        let (text, nodes) = ("its repair was interrupted".to_owned(), vec![node.clone()]);
        let trouble = Trouble { cause: Cause::NodeNotJoined, text, nodes, evidence: Vec::new() };
        let (action, interrupts) = (remedy.row().text.to_owned(), remedy.row().interrupts);
        let prescription = Prescription { trouble, remedy, action, interrupts };
        let means = Means::Rebuild(node.clone(), part);
        self.report.verified = false;
        self.report.remedies.push(prescription.clone());
        self.next = Some((
            prescription,
            Choice { remedy, nodes: [node.clone()].into(), means },
            Vec::new(),
        ));
    }
}

/// Returns whether a subject is a pod of a Deployment that others have put into kube-system. `doctor`
/// names it, but it is not quorate's to restart, and decides no run.
fn is_of_others(subject: &str, observed: &Observed) -> bool {
    let of_pod = subject.strip_prefix("kube-system/").and_then(|pod| pod.rsplitn(3, '-').nth(2));
    let mut troubled = observed.all_facts().flat_map(|it| &it.kubernetes.troubled_workloads);
    of_pod.is_some_and(|name| troubled.any(|it| it.starts_with(&format!("Deployment {name}:"))))
}

/// Returns the part of a case that concerns these nodes.
fn selected(case: &Case, nodes: &BTreeSet<NodeName>) -> Option<Case> {
    let mut case = case.clone();
    case.finding.nodes.retain(|node| nodes.is_empty() || nodes.contains(node));
    (nodes.is_empty() || !case.finding.nodes.is_empty()).then_some(case)
}

fn headline(Case { finding, .. }: &Case) -> String {
    let node = finding.nodes.first().map(|node| format!("{node}: ")).unwrap_or_default();
    format!("{node}{}, which may pass", finding.text)
}

/// Returns the mildest remedy whose plan has a step. One that is blocked is not skipped for a
/// stronger one.
async fn choose(
    case: &Case,
    situation: &Situation<'_>,
    session: &Session,
    options: &Options,
) -> Result<Choice, Referral> {
    let referral = |reason: String, hint: Option<String>| Referral {
        trouble: Trouble::of(case),
        reason,
        hint: hint.unwrap_or_else(|| case.by_hand.clone()),
        may_pass: false,
    };
    for choice in situation.choices(case) {
        let Some(procedure) = choice.procedure(options, situation.observed) else {
            return Ok(choice);
        };
        if let Err(lacking) = session.require_role(procedure.least_role()) {
            let hint = "run the same command with the role admin".to_owned();
            return Err(referral(lacking.to_string(), Some(hint)));
        }
        match Box::pin(assess_as_data(&session.fleet, situation.spec, &procedure)).await {
            Ok(found) if matches!(choice.means, Means::Rebuild(..)) || changes(&found.plan) => {
                return Ok(choice);
            }
            Ok(_) => {}
            Err(blocked) => {
                let first = blocked.diagnostics().into_iter().next();
                let why = first.as_ref().map_or("", |it| &it.message);
                let reason = format!("its remedy is blocked: {why}");
                let hint = first.and_then(|it| Some(it.hints.first()?.text.clone()));
                // The previous pods of a node end within seconds of its return.
                let may_pass = choice.remedy == Remedy::Readmit;
                return Err(Referral { may_pass, ..referral(reason, hint) });
            }
        }
    }
    let has_moved = |node: &&NodeName| {
        let addresses =
            [situation.spec, situation.file].map(|it| it.node(node).map(|it| it.address));
        addresses[1].is_some() && addresses[0] != addresses[1]
    };
    if let Some(node) = case.finding.nodes.iter().find(has_moved) {
        let hint = format!("run `quorate node rejoin {node}`, which moves it there");
        return Err(referral(format!("cluster.yaml has another address for {node}"), Some(hint)));
    }
    let needs_spec = !situation.is_applied && case.remedies().any(|it| it == Remedy::Settings);
    let reason = if needs_spec {
        "the last change of the cluster is unfinished, or is not recorded"
    } else {
        case.finding.cause.row().manual
    };
    Err(referral(reason.to_owned(), None))
}

/// Returns whether a plan does more than wait.
pub(super) fn changes(plan: &Plan) -> bool {
    plan.steps.iter().any(|it| !it.step.goal.is_awaited())
}

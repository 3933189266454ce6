//! `quorate doctor`: from the evidence of all nodes to a few causes, and to the best practices that
//! the cluster does not follow.
//!
//! `gather` and `survey` make the calls. All else is pure: `symptoms` lists everything that is
//! wrong, and `findings` keeps what nothing else explains. `verdict` gives the worst finding to
//! `status`, plans and failed runs.

pub mod bundle;
mod capacity;
mod clues;
#[cfg(test)]
mod fake;
mod findings;
mod gather;
mod held_pods;
mod log_line;
pub(crate) mod notices;
mod package_keys;
mod pod_paths;
pub(crate) mod pod_probe;
mod practices;
pub(crate) mod prescription;
mod probes;
mod remedies;
mod spread;
mod survey;
mod symptom;
mod symptoms;
mod target;
#[cfg(test)]
mod tests;
pub(crate) mod verdict;
pub(crate) mod waiting;
pub(crate) mod young;

use std::collections::BTreeMap;

pub use findings::Finding;
pub(crate) use gather::gather;
pub(crate) use gather::gather_after;
pub use practices::{PracticeResult, Verdict};
pub(crate) use probes::dns_query;
use quorate_proto::diagnosis::{Cause, Evidence, NodeObject, Objects};
use quorate_proto::{Facts, NodeName};
pub(crate) use remedies::{Actors, Case, Method};
use serde::Serialize;
pub use survey::{MeasuredPath, Measurements, PathState, Preflight, measure, preflight};
pub use symptom::Confidence;
pub(crate) use target::Target;

use self::notices::TenantNotice;
use self::pod_paths::PodPaths;
use self::pod_probe::PodProbe;
use self::young::YoungSymptom;
use crate::health::victims::{self, Victims};
use crate::health::{Fault, Health, exists, has_cluster};
use crate::plan::{Observed, Step};
use crate::run::machine::Survey;
use crate::spec::{ClusterSpec, NodeSpec, Role};
use crate::status::{Judgement, Summary};

/// The answers of all nodes.
#[derive(Debug, Clone, Default)]
pub struct Gathered {
    pub survey: Survey,
    pub evidence: BTreeMap<NodeName, Evidence>,
    /// `None` if no API server answers.
    pub objects: Option<Objects>,
    /// The steps of `quorate apply` that are not satisfied, except those that only wait.
    pub differences: Vec<(Step, quorate_proto::Finding)>,
    /// Why `quorate apply` cannot list its steps.
    pub blocked: Vec<String>,
    /// Calls that failed, each with its node and the reason.
    pub failed_calls: Vec<String>,
    /// `None` if no machine is new.
    pub measurements: Option<Measurements>,
    /// The fetched copies of the backups; `None` without the site.
    pub copies: Option<Vec<crate::status::Copied>>,
}

/// The output of `quorate doctor --output json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Report {
    pub cluster: String,
    /// Whether a reachable node is part of a cluster.
    pub exists: bool,
    /// Whether each reachable node has answered all calls.
    pub is_complete: bool,
    /// Worst first.
    pub findings: Vec<Finding>,
    pub(crate) victims: Victims,
    pub practices: Vec<PracticeResult>,
    /// The operations that are running, which may explain findings.
    pub operations: Vec<String>,
    /// What could not be examined, and why.
    pub not_examined: Vec<String>,
    /// `None` if no machine is new.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub survey: Option<Measurements>,
}

impl Report {
    /// Diagnoses a cluster. `now_ms` is the time in milliseconds since 1970.
    pub fn of(spec: &ClusterSpec, gathered: &Gathered, now_ms: u64) -> Self {
        Diagnosis::of(spec, gathered, Known::default(), now_ms).report
    }

    /// Returns whether all nodes were examined, and have no problem.
    pub fn is_healthy(&self) -> bool {
        self.is_complete && self.findings.is_empty()
    }
}

/// A report, with all else that the evidence shows.
pub(crate) struct Diagnosis {
    pub(crate) report: Report,
    /// What a repair needs to know of each finding.
    pub(crate) cases: Vec<Case>,
    pub(crate) remarks: Remarks,
}

/// What doctor has seen beside its findings. It changes no exit code.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Remarks {
    pub(crate) young: Vec<YoungSymptom>,
    pub(crate) notices: Vec<TenantNotice>,
    /// The judgement of the cluster, which the command adds.
    pub(crate) health: Option<Summary>,
}

/// What only some commands know of a cluster, beside what is gathered.
#[derive(Clone, Copy, Default)]
pub(crate) struct Known<'a> {
    /// A probe whose failures were [added](PodProbe::add_to) to the evidence.
    pub(crate) probe: Option<&'a PodProbe>,
    /// Whether the record has an unfinished rotation of the backup password.
    pub(crate) has_begun_rotation: bool,
    /// Whether machines are off on purpose.
    pub(crate) is_shut_down: bool,
    /// The workers that could not be fenced, each with the reason.
    pub(crate) unusable_bmcs: &'a [(NodeName, String)],
}

impl Known<'_> {
    pub(crate) fn of(judgement: &Judgement) -> Self {
        Self {
            has_begun_rotation: judgement.health.faults.contains(&Fault::RotatingPassword),
            is_shut_down: judgement.is_shut_down(),
            ..Self::default()
        }
    }
}

impl Diagnosis {
    pub(crate) fn of(
        spec: &ClusterSpec,
        gathered: &Gathered,
        known: Known<'_>,
        now_ms: u64,
    ) -> Self {
        Self::ignoring(None, spec, gathered, known, now_ms)
    }

    /// Leaves out the symptoms of a cause, so that they explain no others.
    fn ignoring(
        cause: Option<Cause>,
        spec: &ClusterSpec,
        gathered: &Gathered,
        Known { probe, has_begun_rotation, is_shut_down, unusable_bmcs }: Known<'_>,
        now_ms: u64,
    ) -> Self {
        let now_s = i64::try_from(now_ms / 1_000).unwrap_or(i64::MAX);
        let observed = &gathered.survey.observed;
        let health = &Health::of(spec, observed, now_ms).with_begun_rotation(has_begun_rotation);
        let paths = probe.and_then(PodProbe::paths);
        let cluster = Cluster { spec, gathered, observed, health, paths, now_s };
        let operations = cluster.observed.all_facts().filter_map(|facts| {
            Some(format!("{}: {}", facts.node, facts.under_way.as_ref()?.goal.doing()))
        });
        let missing = gathered.evidence.iter().flat_map(|(node, evidence)| {
            evidence.missing.iter().map(move |why| format!("{node}: {why}"))
        });
        let survey = gathered.measurements.as_ref();
        let failed =
            gathered.failed_calls.iter().chain(survey.into_iter().flat_map(|it| &it.failed_calls));
        let skipped = survey.into_iter().flat_map(|it| &it.skipped);
        let clues = |symptom: &_| clues::of(cluster, symptom);
        let (mut symptoms, young) = symptoms::of(cluster);
        symptoms.extend(unusable_bmcs.iter().map(|(node, why)| symptoms::of_bmc(node, why)));
        symptoms.retain(|symptom| Some(symptom.cause) != cause);
        let cases = findings::cases(spec, &symptoms, &clues);
        let mut cases = verdict::with_advice_of_status(cases, cluster);
        if is_shut_down {
            cases.retain(|case| case.finding.cause != Cause::MachineDown);
        }
        let victims = victims::of(observed);
        held_pods::add_to(&mut cases, &victims);
        let report = Report {
            cluster: spec.name.clone(),
            exists: cluster.exists(),
            is_complete: failed.clone().next().is_none()
                && !cluster.lacks_outcomes()
                && !is_shut_down,
            findings: cases.iter().map(|it| it.finding.clone()).collect(),
            victims,
            practices: practices::of(cluster),
            operations: operations.collect(),
            not_examined: failed.chain(skipped).cloned().chain(missing).collect(),
            survey: survey.cloned(),
        };
        let young = young::unexplained(young, &symptoms, spec);
        let notices = notices::of(cluster, &cases, &young);
        Self { report, cases, remarks: Remarks { young, notices, health: None } }
    }
}

/// A cluster under examination.
#[derive(Clone, Copy)]
struct Cluster<'a> {
    spec: &'a ClusterSpec,
    gathered: &'a Gathered,
    observed: &'a Observed,
    health: &'a Health,
    /// `None` without a probe.
    paths: Option<&'a PodPaths>,
    /// Seconds since 1970.
    now_s: i64,
}

impl<'a> Cluster<'a> {
    fn exists(self) -> bool {
        exists(self.observed)
    }

    /// Returns the reachable nodes with their facts.
    fn reachable(self) -> impl Iterator<Item = (&'a NodeSpec, &'a Facts)> + Clone {
        let with_facts = move |node: &'a NodeSpec| Some((node, self.observed.facts(&node.name)?));
        self.spec.nodes.iter().filter_map(with_facts)
    }

    /// Returns the nodes that have returned evidence.
    fn examined(self) -> impl Iterator<Item = (&'a NodeSpec, &'a Evidence)> + Clone {
        let evidence = &self.gathered.evidence;
        self.spec.nodes.iter().filter_map(move |node| Some((node, evidence.get(&node.name)?)))
    }

    /// Returns those of them whose components have to run.
    fn joined(self) -> impl Iterator<Item = (&'a NodeSpec, &'a Evidence)> + Clone {
        self.examined().filter(move |(node, _)| self.has_joined(node))
    }

    fn has_joined(self, node: &NodeSpec) -> bool {
        let is_balancer = node.main_role() == Role::LoadBalancer && self.exists();
        is_balancer || self.observed.facts(&node.name).is_some_and(has_cluster)
    }

    /// Returns the Node object of a node, if an API server has returned it.
    fn object(self, node: &str) -> Option<&'a NodeObject> {
        self.gathered.objects.as_ref()?.nodes.iter().find(|object| object.name == node)
    }

    /// Returns whether a node reaches a ready API server at the endpoint. Then the endpoint and
    /// etcd work, even if their agents do not answer.
    fn is_serving(self) -> bool {
        self.examined().any(|(_, it)| it.endpoint.as_ref().is_some_and(|it| it.problem.is_none()))
    }

    /// Returns whether none of the API servers that are ready has answered all checks.
    fn lacks_outcomes(self) -> bool {
        let outcomes = self.examined().map(|(_, evidence)| &evidence.outcomes);
        let mut reports = outcomes.filter(|outcomes| outcomes.cluster.is_some()).peekable();
        reports.peek().is_some() && reports.all(|outcomes| outcomes.is_partial)
    }

    fn has_healthy_member(self, node: &NodeSpec) -> bool {
        self.health.has_healthy_member(node)
    }

    /// Returns whether a run is changing the cluster.
    fn is_changing(self) -> bool {
        self.observed.all_facts().any(|facts| facts.under_way.is_some())
    }
}

/// Returns the value that more than half of these have.
fn majority<T: PartialEq + Clone>(values: impl Iterator<Item = T> + Clone) -> Option<T> {
    // The vote of Boyer and Moore leaves the only value that can be it.
    let vote = |(leading, lead): (Option<T>, usize), value: T| match leading {
        Some(leading) if leading == value => (Some(leading), lead + 1),
        Some(leading) if lead > 0 => (Some(leading), lead - 1),
        Some(_) | None => (Some(value), 1),
    };
    let leading = values.clone().fold((None, 0), vote).0?;
    let same = values.clone().filter(|value| *value == leading).count();
    (same * 2 > values.count()).then_some(leading)
}

//! Reduces symptoms to their causes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::NodeName;
use quorate_proto::diagnosis::{Cause, Severity};
use serde::Serialize;
use tracing::debug;

use super::Case;
use super::symptom::{Confidence, Part, Symptom};
use crate::spec::{ClusterSpec, first_few};
use crate::status::Action;

/// So many nodes precede the clues in the evidence, of which a terminal shows only the start.
const BEFORE_CLUES: usize = 4;

/// Reads the logs for a symptom. A finding needs those of two at most, however many nodes have it.
type Clues<'a> = &'a dyn Fn(&Symptom) -> Vec<String>;

/// A cause that no other one explains, on all nodes that have it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub cause: Cause,
    pub text: String,
    /// That of its worst effect.
    pub severity: Severity,
    pub confidence: Confidence,
    /// Empty if it is about the whole cluster.
    pub nodes: Vec<NodeName>,
    pub evidence: Vec<String>,
    pub remedy: String,
    /// Its effects, worst first.
    pub explains: Vec<String>,
    /// Whether it concerns only an add-on or a workload on which no node depends.
    #[serde(skip)]
    pub is_peripheral: bool,
    /// What kind of step its remedy is; `None` if the facts alone lead to the same advice.
    #[serde(skip)]
    pub(crate) action: Option<Action>,
}

/// Returns the causes, worst first.
pub(super) fn of(spec: &ClusterSpec, symptoms: &[Symptom]) -> Vec<Finding> {
    cases(spec, symptoms, &|_| Vec::new()).into_iter().map(|case| case.finding).collect()
}

/// Returns the same with their subjects and clues.
pub(super) fn cases(spec: &ClusterSpec, symptoms: &[Symptom], clues: Clues<'_>) -> Vec<Case> {
    let causes: Vec<Option<usize>> =
        symptoms.iter().map(|it| cause_of(it, symptoms, spec)).collect();
    let mut groups: BTreeMap<(String, bool), Group<'_>> = BTreeMap::new();
    for (at, symptom) in symptoms.iter().enumerate() {
        // A symptom explains only later parts or less certain symptoms, so this ends.
        let chain = std::iter::successors(Some(at), |at| causes.get(*at).copied().flatten());
        let Some(root) = chain.last().and_then(|root| symptoms.get(root)) else { continue };
        let new = || Group { first: root, roots: Vec::new(), effects: Vec::new(), clues };
        let group = groups.entry((root.text(), root.explains_nothing)).or_insert_with(new);
        if std::ptr::eq(root, symptom) { &mut group.roots } else { &mut group.effects }
            .push(symptom);
    }
    let mut cases =
        Vec::from_iter(groups.into_values().map(|group| (group.case(), group.first.part)));
    cases.sort_by_key(|(Case { finding, .. }, part)| {
        (
            Reverse(finding.severity),
            finding.cause.is_of_others(),
            Reverse(finding.confidence),
            *part,
        )
    });
    cases.into_iter().map(|(case, _)| case).collect()
}

/// Returns the position of the most likely cause of a symptom.
fn cause_of(effect: &Symptom, symptoms: &[Symptom], spec: &ClusterSpec) -> Option<usize> {
    let causes = symptoms.iter().enumerate().filter(|(_, it)| it.explains(effect, spec));
    let is_local = |it: &Symptom| it.node.is_some() && it.node == effect.node;
    let likeliest = causes.min_by_key(|(_, it)| {
        let is_warning = it.cause.row().severity == Severity::Warning;
        (!is_local(it), is_warning, Reverse(it.confidence), it.part)
    });
    log_decision(effect, likeliest.map(|(_, cause)| cause));
    likeliest.map(|(at, _)| at)
}

fn log_decision(effect: &Symptom, cause: Option<&Symptom>) {
    let symptom = effect.cause;
    let node = effect.node.as_ref().map(NodeName::as_str);
    let Some(cause) = cause else {
        let why = match effect.confidence {
            Confidence::High => "no other failure causes it",
            Confidence::Medium | Confidence::Low => "no other symptom explains it",
        };
        debug!(%symptom, node, subject = effect.subject, why, "reporting a finding");
        return;
    };
    let why = if cause.part == effect.part {
        format!("both concern {:?}, and the cause is more certain", cause.part)
    } else {
        format!("{:?} depends on {:?}", effect.part, cause.part)
    };
    let on = cause.node.as_ref().map(NodeName::as_str);
    debug!(%symptom, node, cause = %cause.cause, on, why, "explaining a symptom away");
}

/// The same cause on several nodes, and its effects.
struct Group<'a> {
    first: &'a Symptom,
    roots: Vec<&'a Symptom>,
    effects: Vec<&'a Symptom>,
    clues: Clues<'a>,
}

impl Group<'_> {
    fn case(&self) -> Case {
        let first = self.first;
        // A warning may be a pending edit, and a new machine has nothing to repair.
        let is_fault =
            first.cause.row().severity > Severity::Warning && first.part != Part::NewMachine;
        let affected = self.effects.iter().filter_map(|effect| effect.node.clone()).collect();
        Case { affected, ..Case::new(self.finding(), first, is_fault && first.remedy.is_none()) }
    }

    /// Returns a line for each node, and the clues of one.
    fn evidence(&self) -> Vec<String> {
        let line = |symptom: &Symptom| match &symptom.node {
            Some(node) => format!("{node}: {}", symptom.evidence),
            None => symptom.evidence.clone(),
        };
        let mut lines = Vec::from_iter(self.roots.iter().copied().map(line));
        let mut clues = (self.clues)(self.first);
        // A warning may only coincide with a failure, so it must not hide that failure's message.
        let is_warning = |symptom: &Symptom| symptom.cause.row().severity == Severity::Warning;
        let failures = self.effects.iter().filter(|effect| !is_warning(effect));
        if is_warning(self.first)
            && let Some(failure) = failures.min_by_key(|effect| effect.part)
        {
            clues.push(line(failure));
            clues.extend((self.clues)(failure));
        }
        let further = lines.split_off(lines.len().min(BEFORE_CLUES));
        [lines, clues, further].concat()
    }

    fn finding(&self) -> Finding {
        let Self { first, roots, effects, .. } = self;
        let (row, text) = (first.cause.row(), first.text());
        let nodes: BTreeSet<&NodeName> = roots.iter().filter_map(|it| it.node.as_ref()).collect();
        let node = nodes.first().map_or("NODE", |node| node.as_str());
        let mut of_effects: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for it in effects.iter().filter(|effect| effect.text() != text) {
            let key = (Reverse(it.cause.row().severity), it.part, it.text());
            of_effects.entry(key).or_default().extend(it.node.as_ref().map(ToString::to_string));
        }
        let explains = of_effects.into_iter().map(|((_, _, text), mut nodes)| {
            nodes.sort();
            nodes.dedup();
            if nodes.is_empty() { text } else { format!("{text} ({})", first_few(&nodes, 3)) }
        });
        let remedy = first.remedy.as_deref().unwrap_or(row.remedy);
        Finding {
            cause: first.cause,
            severity: effects.iter().map(|it| it.cause.row().severity).fold(row.severity, Ord::max),
            confidence: roots.iter().map(|it| it.confidence).fold(first.confidence, Ord::max),
            evidence: self.evidence(),
            remedy: remedy.replace("NODE", node).replace("{}", &first.subject),
            nodes: nodes.into_iter().cloned().collect(),
            explains: explains.collect(),
            is_peripheral: roots.iter().all(|it| it.part == Part::Addons),
            action: Some(Action::ByHand),
            text,
        }
    }
}

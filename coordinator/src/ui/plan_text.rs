//! The output of `quorate plan`: changes by node with their reasons, interrupted services, blocked
//! steps, and the failures that etcd tolerates.

mod grouped;
mod markdown;
mod window;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem::discriminant;

use quorate_proto::{Diagnose as _, Diagnostic, Drift, Finding, NodeName, StepId};

pub use self::grouped::commands;
pub use self::markdown::{failure, markdown};
pub(crate) use self::window::window;
use super::hints::{self, Hints};
use super::lists::{few, ranges};
use super::{blocked, duration, plural};
use crate::plan::{Absence, Count, LaterStage, Observed, PendingStep, Plan, Tolerance, Warning};
use crate::procedure::Title;
use crate::spec::{ClusterSpec, NodeSpec, first_few};
use crate::status::recovery;

/// The level of detail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// Steps that are equal on several nodes once.
    Grouped,
    /// Each step of each node.
    Full,
}

/// Returns the whole plan. Its last line is the next command, or the verdict if that command would
/// not reach its goal.
pub fn text(
    spec: &ClusterSpec,
    title: &Title,
    plan: &Plan,
    detail: Detail,
    verdict: Option<&Diagnostic>,
    hints: &Hints,
) -> String {
    if plan.is_idle() {
        let satisfied = plural(plan.satisfied.len(), "step");
        let rest = blocked_and_warnings(plan) + &verdict.map(hints::verdict).unwrap_or_default();
        return format!(
            "nothing to do: {} ({satisfied} satisfied)\n{}",
            title.idle,
            hints.text(&rest)
        );
    }
    let next = if let Some(verdict) = verdict {
        hints::verdict(verdict)
    } else if plan.steps.is_empty() && plan.under_way.is_empty() && plan.later.is_empty() {
        format!("next: {}, then run the same command again\n", recovery(absent(plan)))
    } else {
        format!("next: run `{}`\n", title.command)
    };
    proposal(spec, plan, detail, hints) + &hints.text(&next)
}

/// Returns the plan without a next command, to ask whether it is to be applied.
pub(crate) fn proposal(spec: &ClusterSpec, plan: &Plan, detail: Detail, hints: &Hints) -> String {
    let top = head(spec, plan) + &irreversible(plan);
    let stages = changes(spec, plan, detail) + &later(plan);
    format!("{top}{stages}{}\n", hints.text(&around(plan)))
}

/// Returns the number of pending steps of all stages.
pub(crate) fn pending(plan: &Plan) -> String {
    let all = plural(plan.all_steps(), "step");
    if plan.later.is_empty() {
        return format!("{all} pending");
    }
    let is_known = plan.later.iter().all(|stage| stage.steps.is_some());
    let least = if is_known { "" } else { "at least " };
    let stages = plan.later.len() + usize::from(!plan.steps.is_empty());
    format!("{least}{all} pending in {}", plural(stages, "stage"))
}

fn irreversible(plan: &Plan) -> String {
    let changes: String = plan.irreversible.iter().map(|change| format!("  {change}\n")).collect();
    if changes.is_empty() { changes } else { format!("\nthis cannot be taken back:\n{changes}") }
}

fn later(plan: &Plan) -> String {
    let stage = |stage: &LaterStage| {
        let restarts = stage.restarts.iter();
        let restarts = restarts.map(|(what, nodes)| format!("      {what}: {}\n", listed(nodes)));
        format!("  {}: {}\n{}", stage.kind.doing(), steps_of(stage), restarts.collect::<String>())
    };
    let stages: String = plan.later.iter().map(stage).collect();
    if stages.is_empty() { stages } else { format!("\nlater stages:\n{stages}") }
}

/// Returns the number of steps of a later stage.
pub(crate) fn steps_of(stage: &LaterStage) -> String {
    stage.steps.map_or_else(|| "planned when it starts".to_owned(), |steps| plural(steps, "step"))
}

/// Returns the names of nodes as ranges.
pub(crate) fn listed(nodes: &[NodeName]) -> String {
    first_few(&ranges(nodes.iter().map(NodeName::as_str)), 8)
}

fn head(spec: &ClusterSpec, plan: &Plan) -> String {
    let open = if plan.steps.is_empty() && !plan.blocked.is_empty() {
        format!("{} blocked", plural(plan.blocked.len(), "step"))
    } else {
        pending(plan)
    };
    format!("cluster {}: {open}, {} satisfied\n", spec.name, plan.satisfied.len())
}

fn changes(spec: &ClusterSpec, plan: &Plan, detail: Detail) -> String {
    match detail {
        Detail::Grouped => grouped::steps(spec, plan),
        Detail::Full => each(spec, plan),
    }
}

/// Returns the nodes without facts, each with the reason.
fn absent(plan: &Plan) -> impl Iterator<Item = (&NodeName, &Absence)> {
    plan.warnings.iter().filter_map(|warning| {
        let Warning::Unreachable { node, why } = warning else { return None };
        Some((node, why))
    })
}

fn each(spec: &ClusterSpec, plan: &Plan) -> String {
    let steps = |node: &NodeSpec| {
        let steps = plan.steps.iter().filter(|pending| pending.step.id.node == node.name);
        let steps: String = steps
            .map(|pending| format!("  {}\n{}", doing(pending), shown(drifts(pending))))
            .collect();
        (!steps.is_empty()).then(|| format!("\n{} ({})\n{steps}", node.name, node.address))
    };
    spec.nodes.iter().filter_map(steps).collect()
}

/// Returns a summary of the plan in a few lines.
pub fn brief(spec: &ClusterSpec, plan: &Plan) -> String {
    let top = irreversible(plan);
    let top = if top.is_empty() { top } else { format!("{}\n", top.trim_start()) };
    format!("{top}{}{}{}", grouped::counts(spec, plan), later(plan), around(plan))
}

/// Returns blocked steps, warnings, and the failures that etcd tolerates.
fn around(plan: &Plan) -> String {
    blocked_and_warnings(plan) + &plan.tolerance.as_ref().map(etcd).unwrap_or_default()
}

/// Returns what etcd tolerates before and during the restarts of a plan, and how long those of each
/// node took when the same steps last ran.
pub fn outlook(plan: &Plan, observed: &Observed, took_ms: &HashMap<StepId, u64>) -> String {
    let Some((_, facts)) = observed.etcd().filter(|_| !plan.steps.is_empty()) else {
        return String::new();
    };
    let now = Count::of(facts);
    let during = Count { unhealthy: now.unhealthy + 1, ..now };
    let during = if now.tolerance() == 0 {
        "it has no quorum".to_owned()
    } else {
        plural(during.tolerance(), "failure")
    };
    let mut by_node: BTreeMap<&NodeName, u64> = BTreeMap::new();
    for PendingStep { step, .. } in &plan.steps {
        let own = step.restarts.as_ref().map(|_| &step.id.node);
        if let Some((node, ms)) = step.drained_node().or(own).zip(took_ms.get(&step.id)) {
            *by_node.entry(node).or_default() += ms;
        }
    }
    let took = by_node.iter().map(|(node, ms)| format!("{node} {}", duration(*ms)));
    let took = match &took.collect::<Vec<_>>()[..] {
        [] => String::new(),
        took => format!("the same restarts took at the last upgrade: {}\n", first_few(took, 12)),
    };
    format!("etcd: {}; while a member restarts, {during}\n{took}\n", tolerating(&now))
}

/// Returns the defaults of fields that are not set.
pub fn defaults(defaults: &[(String, String)]) -> String {
    if defaults.is_empty() {
        return String::new();
    }
    let lines = defaults.iter().map(|(path, value)| format!("  {path}: {value}\n"));
    format!("\ndefaults for fields that are not set:\n{}", lines.collect::<String>())
}

/// Returns the text of a step, and the service that it interrupts.
fn doing(pending: &PendingStep) -> String {
    let restarts = pending.step.restarts.as_ref().map(|what| format!(" ({what})"));
    format!("{}{}", pending.step.goal.doing(), restarts.unwrap_or_default())
}

/// Returns the differences that make a step pending.
fn drifts(pending: &PendingStep) -> &[Drift] {
    match &pending.finding {
        // The effect of the step is temporary, so its finding is not a difference.
        Finding::Drifted(_) if pending.step.transient => &[],
        Finding::Drifted(drifts) => drifts,
        Finding::Satisfied | Finding::Unknown { .. } | Finding::Refused { .. } => &[],
    }
}

fn change(Drift { what, found, wanted, .. }: &Drift) -> String {
    format!("{what}: {found} -> {wanted}")
}

fn shown(drifts: &[Drift]) -> String {
    drifts.iter().map(|drift| format!("      {}\n", change(drift))).collect()
}

fn blocked_and_warnings(plan: &Plan) -> String {
    let warning = |warning: &Warning| format!("  {}\n", hints::entry(&warning.diagnostic(), 4));
    // The warnings about single nodes follow each other.
    let kinds = plan.warnings.chunk_by(|one, next| discriminant(one) == discriminant(next));
    let distinct = |kind: &[Warning]| {
        // One reason may withhold several nodes.
        let mut texts = Vec::from_iter(kind.iter().map(warning));
        texts.dedup();
        few(texts)
    };
    let mut text: String = kinds.map(distinct).collect();
    let withheld =
        BTreeSet::from_iter(plan.warnings.iter().filter_map(|it| Some(it.withheld()?.0)));
    let (waiting, lost): (Vec<_>, Vec<_>) =
        plan.blocked.iter().partition(|it| withheld.contains(&it.unreachable));
    if !waiting.is_empty() {
        let nodes = first_few(&Vec::from_iter(withheld.iter().map(ToString::to_string)), 8);
        let steps = blocked(waiting.iter().map(|blocked| &blocked.step));
        text.extend([format!("  {steps} by the problem of {nodes}\n")]);
    }
    if !lost.is_empty() && absent(plan).any(|(_, why)| !why.is_out_of_order()) {
        let unreachable = lost.iter().map(|blocked| blocked.unreachable.to_string());
        let unreachable = first_few(&Vec::from_iter(unreachable.collect::<BTreeSet<_>>()), 8);
        let steps = blocked(lost.iter().map(|blocked| &blocked.step));
        text.extend([format!(
            "  {steps} while unreachable: {unreachable}\n    hint: start the machines; if one is \
             permanently lost, see docs/runbooks/README.md\n"
        )]);
    }
    let heading = if plan.blocked.is_empty() { "warnings" } else { "blocked steps and warnings" };
    if text.is_empty() { text } else { format!("\n{heading}:\n{text}") }
}

fn etcd(Tolerance { before, after }: &Tolerance) -> String {
    format!("\netcd: {}; after this plan {}\n", tolerating(before), tolerating(after))
}

fn tolerating(count: &Count) -> String {
    let voters = plural(count.voters, "voter");
    format!("{voters}, tolerating {}", plural(count.tolerance(), "failure"))
}

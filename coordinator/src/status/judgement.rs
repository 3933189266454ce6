//! The one judgement of a cluster. `status`, `context status`, `doctor`, `repair` and the dashboard
//! render it, and add nothing to it.

use quorate_proto::diagnosis::Severity;
use quorate_proto::{Diagnostic, NodeName, Role};
use serde::Serialize;

use super::advice::{Advice, CommandAtWork};
use super::next::{Action, Next};
use super::{Copied, Runs, Stage, Status, blocked};
use crate::health::{Fault, Health, NodeFault, State, may_be_lost, quorum_may_return, vitals};
use crate::plan::{Blocked, Clocks, Observed, moves};
use crate::run::driver::Survey;
use crate::spec::ClusterSpec;

/// The outcomes that only `doctor` examines.
const NOT_EXAMINED: &[&str] = &["pod starts", "Services", "webhooks", "API discovery"];
/// The same if no control plane has reported the cluster's vitals.
const NOT_REPORTED: &[&str] =
    &["pod starts", "controllers", "Services", "DNS", "webhooks", "API discovery"];

/// All that decides the judgement beside the facts of the nodes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Circumstances {
    pub(crate) is_shut_down: bool,
    pub(crate) runs: Runs,
    /// A sentence about the command that holds the cluster's Lease.
    pub(crate) holder: Option<String>,
    /// The change that the record shows as incomplete.
    pub(crate) unsettled: Option<Unsettled>,
    /// Whether the record shows that the last apply was completed.
    pub(crate) is_applied: bool,
    /// The fetched copies of the backups; `None` without the site.
    pub(crate) copies: Option<Vec<Copied>>,
}

/// A change that is not complete, although all nodes work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Unsettled {
    /// The kubelet of this node is older than specified.
    Upgrade(NodeName),
    Apply,
    Password,
    /// The data of etcd are older than the last apply.
    Restore,
}

/// The state of a cluster, and what to do next.
#[derive(Debug, Clone)]
pub(crate) struct Judgement {
    /// Its field `next` is the step for an admin, without a finding of doctor.
    pub(crate) status: Status,
    pub(crate) health: Health,
    /// The reasons of the status that block `apply`, as data.
    pub(crate) blocked: Vec<Diagnostic>,
    /// Whether a command of any operator is at work.
    pub(crate) is_changing: bool,
    state: State,
    next: Next,
    not_examined: &'static [&'static str],
}

/// The worst finding of `doctor`, which sees more than facts.
#[derive(Debug, Clone)]
pub(crate) struct Explanation {
    pub(crate) severity: Severity,
    pub(crate) is_certain: bool,
    /// `None` if it knows no more than the facts.
    pub(crate) remedy: Option<Next>,
}

/// The judgement for one reader: the field `health` in JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Summary {
    pub(crate) state: State,
    pub(crate) faults: Vec<String>,
    pub(crate) not_examined: &'static [&'static str],
    pub(crate) next: Next,
    /// Whether `--strict` passes: the cluster serves, and nothing fails.
    #[serde(skip)]
    pub(crate) is_in_order: bool,
}

impl Judgement {
    /// Judges a survey. `now_ms` is the time in milliseconds since 1970 after it.
    pub(crate) fn of(
        spec: &ClusterSpec,
        survey: &Survey,
        circumstances: &Circumstances,
        now_ms: u64,
    ) -> Self {
        let observed = &survey.observed;
        let health = Health::of(spec, observed, now_ms)
            .with_begun_rotation(circumstances.unsettled == Some(Unsettled::Password));
        let mut status = Status::of_nodes(spec, survey, &health, circumstances, now_ms);
        let command = CommandAtWork::of(&status, observed, circumstances);
        let is_changing = command.is_some();
        let state = if circumstances.is_shut_down {
            State::ShutDown
        } else if is_changing
            && is_explained_by_change(&health, is_first_apply(&status, circumstances))
        {
            State::Changing
        } else {
            health.state
        };
        let blocked = match &command {
            None => reasons(spec, survey, state),
            // No run explains a wrong clock, and it would block the apply that continues this one.
            Some(CommandAtWork::Inferred) => wrong_clocks(spec, observed),
            Some(CommandAtWork::Here { .. } | CommandAtWork::Holder(_)) => Vec::new(),
        };
        status.blocked = match &health.wrong_data {
            // Its remedy is the next step.
            Some(wrong) if survey.check_trusted(spec).is_ok() => wrong.lines(),
            Some(_) | None => blocked.iter().map(ToString::to_string).collect(),
        };
        let next = Advice {
            spec,
            observed,
            health: &health,
            status: &status,
            circumstances,
            command,
            now_ms,
        }
        .next();
        status.next.clone_from(&next.text);
        let not_examined = if vitals(observed).is_some() { NOT_EXAMINED } else { NOT_REPORTED };
        Self { status, health, blocked, is_changing, state, next, not_examined }
    }

    /// Returns whether a command, a shutdown or a move explains what doctor would find.
    pub(crate) fn is_on_purpose(&self) -> bool {
        self.is_changing || self.is_shut_down() || self.next.action == Action::Move
    }

    pub(crate) fn is_shut_down(&self) -> bool {
        self.state == State::ShutDown
    }

    /// Returns the judgement for a reader with this role.
    pub(crate) fn summary(&self, reader: Role, found: Option<&Explanation>) -> Summary {
        let found = found.filter(|_| !self.is_on_purpose());
        let state = self.state.max(match found.map(|found| found.severity) {
            None => State::Healthy,
            Some(Severity::Critical) => State::Down,
            Some(Severity::Error | Severity::Warning) => State::Degraded,
        });
        // A machine that is starting has many uncertain symptoms.
        let found = found.filter(|found| found.is_certain || self.next.action != Action::Wait);
        let next = match found.and_then(|found| found.remedy.clone()) {
            Some(remedy) if reader > Role::Viewer => remedy,
            // A remedy can quote logs, which a viewer may not read.
            Some(_) if self.next.action == Action::None => {
                Action::ByHand.with("run `quorate doctor`")
            }
            Some(_) | None => self.next.clone(),
        };
        // Without a running cluster in sight, every part of it would be listed.
        let is_seen = self.health.state <= State::Down && state != State::ShutDown;
        let faults = self.health.failures().filter(|_| is_seen).map(Fault::to_string).collect();
        let is_in_order = self.health.state == State::Healthy
            && matches!(state, State::Healthy | State::Changing);
        Summary {
            is_in_order,
            state,
            faults,
            not_examined: self.not_examined,
            next: next.for_role(reader),
        }
    }
}

/// A command restarts components and reboots drained nodes, but no other machine should vanish.
fn is_explained_by_change(health: &Health, is_first_apply: bool) -> bool {
    let nodes_with = |wanted: NodeFault| {
        health.faults.iter().filter_map(move |found| {
            let Fault::Node { node, fault, .. } = found else { return None };
            (*fault == wanted).then_some(node)
        })
    };
    let is_drained = |node| nodes_with(NodeFault::Drained).any(|drained| drained == node);
    match health.state {
        State::Absent => true,
        State::Healthy | State::Degraded => nodes_with(NodeFault::Unreachable).all(is_drained),
        State::Down => is_first_apply,
        State::Unknown | State::Changing | State::ShutDown => false,
    }
}

/// Returns whether no apply is recorded. Without the API, only unjoined control planes show that.
fn is_first_apply(status: &Status, circumstances: &Circumstances) -> bool {
    let planes = || status.nodes.iter().filter(|node| node.is(crate::spec::Role::ControlPlane));
    let serves = planes().any(|node| node.ready.is_some());
    let is_new = planes().any(|node| (Stage::Bare..=Stage::PodsInPlace).contains(&node.stage));
    !circumstances.is_applied && circumstances.unsettled.is_none() && (serves || is_new)
}

/// Returns the reasons that block `apply`, as far as they help a reader in this state.
fn reasons(spec: &ClusterSpec, survey: &Survey, state: State) -> Vec<Diagnostic> {
    // To `apply`, a cluster that is off looks like a new one with unreachable nodes.
    if matches!(state, State::ShutDown | State::Unknown) && survey.check_trusted(spec).is_ok() {
        return Vec::new();
    }
    let Some(blocked) = blocked(spec, survey) else { return Vec::new() };
    // It has a line for each node, and the next step says the same.
    if matches!(blocked, Blocked::Edited(_)) && moves::remedy(spec, &survey.observed).is_some() {
        return Vec::new();
    }
    let mut reasons = blocked.diagnostics();
    if state != State::Absent
        && blocked.advises_removal_or_restore()
        && is_too_early_to_give_up(&survey.observed)
    {
        for reason in &mut reasons {
            reason.hints.clear();
        }
    }
    reasons
}

fn wrong_clocks(spec: &ClusterSpec, observed: &Observed) -> Vec<Diagnostic> {
    let wrong = match Clocks::of(spec, observed) {
        Ok(clocks) => Vec::from_iter(clocks.wrong.into_iter().map(|(_, reason)| reason)),
        Err(reason) => vec![reason],
    };
    wrong.iter().flat_map(Blocked::diagnostics).collect()
}

fn is_too_early_to_give_up(observed: &Observed) -> bool {
    let mut absent = observed.unreachable().map(|(node, _)| node).peekable();
    if observed.node_list().is_ok() {
        absent.peek().is_some() && !absent.any(|node| may_be_lost(node, observed))
    } else {
        absent.peek().is_some() && quorum_may_return(observed)
    }
}

#[cfg(test)]
mod tests;

//! The state of a run, derived from its events.

use std::collections::BTreeMap;

use quorate_proto::{
    Activity, ActivityKind, Diagnostic, Event, Failure, Finding, NodeName, StepId,
};

use super::{
    Account, Completion, Outcome, Outlook, PendingSteps, RunEvent, RunStarted, Stamped,
    UnreachableNode,
};
use crate::event::Working;
use crate::plan::ConcurrencyGroup;
use crate::plan::{Absence, AbsenceCause};
use crate::procedure::{Part, Stage, Title};

/// The state of a run after some of its events. Only [`RunState::fold`] changes it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RunState {
    pub cluster: String,
    pub title: Title,
    /// In the order of the specification.
    pub nodes: Vec<(NodeName, NodeState)>,
    /// The steps of the newest plan that have not ended.
    pub pending: PendingSteps,
    /// How often all nodes were checked.
    pub rounds: u32,
    /// The number of steps that this run completed.
    pub done: usize,
    pub failed: Vec<Failed>,
    /// Ended steps, in the order in which they ended.
    pub ended: Vec<Ended>,
    pub interrupted: bool,
    pub account: Account,
    /// The time of the newest event.
    pub at_ms: u64,
    /// The steps of the newest plan that cannot run.
    pub(crate) blocked: Vec<StepId>,
    /// Why the run ends incomplete, if that is known.
    pub(crate) diagnostics: Vec<Diagnostic>,
    outlook: Outlook,
    /// The newest stage, and the number of steps that were done before it.
    stage_start: Option<(Stage, usize)>,
    /// The highest percentage of this run so far. A new plan may have more steps than were known.
    reached: usize,
    working: Working,
    /// The length of the longest name of a node.
    name_width: usize,
    /// The positions of nodes in `nodes`.
    places: BTreeMap<NodeName, usize>,
}

/// One node in a run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeState {
    pub doing: Option<Doing>,
    /// Why it is unreachable.
    pub unreachable: Option<Absence>,
    /// The newest change there without an operation.
    pub noted: Option<String>,
}

/// A running operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Doing {
    pub step: StepId,
    /// "joining etcd"
    pub doing: String,
    /// "etcd has its member here"
    pub done: String,
    /// The newest activity, such as "kubeadm join phase etcd-join".
    pub activity: Option<Activity>,
    pub since_ms: u64,
    pub overdue: bool,
}

/// A step that has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ended {
    pub step: StepId,
    /// The text of the satisfied goal.
    pub done: String,
    pub took_ms: u64,
}

/// A step that ended without satisfying its goal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failed {
    pub step: StepId,
    pub doing: String,
    pub finding: Finding,
    pub failure: Option<Failure>,
}

impl Failed {
    /// Returns the node, its work and the outermost cause.
    pub(crate) fn summary(&self) -> String {
        let cause = self.cause().map(|cause| format!(": {cause}")).unwrap_or_default();
        format!("{} failed while {}{cause}", self.step.node, self.doing)
    }

    /// Returns the operation's error or, without one, the result of the check that followed it.
    fn cause(&self) -> Option<String> {
        let error = self.failure.as_ref().and_then(|failure| failure.causes.first());
        error.cloned().or_else(|| match self.finding.without_secrets() {
            Finding::Satisfied => None,
            Finding::Drifted(drifts) => {
                drifts.first().map(|drift| format!("{}: {}", drift.what, drift.found))
            }
            Finding::Unknown { why } => Some(why),
            refused @ Finding::Refused { .. } => refused.refusals().next().map(str::to_owned),
        })
    }
}

impl RunState {
    /// Applies the next event.
    pub fn fold(&mut self, stamped: &Stamped) {
        let stretch = stamped.at_ms.saturating_sub(self.at_ms);
        self.account.count(stretch, &self.working);
        self.at_ms = stamped.at_ms;
        match &stamped.event {
            RunEvent::Started(RunStarted { cluster, nodes, title, .. }) => {
                let fresh = nodes.iter().map(|node| (node.clone(), NodeState::default()));
                *self = Self {
                    cluster: cluster.clone(),
                    title: title.clone(),
                    nodes: fresh.collect(),
                    places: nodes.iter().cloned().zip(0..).collect(),
                    name_width: nodes.iter().map(|it| it.as_str().len()).max().unwrap_or_default(),
                    at_ms: stamped.at_ms,
                    // Checking the nodes before the first plan is part of the run.
                    account: std::mem::take(&mut self.account),
                    ..Self::default()
                };
            }
            RunEvent::Planned { pending, blocked, unreachable } => {
                self.blocked.clone_from(blocked);
                self.rounds += 1;
                self.outlook = Outlook::default();
                self.pending = PendingSteps::of(pending);
                self.failed.retain(|failed| self.pending.get(&failed.step).is_some());
                self.nodes.iter_mut().for_each(|(_, node)| node.unreachable = None);
                self.mark_unreachable(unreachable);
            }
            RunEvent::Outlook(outlook) => {
                self.outlook = *outlook;
                if outlook.stage != self.stage_start.map(|(stage, _)| stage) {
                    self.stage_start = outlook.stage.map(|stage| (stage, self.done));
                }
            }
            RunEvent::Waiting { unreachable, seconds: _ } => self.mark_unreachable(unreachable),
            RunEvent::Dispatched { step, doing, done, .. } => {
                self.failed.retain(|failed| failed.step != *step);
                self.begin(step, doing, done);
            }
            RunEvent::Followed { step, doing, .. } => {
                self.begin(step, doing, &format!("{doing} ended"));
            }
            RunEvent::Progress { step, event } => self.progress(step, event),
            RunEvent::Disconnected { step, why } => {
                self.node(&step.node, |node| {
                    node.unreachable = Some(AbsenceCause::Unknown.with(why));
                });
            }
            RunEvent::Lost { step, why } => {
                self.end(step);
                self.node(&step.node, |node| {
                    node.unreachable = Some(AbsenceCause::Unknown.with(why));
                });
            }
            RunEvent::Overdue { step, seconds: _ } => self.node(&step.node, |node| {
                node.doing.iter_mut().for_each(|doing| doing.overdue = true);
            }),
            RunEvent::Postponed { step, .. } | RunEvent::Retrying { step, .. } => {
                self.working.remove(&step.node);
                self.node(&step.node, |node| node.doing = None);
            }
            RunEvent::Freed { step } => self.end(step),
            RunEvent::Note { node, text } => {
                if let Some(name) = node {
                    self.node(name, |node| node.noted = Some(text.clone()));
                }
            }
            RunEvent::Interrupted => self.interrupted = true,
            RunEvent::Diagnosed { diagnostics } => self.diagnostics.clone_from(diagnostics),
            RunEvent::Finished { outcome: Outcome::Satisfied, .. } => self.reached = 100,
            RunEvent::Finished { .. } => {}
        }
    }

    /// Returns how far the whole command has come.
    pub(crate) fn completion(&self) -> Completion {
        let Outlook { later_steps, stage } = self.outlook;
        let run = self.title.among_several().map(|part| (part.number, part.of));
        // The stages of such a command are its runs.
        let stage = stage.filter(|_| run.is_none());
        let before = stage.and(self.stage_start).map_or(0, |(_, before)| before);
        let done = self.done - before;
        let part = self.title.part.as_ref();
        let (from, to) =
            part.map_or((0, Part::LAST_PERCENT), |part| (part.from_percent, part.to_percent));
        let percent = from + to.saturating_sub(from) * self.reached / 100;
        Completion { percent, run, stage, done, all: done + self.pending.len() + later_steps }
    }

    /// Returns the time spent until this moment.
    pub(crate) fn account_until(&self, at_ms: u64) -> Account {
        let mut account = self.account.clone();
        account.count(at_ms.saturating_sub(self.at_ms), &self.working);
        account
    }

    pub(crate) fn name_width(&self) -> usize {
        self.name_width
    }

    /// Returns the operation that a node is running.
    pub fn doing(&self, node: &NodeName) -> Option<&Doing> {
        self.state_of(node)?.doing.as_ref()
    }

    /// Returns the text of a step, such as "joining etcd".
    pub(crate) fn words_of(&self, step: &StepId) -> String {
        let doing = self.doing(&step.node).filter(|doing| doing.step == *step);
        let words = doing.map(|doing| &doing.doing);
        let words = words.or_else(|| Some(&self.pending.get(step)?.doing));
        words.cloned().unwrap_or_else(|| step.goal.doing())
    }

    /// Returns what an idle node waits for; `None` if it has no pending step.
    pub fn waits_for(&self, node: &NodeName) -> Option<String> {
        let next = self.pending.first_of(node)?;
        if let Some(first) = self.pending.first_before(next) {
            let failed = self.failed.iter().any(|failed| failed.step == first.step);
            let state = if failed { "blocked by" } else { "waiting for" };
            return Some(format!("{state} {}: {}", first.step.node, first.doing));
        }
        Some(match next.group {
            ConcurrencyGroup::Unlimited => format!("next: {}", next.doing),
            ConcurrencyGroup::Membership
            | ConcurrencyGroup::LoadBalancers
            | ConcurrencyGroup::EtcdDisks => format!("queued: {}", next.doing),
            ConcurrencyGroup::WorkerJoins { width } => {
                format!("queued ({width} at a time): {}", next.doing)
            }
        })
    }

    fn mark_unreachable(&mut self, unreachable: &[UnreachableNode]) {
        for UnreachableNode { node, why } in unreachable {
            self.node(node, |node| node.unreachable = Some(why.clone()));
        }
    }

    fn progress(&mut self, step: &StepId, event: &Event) {
        match event {
            Event::Started { attached: _ } => {
                self.working.insert(step.node.clone(), ActivityKind::Own);
                self.node(&step.node, |node| node.unreachable = None);
            }
            Event::Activity(activity) => {
                self.working.insert(step.node.clone(), activity.kind);
                self.node(&step.node, |node| {
                    node.doing.iter_mut().for_each(|doing| doing.activity = Some(activity.clone()));
                });
            }
            Event::Output { line: _ } => {}
            Event::Ended { finding, failure } => {
                let doing = self.doing(&step.node).map(|doing| doing.doing.clone());
                self.end(step);
                self.node(&step.node, |node| node.unreachable = None);
                if finding.is_satisfied() {
                    self.done += 1;
                    self.pending.remove(step);
                    let (part, whole) = self.completion().fraction();
                    self.reached = self.reached.max(part * 100 / whole.max(1));
                } else {
                    self.failed.push(Failed {
                        step: step.clone(),
                        doing: doing.unwrap_or_else(|| step.goal.doing()),
                        finding: finding.clone(),
                        failure: failure.clone(),
                    });
                }
            }
        }
    }

    fn begin(&mut self, step: &StepId, doing: &str, done: &str) {
        let at_ms = self.at_ms;
        self.working.insert(step.node.clone(), ActivityKind::Own);
        self.node(&step.node, |node| {
            node.doing = Some(Doing {
                step: step.clone(),
                doing: doing.to_owned(),
                done: done.to_owned(),
                activity: None,
                since_ms: at_ms,
                overdue: false,
            });
        });
    }

    fn end(&mut self, step: &StepId) {
        self.working.remove(&step.node);
        let mut ended = None;
        self.node(&step.node, |node| ended = node.doing.take());
        if let Some(Doing { done, since_ms, .. }) = ended {
            let took_ms = self.at_ms.saturating_sub(since_ms);
            self.ended.push(Ended { step: step.clone(), done, took_ms });
        }
    }

    fn node(&mut self, name: &NodeName, mut change: impl FnMut(&mut NodeState)) {
        let node = self.places.get(name).and_then(|at| self.nodes.get_mut(*at));
        node.into_iter().for_each(|(_, node)| change(node));
    }

    fn state_of(&self, name: &NodeName) -> Option<&NodeState> {
        self.nodes.get(*self.places.get(name)?).map(|(_, node)| node)
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::Drift;
    use quorate_proto::goal::Kind;

    use super::*;

    #[test]
    fn failure_without_an_error_names_its_finding() {
        for (finding, cause) in [
            (Finding::from_drifts([Drift::new("kubelet", "stopped", "running")]), "stopped"),
            (Finding::Unknown { why: "timed out".to_owned() }, "timed out"),
            (Finding::Refused { why: "foreign data".to_owned() }, "foreign data"),
        ] {
            let step = StepId::new(&"cp-1".try_into().unwrap(), Kind::Rebooted);
            let failed = Failed { step, doing: "rebooting".to_owned(), finding, failure: None };
            assert!(failed.summary().contains(cause), "{}", failed.summary());
        }
    }
}

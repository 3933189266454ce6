//! What the service knows about a cluster beyond the facts of its nodes. Pure.

use std::collections::BTreeMap;

use quorate_proto::{NodeName, RunId};
use serde::{Deserialize, Serialize};
use tracing::debug;

use super::due::Need;
use super::duty::{Action, DAY_S, Duty};
use crate::spec::UpdateClass;
use crate::workflow::rollout::Rollout;

/// The pause after a first attempt. It doubles with each further one, up to a day.
const PAUSE_S: i64 = 10 * 60;

/// The state of the duties for one cluster. Times are seconds since 1970.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    /// When the service last decided what is due.
    pub checked_s: i64,
    /// The duties that are due.
    pub duties: BTreeMap<Duty, DueDuty>,
    /// A digest of the backups in the copy of each node.
    pub(super) fetched: BTreeMap<NodeName, String>,
    /// When a fetch last succeeded.
    pub(super) fetched_s: Option<i64>,
    /// The node that may be drained for a reboot.
    pub(super) rebooting: Option<NodeName>,
    /// When the reboot of each node was last attempted, within a day.
    pub(super) rebooted_s: BTreeMap<NodeName, i64>,
    pub(super) other_run: Option<OtherRun>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) updates: Option<Updates>,
    /// The health at the last decision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) is_healthy: Option<bool>,
}

/// The rollout of one window.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Updates {
    pub(super) listed_s: i64,
    pub(super) class: UpdateClass,
    pub(super) rollout: Rollout,
    /// The node whose update has begun, and has not succeeded.
    pub(super) stopped_at: Option<NodeName>,
    /// When the nodes that were left out were listed again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) relisted_s: Vec<i64>,
}

/// A duty that is due.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DueDuty {
    pub since_s: i64,
    pub reason: String,
    /// Why no action may start.
    pub waits: Option<String>,
    /// Why the last action has failed.
    pub failure: Option<String>,
    /// The actions since it became due. Those that have succeeded count too, so that one without an
    /// effect is not repeated without a pause.
    pub(super) attempts: u32,
    pub(super) attempted_s: i64,
    /// Whether an action has begun that has to reach its end.
    pub(super) is_open: bool,
}

/// The newest run on the nodes, which is not of this state folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OtherRun {
    pub(super) run: RunId,
    /// When it was first seen, or last seen with an operation.
    pub(super) seen_s: i64,
}

/// How an action has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum End {
    Done,
    /// A person's run or a signal has stopped it.
    Yielded,
    Failed(String),
}

impl DueDuty {
    fn has_rested(&self, now_s: i64) -> bool {
        let Some(former) = self.attempts.checked_sub(1) else { return true };
        let pause_s = (PAUSE_S << former.min(8)).min(DAY_S);
        // The clock may have been set back.
        !(0..pause_s).contains(&(now_s - self.attempted_s))
    }
}

impl Ledger {
    /// Returns whether a duty has been due for too long.
    pub fn is_overdue(&self, duty: Duty, now_s: i64) -> bool {
        self.duties.get(&duty).is_some_and(|it| now_s - it.since_s > duty.patience_s())
    }

    /// Returns whether the last action of a duty that is still due has failed.
    pub fn has_failed(&self, duty: Duty) -> bool {
        self.duties.get(&duty).is_some_and(|it| it.failure.is_some())
    }

    /// Notes the newest run on the nodes if it is of another state folder, and whether it is busy.
    pub(super) fn note_other_run(&mut self, other: Option<(RunId, bool)>, now_s: i64) {
        let former = self.other_run.take();
        self.other_run = other.map(|(run, is_busy)| {
            former.filter(|it| it.run == run && !is_busy).unwrap_or(OtherRun { run, seen_s: now_s })
        });
    }

    /// Notes the reboot by another service. If that has failed in between, this one takes the node back.
    pub(super) fn note_other_reboot(&mut self, node: NodeName, is_back: bool, at_s: i64) {
        if is_back {
            self.rebooting.take_if(|own| *own == node);
        } else {
            self.rebooting.get_or_insert_with(|| node.clone());
        }
        self.rebooted_s.insert(node, at_s);
    }

    /// Notes the needs, and returns the first action that may start, with its reason.
    pub(super) fn next(
        &mut self,
        needs: Vec<(Duty, Need)>,
        now_s: i64,
    ) -> Option<(Duty, Action, String)> {
        self.checked_s = now_s;
        self.rebooted_s.retain(|_, at_s| now_s - *at_s < DAY_S);
        let mut next = None;
        for (duty, need) in needs {
            match need {
                Need::None => {
                    debug!(%duty, "not due");
                    self.duties.remove(&duty);
                }
                Need::Unknown => debug!(%duty, "undecided: facts are missing"),
                Need::Due { reason, action } => {
                    let new = DueDuty { since_s: now_s, ..DueDuty::default() };
                    let due = self.duties.entry(duty).or_insert(new);
                    (due.reason, due.waits) = (reason.clone(), action.as_ref().err().cloned());
                    match &action {
                        Err(why) => debug!(%duty, reason, why, "due, but has to wait"),
                        Ok(_) if due.has_rested(now_s) => debug!(%duty, reason, "due"),
                        Ok(_) => debug!(%duty, reason, due.attempts, "due, but backing off"),
                    }
                    let action = action.ok().filter(|_| due.has_rested(now_s));
                    next = next.or_else(|| Some((duty, action?, reason)));
                }
            }
        }
        next
    }

    /// Notes an action before it starts, so that it counts if the process is killed.
    pub(super) fn begin(&mut self, duty: Duty, action: &Action, now_s: i64) {
        let due = self.duties.entry(duty).or_default();
        (due.attempts, due.attempted_s) = (due.attempts.saturating_add(1), now_s);
        due.is_open = matches!(duty, Duty::Certificates | Duty::Defrag);
        if let Action::Reboot { node, .. } | Action::Update { node, .. } = action {
            self.rebooting = Some(node.clone());
            self.rebooted_s.insert(node.clone(), now_s);
        }
        if let (Action::Update { node, .. }, Some(updates)) = (action, &mut self.updates) {
            updates.stopped_at = Some(node.clone());
        }
    }

    /// Notes the end of that action.
    pub(super) fn end(&mut self, duty: Duty, action: &Action, end: End, now_s: i64) {
        if let (Action::Update { node, .. }, Some(updates)) = (action, &mut self.updates) {
            updates.stopped_at.take_if(|_| !matches!(end, End::Failed(_)));
            updates.rollout.turns.retain(|it| it.node != *node || end != End::Done);
        }
        let due = self.duties.entry(duty).or_default();
        match end {
            End::Failed(why) => due.failure = Some(why),
            End::Yielded => {
                due.attempts = 0;
                if let Action::Reboot { node, .. } | Action::Update { node, .. } = action {
                    self.rebooted_s.remove(node);
                }
            }
            End::Done => {
                due.is_open = false;
                // A node that serves again may still need its reboot.
                if !matches!(action, Action::Return(_)) {
                    due.failure = None;
                }
                if duty == Duty::Reboot {
                    (due.attempts, self.rebooting) = (0, None);
                } else if duty == Duty::Fetch {
                    self.fetched_s = Some(now_s);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the minutes at which actions start, if each ends like this and the duty stays due.
    fn starts(end: &End, minutes: i64) -> Vec<i64> {
        let mut ledger = Ledger::default();
        let due = Need::Due { reason: String::new(), action: Ok(Action::Defrag) };
        let starts = (0..minutes).filter(|minute| {
            let next = ledger.next(vec![(Duty::Defrag, due.clone())], minute * 60);
            next.inspect(|(duty, action, _)| {
                ledger.begin(*duty, action, minute * 60);
                ledger.end(*duty, action, end.clone(), minute * 60);
            })
            .is_some()
        });
        starts.collect()
    }

    #[test]
    fn pauses_double_up_to_a_day() {
        for end in [End::Done, End::Failed(String::new())] {
            let expected = [0, 10, 30, 70, 150, 310, 630, 1270, 2550, 3990, 5430];
            assert_eq!(starts(&end, 6_000), expected);
        }
        assert_eq!(starts(&End::Yielded, 3), [0, 1, 2]);
    }

    #[test]
    fn unknown_need_keeps_a_duty_due() {
        let mut ledger = Ledger::default();
        let held = Need::Due { reason: String::new(), action: Err(String::new()) };
        for (day, need, is_overdue) in
            [(0, held, false), (3, Need::Unknown, true), (4, Need::None, false)]
        {
            assert_eq!(ledger.next(vec![(Duty::Drill, need)], day * DAY_S), None);
            assert_eq!(ledger.is_overdue(Duty::Drill, day * DAY_S), is_overdue);
        }
    }
}

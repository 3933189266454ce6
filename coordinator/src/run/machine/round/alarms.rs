//! The timers of a round. Thousands of operations have one each.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::NodeName;

/// What a timer is for. Steps are identified by their positions in the plan.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Alarm {
    Overdue(usize),
    /// Reconnects to a node.
    Ask(usize),
    Retry(usize),
    Poll(NodeName),
    /// The bootstrap token of this round is about to expire.
    TokenExpires,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Alarms {
    times: BTreeMap<Alarm, u64>,
    in_order: BTreeSet<(u64, Alarm)>,
}

impl Alarms {
    /// Sets a timer, or moves it.
    pub(super) fn insert(&mut self, alarm: Alarm, at_ms: u64) {
        self.remove(&alarm);
        self.times.insert(alarm.clone(), at_ms);
        self.in_order.insert((at_ms, alarm));
    }

    pub(super) fn remove(&mut self, alarm: &Alarm) {
        if let Some((alarm, at_ms)) = self.times.remove_entry(alarm) {
            self.in_order.remove(&(at_ms, alarm));
        }
    }

    /// Returns the time of the first one.
    pub(super) fn next_ms(&self) -> Option<u64> {
        self.in_order.first().map(|(at_ms, _)| *at_ms)
    }

    /// Removes the first one if it has expired.
    pub(super) fn take_due(&mut self, now_ms: u64) -> Option<Alarm> {
        let (_, alarm) = self.in_order.first().filter(|(at_ms, _)| *at_ms <= now_ms)?.clone();
        self.remove(&alarm);
        Some(alarm)
    }
}

//! Pure: what a control plane tells the others, and what it does about their answers.
//! docs/development/decisions/0043-the-control-planes-watch-the-machines.md has the reasons.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::sights::{Sight, Sights};

/// While a machine is missing or out of service, control planes report at least this often.
pub(super) const REPORT_INTERVAL_MS: u64 = 2_000;
/// An older report has no vote.
const FRESH_MS: u64 = REPORT_INTERVAL_MS + 1_000;

/// What a control plane publishes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    /// The machines that are silent, and those that are out of service and answer again.
    pub(super) votes: BTreeMap<String, Sight>,
}

/// The report of another control plane.
#[derive(Debug)]
struct Reading {
    report: Report,
    /// By the clock of its writer, which may be wrong. Only its changes count.
    written_ms: i64,
    /// The uptime until which it has a vote.
    fresh_until_ms: u64,
}

/// What has to be done about a machine. It can be repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    TakeOut,
    PutBack,
}

/// All that one control plane knows.
#[derive(Debug)]
pub(super) struct View {
    pub(super) own: String,
    pub(super) sights: Sights,
    /// The nodes that have a mark, and whether it stands: a report of the kubelet refutes it.
    pub(super) marked: BTreeMap<String, bool>,
    /// How long the last exchange of reports took. With a slow etcd, all reports are that much older.
    pub(super) exchange_ms: u64,
    readings: BTreeMap<String, Reading>,
    /// The uptime of the last reading.
    read_ms: Option<u64>,
}

impl View {
    pub(super) fn new(own: String, delay_ms: u64) -> Self {
        let sights = Sights::new(delay_ms);
        Self {
            own,
            sights,
            marked: BTreeMap::new(),
            exchange_ms: 0,
            readings: BTreeMap::new(),
            read_ms: None,
        }
    }

    /// Takes the reports of all control planes, with their names and the times of their writing.
    pub(super) fn read(&mut self, reports: Vec<(String, Report, i64)>, now_ms: u64) {
        // A report that was not there at the previous reading is younger than that reading.
        let fresh_until_ms = self.read_ms.replace(now_ms).map_or(0, |read_ms| read_ms + FRESH_MS);
        let mut previous = std::mem::take(&mut self.readings);
        for (node, report, written_ms) in reports {
            let same = previous.remove(&node).filter(|reading| reading.written_ms == written_ms);
            self.readings
                .insert(node, same.unwrap_or(Reading { report, written_ms, fresh_until_ms }));
        }
    }

    pub(super) fn report(&self) -> Report {
        let may_accuse = self.sights.may_accuse();
        let silent =
            self.sights.missing().filter(|(_, sight)| may_accuse && *sight == Sight::Silent);
        let returned =
            self.marked.keys().filter(|node| self.answers(node)).map(|node| (node, Sight::Answers));
        Report {
            votes: silent.chain(returned).map(|(node, sight)| (node.clone(), sight)).collect(),
        }
    }

    /// Returns the nodes that are out of service, and silent to this control plane.
    pub(super) fn out_of_service(&self) -> BTreeSet<String> {
        let standing = self.marked.iter().filter(|(node, stands)| **stands && !self.answers(node));
        standing.map(|(node, _)| node.clone()).collect()
    }

    fn answers(&self, node: &str) -> bool {
        node == self.own || self.sights.of(node) == Sight::Answers
    }

    /// Returns the orders that fall to this control plane, by the names of their machines.
    pub(super) fn orders(&self, now_ms: u64) -> BTreeMap<String, Order> {
        let majority = self.sights.majority();
        // With so many answers, the other control planes are no majority.
        let blocking = self.sights.peers().count() + 2 - majority;
        let order = |(node, vote): (String, Sight)| {
            let agrees = |peer: &&String| {
                self.readings.get(*peer).is_some_and(|reading| {
                    now_ms < reading.fresh_until_ms + self.exchange_ms
                        && reading.report.votes.get(&node) == Some(&vote)
                })
            };
            let agreeing = Vec::from_iter(self.sights.peers().map(|(peer, _)| peer).filter(agrees));
            let (order, needed) = if vote == Sight::Silent {
                (Order::TakeOut, majority)
            } else {
                (Order::PutBack, blocking)
            };
            let is_first = agreeing.iter().all(|peer| self.own < **peer);
            (is_first && 1 + agreeing.len() >= needed).then_some((node, order))
        };
        self.report().votes.into_iter().filter_map(order).collect()
    }
}

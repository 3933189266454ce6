//! Logs why the steps of a run have not started, for `-vv`.

use std::collections::BTreeMap;

use quorate_proto::StepId;
use tracing::{Level, debug, enabled};

use crate::plan::ConcurrencyGroup;
use crate::run::{PlannedStep, RunState};

/// The last reason that was logged for each step.
#[derive(Debug, Default)]
pub(super) struct Waits(BTreeMap<StepId, String>);

impl Waits {
    /// Logs the reason for the next step of each idle node, whenever that changes.
    pub(super) fn log(&mut self, state: &RunState) {
        if !enabled!(Level::DEBUG) {
            return;
        }
        let idle = state.nodes.iter().filter(|(_, node)| node.doing.is_none());
        for next in idle.filter_map(|(node, _)| state.pending.first_of(node)) {
            let why = reason(state, next);
            if self.0.insert(next.step.clone(), why.clone()).is_none_or(|last| last != why) {
                debug!(step = %next.step, "waits {why}");
            }
        }
    }
}

fn reason(state: &RunState, next: &PlannedStep) -> String {
    if let Some(before) = state.pending.first_before(next) {
        return format!("for {}", before.step);
    }
    let running = state.nodes.iter().filter_map(|(_, node)| node.doing.as_ref());
    let mut running = running.filter_map(|doing| state.pending.get(&doing.step));
    let shares_group = next.group != ConcurrencyGroup::Unlimited;
    match running.find(|other| shares_group && other.group == next.group) {
        Some(holder) => format!("for a slot of its concurrency group, which {} has", holder.step),
        None => "for a retry, for its node, or for the next round".to_owned(),
    }
}

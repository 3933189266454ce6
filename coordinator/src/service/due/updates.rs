//! Decides the next action of a rollout of updates. Each window has one.

use quorate_proto::Facts;
use quorate_proto::goal::Evictions;

use super::{Action, Judge, Need, REBOOT_AGAIN_S, names};
use crate::service::ledger::Updates;
use crate::spec::{RebootWindow, UpdateClass};
use crate::workflow::rollout::Turn;
use crate::workflow::{Selection, UpdateRequest};

/// A lock is usually free again by then. The pause doubles, because a broken source stays broken.
const LIST_AGAIN_S: i64 = 900;

impl Judge<'_> {
    /// Returns `None` if there is nothing to install, and reboots have their turn.
    pub(super) fn updates(&self, window: &RebootWindow, class: UpdateClass) -> Option<Need> {
        let is_current =
            |it: &&Updates| it.class == class && self.is_within(it.listed_s, REBOOT_AGAIN_S);
        let Some(updates) = self.ledger.updates.as_ref().filter(is_current) else {
            return self.listing(window, class);
        };
        let turns = &updates.rollout.turns;
        let Some(first) = turns.first() else { return self.unlisted(window, updates) };
        let reason = format!("updates are pending on {}", names(turns.iter().map(|it| &it.node)));
        let next = || {
            if let Some(node) = &updates.stopped_at {
                return Err(format!(
                    "the update of {node} has failed, which ends this rollout: see `quorate runs list`"
                ));
            }
            self.may_interrupt(window)?;
            let may_start = |turn: &&Turn| self.may_update(turn).is_ok();
            let turn =
                turns.iter().filter(|_| !first.is_unfinished).find(may_start).unwrap_or(first);
            self.may_update(turn)?;
            let nodes = Selection::Named([turn.node.clone()].into());
            let evictions = Evictions::DEFAULT;
            let command =
                UpdateRequest { nodes, class, evictions, pods: Default::default() }.command();
            let procedure = Box::new(updates.rollout.procedure(&[turn], evictions, command));
            Ok(Action::Update { node: turn.node.clone(), procedure })
        };
        Some(Need::Due { reason, action: next() })
    }

    /// Lists the updates of nodes that were left out. Meanwhile reboots have their turn, and
    /// otherwise the duty stays due, so that its alert fires.
    fn unlisted(&self, window: &RebootWindow, updates: &Updates) -> Option<Need> {
        let unlisted = &updates.rollout.unlisted;
        let (node, why) = unlisted.first_key_value()?;
        let last_s = updates.relisted_s.last().unwrap_or(&updates.listed_s);
        let pause_s = LIST_AGAIN_S << updates.relisted_s.len().min(8);
        let action = if !self.is_within(*last_s, pause_s) && self.may_interrupt(window).is_ok() {
            Ok(Action::ListLeftOut)
        } else if self.observed.all_facts().any(|facts| facts.machine.reboot_required) {
            return None;
        } else {
            Err(format!("{node} was left out: {why}"))
        };
        Some(Need::Due {
            reason: format!("the updates of {} are unknown", names(unlisted.keys())),
            action,
        })
    }

    fn may_update(&self, Turn { node, .. }: &Turn) -> Result<(), String> {
        let node = self.spec.node(node).ok_or_else(|| format!("{node} has left the cluster"))?;
        self.may_reboot(node).map(drop)
    }

    fn listing(&self, window: &RebootWindow, class: UpdateClass) -> Option<Need> {
        let is_behind = |facts: &Facts| {
            let known = facts.kubernetes.updates.as_ref();
            known.is_some_and(|it| if class == UpdateClass::All { it.all } else { it.security } > 0)
        };
        let is_due =
            window.is_open(self.situation.now_s) || self.observed.all_facts().any(is_behind);
        is_due.then(|| Need::Due {
            reason: format!("the window installs {} updates", class.as_str()),
            action: self.may_interrupt(window).map(|()| Action::ListUpdates(class)),
        })
    }
}

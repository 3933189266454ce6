//! Divides a compaction into steps, each of which copies only a few Secrets.
//!
//! etcd stores revisions in their order, so those of leases lie between those of Secrets. It copies
//! the neighbours of each revision that it removes, and removes one when the compaction passes the
//! key's next revision. For a lease, that is some seconds after the Secrets around it.

use std::collections::BTreeSet;

/// By default, API servers keep five to ten minutes of history.
const RECENT_S: i64 = 15 * 60;
/// A step covers one in so many revisions since the last Secrets. The renewals of their neighbours
/// thus spread over several steps, however many leases the cluster has.
const PARTS: i64 = 8;

/// The revisions of the Secrets, and how far the compaction has come.
#[derive(Default)]
pub(super) struct History {
    all: BTreeSet<i64>,
    recent: BTreeSet<i64>,
    compacted: i64,
}

impl History {
    /// Adds a Secret, whose data were written so many seconds ago.
    pub(super) fn add(&mut self, revision: i64, age_s: i64) {
        self.all.insert(revision);
        if age_s < RECENT_S {
            self.recent.insert(revision);
        }
    }

    /// Returns the revision of the next step towards `last`, with room for `fitting` Secrets.
    pub(super) fn advance(&mut self, fitting: u8, last: i64) -> Option<i64> {
        let from = Some(self.compacted).filter(|compacted| *compacted < last)?;
        let fitting = fitting.max(1);
        let ahead = self.all.range(from + 1..).nth(usize::from(fitting) - 1).copied();
        let behind = self.recent.range(..=from).nth_back(fitting.into());
        let paced = behind.map(|secret| from + ((from - secret) / PARTS).max(fitting.into()));
        self.compacted = ahead.into_iter().chain(paced).fold(last, i64::min);
        Some(self.compacted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAST: i64 = 1_000;

    /// Returns the steps over 60 Secrets of an age, which are two of each three revisions.
    fn steps(age_s: i64, fitting: u8) -> Vec<i64> {
        let mut history = History::default();
        for revision in (100..190).filter(|revision| revision % 3 != 0) {
            history.add(revision, age_s);
        }
        std::iter::from_fn(|| history.advance(fitting, LAST)).collect()
    }

    #[test]
    fn renewals_after_the_last_secret_are_spread() {
        let steps = steps(200, 1);
        // The 30 leases between the Secrets are renewed by the revisions that follow them.
        let renewals =
            |step: &[i64]| (190..220).filter(|at| step[0] < *at && *at <= step[1]).count();
        assert_eq!(steps.windows(2).map(renewals).max(), Some(3));
        assert_eq!(steps.last(), Some(&LAST));
        assert!(steps.len() < 150, "{steps:?}");
    }

    #[test]
    fn old_secrets_need_no_further_steps() {
        assert_eq!(steps(RECENT_S, 20), [128, 158, 188, LAST]);
    }
}

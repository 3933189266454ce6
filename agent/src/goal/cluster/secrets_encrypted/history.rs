//! Divides a compaction into steps, each of which copies only a few Secrets.
//!
//! etcd stores revisions in their order, so those of leases lie between those of Secrets. It copies
//! the neighbours of each revision that it removes, and removes one when the compaction passes the
//! key's next revision. For a lease, that is some seconds after the Secrets around it.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, VersionMatch};

use crate::host::{Host, Result};
use crate::kubernetes::namespaced;

/// A step covers one in so many revisions since the last Secrets, so that the renewals of their
/// neighbours spread over several steps.
const PARTS: i64 = 8;

/// The revisions of the Secrets, and how far the compaction has come.
pub(super) struct History {
    secrets: BTreeSet<i64>,
    compacted: i64,
}

impl History {
    pub(super) fn new(secrets: impl Iterator<Item = i64>) -> Self {
        Self { secrets: secrets.collect(), compacted: 0 }
    }

    /// Returns the revision of the next step towards `last`, with room for `fitting` Secrets. It
    /// skips what others have compacted, as API servers do every five minutes.
    pub(super) async fn advance<F: Future<Output = Result<bool>>>(
        &mut self,
        fitting: u8,
        last: i64,
        is_gone: impl Fn(i64) -> F,
    ) -> Result<Option<i64>> {
        while self.compacted < last {
            self.compacted = self.step(fitting.max(1), last);
            if !is_gone(self.compacted).await? {
                return Ok(Some(self.compacted));
            }
            let mut kept = last;
            while kept - self.compacted > 1 {
                let middle = self.compacted.midpoint(kept);
                if is_gone(middle).await? {
                    self.compacted = middle;
                } else {
                    kept = middle;
                }
            }
        }
        Ok(None)
    }

    fn step(&self, fitting: u8, last: i64) -> i64 {
        let from = self.compacted;
        let ahead = self.secrets.range(from + 1..).nth(usize::from(fitting) - 1).copied();
        let behind = self.secrets.range(..=from).nth_back(fitting.into());
        let paced = behind.map(|secret| from + ((from - secret) / PARTS).max(fitting.into()));
        ahead.into_iter().chain(paced).fold(last, i64::min)
    }
}

/// Returns whether a compaction has passed a revision.
pub(super) async fn is_gone(host: &dyn Host, revision: i64) -> Result<bool> {
    let then = ListParams::default().at(&revision.to_string()).matching(VersionMatch::Exact);
    // Any list would do, and this one is usually empty.
    match namespaced::<Secret>(host, "kube-public").await?.list_metadata(&then.limit(1)).await {
        Ok(_) => Ok(false),
        Err(kube::Error::Api(status)) if status.code == 410 => Ok(true),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    const LAST: i64 = 1_000;

    /// Returns the steps over 60 Secrets, which are two of each three revisions from 100 on.
    async fn steps(oldest: i64) -> Vec<i64> {
        let mut history = History::new((100..190).filter(|revision| revision % 3 != 0));
        let is_gone = |revision| ready(Ok(revision < oldest));
        let mut steps = Vec::new();
        while let Some(step) = history.advance(1, LAST, is_gone).await.unwrap() {
            steps.push(step);
        }
        steps
    }

    #[tokio::test]
    async fn renewals_after_the_last_secret_are_spread() {
        let steps = steps(1).await;
        // The 30 leases between the Secrets are renewed by the revisions that follow them.
        let renewals =
            |step: &[i64]| (190..220).filter(|at| step[0] < *at && *at <= step[1]).count();
        assert_eq!(steps.windows(2).map(renewals).max(), Some(3));
        assert_eq!(steps.last(), Some(&LAST));
        assert!(steps.len() < 150, "{steps:?}");
    }

    #[tokio::test]
    async fn compacted_history_needs_no_steps() {
        assert_eq!(steps(900).await, [988, LAST]);
        assert!(steps(LAST + 1).await.is_empty());
    }
}

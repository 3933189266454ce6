//! Coordinators before 0.5.0 decide by the words of some drifts, so agents have to keep these.

use quorate_proto::{Drift, Finding, Goal};

/// Asserts that the words of each drift mean to those coordinators what its type means to this
/// one. Every check of every test passes through here.
pub(in crate::goal) fn assert_kept(goal: &Goal, finding: &Finding) {
    let Finding::Drifted(drifts) = finding else { return };
    for drift in drifts {
        let by_words = Drift { deviation: None, ..drift.clone() }.deviation_in(goal.kind());
        assert_eq!(by_words.as_ref(), drift.deviation.as_deref(), "{}: {drift:?}", goal.id());
    }
}

//! Puts the cause of a node's absence into the one string that `Observed`, `FleetError`, JSON and
//! stored runs have for it, and takes it out again.

use crate::plan::AbsenceCause;

/// How the reason in [`crate::plan::Observed::nodes`] begins for
/// [`Absence::Rejected`](crate::plan::Absence::Rejected).
pub const REJECTED: &str = "it rejected the call";

const PREFIXES: [(AbsenceCause, &str); 4] = [
    (AbsenceCause::Rejected, REJECTED),
    (AbsenceCause::WrongPeer, "another peer answers at its address"),
    (AbsenceCause::JumpHost, "its jump host is unavailable"),
    (AbsenceCause::BehindJumpHost, "its jump host does not reach it"),
];

impl AbsenceCause {
    /// Returns the reason with these details.
    pub(crate) fn reason(self, details: &str) -> String {
        let prefix = PREFIXES.iter().find(|(cause, _)| *cause == self);
        prefix.map_or_else(|| details.to_owned(), |(_, prefix)| format!("{prefix}: {details}"))
    }

    /// Returns the cause of a reason.
    pub(crate) fn of(why: &str) -> Self {
        if let Some((cause, _)) = PREFIXES.iter().find(|(_, prefix)| why.starts_with(prefix)) {
            return *cause;
        }
        // These are the words of the C library, and of the front ends of all releases.
        let is_running =
            ["connection refused", "executor"].iter().any(|it| why.to_lowercase().contains(it));
        if is_running { Self::AgentStopped } else { Self::NoAnswer }
    }
}

//! Why a node has no facts.

/// How the reason in [`super::Observed::nodes`] begins for [`Absence::Rejected`].
pub const REJECTED: &str = "it rejected the call";

/// The kind of failure of a call to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    /// Its agent does not answer.
    Unreachable,
    /// Its agent answers, but cannot work: its disk may be full.
    Rejected,
}

impl Absence {
    /// Decodes the kind from a reason. Stored events and JSON output have both in one string.
    pub fn of(why: &str) -> Self {
        if why.starts_with(REJECTED) { Self::Rejected } else { Self::Unreachable }
    }
}

/// Returns the word for a node that has no facts for this reason.
pub(crate) fn absence(why: &str) -> &'static str {
    match Absence::of(why) {
        Absence::Unreachable => "unreachable",
        Absence::Rejected => "out of order",
    }
}

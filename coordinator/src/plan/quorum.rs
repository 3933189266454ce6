//! Projects how a change of membership affects etcd's quorum.

use quorate_proto::{Diagnose, Diagnostic, EtcdFacts};
use serde::{Deserialize, Serialize};

/// The number of members by state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// Voting members, healthy or not.
    pub voters: usize,
    /// Voting members that are unhealthy.
    pub unhealthy: usize,
    /// Learners, and members that have never started.
    pub unfinished: usize,
}

impl Count {
    /// Counts the members that a member of etcd reported.
    pub fn of(etcd: &EtcdFacts) -> Self {
        let finished = etcd.members.iter().filter(|member| !member.is_joining());
        let unhealthy = finished.clone().filter(|member| !member.healthy).count();
        let voters = finished.count();
        Self { voters, unhealthy, unfinished: etcd.members.len().saturating_sub(voters) }
    }

    /// Returns how many voters must agree.
    pub fn quorum(self) -> usize {
        self.voters / 2 + 1
    }

    /// Returns how many more voters can fail before writes stop.
    pub fn tolerance(self) -> usize {
        self.voters.saturating_sub(self.unhealthy).saturating_sub(self.quorum())
    }

    /// Whether enough voters are healthy to accept writes.
    pub fn writes(self) -> bool {
        self.voters.saturating_sub(self.unhealthy) >= self.quorum()
    }
}

/// One change of the membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// A new member joins.
    Add,
    /// A voter leaves.
    Remove { healthy: bool },
    /// A member leaves that never became a voter and will not complete its join.
    RemoveUnfinished,
}

/// Why a change must not be made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum Refusal {
    Unfinished,
    Unhealthy,
    LosesQuorum { healthy: usize, quorum: usize },
    LastMember,
}

impl Diagnose for Refusal {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Unfinished => {
                Diagnostic::new("quorum-unfinished", "a member has not finished joining")
                    .hint("complete its join, or remove it first")
            }
            Self::Unhealthy => Diagnostic::new("quorum-unhealthy", "a voter is unhealthy").hint(
                "start its machine or, if it is permanently lost, follow \
                 docs/runbooks/control-plane-lost.md",
            ),
            Self::LosesQuorum { healthy, quorum } => Diagnostic::new(
                "quorum-loses-quorum",
                format!(
                    "{healthy} healthy voters would remain, but {quorum} are needed for a quorum"
                ),
            )
            .hint("bring a voter back first"),
            Self::LastMember => Diagnostic::new("quorum-last-member", "it is the last member"),
        }
    }
}

/// Projects a change by the rule of Cluster API's control plane controller: the resulting
/// membership must keep its quorum even if the new member never starts. The step from one member to
/// two is an exception, as no cluster could grow without it.
///
/// Returns the members afterwards; a new one counts as unhealthy until it has started.
pub(crate) fn project(before: Count, change: Change) -> Result<Count, Refusal> {
    let after = match change {
        Change::Add => {
            let unhealthy = before.unhealthy + usize::from(before.voters > 1);
            Count { voters: before.voters + 1, unhealthy, ..before }
        }
        Change::Remove { healthy } => Count {
            voters: before.voters.saturating_sub(1),
            unhealthy: before.unhealthy.saturating_sub(usize::from(!healthy)),
            ..before
        },
        Change::RemoveUnfinished => {
            Count { unfinished: before.unfinished.saturating_sub(1), ..before }
        }
    };
    refusal(before, after, change).map_or(Ok(after), Err)
}

fn refusal(before: Count, after: Count, change: Change) -> Option<Refusal> {
    // An unfinished member can always be removed, as its join may never complete.
    if before.unfinished > 0 && change != Change::RemoveUnfinished {
        return Some(Refusal::Unfinished);
    }
    if change == Change::Add && before.unhealthy > 0 {
        return Some(Refusal::Unhealthy);
    }
    if after.voters == 0 {
        return Some(Refusal::LastMember);
    }
    if !after.writes() {
        let healthy = after.voters.saturating_sub(after.unhealthy);
        return Some(Refusal::LosesQuorum { healthy, quorum: after.quorum() });
    }
    // Removing a healthy voter while another one is down would leave no tolerance.
    let gives_away = change == Change::Remove { healthy: true };
    (gives_away && before.unhealthy > 0).then_some(Refusal::Unhealthy)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn healthy(voters: usize) -> Count {
        Count { voters, ..Count::default() }
    }

    #[test]
    fn tolerance_matches_etcd_documentation() {
        let tolerances: Vec<_> = (0..=7).map(|voters| healthy(voters).tolerance()).collect();
        assert_eq!(tolerances, [0, 0, 0, 1, 1, 2, 2, 3]);
    }

    #[test]
    fn healthy_cluster_can_grow() {
        for voters in 1..=7 {
            assert!(project(healthy(voters), Change::Add).is_ok(), "{voters}");
        }
    }

    #[test]
    fn only_the_failed_of_three_can_leave() {
        let one_down = Count { unhealthy: 1, ..healthy(3) };
        let refused = |change| project(one_down, change).err();
        assert_eq!(refused(Change::Add), Some(Refusal::Unhealthy));
        assert_eq!(
            refused(Change::Remove { healthy: true }),
            Some(Refusal::LosesQuorum { healthy: 1, quorum: 2 })
        );
        assert_eq!(refused(Change::Remove { healthy: false }), None);
    }

    /// Counts majorities by brute force: writes continue if some set of more than half of the
    /// voters is healthy.
    fn some_majority_is_healthy(voters: &[bool]) -> bool {
        (0..1_u32 << voters.len()).any(|set| {
            let chosen = |at: usize| set & (1 << at) != 0;
            let size = (0..voters.len()).filter(|at| chosen(*at)).count();
            let all_healthy = voters.iter().enumerate().all(|(at, up)| *up || !chosen(at));
            all_healthy && size * 2 > voters.len()
        })
    }

    #[test]
    fn allowed_change_never_stops_writes() {
        for voters in 0..=7_usize {
            for unhealthy in 0..=voters {
                for unfinished in 0..=7 - voters {
                    check(Count { voters, unhealthy, unfinished });
                }
            }
        }
    }

    fn check(before: Count) {
        let members: Vec<bool> = (0..before.voters).map(|at| at >= before.unhealthy).collect();
        let without = |healthy: bool| {
            let mut left = members.clone();
            left.iter().position(|up| *up == healthy).map(|at| {
                left.remove(at);
                left
            })
        };
        let mut grown = members.clone();
        // In the worst case a new member never starts.
        grown.push(before.voters <= 1);
        let cases = [
            (Change::Add, Some(grown)),
            (Change::Remove { healthy: true }, without(true)),
            (Change::Remove { healthy: false }, without(false)),
            (Change::RemoveUnfinished, (before.unfinished > 0).then(|| members.clone())),
        ];
        for (change, after) in cases {
            let Some(after) = after else { continue };
            let discards = change == Change::RemoveUnfinished;
            let bears_the_ill = discards || change == Change::Remove { healthy: false };
            let clean =
                (before.unfinished == 0 || discards) && (before.unhealthy == 0 || bears_the_ill);
            let allowed = clean && some_majority_is_healthy(&after);
            let projection = project(before, change);
            let voters = allowed.then_some(after.len());
            assert_eq!(projection.ok().map(|after| after.voters), voters, "{before:?} {change:?}");
        }
    }
}

//! Arguments of several commands.

use std::path::PathBuf;
use std::time::Duration;

use quorate_proto::goal::Evictions;
pub(super) use quorate_proto::parse_duration as duration;
use quorate_trust::{IdentityError, OperatorName};

/// The keys of the root CAs, for commands that change trust.
#[derive(Debug, clap::Args)]
pub(super) struct RootKeysArgs {
    /// Read the keys of the root CAs from this folder, if they were moved out of the state folder
    #[arg(long, value_name = "DIR")]
    pub(super) root_keys: Option<PathBuf>,
}

/// What happens to pods that cannot be evicted from a node. By default nothing is drained then.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(super) struct EvictionArgs {
    /// Delete pods without a controller, which nothing creates again
    #[arg(long)]
    force: bool,
    /// Delete pods even if their PodDisruptionBudget does not allow it
    #[arg(long)]
    disable_eviction: bool,
    /// Wait this long for the pods of a node, then stop; 0s waits without a limit
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration)]
    drain_timeout: Duration,
    /// Delete the pods that are left after --drain-timeout, and continue
    #[arg(long)]
    delete_after_timeout: bool,
}

impl EvictionArgs {
    pub(super) fn evictions(&self) -> Evictions {
        let Self { force, disable_eviction, drain_timeout, delete_after_timeout } = *self;
        let timeout_s = if drain_timeout.is_zero() {
            Evictions::NO_LIMIT_S
        } else {
            drain_timeout.as_secs().clamp(1, Evictions::NO_LIMIT_S)
        };
        Evictions { force, disable_eviction, timeout_s, delete_after_timeout }
    }
}

/// The backup before a change.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(super) struct BackupArgs {
    /// Make no backup first, for example because the repository is unreachable
    #[arg(long = "no-backup", action = clap::ArgAction::SetFalse)]
    pub(super) backup: bool,
}

/// Parses the name of an operator.
pub(super) fn operator_name(text: &str) -> Result<OperatorName, IdentityError> {
    text.try_into()
}

#[cfg(test)]
mod tests {
    use quorate_proto::Goal;
    use quorate_proto::goal::{ClusterGoal, Drain, DrainPurpose};

    use super::*;
    use crate::plan::Step;

    #[test]
    fn step_waits_as_long_as_its_drain() {
        for (written, seconds) in [("10800s", 10_800), ("0s", Evictions::NO_LIMIT_S)] {
            let evictions = EvictionArgs {
                force: false,
                disable_eviction: false,
                drain_timeout: duration(written).unwrap(),
                delete_after_timeout: false,
            }
            .evictions();
            assert_eq!(evictions.added_to("drain"), format!("drain --drain-timeout {written}"));
            let drain = Drain {
                node: "cp-1".parse().unwrap(),
                purpose: DrainPurpose::Request,
                evictions,
                pods: Default::default(),
            };
            let step =
                Step::new(&drain.node.clone(), Goal::Cluster(ClusterGoal::NodeDrained(drain)));
            assert_eq!(step.deadline_s, seconds);
        }
    }
}

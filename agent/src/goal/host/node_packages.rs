//! Goal: the node has the packages of its roles, and all parts of its agent.

use quorate_proto::Finding;
use quorate_proto::goal::Packages;

use super::agent::parts;
use super::packages;
use crate::goal::Work;
use crate::host::{Host, Result};

pub(super) async fn check(host: &dyn Host, goal: &Packages) -> Result<Finding> {
    let mut drifts = match packages::check(host, goal).await? {
        Finding::Satisfied => Vec::new(),
        Finding::Drifted(drifts) => drifts,
        other @ (Finding::Refused { .. } | Finding::Unknown { .. }) => return Ok(other),
    };
    drifts.extend(parts::drifts(host, needs_fence(goal)).await?);
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Packages) -> Result<()> {
    // These come first, because they depend on no mirror.
    parts::restore(host, work, needs_fence(goal)).await?;
    packages::apply(host, work, goal).await
}

fn needs_fence(goal: &Packages) -> bool {
    goal.packages.iter().any(|package| package.name == "keepalived")
}

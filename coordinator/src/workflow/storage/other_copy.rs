//! Brings a site up to date with what another copy of it has done on the nodes.

use std::path::Path;
use std::time::SystemTime;

use crate::fleet::TrustCalls;
use crate::site::Site;
use crate::workflow::{Problem, WorkflowError};

/// Learns the nodes' keys and denials, before a change of trust.
///
/// # Errors
/// Also if another copy has rotated the roots.
pub(crate) async fn catch_up(
    site: &Site,
    calls: &TrustCalls,
    root_keys: Option<&Path>,
) -> Result<(), WorkflowError> {
    let mut statuses = calls.statuses().await;
    if site.learn_keys(calls, &statuses).await? {
        statuses = calls.statuses().await;
    }
    let bundles = calls.distinct_bundles(&statuses, |_| true).await;
    let Some(node) = site.merge_bundles(bundles, root_keys, SystemTime::now())? else {
        return Ok(());
    };
    let outdated = Problem::blocked("this copy of the site is outdated").unchanged();
    Err(outdated
        .because(format!("{node} has root certificates from a rotation by another copy"))
        .hint("use that copy, and replace this one by its `quorate state backup`")
        .into())
}

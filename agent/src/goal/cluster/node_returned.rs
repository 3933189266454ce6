//! Goal: a node that quorate drained for a change is schedulable again.

use quorate_proto::{Finding, NodeName};

use super::node_scheduling::{annotation, patch};
use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubernetes::nodes::{self, FOR_CHANGE, drained, server};

pub(super) async fn check(host: &dyn Host, node: &NodeName) -> Result<Finding> {
    let object = nodes::get_at(host, &server(host).await?, node).await?.unwrap_or_default();
    let is_changed = drained(&object) == Some(FOR_CHANGE);
    Ok(Finding::from_drifts(annotation(&object, node, None).filter(|_| is_changed)))
}

pub(super) async fn apply(host: &dyn Host, _: &Work<'_>, node: &NodeName) -> Result<()> {
    // A person may have cordoned the node meanwhile.
    if check(host, node).await?.is_satisfied() {
        return Ok(());
    }
    nodes::patch_at(host, &server(host).await?, node, patch(false, None)).await
}

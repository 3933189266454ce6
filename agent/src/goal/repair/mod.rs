//! The goals of `quorate repair` and `quorate node rejoin`, and the records that they need.

mod checkpoints;
pub(super) mod components;
pub(super) mod cordons;
mod dns;
mod dns_working;
pub(super) mod mended;
mod networks;
pub(super) mod obstacles;
mod out_of_service;
pub(super) mod put_back;
pub(super) mod replaced;
mod runtime_data;
mod system_pods;
mod trial;
pub(super) mod vacated;
pub(super) mod working;

pub(crate) use self::out_of_service::annotate_released;
use super::balancer;
use crate::host::{Host, Result};
use crate::kubeadm::CONTROLLER_MANAGER_CONF;
use crate::node::drift;

/// Ends the trials of an interrupted executor, and records what works now. No operation may be
/// running.
pub(crate) async fn keep_records(host: &dyn Host) -> Result<()> {
    // Before its first complete run, a cluster is not quorate's to write to.
    if !drift::has_watched_goals(host).await? {
        return Ok(());
    }
    let of_node = trial::end_abandoned(host).await.and(working::record(host).await);
    let of_node = of_node.and(balancer::record_loaded(host).await);
    if host.read(CONTROLLER_MANAGER_CONF).await?.is_some() {
        cordons::record(host).await?;
        dns::end_abandoned_trial(host).await?;
        dns_working::record(host).await?;
    }
    of_node
}

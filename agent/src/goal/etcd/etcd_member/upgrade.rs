//! Upgrades a stacked member while its API server is down for a new minor version.
//!
//! Afterwards, the member would wait 8 s for the watches of the new API server, which would then
//! have to start again. The manifests of both have their own backups and tests. A member that fails
//! takes the untested API server back with it, but an API server is rolled back alone.

use quorate_proto::goal::KubeNode;

use super::{MANIFEST, REPLACEMENT, TIMEOUT, check, loading, running, voting, wanted_version};
use crate::goal::etcd::log_snapshot;
use crate::goal::kubeadm::crashes::Starts;
use crate::goal::kubeadm::manifests::Manifest;
use crate::goal::kubeadm::{api_server, successors};
use crate::goal::{Work, others_serve};
use crate::host::{Host, Result};

/// Returns whether the member changes together with the API server, and prepares it for that. An
/// attempt that `is_repeated` only tests a manifest that is written already.
pub(in crate::goal) async fn prepare(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    is_repeated: bool,
) -> Result<bool> {
    // A single member raises the cluster's version at its start, and could not return to the
    // previous one after a failure of the API server.
    if !node.cluster.is_stacked() || node.cluster.control_planes.len() < 2 {
        return Ok(false);
    }
    if is_repeated {
        return Ok(
            REPLACEMENT.is_pending(host).await? && REPLACEMENT.is_changed(host, MANIFEST).await?
        );
    }
    // A control plane that does not serve may change while another one is down. Its member must
    // then keep its vote.
    let is_due = !REPLACEMENT.is_pending(host).await?
        && api_server::check(host, node).await?.is_satisfied()
        && voting(host, node).await?.is_satisfied()
        && check(host, node).await?.is_in_use();
    if is_due {
        log_snapshot::before_start_as(host, work, node, &wanted_version(host, node).await?).await?;
    }
    Ok(is_due)
}

/// Restarts the member with its new manifest, and awaits `start_others` once it is starting.
pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    start_others: impl Future<Output = Result<()>> + Send,
) -> Result<()> {
    let before = Starts::before_change(host, &node.node, &["etcd"], &REPLACEMENT).await?;
    if before.is_of_change() {
        others_serve::wait(host, work, node).await?;
    }
    let what = format!("the etcd member {} is a healthy voter", node.node);
    let change = async {
        if before.is_of_change() {
            Manifest::read(host, node, "etcd").await?.write_sealed(host, work, node).await?;
            // After a long wait for the others, the kubelet has started the new one.
            api_server::kill(host, node).await?;
        }
        if successors::former_have_ended(host, work, node, &REPLACEMENT, &before).await? {
            successors::start(host, work, node, &REPLACEMENT, &before).await?;
        }
        start_others.await?;
        loading::until(|| running(host, node, &before, true), host, work, &what, TIMEOUT).await
    };
    let undo = async {
        api_server::kill(host, node).await?;
        loading::until(|| voting(host, node), host, work, &what, TIMEOUT).await
    };
    REPLACEMENT.attempt(host, work, change, undo).await?
}

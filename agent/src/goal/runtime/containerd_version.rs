//! Goal: a node that has joined runs the specified version of containerd.
//!
//! The package restarts containerd, so the node is drained before. Remaining containers keep
//! running.

use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use quorate_proto::goal::{ContainerdVersion, Package, Packages};
use quorate_proto::{Drift, Finding};

use super::containerd::{self, UNIT};
use crate::goal::host::packages;
use crate::goal::{Work, pending_restart, wait};
use crate::host::systemd::ServiceState;
use crate::host::{ApiServer, Host, Result};
use crate::kubernetes::nodes::{self, is_ready};
use crate::kubernetes::watch::Watched;

/// Exists until the node works with the new version, so that no other node follows before.
const UNTESTED: &str = "/var/lib/quorate-executor/containerd-untested";
/// Its content if the node was Ready before the change.
const READY: &str = "ready";
/// A kubelet reports a changed status within ten seconds, or a minute on a slow machine.
const TIMEOUT: Duration = Duration::from_secs(180);

pub(super) async fn check(host: &dyn Host, goal: &ContainerdVersion) -> Result<Finding> {
    // The hold and lost files are part of the node's preparation, and need no drain.
    let packages = vec![Package { held: false, ..goal.package.clone() }];
    Ok(match packages::check_versions(host, &Packages { packages }).await? {
        Finding::Drifted(drifts) => Finding::from_drifts(drifts.into_iter().map(Drift::in_use)),
        // A drift that is not in use counts as a defect, which makes this node the first one.
        Finding::Satisfied if host.read(UNTESTED).await?.is_some() => Finding::from_drifts([
            Drift::new("upgrade of containerd", "interrupted", "complete").in_use(),
            Drift::new(format!("node {}", goal.node), "not tested yet", "Ready"),
        ]),
        other @ (Finding::Satisfied | Finding::Refused { .. } | Finding::Unknown { .. }) => other,
    })
}

pub(super) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &ContainerdVersion,
) -> Result<()> {
    if check(host, goal).await?.is_satisfied() {
        return Ok(());
    }
    if host.read(UNTESTED).await?.is_none() {
        let was_ready = match nodes::own(host, &goal.node).await {
            Ok(node) => node.as_ref().is_some_and(is_ready),
            Err(_) => nodes::is_served(host).await,
        };
        host.write(UNTESTED, if was_ready { READY.as_bytes() } else { b"" }, 0o600).await?;
    }
    let former = ServiceState::of(host, UNIT).await?;
    packages::apply(host, work, &Packages { packages: vec![goal.package.clone()] }).await?;
    // Not every package restarts its service.
    pending_restart::record(host, &former).await?;
    ServiceState::of(host, UNIT).await?.enable(host).await?;
    containerd::apply(host, work, &goal.settings).await?;
    containerd::check_cri(host).await?;
    if host.text(UNTESTED).await?.as_deref() == Some(READY) {
        let what = format!("{} is Ready with the new containerd", goal.node);
        let found = || async {
            Ok(reported(goal, &nodes::own(host, &goal.node).await?.unwrap_or_default()))
        };
        let watched = vec![Watched::named::<Node>(goal.node.as_str()).at(&ApiServer::OfKubelet)];
        wait::watching(watched, found, host, work, &what, TIMEOUT).await?;
    }
    host.remove(UNTESTED).await
}

/// Returns whether the kubelet has reported its node as Ready since the change.
fn reported(goal: &ContainerdVersion, node: &Node) -> Finding {
    let info = node.status.as_ref().and_then(|status| status.node_info.as_ref());
    let runtime = info.map_or("not reported", |info| &info.container_runtime_version);
    let wanted = goal.package.version.as_deref().unwrap_or_default();
    let version = (!goal.is_reported_as(runtime))
        .then(|| Drift::new("runtime of the kubelet", runtime, wanted));
    let ready =
        (!is_ready(node)).then(|| Drift::new(format!("node {}", goal.node), "not Ready", "Ready"));
    Finding::from_drifts(version.into_iter().chain(ready))
}

//! Evicts the pods of a node: with the rights of the administrator on a control plane, and with
//! those of its kubelet on a worker that drains itself.
//!
//! `kubectl drain` cannot do the latter: it reads DaemonSets, and pods that the kubelet has lost.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::try_join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, EvictParams, Preconditions};
use kube::{Api, ResourceExt as _};
use quorate_proto::goal::Drain;
use quorate_proto::{Drift, Finding};

use super::evictions;
use super::node_drained::{abandons_pods, is_overdue, is_unreachable, movable, selection};
use crate::goal::{Work, wait};
use crate::host::{ApiServer, Host, HostError, Result};
use crate::kubernetes::watch::Watched;
use crate::kubernetes::{full_name, nodes, pods};

/// Evicts the pods that are on the node now. Returns those that are left after the timeout.
pub(super) async fn evict(
    host: &dyn Host,
    work: &Work<'_>,
    drain: &Drain,
    skips_deleted: bool,
) -> Result<Vec<Drift>> {
    let (at, first) = (nodes::server(host).await?, movable(host, drain).await?);
    if let Some(why) = evictions::judge(host, drain, &first).await?.objection {
        return Err(HostError::Refused(why));
    }
    // A successor that tolerates the cordon would be evicted for ever.
    let identity = |pod: &Pod| (full_name(pod), pod.uid());
    let first = BTreeSet::from_iter(first.iter().map(identity));
    let held = Mutex::new(Vec::new());
    let attempt = async || {
        let (mut pods, now_s) = (movable(host, drain).await?, host.clock_s().await);
        let is_skipped = |pod: &Pod| skips_deleted && is_overdue(pod, now_s);
        pods.retain(|pod| first.contains(&identity(pod)) && !is_skipped(pod));
        let is_stuck = !pods.is_empty() && pods.iter().all(|pod| is_overdue(pod, now_s));
        if is_stuck && !abandons_pods(drain) && is_unreachable(host, &drain.node).await? {
            return Err(HostError::Refused(format!(
                "the kubelet of {} does not report, so its evicted pods may still run: start it, or \
                 continue without it by adding --delete-after-timeout",
                drain.node
            )));
        }
        let mut left =
            try_join_all(pods.iter().map(|pod| evict_one(host, &at, drain, pod))).await?;
        left.sort_by(|one, other| one.found.cmp(&other.found));
        left.clone_into(&mut held.lock().unwrap_or_else(PoisonError::into_inner));
        Ok(Finding::from_drifts(left))
    };
    let watched = vec![Watched::all::<Pod>(selection(drain)).at(&at)];
    let what = format!("the pods of {} have moved", drain.node);
    let timeout = Duration::from_secs(drain.evictions.timeout_s);
    let waited = wait::watching(watched, attempt, host, work, &what, timeout).await;
    let held = held.into_inner().unwrap_or_else(PoisonError::into_inner);
    match waited {
        Err(HostError::WaitTimeout(_)) if !held.is_empty() => Ok(held),
        // No eviction was answered, as with a webhook that hangs, so no budget has had its time.
        Err(HostError::WaitTimeout(why)) => Err(HostError::Refused(why)),
        waited => waited.map(|()| Vec::new()),
    }
}

/// Asks for the end of a pod, and returns what keeps it on the node.
async fn evict_one(host: &dyn Host, at: &ApiServer, drain: &Drain, pod: &Pod) -> Result<Drift> {
    let held = |by: &str| Drift::new(format!("pod {}", full_name(pod)), by, "moved");
    let periods = drain.pods.grace_period_s.zip(pod.metadata.deletion_grace_period_seconds);
    let shortens = periods.is_some_and(|(new_s, former_s)| i64::from(new_s) < former_s);
    if let Some(by) = evictions::hold(pod, &[]).filter(|_| pods::is_terminating(pod) && !shortens) {
        return Ok(held(&by));
    }
    let client = host.client(at).await?;
    let (api, name) =
        (Api::<Pod>::namespaced(client, &pod.namespace().unwrap_or_default()), pod.name_any());
    let options = DeleteParams {
        grace_period_seconds: drain.pods.grace_period_s,
        preconditions: Some(Preconditions { uid: pod.uid(), resource_version: None }),
        ..DeleteParams::default()
    };
    let asked = if drain.evictions.disable_eviction {
        api.delete(&name, &options).await.map(drop)
    } else {
        let eviction = EvictParams { delete_options: Some(options), ..EvictParams::default() };
        api.evict(&name, &eviction).await.map(drop)
    };
    let Err(kube::Error::Api(status)) = asked else {
        return Ok(asked.map(|()| held("terminating"))?);
    };
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    match status.code {
        // The pod is gone, or its namespace is being deleted.
        404 | 409 => Ok(held("terminating")),
        403 if causes.any(|it| it.reason == "NamespaceTerminating") => Ok(held("terminating")),
        429 => {
            let why = causes.next().map_or(&status.message, |cause| &cause.message);
            let named = evictions::judge(host, drain, std::slice::from_ref(pod)).await?.waits;
            Ok(named.into_iter().next().unwrap_or_else(|| held(&format!("held: {why}"))))
        }
        // A pod with several budgets gets 500 too.
        500.. if !status.message.contains("PodDisruptionBudget") => {
            Err(kube::Error::Api(status).into())
        }
        _ => Err(HostError::Refused(format!(
            "pod {} cannot be evicted from {}: {}. Remove that cause, or add --disable-eviction",
            full_name(pod),
            drain.node,
            status.message
        ))),
    }
}

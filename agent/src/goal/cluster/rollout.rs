//! Replaces the pods of a workload that run with an older template or configuration, by the
//! workload's own strategy.
//!
//! Its controller does that where it can. quorate evicts pods of a DaemonSet itself, as many at a
//! time as `maxUnavailable` allows, in two cases. Nodes that are down use up that limit, and the
//! controller would wait for them. And without a readiness probe, the controller would give all
//! nodes a configuration with which the pods exit.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Pod, ServiceAccount};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, OwnerReference};
use kube::ResourceExt as _;
use kube::api::{ListParams, ObjectMeta, PostParams};
use kube::core::Selector;
use quorate_proto::{ActivityKind, Drift, Finding};
use serde_json::json;

use crate::goal::{Work, wait};
use crate::host::{Host, HostError, Result};
use crate::kubernetes::watch::Watched;
use crate::kubernetes::workloads::{Id, Strategy, Workload};
use crate::kubernetes::{list, namespaced, nodes, pods};

/// A new pod is ready in seconds.
const TIMEOUT: Duration = Duration::from_secs(180);
/// A container that rejects its configuration exits in a second. Without a readiness probe, its pod
/// is ready until then.
const STABLE_AFTER: Duration = Duration::from_secs(3);
/// How often new pods may fail after they were ready, before any further one is replaced.
const MAX_RELAPSES: usize = 5;
/// The kubelet renews the token of a pod within this time.
const TOKEN_S: i64 = 3_600;

/// Returns when the data of a ConfigMap were written. Labels and annotations do not count.
pub(super) fn written(config_map: &ObjectMeta) -> Option<Timestamp> {
    let has_data = |manager: &&ManagedFieldsEntry| {
        let fields = manager.fields_v1.as_ref().and_then(|fields| fields.0.as_object());
        fields.is_none_or(|fields| fields.keys().any(|key| key != "f:metadata"))
    };
    let managers = config_map.managed_fields.iter().flatten().filter(has_data);
    managers.filter_map(|manager| Some(manager.time.as_ref()?.0)).max()
}

/// Returns the difference if pods have an older template, or started before `written`, or have the
/// token of a deleted ServiceAccount.
pub(super) async fn check(
    host: &dyn Host,
    id: &Id,
    written: Option<Timestamp>,
) -> Result<Option<Drift>> {
    let is_outdated = Rollout::read(host, id, written).await?.is_some_and(|it| it.left() > 0);
    let found = "run with an older configuration";
    Ok(is_outdated.then(|| Drift::new(format!("pods of {}", id.name), found, "restarted").in_use()))
}

/// Replaces these pods. Their successors have to be ready before the next ones go.
pub(super) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    id: &Id,
    written: Option<Timestamp>,
) -> Result<()> {
    let read = || Rollout::read(host, id, written);
    let Some(first) = read().await?.filter(|it| it.left() > 0) else { return Ok(()) };
    if first.strategy == Strategy::OfController && !first.is_rolling() {
        require_admission(host, id).await?;
        // As `kubectl rollout restart`, and a repetition changes nothing.
        let restart =
            json!({"quorate.dev/configured-at": first.written.map(|time| time.to_string())});
        id.patch(host, json!({"spec": {"template": {"metadata": {"annotations": restart}}}}))
            .await?;
    }
    let what = format!("the new pods of {} are ready", id.name);
    let (mut left, mut relapses) = (first.left(), 0);
    while relapses < MAX_RELAPSES {
        let advanced = async || {
            let stalled = read().await?.filter(|now| now.left() >= left);
            Ok(Finding::from_drifts(stalled.and_then(|now| now.obstacle())))
        };
        let watched = vec![Watched::all::<Pod>(first.selection.clone()).within(&id.namespace)];
        wait::watching(watched, advanced, host, work, &what, TIMEOUT + first.stable_after).await?;
        let was_clear = read().await?.is_some_and(|now| now.obstacle().is_none());
        if was_clear {
            host.pause(first.stable_after).await;
        }
        let Some(now) = read().await? else { return Ok(()) };
        relapses = if now.left() < left { 0 } else { relapses + 1 };
        left = now.left();
        if !was_clear || now.obstacle().is_some() {
            continue;
        }
        if left == 0 {
            return Ok(());
        }
        require_admission(host, id).await?;
        for pod in now.due() {
            work.progress.doing(ActivityKind::Own, format!("evicting pod {pod}"));
            pods::evict(host, &id.namespace, pod).await?;
        }
    }
    Err(HostError::Refused(format!(
        "the new pods of {id} fail after their start, and {left} former ones keep running: read \
         their log with `kubectl logs --previous`, and correct cluster.yaml"
    )))
}

/// Requires that the API server would create a new pod of a workload, before a former one goes.
pub(super) async fn require_admission(host: &dyn Host, id: &Id) -> Result<()> {
    let workload = id.get(host).await?.filter(|it| it.strategy != Strategy::Manual);
    let Some(Workload { kind, metadata, template, .. }) = workload else { return Ok(()) };
    let owner = OwnerReference {
        api_version: "apps/v1".to_owned(),
        kind: format!("{kind:?}"),
        name: id.name.clone(),
        uid: metadata.uid.unwrap_or_default(),
        controller: Some(true),
        block_owner_deletion: None,
    };
    let metadata = ObjectMeta {
        generate_name: Some(format!("{}-", id.name)),
        owner_references: Some(vec![owner]),
        ..template.metadata.unwrap_or_default()
    };
    let pod = Box::new(Pod { metadata, spec: template.spec, status: None });
    let dry_run = PostParams { dry_run: true, ..PostParams::default() };
    match namespaced(host, &id.namespace).await?.create(&dry_run, &*pod).await.map_err(Into::into) {
        // Other objections concern the present template, or a quota that the former pod uses up.
        Err(HostError::Refused(why)) if why.contains("webhook") || why.contains("Policy") => Err(
            HostError::Refused(format!("{id} keeps its pods, because it cannot create any: {why}")),
        ),
        Ok(_) | Err(HostError::Refused(_)) => Ok(()),
        Err(unknown) => Err(unknown),
    }
}

/// Returns when the ServiceAccount of a workload was created, if that was recently and after the
/// workload. The API rejects the tokens of older pods, which have the previous account's UID.
async fn new_account(host: &dyn Host, id: &Id, workload: &Workload) -> Result<Option<Timestamp>> {
    let pod = workload.template.spec.as_ref();
    let Some(name) = pod.and_then(|pod| pod.service_account_name.as_ref()) else { return Ok(None) };
    let accounts = namespaced::<ServiceAccount>(host, &id.namespace).await?;
    let created = accounts.get_opt(name).await?.and_then(|account| account.creation_timestamp());
    let created =
        created.filter(|created| Some(created) > workload.metadata.creation_timestamp.as_ref());
    let now_s = host.clock_s().await;
    Ok(created.map(|created| created.0).filter(|created| now_s - created.as_second() < TOKEN_S))
}

/// The pods of a workload at one moment.
struct Rollout {
    strategy: Strategy,
    stable_after: Duration,
    selection: ListParams,
    /// Pods that have started earlier are outdated.
    written: Option<Timestamp>,
    /// The controller has not finished with the current template.
    is_updating: bool,
    /// The number of pods that the controller has not created.
    missing: usize,
    /// The number of pods on nodes that are not Ready, which nothing replaces.
    lost: usize,
    /// All others.
    pods: Vec<Member>,
}

struct Member {
    name: String,
    node: Option<String>,
    is_serving: bool,
    has_older_template: bool,
    /// It has to be replaced, and is not terminating yet.
    is_outdated: bool,
}

impl Rollout {
    /// Returns `None` if the workload does not exist, or the administrator replaces its pods.
    async fn read(host: &dyn Host, id: &Id, written: Option<Timestamp>) -> Result<Option<Self>> {
        let workload = id.get(host).await?.filter(|it| it.strategy != Strategy::Manual);
        let Some(workload) = workload.map(Box::new) else { return Ok(None) };
        let selector = Selector::try_from(workload.selector.clone()).ok();
        let Some(selector) = selector.filter(|it| !it.selects_all()) else { return Ok(None) };
        let selection = ListParams::default().labels_from(&selector);
        let written = written.max(new_account(host, id, &workload).await?);
        let mut created = 0;
        let member = |pod: Pod| {
            // Ended pods count: those of a node that was shut down are not replaced.
            created += 1;
            (!pods::has_ended(&pod)).then(|| Member::of(&pod, &workload, written))
        };
        let mut pods =
            list(namespaced(host, &id.namespace).await?, selection.clone(), member).await?;
        if pods.iter().any(|pod| pod.is_outdated || !pod.is_serving) {
            let ready = nodes::list(host).await?.into_iter().filter(|node| node.ready);
            let ready: BTreeSet<String> = ready.map(|node| node.name).collect();
            pods.retain(|pod| pod.node.as_ref().is_none_or(|node| ready.contains(node)));
        }
        Ok(Some(Self {
            strategy: workload.strategy,
            stable_after: STABLE_AFTER.max(Duration::from_secs(workload.min_ready_s.into())),
            selection,
            written,
            is_updating: !workload.is_observed || workload.updated < workload.desired,
            missing: workload.desired.saturating_sub(created),
            lost: created - pods.len(),
            pods,
        }))
    }

    fn left(&self) -> usize {
        self.pods.iter().filter(|pod| pod.is_outdated).count()
    }

    /// Returns whether the controller is replacing pods.
    fn is_rolling(&self) -> bool {
        let Strategy::MaxUnavailable(most) = self.strategy else { return self.is_updating };
        self.lost < most && self.pods.iter().any(|pod| pod.has_older_template)
    }

    /// Returns why no pod may be evicted now.
    fn obstacle(&self) -> Option<Drift> {
        if let Some(pod) = self.pods.iter().find(|pod| !pod.is_outdated && !pod.is_serving) {
            return Some(Drift::new(format!("pod {}", pod.name), "not ready", "ready"));
        }
        if self.missing > 0 {
            return Some(Drift::new("pods", format!("{} not created", self.missing), "all"));
        }
        let left = self.left();
        let waits = left > 0 && (self.strategy == Strategy::OfController || self.is_rolling());
        waits.then(|| Drift::new("former pods", left.to_string(), "0"))
    }

    /// Returns the next pods to replace. Those that do not serve count as unavailable already.
    fn due(&self) -> Vec<&str> {
        let Strategy::MaxUnavailable(most) = self.strategy else { return Vec::new() };
        let outdated = self.pods.iter().filter(|pod| pod.is_outdated);
        let (serving, mut due): (Vec<_>, Vec<_>) = outdated.partition(|pod| pod.is_serving);
        due.extend(serving.into_iter().take(most.saturating_sub(due.len())));
        due.into_iter().map(|pod| pod.name.as_str()).collect()
    }
}

impl Member {
    fn of(pod: &Pod, workload: &Workload, written: Option<Timestamp>) -> Self {
        // The images do not show an older template, because webhooks may change them.
        let annotations = workload.metadata.annotations.as_ref();
        let current = annotations.and_then(|it| it.get("deprecated.daemonset.template.generation"));
        let found = pod.labels().get("pod-template-generation");
        let has_older_template =
            found.zip(current).is_some_and(|(found, current)| found != current);
        let started = pod.status.as_ref().and_then(|status| status.start_time.as_ref());
        let is_older = started.zip(written).is_some_and(|(started, written)| started.0 < written);
        Self {
            name: pod.name_any(),
            node: pods::node(pod).map(str::to_owned),
            is_serving: pods::is_serving(pod),
            has_older_template,
            is_outdated: (is_older || has_older_template) && !pods::is_terminating(pod),
        }
    }
}

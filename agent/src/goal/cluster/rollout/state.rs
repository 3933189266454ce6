//! Reads which pods of a workload are outdated, and which of them may be replaced now.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::api::core::v1::{Pod, ServiceAccount};
use kube::ResourceExt as _;
use kube::api::ListParams;
use kube::core::Selector;
use quorate_proto::Drift;

use super::waves::Waves;
use crate::host::{Host, Result};
use crate::kubernetes::workloads::{Id, Kind, Strategy, Workload, has_hold};
use crate::kubernetes::{list, namespaced, nodes, pods};

/// A container that rejects its configuration exits in a second. Without a readiness probe, its pod
/// is ready until then.
const STABLE_AFTER: Duration = Duration::from_secs(3);
/// The kubelet renews the token of a pod within this time.
const TOKEN_S: i64 = 3_600;
/// Without a readiness probe, a container that keeps exiting is ready after each restart.
const RESTARTED_S: i64 = 30;
const HASH: &str = "controller-revision-hash";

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

/// Returns how many templates a DaemonSet has had.
fn generation(workload: &Workload) -> Option<&String> {
    workload.metadata.annotations.as_ref()?.get("deprecated.daemonset.template.generation")
}

/// Returns the hash of a DaemonSet's changed template. After a change that was reverted, the
/// controller keeps the pods that have this hash, although their generation is older.
async fn current_hash(
    host: &dyn Host,
    id: &Id,
    workload: &Workload,
    selection: &ListParams,
) -> Result<Option<String>> {
    if !workload.is_observed || generation(workload).is_none_or(|generation| generation == "1") {
        return Ok(None);
    }
    let numbered = |found: ControllerRevision| {
        let mut owners = found.owner_references().iter();
        let is_own = owners.any(|owner| Some(&owner.uid) == workload.metadata.uid.as_ref());
        Some((found.revision, found.labels().get(HASH).filter(|_| is_own)?.clone()))
    };
    let revisions =
        list(namespaced(host, &id.namespace).await?, selection.clone(), numbered).await?;
    Ok(revisions.into_iter().max().map(|(_, hash)| hash))
}

/// The pods of a workload at one moment.
pub(super) struct Rollout {
    pub(super) strategy: Strategy,
    pub(super) has_hold: bool,
    pub(super) stable_after: Duration,
    pub(super) selection: ListParams,
    /// Pods that have started earlier are outdated.
    pub(super) written: Option<Timestamp>,
    /// The controller has not finished with the current template.
    is_updating: bool,
    /// The controller has seen the current template.
    is_observed: bool,
    /// The number of pods that the controller has not created.
    missing: usize,
    /// The number of pods on nodes that are not Ready, which nothing replaces.
    lost: usize,
    /// The number of Ready nodes that a person has taken out of service.
    in_maintenance: usize,
    /// New pods among the lost ones, which may be what has broken their nodes.
    stranded: Vec<String>,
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
    /// The present rollout has created it, and its node has started it.
    is_new: bool,
    has_just_restarted: bool,
}

impl Rollout {
    /// Returns `None` if the workload does not exist, or has no pods that quorate would replace.
    pub(super) async fn read(
        host: &dyn Host,
        id: &Id,
        written: Option<Timestamp>,
    ) -> Result<Option<Self>> {
        let workload = id.get(host).await?.filter(|it| it.strategy != Strategy::Manual);
        let Some(workload) = workload.map(Box::new) else { return Ok(None) };
        let selector = Selector::try_from(workload.selector.clone()).ok();
        let Some(selector) = selector.filter(|it| !it.selects_all()) else { return Ok(None) };
        let selection = ListParams::default().labels_from(&selector);
        let written = written.max(new_account(host, id, &workload).await?);
        if id.kind == Kind::Deployment && written.is_none() {
            return Ok(None);
        }
        let hash = current_hash(host, id, &workload, &selection).await?;
        let now_s = host.clock_s().await;
        let mut created = 0;
        let member = |pod: Pod| {
            // Ended pods count: those of a node that was shut down are not replaced.
            created += usize::from(!(pods::has_ended(&pod) && pods::is_terminating(&pod)));
            (!pods::has_ended(&pod))
                .then(|| Member::of(&pod, &workload, hash.as_ref(), written, now_s))
        };
        let mut pods =
            list(namespaced(host, &id.namespace).await?, selection.clone(), member).await?;
        let mut ready = Vec::new();
        let mut stranded = Vec::new();
        if pods.iter().any(|pod| pod.is_outdated || !pod.is_serving) {
            ready.extend(nodes::list(host).await?.into_iter().filter(|node| node.ready));
            let names: BTreeSet<&String> = ready.iter().map(|node| &node.name).collect();
            let lost = pods
                .extract_if(.., |pod| pod.node.as_ref().is_some_and(|node| !names.contains(node)));
            stranded.extend(lost.filter(|pod| pod.is_new).map(|pod| pod.name));
        }
        Ok(Some(Self {
            strategy: workload.strategy,
            has_hold: has_hold(&workload.metadata),
            stable_after: STABLE_AFTER.max(Duration::from_secs(workload.min_ready_s.into())),
            selection,
            written,
            is_updating: !workload.is_observed || workload.updated < workload.desired,
            missing: workload.desired.saturating_sub(created),
            is_observed: workload.is_observed,
            lost: created - pods.len(),
            in_maintenance: ready.iter().filter(|node| node.in_maintenance()).count(),
            stranded,
            pods,
        }))
    }

    pub(super) fn left(&self) -> usize {
        self.pods.iter().filter(|pod| pod.is_outdated).count()
    }

    /// Returns whether the controller is replacing pods.
    pub(super) fn is_rolling(&self) -> bool {
        let most = match self.strategy {
            Strategy::Default => 1,
            Strategy::MaxUnavailable(most) => most,
            Strategy::OfController => return self.is_updating,
            Strategy::Held | Strategy::Manual => return false,
        };
        self.lost < most && self.changes_template()
    }

    pub(super) fn changes_template(&self) -> bool {
        self.pods.iter().any(|pod| pod.has_older_template)
    }

    /// Returns why no pod may be replaced now, with a line for each pod that is awaited.
    pub(super) fn obstacles(&self) -> Vec<Drift> {
        let mut obstacles = Vec::from_iter(self.pods.iter().filter_map(Member::obstacle));
        // New settings need no hold, and can break a node as well.
        if self.strategy == Strategy::Held || (self.left() > 0 && !self.changes_template()) {
            let found =
                "its node is not Ready since its start; if the pod is not the cause, delete it";
            let stranded = self.stranded.iter();
            obstacles.extend(stranded.map(|pod| Drift::new(format!("pod {pod}"), found, "ready")));
        }
        if !self.is_observed {
            obstacles.push(Drift::new(
                "the template",
                "not seen by the controller manager",
                "seen",
            ));
        }
        if self.missing > 0 {
            obstacles.push(Drift::new("pods", format!("{} not created", self.missing), "all"));
        }
        let left = self.left();
        if left > 0 && (self.strategy == Strategy::OfController || self.is_rolling()) {
            obstacles.push(Drift::new("former pods", left.to_string(), "0"));
        }
        obstacles
    }

    /// Returns the next pods to replace. Those that do not serve count as unavailable already.
    pub(super) fn due(&self, waves: &Waves, workers: usize) -> Vec<&str> {
        let outdated = self.pods.iter().filter(|pod| pod.is_outdated);
        let (serving, failing): (Vec<_>, Vec<_>) = outdated.partition(|pod| pod.is_serving);
        let most = match self.strategy {
            Strategy::MaxUnavailable(most) => most,
            // Those may be on a control plane, or in another zone.
            Strategy::Default | Strategy::Held if !failing.is_empty() => 0,
            Strategy::Default | Strategy::Held => {
                workers.saturating_sub(self.lost + self.in_maintenance).max(1)
            }
            Strategy::Manual | Strategy::OfController => return Vec::new(),
        };
        let serving =
            serving.into_iter().map(|pod| (&*pod.name, pod.node.as_deref().unwrap_or_default()));
        let mut due = waves.first(&Vec::from_iter(serving));
        due.truncate(most.saturating_sub(failing.len()));
        due.extend(failing.into_iter().map(|pod| pod.name.as_str()));
        due
    }
}

impl Member {
    fn of(
        pod: &Pod,
        workload: &Workload,
        hash: Option<&String>,
        written: Option<Timestamp>,
        now_s: i64,
    ) -> Self {
        // The images do not show an older template, because webhooks may change them.
        let current = generation(workload);
        let found = pod.labels().get("pod-template-generation");
        let has_older_template =
            found.zip(current).is_some_and(|(found, current)| found != current)
                && hash.is_none_or(|hash| pod.labels().get(HASH) != Some(hash));
        let started = pod.status.as_ref().and_then(|status| status.start_time.as_ref());
        let is_older = started.zip(written).is_some_and(|(started, written)| started.0 < written);
        Self {
            name: pod.name_any(),
            node: pods::node(pod).map(str::to_owned),
            is_serving: pods::is_serving(pod),
            has_older_template,
            is_outdated: (is_older || has_older_template) && !pods::is_terminating(pod),
            is_new: found == current
                && started.is_some()
                && !is_older
                && !pods::is_terminating(pod),
            has_just_restarted: restarted_s(pod).is_some_and(|at_s| now_s - at_s < RESTARTED_S),
        }
    }

    fn obstacle(&self) -> Option<Drift> {
        let found = if self.is_serving { "has just restarted" } else { "not ready" };
        let is_awaited = !self.is_outdated && (!self.is_serving || self.has_just_restarted);
        is_awaited.then(|| Drift::new(format!("pod {}", self.name), found, "ready"))
    }
}

/// Returns when a running container of a pod was last restarted, in seconds since 1970.
fn restarted_s(pod: &Pod) -> Option<i64> {
    let containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    let restarted = containers.filter(|container| container.restart_count > 0);
    let running = restarted.filter_map(|container| container.state.as_ref()?.running.as_ref());
    running.filter_map(|state| Some(state.started_at.as_ref()?.0.as_second())).max()
}

//! What the watch does to the pods of a silent machine.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use k8s_openapi::api::apps::v1::ReplicaSet;
use k8s_openapi::api::core::v1::{Pod, PodSpec, Toleration, Volume};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::{DeleteParams, ListParams, Patch, Preconditions};
use kube::core::ObjectList;
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};

use super::api;
use crate::host::{ApiServer, Host, Result};
pub(super) use crate::kubernetes::nodes::UNREACHABLE;
use crate::kubernetes::{by_quorate, full_name, list, pods, unless_gone};

/// The reason of the condition Ready, by which the watch finds its own marks.
const REASON: &str = "MachineSilent";
/// The toleration that the API server gives to pods without one.
const DEFAULT_TOLERATION_S: i64 = 300;
const SIMULTANEOUS: usize = 8;

/// The pods that were changed. The change of the others is tried again after an error.
pub(super) type Changed = (Vec<String>, Result<()>);

/// Lists the pods of a node. Before v1.31, a list that is not from the cache reads all pods from etcd.
pub(super) async fn of_node(client: &Client, node: &str, is_cached: bool) -> Result<Vec<Pod>> {
    let selection = ListParams::default().fields(&format!("spec.nodeName={node}")).limit(0);
    list(Api::all(client.clone()), if is_cached { selection.match_any() } else { selection }, Some)
        .await
}

fn api_of(client: &Client, pod: &Pod) -> Api<Pod> {
    Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default())
}

/// Marks the ready pods as not ready, except those that a Service has no replacement for on a
/// machine that is not among the `silent` ones.
///
/// If the cluster `may_lack_leader`, no controller follows the marks for 15 s. Then it also
/// changes the EndpointSlices, as their controller will.
pub(super) async fn mark(
    host: &dyn Host,
    client: &Client,
    mut all: Vec<Pod>,
    silent: &BTreeSet<String>,
    may_lack_leader: bool,
) -> Result<Changed> {
    all.retain(|pod| {
        (pods::is_serving(pod) || (may_lack_leader && is_marked(pod))) && !pods::is_static(pod)
    });
    let namespaces = BTreeSet::from_iter(all.iter().filter_map(Pod::namespace));
    let read = |namespace: String| {
        list(Api::namespaced(client.clone(), &namespace), ListParams::default().limit(0), Some)
    };
    let mut reads = stream::iter(namespaces).map(read).buffer_unordered(SIMULTANEOUS);
    let (mut needed, mut slices) = (BTreeSet::new(), Vec::new());
    while let Some(of_namespace) = reads.next().await {
        let of_namespace = of_namespace?;
        needed.extend(last_endpoints(&of_namespace, silent));
        slices.extend(of_namespace.into_iter().filter(|_| may_lack_leader));
    }
    all.retain(|pod| pod.uid().is_some_and(|uid| !needed.contains(&uid)));
    let message = "the machine does not answer the control planes";
    let condition = json!({"status": "False", "reason": REASON, "message": message});
    let serving = Vec::from_iter(all.iter().filter(|pod| pods::is_serving(pod)).cloned());
    let (marked, mut outcome) = set_readiness(host, client, serving, condition).await;
    // A controller would put back the endpoint of a pod whose mark was rejected.
    all.retain(|pod| is_marked(pod) || marked.contains(&full_name(pod)));
    let uids = BTreeSet::from_iter(all.iter().filter_map(Pod::uid));
    for slice in slices.into_iter().filter_map(|slice| without(slice, &uids)) {
        let slices: Api<EndpointSlice> =
            Api::namespaced(client.clone(), &slice.namespace().unwrap_or_default());
        let patch = json!({"metadata": {"resourceVersion": slice.resource_version()}, "endpoints": slice.endpoints});
        match slices.patch(&slice.name_any(), &by_quorate(), &Patch::Merge(patch)).await {
            // A controller manager leads, and was faster.
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            patched => outcome = outcome.and_then(|()| unless_gone(patched)),
        }
    }
    Ok((marked, outcome))
}

fn is_marked(pod: &Pod) -> bool {
    pods::unmet(pod, "Ready").is_some_and(|ready| ready.reason.as_deref() == Some(REASON))
}

/// Returns a slice of Kubernetes' own controller in which some pods do not serve; `None` if it needs
/// no change.
pub(super) fn without(mut slice: EndpointSlice, uids: &BTreeSet<String>) -> Option<EndpointSlice> {
    let manager = slice.labels().get("endpointslice.kubernetes.io/managed-by");
    manager.filter(|manager| *manager == "endpointslice-controller.k8s.io")?;
    // Peers find each other through headless Services, which often publish pods that are not ready.
    if slice.labels().contains_key("service.kubernetes.io/headless") {
        return None;
    }
    let mut is_changed = false;
    for endpoint in &mut slice.endpoints {
        let uid = endpoint.target_ref.as_ref().and_then(|pod| pod.uid.as_ref());
        if let Some(conditions) =
            endpoint.conditions.as_mut().filter(|_| uid.is_some_and(|uid| uids.contains(uid)))
            && conditions.serving != Some(false)
        {
            (conditions.ready, conditions.serving, is_changed) = (Some(false), Some(false), true);
        }
    }
    is_changed.then_some(slice)
}

/// Returns the UIDs of the ready pods of each Service that has none on another machine. The slices
/// are those of one namespace.
pub(super) fn last_endpoints(slices: &[EndpointSlice], silent: &BTreeSet<String>) -> Vec<String> {
    let mut services: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for slice in slices {
        let service = (slice.labels().get("kubernetes.io/service-name"), &slice.address_type);
        let ready = slice.endpoints.iter().filter(|endpoint| {
            endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false)
        });
        services.entry(service).or_default().extend(ready);
    }
    let is_silent = |node: Option<&String>| node.is_some_and(|node| silent.contains(node));
    services.retain(|_, ready| ready.iter().all(|endpoint| is_silent(endpoint.node_name.as_ref())));
    let endpoints = services.into_values().flatten();
    endpoints.filter_map(|endpoint| endpoint.target_ref.as_ref()?.uid.clone()).collect()
}

/// Marks those pods as ready again that the watch has marked, and that the kubelet of the `asked`
/// node still runs.
pub(super) async fn unmark(
    host: &dyn Host,
    client: &Client,
    asked: Option<&str>,
    mut all: Vec<Pod>,
) -> Result<Changed> {
    all.retain(is_marked);
    if let Some(node) = asked.filter(|_| !all.is_empty()) {
        let running = running_on(host, node).await?;
        all.retain(|pod| pod.uid().is_some_and(|uid| running.contains(&uid)));
    }
    let condition = json!({"status": "True", "reason": null, "message": null});
    Ok(set_readiness(host, client, all, condition).await)
}

/// Returns the UIDs of the pods that have containers. After a reboot there are none, even before
/// the Node has the new boot ID.
async fn running_on(host: &dyn Host, node: &str) -> Result<BTreeSet<String>> {
    // The right to read this would also permit commands in all containers, so the watch lacks it.
    let admin = host.client(&ApiServer::Own).await?;
    let request = http::Request::get(format!("/api/v1/nodes/{node}/proxy/runningpods/"));
    let request = request.body(Vec::new()).map_err(kube::Error::HttpError)?;
    let running: ObjectList<Pod> = match admin.request(request).await {
        // A kubelet without `enableDebuggingHandlers` marks its pods itself, within about 20 s.
        Err(kube::Error::Api(status)) if [404, 405].contains(&status.code) => {
            return Ok(BTreeSet::new());
        }
        running => running?,
    };
    let has_containers = |pod: &Pod| pod.spec.iter().any(|spec| !spec.containers.is_empty());
    Ok(running.into_iter().filter(has_containers).filter_map(|pod| pod.uid()).collect())
}

async fn set_readiness(
    host: &dyn Host,
    client: &Client,
    all: Vec<Pod>,
    mut ready: Value,
) -> Changed {
    if let Some(fields) = ready.as_object_mut() {
        fields.insert("type".to_owned(), "Ready".into());
        fields.insert("lastTransitionTime".to_owned(), json!(Time(api::now(host).await)));
    }
    let ready = &ready;
    change_all(all, |pod| async move {
        // With the version, a newer report of the kubelet is never overwritten.
        let metadata = json!({"resourceVersion": pod.resource_version()});
        let patch =
            Patch::Strategic(json!({"metadata": metadata, "status": {"conditions": [ready]}}));
        unless_gone(
            api_of(client, &pod).patch_status(&pod.name_any(), &by_quorate(), &patch).await,
        )?;
        Ok(true)
    })
    .await
}

/// Deletes the pods that Kubernetes would delete five minutes later, if their ReplicaSets can
/// replace them without a second writer to their data.
pub(super) async fn replace(client: &Client, mut all: Vec<Pod>) -> Changed {
    all.retain(|pod| !pods::is_terminating(pod) && !pods::has_ended(pod));
    all.retain(|pod| pod.spec.as_ref().is_some_and(is_replaceable));
    change_all(all, |pod| async move {
        let owner = pod.owner_references().iter().find(|owner| {
            owner.controller == Some(true)
                && owner.kind == "ReplicaSet"
                && owner.api_version == "apps/v1"
        });
        let Some(owner) = owner else { return Ok(false) };
        let sets: Api<ReplicaSet> =
            Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
        let template = sets.get_opt(&owner.name).await?.and_then(|set| set.spec?.template?.spec);
        if template.is_none_or(|template| tolerations(&template).next().is_some()) {
            return Ok(false);
        }
        // The pod keeps its grace period, and remains as Terminating until its kubelet returns.
        let same = Preconditions { uid: pod.uid(), resource_version: None };
        let options = DeleteParams::default().preconditions(same);
        unless_gone(api_of(client, &pod).delete(&pod.name_any(), &options).await)?;
        Ok(true)
    })
    .await
}

/// Returns whether a pod has no data beyond its own life, and only the default toleration. An
/// administrator's flag or webhook may have given it a longer one.
pub(super) fn is_replaceable(pod: &PodSpec) -> bool {
    let is_read_only = |volume: &Volume| {
        let containers = pod.containers.iter().chain(pod.init_containers.iter().flatten());
        let mut mounts = containers.flat_map(|container| container.volume_mounts.iter().flatten());
        mounts.all(|mount| mount.name != volume.name || mount.read_only == Some(true))
    };
    let is_harmless = |volume: &Volume| {
        volume.config_map.is_some()
            || volume.secret.is_some()
            || volume.projected.is_some()
            || volume.downward_api.is_some()
            || volume.empty_dir.is_some()
            || volume.image.is_some()
            || (volume.host_path.is_some() && is_read_only(volume))
    };
    let is_short = |toleration: &Toleration| {
        toleration.toleration_seconds.is_some_and(|seconds| seconds <= DEFAULT_TOLERATION_S)
    };
    pod.volumes.iter().flatten().all(is_harmless)
        && pod.resource_claims.iter().flatten().next().is_none()
        && tolerations(pod).all(is_short)
}

/// Returns the tolerations of the taint that Kubernetes gives to an unreachable node.
fn tolerations(pod: &PodSpec) -> impl Iterator<Item = &Toleration> {
    let matches =
        |field: Option<&str>, wanted| field.is_none_or(|it| it.is_empty() || it == wanted);
    pod.tolerations.iter().flatten().filter(move |toleration| {
        matches(toleration.key.as_deref(), UNREACHABLE)
            && matches(toleration.effect.as_deref(), "NoExecute")
    })
}

/// Changes pods simultaneously. A webhook that rejects one of them does not protect the others.
async fn change_all<F>(all: Vec<Pod>, change: impl Fn(Pod) -> F + Send + Sync) -> Changed
where
    F: Future<Output = Result<bool>> + Send,
{
    let named = |pod: Pod| {
        let name = full_name(&pod);
        let changed = Box::pin(change(pod));
        async move { (name, changed.await) }
    };
    let mut changes = stream::iter(all).map(named).buffer_unordered(SIMULTANEOUS);
    let (mut names, mut outcome) = (Vec::new(), Ok(()));
    while let Some((name, changed)) = changes.next().await {
        match changed {
            Ok(is_changed) => names.extend(is_changed.then_some(name)),
            Err(error) => outcome = Err(error),
        }
    }
    names.sort();
    (names, outcome)
}

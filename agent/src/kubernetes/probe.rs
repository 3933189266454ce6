//! Starts a short-lived pod on some nodes, and reports how far each gets.
//!
//! Each pod belongs to a Job, so it passes the controller manager and the scheduler, and Kubernetes
//! removes it if the agent or its caller is killed.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Event, Pod};
use k8s_openapi::api::scheduling::v1::PriorityClass;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, PostParams};
use quorate_proto::NodeName;
use quorate_proto::diagnosis::{Cause, Malfunction, ProbePod, ProbeResult};
use serde_json::{Value, json};

use super::events::{self, line, quoted};
use super::{SYSTEM, all, list, namespaced, pods, unless_gone};
use crate::host::{Host, HostError, Result, redacted};

/// Its value distinguishes simultaneous probes.
const LABEL: &str = "quorate.dev/probe";
const CONTAINER: &str = "probe";
/// Without a PriorityClass that forbids it, the scheduler deletes a pod to make room on a full node.
const CLASS: &str = "quorate-probe";
const NEVER: &str = "Never";
const PAUSE: Duration = Duration::from_millis(200);
/// How long a Job outlives its probe, and how long the end of the pods is awaited.
const MARGIN_S: u64 = 10;
/// How long the Jobs stay for the tests of their networks.
const HELD_S: u64 = 45;

/// The Jobs of one probe.
struct Order<'a> {
    id: &'a str,
    nodes: &'a [NodeName],
    image: &'a str,
    timeout_s: u64,
    /// Whether each has two pods, whose networks are tested.
    is_held: bool,
}

/// The result of a pod, or what the timeout would make of it.
enum Progress {
    Decided(ProbeResult),
    Pending(ProbeResult),
}

pub(crate) async fn run(
    host: &dyn Host,
    nodes: &[NodeName],
    image: &str,
    timeout_s: u64,
) -> Result<BTreeMap<NodeName, ProbeResult>> {
    let id = &format!("{:x}", host.clock_ms().await);
    let results = start(host, &Order { id, nodes, image, timeout_s, is_held: false }).await;
    if let Err(error) = remove(host, id).await {
        tracing::warn!(error = %redacted(&error), "the Jobs of a probe stay until their deadline");
    }
    results
}

/// Starts two pods on each node, and also returns those that run. They stay until [`remove`].
pub(crate) async fn hold(
    host: &dyn Host,
    id: &str,
    nodes: &[NodeName],
    image: &str,
    timeout_s: u64,
) -> Result<(BTreeMap<NodeName, ProbeResult>, Vec<(NodeName, ProbePod)>)> {
    let results = start(host, &Order { id, nodes, image, timeout_s, is_held: true }).await?;
    let started = results.iter().filter(|(_, result)| **result == ProbeResult::Started);
    let started = Vec::from_iter(started.map(|(node, _)| node.clone()));
    let end_ms = host.uptime_ms() + MARGIN_S * 1_000;
    loop {
        let found = match list(namespaced::<Pod>(host, SYSTEM).await?, own(id), Some).await {
            Ok(found) => found,
            // The results of the start still count.
            Err(_) if host.uptime_ms() >= end_ms => return Ok((results, Vec::new())),
            Err(_) => {
                host.pause(PAUSE).await;
                continue;
            }
        };
        let mut held = Vec::new();
        for node in &started {
            let of_node = found.iter().filter(|pod| pods::node(pod) == Some(node.as_str()));
            held.extend(of_node.filter_map(running).map(|pod| (node.clone(), pod)));
        }
        // The second pod of a node follows within a moment, unless it has no room.
        let is_starting = |pod: &Pod| {
            let is_wanted =
                pods::node(pod).is_none_or(|name| started.iter().any(|node| node.as_str() == name));
            is_wanted
                && running(pod).is_none()
                && pods::unmet(pod, "PodScheduled").is_none()
                && !pods::has_ended(pod)
        };
        if started.is_empty() || !found.iter().any(is_starting) || host.uptime_ms() >= end_ms {
            return Ok((results, held));
        }
        host.pause(PAUSE).await;
    }
}

fn running(pod: &Pod) -> Option<ProbePod> {
    let own = pods::containers(pod).find(|container| container.name == CONTAINER)?;
    own.state.as_ref()?.running.as_ref()?;
    let container = own.container_id.as_deref()?.strip_prefix("containerd://")?;
    Some(ProbePod::new(container.to_owned(), *pods::own_addresses(pod).first()?))
}

/// Returns the labels that quorate gives to the pods of a probe.
pub(crate) fn labels(id: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(LABEL.to_owned(), id.to_owned())])
}

pub(super) fn own(id: &str) -> ListParams {
    ListParams::default().labels(&format!("{LABEL}={id}"))
}

async fn start(host: &dyn Host, order: &Order<'_>) -> Result<BTreeMap<NodeName, ProbeResult>> {
    let api = namespaced::<Job>(host, SYSTEM).await?;
    let mut results = BTreeMap::new();
    let mut jobs = Vec::new();
    let mut rejection = create_class(host).await.err().map(|error| redacted(&error));
    for (number, node) in order.nodes.iter().take(ProbeResult::MOST).enumerate() {
        // A webhook that hangs would cost its timeout for each node.
        if rejection.is_none() {
            let job = job(order, number, node);
            match api.create(&PostParams::default(), &job).await {
                Ok(job) => jobs.push((node, job)),
                Err(kube::Error::Api(status)) => rejection = Some(quoted(&status.message)),
                Err(error) => rejection = Some(redacted(&HostError::from(error))),
            }
        }
        results.extend(rejection.clone().map(|why| (node.clone(), ProbeResult::Skipped { why })));
    }
    results.extend(follow(host, &jobs, &own(order.id), order.timeout_s).await?);
    Ok(results)
}

/// Creates the PriorityClass of probes. It stays, because simultaneous probes share it.
async fn create_class(host: &dyn Host) -> Result<()> {
    let api = all::<PriorityClass>(host).await?;
    if let Some(class) = api.get_opt(CLASS).await? {
        if class.preemption_policy.as_deref() == Some(NEVER) {
            return Ok(());
        }
        return Err(HostError::Refused(format!(
            "its pod could preempt another one: run `kubectl delete priorityclass {CLASS}`"
        )));
    }
    let class = json!({
        "metadata": {"name": CLASS},
        "description": "For the short-lived pods with which quorate tests nodes.",
        "value": 0,
        "preemptionPolicy": NEVER,
    });
    let class = serde_json::from_value(class).unwrap_or_default();
    match api.create(&PostParams::default(), &class).await {
        Err(kube::Error::Api(status)) if status.is_already_exists() => Ok(()),
        created => Ok(created.map(drop)?),
    }
}

/// Returns a pod that passes the strictest level of Pod Security.
pub(crate) fn pod(image: &str) -> Pod {
    let pod = json!({"metadata": {"generateName": ProbeResult::PREFIX}, "spec": {"containers": [container(image)]}});
    serde_json::from_value(pod).unwrap_or_default()
}

fn container(image: &str) -> Value {
    let security = json!({"runAsNonRoot": true, "runAsUser": 65535, "allowPrivilegeEscalation": false,
        "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}});
    json!({"name": CONTAINER, "image": image, "imagePullPolicy": "IfNotPresent", "securityContext": security})
}

fn job(order: &Order<'_>, number: usize, node: &NodeName) -> Job {
    let Order { id, image, timeout_s, is_held, .. } = *order;
    let (pods, held_s) = if is_held { (2, HELD_S) } else { (1, 0) };
    let term =
        json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
    let pod = json!({
        "containers": [container(image)],
        "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}},
        "tolerations": [{"operator": "Exists"}],
        "priorityClassName": CLASS,
        "enableServiceLinks": false,
        "restartPolicy": "Never",
        // Its object then goes without the confirmation of a kubelet, which may be the one that fails.
        "terminationGracePeriodSeconds": 0,
    });
    let job = json!({
        "metadata": {"name": format!("{}{id}-{number}", ProbeResult::PREFIX), "labels": {LABEL: id}},
        "spec": {
            "template": {"metadata": {"labels": {LABEL: id}}, "spec": pod},
            "backoffLimit": 0,
            "parallelism": pods,
            "activeDeadlineSeconds": timeout_s + MARGIN_S + held_s,
            "ttlSecondsAfterFinished": MARGIN_S,
        },
    });
    serde_json::from_value(job).unwrap_or_default()
}

async fn follow(
    host: &dyn Host,
    jobs: &[(&NodeName, Job)],
    own: &ListParams,
    timeout_s: u64,
) -> Result<BTreeMap<NodeName, ProbeResult>> {
    let end_ms = host.uptime_ms() + timeout_s * 1_000;
    let mut results = BTreeMap::new();
    while results.len() < jobs.len() {
        host.pause(PAUSE).await;
        let is_last = host.uptime_ms() >= end_ms;
        match decide(host, jobs, own, is_last, &mut results).await {
            Err(error) if is_last => return Err(error),
            // An API server that has just started fails some requests.
            Err(_) | Ok(()) => {}
        }
    }
    Ok(results)
}

/// Adds the results that are certain or, in the last round, all.
async fn decide(
    host: &dyn Host,
    jobs: &[(&NodeName, Job)],
    own: &ListParams,
    is_last: bool,
    results: &mut BTreeMap<NodeName, ProbeResult>,
) -> Result<()> {
    let found = list(namespaced::<Pod>(host, SYSTEM).await?, own.clone(), Some).await?;
    for (node, job) in jobs {
        if results.contains_key(*node) {
            continue;
        }
        let is_own =
            |pod: &&Pod| pod.owner_references().iter().any(|owner| owner.name == job.name_any());
        // A node with room for one pod starts one of two.
        let furthest = found.iter().filter(is_own).max_by_key(|pod| {
            (pods::phase(pod) == Some("Running"), pods::unmet(pod, "PodScheduled").is_none())
        });
        let progress = match furthest {
            Some(pod) if is_last => of_pod(pod, &events::about(host, pod).await?),
            Some(pod) => of_pod(pod, &[]),
            None => without_pod(&events::about(host, job).await?, is_last),
        };
        match progress {
            Progress::Pending(_) if !is_last => {}
            Progress::Pending(result) | Progress::Decided(result) => {
                results.insert((*node).clone(), result);
            }
        }
    }
    Ok(())
}

fn without_pod(of_job: &[Event], is_last: bool) -> Progress {
    if let Some(why) = last_warning(of_job) {
        // The controller manager creates the account in its first seconds.
        if why.contains("serviceaccount \"default\" not found") {
            return Progress::Pending(failed(
                Cause::ControllerStalled,
                "kube-controller-manager",
                why,
            ));
        }
        // Another API server may not know the new class yet, and the Job controller tries again.
        if why.contains("no PriorityClass") {
            return Progress::Pending(ProbeResult::Skipped { why });
        }
        return Progress::Decided(ProbeResult::Skipped { why });
    }
    // A drain has evicted the pod, or a queue has suspended the Job.
    if let Some(event) = of_job.last().filter(|_| is_last) {
        let why = format!("its Job has no pod: {}", event.reason.as_deref().unwrap_or_default());
        return Progress::Decided(ProbeResult::Skipped { why });
    }
    let why = "it has created no pod for the Job of a probe".to_owned();
    Progress::Pending(failed(Cause::ControllerStalled, "kube-controller-manager", why))
}

fn of_pod(pod: &Pod, events: &[Event]) -> Progress {
    let skipped = |why: String| Progress::Decided(ProbeResult::Skipped { why });
    let own = pods::containers(pod).find(|container| container.name == CONTAINER);
    let state = own.and_then(|container| container.state.clone()).unwrap_or_default();
    if state.running.is_some() {
        return Progress::Decided(ProbeResult::Started);
    }
    let spec = pod.spec.clone().unwrap_or_default();
    if spec.containers.len() > 1
        || spec.init_containers.is_some()
        || spec.runtime_class_name.is_some()
        || spec.scheduler_name.is_some_and(|name| name != "default-scheduler")
        || spec.containers.iter().any(|own| own.env.is_some() || own.env_from.is_some())
        || pods::volumes(pod).any(|volume| !volume.name.starts_with("kube-api-access-"))
    {
        let why = "a policy has changed its pod, which has not started".to_owned();
        return Progress::Pending(ProbeResult::Skipped { why });
    }
    // As it tolerates all taints, the node is full, or a policy has placed it elsewhere.
    if let Some(condition) = pods::unmet(pod, "PodScheduled") {
        let why = line([&condition.reason, &condition.message]);
        if condition.reason.as_deref() == Some("SchedulerError") {
            return Progress::Pending(failed(Cause::ControllerStalled, "kube-scheduler", why));
        }
        return skipped(why);
    }
    let Some(node) = pods::node(pod) else {
        let why = "it has not scheduled the pod of a probe".to_owned();
        return Progress::Pending(failed(Cause::ControllerStalled, "kube-scheduler", why));
    };
    let status = pod.status.clone().unwrap_or_default();
    let why = match (status.reason.is_some(), &state.terminated, &state.waiting) {
        (true, ..) => line([&status.reason, &status.message]),
        (_, Some(ended), _) => line([&ended.reason, &ended.message]),
        (_, _, Some(waiting)) => line([&waiting.reason, &waiting.message]),
        (false, None, None) => "the kubelet has not reported on it".to_owned(),
    };
    // The sandbox has started from the same image, so a policy such as AlwaysPullImages wants a pull.
    // A kubelet under pressure rejects pods on purpose, which is a finding of its own.
    if ["ErrImage", "ImagePull", "OutOf", "Evicted", "NodeShutdown", "Preempting"]
        .iter()
        .any(|reason| why.starts_with(reason))
        || pods::is_terminating(pod)
    {
        return skipped(why);
    }
    let why = last_warning(events).unwrap_or(why);
    let result = ProbeResult::Failed(Malfunction::new(Cause::ProbeNotStarted, "", why).on(node));
    if pods::has_ended(pod) { Progress::Decided(result) } else { Progress::Pending(result) }
}

fn failed(cause: Cause, subject: &str, message: String) -> ProbeResult {
    ProbeResult::Failed(Malfunction::new(cause, subject, message))
}

fn last_warning(events: &[Event]) -> Option<String> {
    // The first follows each failed sandbox, without its cause. The second is Kyverno's audit.
    let last = events.iter().rfind(|event| {
        event.type_.as_deref() == Some("Warning")
            && !matches!(event.reason.as_deref(), Some("FailedKillPod" | "PolicyViolation"))
    })?;
    last.message.as_deref().map(quoted)
}

/// Deletes the Jobs, and waits until the garbage collector has deleted their pods.
pub(crate) async fn remove(host: &dyn Host, id: &str) -> Result<()> {
    let api = namespaced::<Job>(host, SYSTEM).await?;
    let own = &own(id);
    for job in list(api.clone(), own.clone(), Some).await? {
        unless_gone(api.delete(&job.name_any(), &DeleteParams::background()).await)?;
    }
    let pods = namespaced::<Pod>(host, SYSTEM).await?;
    let end_ms = host.uptime_ms() + MARGIN_S * 1_000;
    while host.uptime_ms() < end_ms && !pods.list(own).await?.items.is_empty() {
        host.pause(PAUSE).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a pod's result is final, and that result in a word.
    fn judged(spec: &Value, status: &Value) -> (bool, String) {
        let pod = serde_json::from_value(json!({"spec": spec, "status": status})).unwrap();
        let progress = of_pod(&pod, &[]);
        let (Progress::Decided(result) | Progress::Pending(result)) = &progress;
        let result = json!(result);
        let word = result["cause"].as_str().or_else(|| result["result"].as_str()).unwrap();
        (matches!(progress, Progress::Decided(_)), word.to_owned())
    }

    #[test]
    fn only_a_running_pod_with_its_own_address_is_entered() {
        let entered = |host_network: bool, state: Value| {
            let container =
                json!({"name": CONTAINER, "containerID": "containerd://c1", "state": state});
            let status =
                json!({"podIPs": [{"ip": "10.244.1.2"}], "containerStatuses": [container]});
            let pod = json!({"spec": {"hostNetwork": host_network}, "status": status});
            running(&serde_json::from_value(pod).unwrap())
        };
        let expected = ProbePod::new("c1".to_owned(), [10, 244, 1, 2].into());
        assert_eq!(entered(false, json!({"running": {}})), Some(expected));
        assert_eq!(entered(true, json!({"running": {}})), None);
        assert_eq!(entered(false, json!({"waiting": {}})), None);
    }

    #[test]
    fn only_the_cluster_fails_a_probe() {
        let placed = json!({"nodeName": "a"});
        let injected = json!({"nodeName": "a", "initContainers": [{"name": "mesh"}]});
        let state =
            |state: Value| json!({"containerStatuses": [{"name": CONTAINER, "state": state}]});
        let waiting = |reason: &str| state(json!({"waiting": {"reason": reason}}));
        let full = json!({"conditions": [{"type": "PodScheduled", "status": "False"}]});
        for (spec, status, is_final, word) in [
            (&placed, state(json!({"running": {}})), true, "started"),
            (&placed, waiting("ContainerCreating"), false, "probe-not-started"),
            (&placed, waiting("ErrImagePull"), true, "skipped"),
            (&placed, json!({"phase": "Failed", "reason": "OutOfpods"}), true, "skipped"),
            (&placed, json!({"phase": "Failed", "reason": "Evicted"}), true, "skipped"),
            (&placed, json!({"phase": "Failed", "reason": "Other"}), true, "probe-not-started"),
            (&injected, waiting("PodInitializing"), false, "skipped"),
            (&json!({}), full, true, "skipped"),
            (&json!({}), json!({}), false, "controller-stalled"),
        ] {
            assert_eq!(judged(spec, &status), (is_final, word.to_owned()), "{status}");
        }
    }
}

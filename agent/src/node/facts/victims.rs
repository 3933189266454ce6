//! Finds the applications that lack replicas because of lost nodes.
//!
//! It lists only the pods of these nodes and those without a node, from the API server's cache. It
//! reads their controllers and volumes by name. The pods without a node come last, because a cluster
//! can have thousands of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::try_join_all;
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::batch::v1::{Job, JobSpec};
use k8s_openapi::api::core::v1::{
    Node, PersistentVolume, PersistentVolumeClaim, PersistentVolumeSpec, Pod, Taint,
};
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::victims::{Recovery, Replicas, Victim, VictimFacts};
use quorate_proto::{NodeFacts, in_one_line};

use crate::host::{Host, Result, within};
use crate::kubernetes::{all, full_name, list, namespaced, nodes, pods, volumes};

const MOST_NODES: usize = 20;
const MOST_PODS: usize = 10;
const SIMULTANEOUS: usize = 8;
/// Kubernetes usually taints a node within seconds after it has stopped being Ready.
const TAINTING_S: i64 = 60;

/// The pods of an application that are on a lost node, or on none.
struct Application {
    /// See [`pods::workload`].
    workload: String,
    pods: Vec<Pod>,
}

/// Returns the objects of the first lost nodes, and the victims, as far as they are read within
/// `limit`. If no node is lost, it sends no request, and the victims are `None`.
pub(super) async fn of(
    host: &dyn Host,
    nodes: &[NodeFacts],
    silent: &BTreeSet<String>,
    limit: Duration,
) -> (Vec<Node>, Option<VictimFacts>) {
    let lost = lost_names(nodes, silent);
    if lost.is_empty() {
        return (Vec::new(), None);
    }
    let mut objects: Vec<Node> = Vec::new();
    let mut victims = Vec::new();
    let reading = Box::pin(async {
        objects = read_nodes(host, &lost).await?;
        Box::pin(find(host, &lost, &objects, &mut victims)).await
    });
    let read: Option<Result<()>> = within(host, limit, reading).await;
    if let Some(Err(error)) = &read {
        tracing::debug!("the victims of lost nodes are unknown: {}", in_one_line(error));
    }
    let is_bounded = lost.len() <= MOST_NODES && victims.len() <= VictimFacts::MOST;
    victims.truncate(VictimFacts::MOST);
    let is_complete = is_bounded && matches!(read, Some(Ok(())));
    (objects, Some(VictimFacts { victims, is_complete }))
}

/// Returns the names of the lost nodes, and whether each is down. The released ones come first,
/// because their taint stays until a person acts.
fn lost_names(nodes: &[NodeFacts], silent: &BTreeSet<String>) -> Vec<(String, bool)> {
    let is_down = |node: &NodeFacts| !node.ready || silent.contains(&node.name);
    let mut lost = Vec::from_iter(nodes.iter().filter(|node| is_down(node) || node.released));
    lost.sort_by_key(|node| !node.released);
    lost.into_iter().map(|node| (node.name.clone(), is_down(node))).collect()
}

/// Returns the objects of the first lost nodes, without the deleted ones.
async fn read_nodes(host: &dyn Host, lost: &[(String, bool)]) -> Result<Vec<Node>> {
    let api = all::<Node>(host).await?;
    let mut readings = Vec::new();
    for (name, _) in lost.iter().take(MOST_NODES) {
        readings.push(api.get_opt(name));
    }
    let objects = try_join_all(readings).await?;
    Ok(objects.into_iter().flatten().collect())
}

/// Adds each victim as soon as it is known, so that a timeout keeps it. `lost` has for each node
/// whether it is down.
async fn find(
    host: &dyn Host,
    lost: &[(String, bool)],
    objects: &[Node],
    victims: &mut Vec<Victim>,
) -> Result<()> {
    let mut lost_nodes = Vec::new();
    let mut listings = Vec::new();
    for (name, is_down) in lost.iter().take(MOST_NODES) {
        let Some(node) = objects.iter().find(|node| node.name_any() == *name) else { continue };
        if *is_down {
            listings.push(pods_on(host, name));
        }
        // A released node is in service again if a person has removed its taint.
        if *is_down || nodes::is_out_of_service(node) {
            lost_nodes.push(node.clone());
        }
    }
    if lost_nodes.is_empty() {
        return Ok(());
    }
    let listed = try_join_all(listings).await?;
    let mut lost_pods = Vec::from_iter(listed.into_iter().flatten());
    let on_nodes = applications(lost_pods.clone());
    examine_all(host, &on_nodes, &lost_nodes, victims).await?;
    if victims.len() > VictimFacts::MOST {
        return Ok(());
    }
    lost_pods.extend(pods_on(host, "").await?);
    let mut waiting = applications(lost_pods);
    waiting.retain(Application::has_pod_without_node);
    examine_all(host, &waiting, &lost_nodes, victims).await
}

async fn examine_all(
    host: &dyn Host,
    applications: &[Application],
    lost: &[Node],
    victims: &mut Vec<Victim>,
) -> Result<()> {
    for some in applications.chunks(SIMULTANEOUS) {
        let mut readings = Vec::new();
        for application in some {
            readings.push(examine(host, application, lost));
        }
        let found = try_join_all(readings).await?;
        replace_victims(victims, some, found);
        if victims.len() > VictimFacts::MOST {
            break;
        }
    }
    Ok(())
}

/// Replaces the earlier victims of these applications, which were found without their Pending pods.
fn replace_victims(victims: &mut Vec<Victim>, examined: &[Application], found: Vec<Vec<Victim>>) {
    victims.retain(|victim| examined.iter().all(|other| other.workload != victim.workload));
    victims.extend(found.into_iter().flatten());
}

/// Returns the pods of applications on a node or, for an empty name, those without a node.
async fn pods_on(host: &dyn Host, node: &str) -> Result<Vec<Pod>> {
    let selection = ListParams::default().fields(&format!("spec.nodeName={node}")).match_any();
    let keep = |pod: Pod| {
        // A graceful shutdown ends the pods, and nothing replaces a bare one.
        let is_lost = !pods::has_ended(&pod) || is_bare_and_disrupted(&pod);
        (is_lost && pods::is_movable(&pod)).then_some(pod)
    };
    list(all(host).await?, selection, keep).await
}

fn is_bare_and_disrupted(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    pod.owner_references().is_empty()
        && conditions.any(|condition| condition.type_ == "DisruptionTarget")
}

/// Groups pods. The applications that have pods on a lost node come first.
fn applications(lost_pods: Vec<Pod>) -> Vec<Application> {
    let mut groups = BTreeMap::<String, Vec<Pod>>::new();
    for pod in lost_pods {
        groups.entry(pods::workload(&pod)).or_default().push(pod);
    }
    let groups = groups.into_iter().map(|(workload, pods)| Application { workload, pods });
    let mut applications = Vec::from_iter(groups);
    applications.sort_by_key(|application| !application.has_pod_on_node());
    applications
}

async fn examine(host: &dyn Host, application: &Application, lost: &[Node]) -> Result<Vec<Victim>> {
    let job = job_of(host, application).await?;
    let now_s = host.clock_s().await;
    let mut losses = Vec::new();
    for pod in &application.pods {
        let volumes = volumes_of(host, pod).await?;
        losses.extend(Loss::of(application, job.as_ref(), pod, &volumes, lost, now_s));
    }
    if losses.is_empty() {
        return Ok(Vec::new());
    }
    let reported = reported_replicas(host, &application.workload).await?;
    Ok(application.victims(&losses, reported))
}

/// Returns the specification of a Job that has a pod on a lost node; `None` for other applications.
async fn job_of(host: &dyn Host, application: &Application) -> Result<Option<JobSpec>> {
    let name = application.workload.strip_prefix("Job ").and_then(|name| name.split_once('/'));
    let Some((namespace, name)) = name.filter(|_| application.has_pod_on_node()) else {
        return Ok(None);
    };
    let job = namespaced::<Job>(host, namespace).await?.get_opt(name).await?;
    Ok(job.and_then(|job| job.spec))
}

/// Returns the bound volumes of a pod. Ephemeral ones do not count, because a successor gets its own.
async fn volumes_of(host: &dyn Host, pod: &Pod) -> Result<Vec<PersistentVolumeSpec>> {
    let namespace = pod.namespace().unwrap_or_default();
    let claims = pods::volumes(pod).filter_map(|volume| volume.persistent_volume_claim.as_ref());
    let names = Vec::from_iter(claims.map(|claim| claim.claim_name.clone()));
    let mut found = Vec::new();
    for name in names {
        let claims = namespaced::<PersistentVolumeClaim>(host, &namespace).await?;
        let claim = claims.get_opt(&name).await?;
        let Some(bound) = claim.and_then(|claim| claim.spec?.volume_name) else { continue };
        let volume = all::<PersistentVolume>(host).await?.get_opt(&bound).await?;
        found.extend(volume.and_then(|volume| volume.spec));
    }
    Ok(found)
}

/// Returns the numbers of a controller; `None` if it is deleted, or of another kind.
async fn reported_replicas(host: &dyn Host, workload: &str) -> Result<Option<Replicas>> {
    let (kind, name) = workload.split_once(' ').unwrap_or_default();
    let (namespace, name) = name.split_once('/').unwrap_or_default();
    let numbers = match kind {
        "Pod" => Some((Some(1), Some(0))),
        "Deployment" => {
            let found = namespaced::<Deployment>(host, namespace).await?.get_opt(name).await?;
            found.and_then(|found| Some((found.spec?.replicas, found.status?.ready_replicas)))
        }
        "StatefulSet" => {
            let found = namespaced::<StatefulSet>(host, namespace).await?.get_opt(name).await?;
            found.and_then(|found| Some((found.spec?.replicas, found.status?.ready_replicas)))
        }
        "ReplicaSet" => {
            let found = namespaced::<ReplicaSet>(host, namespace).await?.get_opt(name).await?;
            found.and_then(|found| Some((found.spec?.replicas, found.status?.ready_replicas)))
        }
        _ => None,
    };
    let count = |number: Option<i32>| usize::try_from(number.unwrap_or(0)).unwrap_or(0);
    Ok(numbers.map(|(desired, ready)| Replicas { ready: count(ready), desired: count(desired) }))
}

/// A pod that does not serve because of a node.
struct Loss<'a> {
    pod: &'a Pod,
    node: &'a Node,
    recovery: Recovery,
}

impl<'a> Loss<'a> {
    /// Returns `None` for a pod without a node that no local volume binds to a lost one.
    fn of(
        application: &Application,
        job: Option<&JobSpec>,
        pod: &'a Pod,
        volumes: &[PersistentVolumeSpec],
        lost: &'a [Node],
        now_s: i64,
    ) -> Option<Self> {
        // Only a node affinity binds a pod, so it does not matter where a volume is mounted.
        let binds =
            |node: &Node| volumes.iter().any(|volume| volumes::is_local(volume, node, false));
        let Some(name) = pods::node(pod) else {
            let node = lost.iter().find(|node| binds(node))?;
            return Some(Self { pod, node, recovery: Recovery::LocalVolume });
        };
        let node = lost.iter().find(|node| node.name_any() == name)?;
        let stays = tolerates_permanently(pod, nodes::UNREACHABLE);
        let is_held = stays
            || application.is("StatefulSet")
            || job.is_some_and(replaces_only_failed_pods)
            || volumes.iter().any(is_exclusive)
            || (!pods::is_terminating(pod) && is_eviction_paused(node, now_s));
        let is_unschedulable = |other: &Pod| pods::unmet(other, "PodScheduled").is_some();
        let recovery = if binds(node) {
            Recovery::LocalVolume
        } else if stays && tolerates_permanently(pod, nodes::OUT_OF_SERVICE) {
            Recovery::NodeReturn
        } else if application.is("Pod") {
            Recovery::Recreate
        } else if is_held && !nodes::is_out_of_service(node) {
            Recovery::PoweredOff
        } else if application.pods.iter().any(is_unschedulable) {
            Recovery::NoOtherNode
        } else {
            Recovery::Automatic
        };
        Some(Self { pod, node, recovery })
    }
}

fn tolerates_permanently(pod: &Pod, key: &str) -> bool {
    let taint = Taint { key: key.to_owned(), effect: "NoExecute".to_owned(), ..Taint::default() };
    pods::tolerations(pod).any(|toleration| {
        toleration.toleration_seconds.is_none() && pods::tolerates(toleration, &taint)
    })
}

/// Returns whether a Job creates no successor for a pod that is still terminating.
fn replaces_only_failed_pods(job: &JobSpec) -> bool {
    job.pod_replacement_policy.as_deref() == Some("Failed") || job.pod_failure_policy.is_some()
}

/// Returns whether Kubernetes withholds the taint that evicts the pods of a node that is not Ready.
///
/// It does so while more than two nodes and at least 55 % of a zone are down
/// (`node_lifecycle_controller.go`).
fn is_eviction_paused(node: &Node, now_s: i64) -> bool {
    let readiness = nodes::readiness(node).filter(|_| !nodes::is_ready(node));
    let since = readiness.and_then(|readiness| readiness.last_transition_time.as_ref());
    // The node's pods tolerate any such taint that an administrator has set.
    let is_tainted = nodes::repelling_taints(node)
        .any(|taint| taint.effect == "NoExecute" && taint.key.starts_with("node.kubernetes.io/"));
    !is_tainted && since.is_some_and(|since| now_s - since.0.as_second() > TAINTING_S)
}

/// Returns whether only one node at a time can attach a volume.
fn is_exclusive(volume: &PersistentVolumeSpec) -> bool {
    volume.nfs.is_none()
        && volume.host_path.is_none()
        && volume.access_modes.iter().flatten().all(|mode| !mode.ends_with("Many"))
}

impl Application {
    fn is(&self, kind: &str) -> bool {
        self.workload.split(' ').next() == Some(kind)
    }

    fn has_pod_on_node(&self) -> bool {
        self.pods.iter().any(|pod| pods::node(pod).is_some())
    }

    fn has_pod_without_node(&self) -> bool {
        self.pods.iter().any(|pod| pods::node(pod).is_none())
    }

    /// Returns a victim for each node and recovery, and none if the application has all replicas.
    fn victims(&self, losses: &[Loss<'_>], reported: Option<Replicas>) -> Vec<Victim> {
        let replicas = reported.map(|reported| self.without(losses, reported));
        let counts = |loss: &&Loss<'_>| match replicas {
            Some(replicas) => replicas.ready < replicas.desired,
            // A replaced pod remains Terminating until its kubelet returns.
            None => loss.recovery != Recovery::Automatic || !pods::is_terminating(loss.pod),
        };
        let mut victims = BTreeMap::new();
        for loss in losses.iter().filter(counts) {
            let key = (loss.node.name_any(), loss.recovery);
            let victim = victims.entry(key).or_insert_with(|| Victim {
                workload: self.workload.clone(),
                node: loss.node.name_any(),
                pods: Vec::new(),
                replicas,
                recovery: loss.recovery,
                is_released: nodes::is_out_of_service(loss.node),
            });
            if victim.pods.len() < MOST_PODS {
                victim.pods.push(full_name(loss.pod));
            }
        }
        victims.into_values().collect()
    }

    /// Corrects the controller's numbers, which may count the pods of a dead machine as ready.
    fn without(&self, losses: &[Loss<'_>], Replicas { ready, desired }: Replicas) -> Replicas {
        let seem_ready = losses.iter().filter(|loss| pods::is_serving(loss.pod)).count();
        // A StatefulSet replaces a pod only after its end.
        let is_unreplaced =
            |loss: &&Loss<'_>| self.is("StatefulSet") || !pods::is_terminating(loss.pod);
        let possible = desired.saturating_sub(losses.iter().filter(is_unreplaced).count());
        Replicas { ready: ready.saturating_sub(seem_ready).min(possible), desired }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::host::fake::FakeHost;

    fn node(is_released: bool) -> Node {
        let taint = json!({"key": nodes::OUT_OF_SERVICE, "effect": "NoExecute"});
        let spec = json!({"taints": Vec::from_iter(is_released.then_some(taint))});
        from_value(json!({"metadata": {"name": "a", "labels": {"host": "a"}}, "spec": spec}))
            .unwrap()
    }

    /// Returns a ready pod on the node `a`, after a change.
    fn pod(change: impl FnOnce(&mut Value)) -> Pod {
        let mut pod = json!({
            "metadata": {"namespace": "shop", "name": "db-0"},
            "spec": {"nodeName": "a", "containers": []},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        });
        change(&mut pod);
        from_value(pod).unwrap()
    }

    fn terminating() -> Pod {
        pod(|pod| pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into())
    }

    fn pending() -> Pod {
        pod(|pod| {
            pod["spec"] = json!({"containers": []});
            pod["status"] = json!({"conditions": [{"type": "PodScheduled", "status": "False"}]});
        })
    }

    fn local(node: &str) -> Value {
        let term =
            json!({"matchExpressions": [{"key": "host", "operator": "In", "values": [node]}]});
        let affinity = json!({"required": {"nodeSelectorTerms": [term]}});
        json!([{"local": {"path": "/data"}, "nodeAffinity": affinity}])
    }

    /// Returns the recovery and the ready replicas of each victim, in an application of two replicas.
    fn found(
        kind: &str,
        pods: Vec<Pod>,
        volumes: Value,
        node: Node,
        ready: usize,
    ) -> Vec<(Recovery, usize)> {
        let application = Application { workload: format!("{kind} shop/db"), pods };
        let volumes: Vec<PersistentVolumeSpec> = from_value(volumes).unwrap();
        let lost = [node];
        let losses = application
            .pods
            .iter()
            .filter_map(|pod| Loss::of(&application, None, pod, &volumes, &lost, 100));
        let victims =
            application.victims(&Vec::from_iter(losses), Some(Replicas { ready, desired: 2 }));
        victims.iter().map(|victim| (victim.recovery, victim.replicas.unwrap().ready)).collect()
    }

    #[test]
    fn recovery_follows_controller_and_volumes() {
        let mode = |mode: &str| json!([{"accessModes": [mode]}]);
        let host_path =
            || json!([{"hostPath": {"path": "/data"}, "accessModes": ["ReadWriteOnce"]}]);
        for (kind, volumes, recovery) in [
            ("Deployment", json!([]), Recovery::Automatic),
            ("Deployment", mode("ReadWriteMany"), Recovery::Automatic),
            ("Deployment", mode("ReadWriteOnce"), Recovery::PoweredOff),
            ("Deployment", host_path(), Recovery::Automatic),
            ("StatefulSet", host_path(), Recovery::PoweredOff),
            ("StatefulSet", json!([]), Recovery::PoweredOff),
            ("StatefulSet", local("a"), Recovery::LocalVolume),
            ("Pod", json!([]), Recovery::Recreate),
        ] {
            assert_eq!(found(kind, vec![pod(|_| ())], volumes, node(false), 2), [(recovery, 1)]);
        }
    }

    #[test]
    fn pending_pod_with_local_volume_is_named() {
        let with = |volumes| found("StatefulSet", vec![pending()], volumes, node(true), 1);
        assert_eq!(with(local("a")), [(Recovery::LocalVolume, 1)]);
        assert_eq!(with(local("b")), []);
        assert_eq!(with(json!([])), []);
    }

    #[test]
    fn replaced_pod_is_no_victim() {
        let with = |pods, ready| found("Deployment", pods, json!([]), node(false), ready);
        assert_eq!(with(vec![terminating()], 2), []);
        assert_eq!(with(vec![terminating()], 1), [(Recovery::Automatic, 1)]);
        assert_eq!(with(vec![terminating(), pending()], 1), [(Recovery::NoOtherNode, 1)]);
    }

    #[test]
    fn pod_tolerating_all_taints_waits_for_node() {
        let tolerant = pod(|pod| pod["spec"]["tolerations"] = json!([{"operator": "Exists"}]));
        let victims = found("Deployment", vec![tolerant], json!([]), node(false), 2);
        assert_eq!(victims, [(Recovery::NodeReturn, 1)]);
    }

    #[test]
    fn pod_that_is_never_evicted_is_held() {
        for (lost_pod, since, key, recovery) in [
            (pod(|_| ()), "00:00", "dedicated", Recovery::PoweredOff),
            (pod(|_| ()), "01:00", "dedicated", Recovery::Automatic),
            (pod(|_| ()), "00:00", nodes::UNREACHABLE, Recovery::Automatic),
            (terminating(), "00:00", "dedicated", Recovery::Automatic),
        ] {
            let since = format!("1970-01-01T00:{since}Z");
            let ready = json!({"type": "Ready", "status": "Unknown", "lastTransitionTime": since});
            let down = json!({
                "metadata": {"name": "a"},
                "spec": {"taints": [{"key": key, "effect": "NoExecute"}]},
                "status": {"conditions": [ready]},
            });
            let victims =
                found("Deployment", vec![lost_pod], json!([]), from_value(down).unwrap(), 1);
            assert_eq!(Vec::from_iter(victims.iter().map(|victim| victim.0)), [recovery]);
        }
    }

    #[test]
    fn job_that_awaits_a_failure_is_held() {
        let application = Application { workload: "Job shop/db".to_owned(), pods: Vec::new() };
        let lost_pod = terminating();
        let lost = [node(false)];
        for (job, recovery) in [
            (json!({"template": {}, "podReplacementPolicy": "Failed"}), Recovery::PoweredOff),
            (json!({"template": {}, "podFailurePolicy": {"rules": []}}), Recovery::PoweredOff),
            (json!({"template": {}}), Recovery::Automatic),
        ] {
            let job: JobSpec = from_value(job).unwrap();
            let loss = Loss::of(&application, Some(&job), &lost_pod, &[], &lost, 0).unwrap();
            assert_eq!(loss.recovery, recovery);
        }
    }

    #[test]
    fn second_examination_replaces_the_first() {
        let victim = |workload: &str, recovery| Victim {
            workload: workload.to_owned(),
            node: "a".to_owned(),
            pods: Vec::new(),
            replicas: None,
            recovery,
            is_released: false,
        };
        let mut victims =
            vec![victim("db", Recovery::Automatic), victim("web", Recovery::Automatic)];
        let examined = [Application { workload: "db".to_owned(), pods: Vec::new() }];
        replace_victims(&mut victims, &examined, vec![vec![victim("db", Recovery::NoOtherNode)]]);
        assert_eq!(
            victims,
            [victim("web", Recovery::Automatic), victim("db", Recovery::NoOtherNode)]
        );
    }

    #[test]
    fn released_nodes_are_read_first() {
        let facts = |name: &str, ready, released| NodeFacts {
            name: name.to_owned(),
            ready,
            released,
            ..NodeFacts::default()
        };
        let nodes = [facts("a", false, false), facts("b", true, false), facts("c", true, true)];
        let lost = lost_names(&nodes, &BTreeSet::new());
        assert_eq!(lost, [("c".to_owned(), false), ("a".to_owned(), true)]);
    }

    #[tokio::test]
    async fn silent_node_without_api_is_incomplete() {
        let host = FakeHost::bare();
        let nodes = [NodeFacts { name: "a".to_owned(), ready: true, ..NodeFacts::default() }];
        let limit = Duration::from_secs(4);
        assert_eq!(of(&host, &nodes, &BTreeSet::new(), limit).await.1, None);
        let silent = BTreeSet::from(["a".to_owned()]);
        assert!(!of(&host, &nodes, &silent, limit).await.1.unwrap().is_complete);
    }
}

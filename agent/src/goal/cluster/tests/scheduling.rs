//! Nodes are cordoned, drained and uncordoned.

use quorate_proto::goal::{Drain, DrainPurpose, Evictions, Scheduling};

use super::*;

/// A drain looks at its pods all the time, also on a simulated clock.
const BRIEF: Evictions = Evictions { timeout_s: 60, ..Evictions::DEFAULT };

/// Returns the goals that cordon cp-1 and uncordon it again.
pub(super) fn cordoning() -> Vec<Goal> {
    [true, false].map(|unschedulable| scheduling("cp-1", unschedulable)).to_vec()
}

/// Returns the goals that drain cp-1 for a change and let it return.
pub(super) fn draining() -> Vec<Goal> {
    let returned = Goal::Cluster(ClusterGoal::NodeReturned(sample::name("cp-1")));
    vec![drained(Evictions::default()), returned]
}

fn drained(evictions: Evictions) -> Goal {
    Goal::Cluster(ClusterGoal::NodeDrained(Drain {
        node: sample::name("cp-1"),
        purpose: DrainPurpose::Change,
        evictions,
        pods: Default::default(),
    }))
}

fn pod(name: &str, metadata: &Value) -> (String, Value) {
    let path = format!("/api/v1/namespaces/kube-system/pods/{name}");
    (path, json!({"metadata": metadata, "spec": {"nodeName": "cp-1"}}))
}

/// Returns the metadata of a pod that a ReplicaSet replaces.
fn replicated() -> Value {
    let owner = json!({"kind": "ReplicaSet", "controller": true});
    json!({"name": "web", "labels": {"app": "web"}, "ownerReferences": [owner]})
}

/// Returns a PodDisruptionBudget of the pod that allows so many evictions.
fn budget(name: &str, allowed: u64) -> (String, Value) {
    let object = json!({
        "metadata": {"name": name},
        "spec": {"selector": {"matchLabels": {"app": "web"}}},
        "status": {"disruptionsAllowed": allowed},
    });
    (format!("/apis/policy/v1/namespaces/kube-system/poddisruptionbudgets/{name}"), object)
}

fn scheduling(node: &str, unschedulable: bool) -> Goal {
    let node = sample::name(node);
    Goal::Cluster(ClusterGoal::NodeScheduling(Scheduling { node, unschedulable }))
}

#[tokio::test]
async fn interrupted_cordon_continues() {
    let before = &init_goals()[..13];
    assert_resumable(before, &cordoning()[0]).await;
    let cordoned: Vec<Goal> = before.iter().cloned().chain([cordoning().remove(0)]).collect();
    assert_resumable(&cordoned, &cordoning()[1]).await;
}

#[tokio::test]
async fn cordon_and_uncordon_set_the_field() {
    let host = initialised().await;
    assert_satisfied(&scheduling("cp-1", false), &host).await;
    for goal in cordoning() {
        let before = host.changes();
        bring_up(&[goal.clone(), goal], &host, &sample::material()).await;
        assert_eq!(host.changes(), before + 1, "{:?}", host.history());
    }
}

#[tokio::test]
async fn interrupted_drain_continues() {
    let before = &init_goals()[..13];
    assert_resumable(before, &draining()[0]).await;
    let drained: Vec<Goal> = before.iter().cloned().chain([draining().remove(0)]).collect();
    assert_resumable(&drained, &draining()[1]).await;
}

#[tokio::test]
async fn drained_node_has_only_pods_that_cannot_move() {
    let host = initialised().await;
    let [drained, returned] = &draining()[..] else { panic!() };
    let daemon = json!({"ownerReferences": [{"kind": "DaemonSet"}]});
    host.state().cluster.shared().objects.extend([pod("proxy", &daemon)]);
    bring_up(&[scheduling("cp-1", true)], &host, &sample::material()).await;
    assert_satisfied(drained, &host).await;
    host.state().cluster.shared().objects.extend([pod("web", &replicated())]);
    assert!(!check(drained, &host).await.is_satisfied());
    // A person has cordoned the node.
    apply(drained, &host, &sample::material()).await.unwrap();
    assert_satisfied(returned, &host).await;
    assert_satisfied(&scheduling("cp-1", true), &host).await;
}

/// `kubectl drain` would fail half-way.
#[tokio::test]
async fn pod_that_cannot_be_evicted_rejects_the_drain() {
    let bare = json!({"name": "web", "labels": {"app": "web"}});
    let force = Evictions { force: true, ..Evictions::default() };
    let disable = Evictions { disable_eviction: true, ..Evictions::default() };
    let rejecting =
        [(bare, vec![], force), (replicated(), vec![budget("web", 1), budget("all", 1)], disable)];
    for (metadata, budgets, remedy) in rejecting {
        let host = initialised().await;
        let objects = [pod("web", &metadata)].into_iter().chain(budgets);
        host.state().cluster.shared().objects.extend(objects);
        let finding = check(&drained(Evictions::default()), &host).await;
        assert!(matches!(finding, Finding::Refused { .. }), "{finding:?}");
        assert!(matches!(check(&drained(remedy), &host).await, Finding::Drifted(_)));
        bring_up(&[drained(remedy)], &host, &sample::material()).await;
    }
}

/// Operators of databases change their budget during a drain.
#[tokio::test]
async fn budget_without_evictions_is_a_difference() {
    for (allowed, differences) in [(0, 3), (1, 2)] {
        let host = initialised().await;
        let objects = [pod("web", &replicated()), budget("web", allowed)];
        host.state().cluster.shared().objects.extend(objects);
        let Finding::Drifted(drifts) = check(&draining()[0], &host).await else { panic!() };
        assert_eq!(drifts.len(), differences, "{drifts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn pods_are_deleted_after_a_timeout_on_request() {
    for delete_after_timeout in [false, true] {
        let host = initialised().await;
        host.state().cluster.shared().objects.extend([pod("web", &replicated()), budget("web", 0)]);
        let goal = drained(Evictions { delete_after_timeout, ..BRIEF });
        assert_eq!(apply(&goal, &host, &sample::material()).await.is_ok(), delete_after_timeout);
        assert_eq!(check(&goal, &host).await.is_satisfied(), delete_after_timeout);
    }
}

#[tokio::test]
async fn node_that_a_person_cordons_does_not_return() {
    let host = initialised().await;
    let goals = draining();
    bring_up(&[goals[0].clone(), scheduling("cp-1", true)], &host, &sample::material()).await;
    assert_satisfied(&goals[1], &host).await;
}

#[tokio::test]
async fn node_in_maintenance_waits_for_a_person() {
    let host = initialised().await;
    let drain = Drain {
        node: sample::name("cp-1"),
        purpose: DrainPurpose::Maintenance,
        evictions: Evictions::default(),
        pods: Default::default(),
    };
    let drained = Goal::Cluster(ClusterGoal::NodeDrained(drain));
    // An upgrade may drain it meanwhile, and let it return.
    let mut goals = [vec![drained.clone()], draining()].concat();
    // A colleague may cordon it as well.
    goals.push(scheduling("cp-1", true));
    bring_up(&goals, &host, &sample::material()).await;
    assert_satisfied(&drained, &host).await;
    bring_up(&[scheduling("cp-1", false)], &host, &sample::material()).await;
    assert!(!check(&drained, &host).await.is_satisfied());
}

#[tokio::test]
async fn node_accepts_pods_after_the_change() {
    let host = initialised().await;
    let goals = draining();
    bring_up(&goals[..1], &host, &sample::material()).await;
    assert!(!check(&goals[1], &host).await.is_satisfied());
    bring_up(&goals[1..], &host, &sample::material()).await;
    assert_satisfied(&scheduling("cp-1", false), &host).await;
}

#[tokio::test]
async fn cordon_of_unknown_node_lists_nodes() {
    let host = initialised().await;
    let finding = check(&scheduling("worker-9", true), &host).await;
    let why = "the cluster has no node worker-9; it has cp-1".to_owned();
    assert_eq!(finding, Finding::Refused { why });
}

#[tokio::test(start_paused = true)]
async fn pod_that_tolerates_the_cordon_has_to_leave() {
    let (host, goal) = (initialised().await, drained(BRIEF));
    let start = |uid: &str| {
        let (path, mut pod) = pod("web", &replicated());
        pod["metadata"]["uid"] = uid.into();
        pod["spec"]["tolerations"] = json!([{"operator": "Exists"}]);
        host.state().cluster.shared().objects.extend([(path, pod), budget("web", 0)]);
    };
    start("first");
    bring_up(&[scheduling("cp-1", true)], &host, &sample::material()).await;
    assert!(!check(&goal, &host).await.is_satisfied(), "no eviction is tried");
    apply(&goal, &host, &sample::material()).await.unwrap_err();
    assert!(!check(&goal, &host).await.is_satisfied(), "the budget is passed");
    host.state().cluster.shared().objects.extend([budget("web", 1)]);
    apply(&goal, &host, &sample::material()).await.unwrap();
    start("successor");
    assert_satisfied(&goal, &host).await;
    host.state().machine.clock_ms += 600_000;
    assert!(!check(&goal, &host).await.is_satisfied(), "a later command passes the budget");
}

#[tokio::test(start_paused = true)]
async fn timeout_names_the_pod_and_what_holds_it() {
    let (host, goal) = (initialised().await, drained(BRIEF));
    let mut ending = replicated();
    ending["name"] = "job".into();
    ending["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    ending["finalizers"] = json!(["a.org/hold"]);
    let objects = [pod("web", &replicated()), budget("web", 0), pod("job", &ending)];
    host.state().cluster.shared().objects.extend(objects);
    insta::assert_snapshot!(apply(&goal, &host, &sample::material()).await.unwrap_err());
}

#[tokio::test]
async fn selector_leaves_other_pods() {
    let (host, mut goal) = (initialised().await, drained(Evictions::DEFAULT));
    let pods = [pod("web", &replicated()), pod("bare", &json!({}))];
    host.state().cluster.shared().objects.extend(pods.clone());
    let Goal::Cluster(ClusterGoal::NodeDrained(drain)) = &mut goal else { panic!() };
    drain.pods.selector = Some("app=web".to_owned());
    bring_up(&[goal], &host, &sample::material()).await;
    assert_eq!(pods.map(|(path, _)| object(&host, &path).is_null()), [true, false]);
}

#[tokio::test]
async fn drain_waits_for_volumes_of_evicted_pods() {
    let (host, _) = prepared(&init_goals()[..14], None).await;
    let goal = drained(Evictions { timeout_s: 5, ..Evictions::DEFAULT });
    edit(&host, "/api/v1/nodes/cp-1", |it| it["status"]["volumesAttached"] = json!([{}]));
    edit(&host, "/apis/storage.k8s.io/v1/volumeattachments/csi-1", |it| {
        it["spec"] = json!({"nodeName": "cp-1", "source": {"persistentVolumeName": "disk"}});
    });
    apply(&goal, &host, &sample::material()).await.unwrap_err();
    assert!(!check(&goal, &host).await.is_satisfied());

    let (path, mut daemon) = pod("logs", &json!({"ownerReferences": [{"kind": "DaemonSet"}]}));
    daemon["spec"]["volumes"] = json!([{"persistentVolumeClaim": {"claimName": "logs"}}]);
    edit(&host, &path, |it| *it = daemon);
    let claim = path.replace("/pods/", "/persistentvolumeclaims/");
    edit(&host, &claim, |it| it["spec"]["volumeName"] = "disk".into());
    assert_satisfied(&goal, &host).await;
}

#[tokio::test(start_paused = true)]
async fn hanging_webhook_is_no_timeout_of_the_drain() {
    let host = initialised().await;
    host.state().cluster.shared().objects.extend([pod("web", &replicated()), budget("web", 0)]);
    host.state().cluster.shared().behind_dead_webhook.insert("eviction");
    let goal = drained(Evictions { delete_after_timeout: true, ..BRIEF });
    apply(&goal, &host, &sample::material()).await.unwrap_err();
    assert!(!check(&goal, &host).await.is_satisfied(), "the budget is passed");
}

/// Returns a worker with a pod, and the goal that drains it.
async fn worker_with_a_pod(evictions: Evictions) -> (FakeHost, Goal, String) {
    let (worker, _) = prepared(&joining(Entry::Worker), Some(&initialised().await)).await;
    let (node, (path, mut web)) = (sample::node(Entry::Worker).node, pod("web", &replicated()));
    web["spec"]["nodeName"] = node.as_str().into();
    edit(&worker, &path, |it| *it = web);
    let drain = Drain { node, purpose: DrainPurpose::Change, evictions, pods: Default::default() };
    (worker, Goal::Cluster(ClusterGoal::NodeDrained(drain)), path)
}

#[tokio::test]
async fn worker_drains_itself() {
    let (worker, goal, pod) = worker_with_a_pod(Evictions::DEFAULT).await;
    assert!(matches!(check(&goal, &worker).await, Finding::Drifted(_)));
    bring_up(&[goal], &worker, &sample::material()).await;
    assert!(object(&worker, &pod).is_null());
}

#[tokio::test(start_paused = true)]
async fn own_drain_respects_a_budget_unless_told_otherwise() {
    let brief = Evictions { timeout_s: 10, ..Evictions::DEFAULT };
    let deleting = Evictions { delete_after_timeout: true, ..brief };
    for (evictions, is_moved) in
        [(brief, false), (deleting, true), (Evictions { disable_eviction: true, ..brief }, true)]
    {
        let (worker, goal, pod) = worker_with_a_pod(evictions).await;
        worker.state().cluster.shared().objects.extend([budget("web", 0)]);
        let drained = apply(&goal, &worker, &sample::material()).await;
        assert_eq!(object(&worker, &pod).is_null(), is_moved, "{evictions:?}");
        assert_eq!(
            drained.is_err_and(|it| it.to_string().contains("disruption budget")),
            !is_moved
        );
    }
}

#[tokio::test(start_paused = true)]
async fn own_drain_shortens_a_long_grace_period_after_its_timeout() {
    let evictions = Evictions { timeout_s: 10, delete_after_timeout: true, ..Evictions::DEFAULT };
    let (worker, goal, pod) = worker_with_a_pod(evictions).await;
    edit(&worker, &pod, |it| {
        it["metadata"]["deletionTimestamp"] = "2100-01-01T00:00:00Z".into();
        it["metadata"]["deletionGracePeriodSeconds"] = 3_600.into();
    });
    apply(&goal, &worker, &sample::material()).await.unwrap();
    assert!(object(&worker, &pod).is_null());
}

#[tokio::test]
async fn own_drain_keeps_a_pod_without_a_controller() {
    let (worker, goal, pod) = worker_with_a_pod(Evictions::DEFAULT).await;
    edit(&worker, &pod, |it| it["metadata"] = json!({}));
    apply(&goal, &worker, &sample::material()).await.unwrap_err();
    assert!(!object(&worker, &pod).is_null());
}

#[tokio::test(start_paused = true)]
async fn drain_awaits_only_a_kubelet_that_reports() {
    for is_lost in [false, true] {
        let (worker, goal, pod) =
            worker_with_a_pod(Evictions { timeout_s: 60, ..Evictions::DEFAULT }).await;
        make_overdue(&worker, &pod);
        let lost = is_lost.then(|| sample::node(Entry::Worker).node.to_string());
        worker.state().cluster.shared().lost.extend(lost);
        assert_eq!(apply(&goal, &worker, &sample::material()).await.is_ok(), is_lost);
        assert_eq!(check(&goal, &worker).await.is_satisfied(), is_lost);
    }
}

#[tokio::test(start_paused = true)]
async fn requested_drain_of_unreachable_node_fails_early() {
    let (worker, goal, pod) = worker_with_a_pod(Evictions::DEFAULT).await;
    let Goal::Cluster(ClusterGoal::NodeDrained(drain)) = goal else { panic!() };
    make_overdue(&worker, &pod);
    worker.state().cluster.shared().lost.extend([drain.node.to_string()]);
    let goal =
        Goal::Cluster(ClusterGoal::NodeDrained(Drain { purpose: DrainPurpose::Request, ..drain }));
    let began_ms = worker.state().uptime_ms;
    apply(&goal, &worker, &sample::material()).await.unwrap_err();
    assert!(worker.state().uptime_ms - began_ms < 5_000);
}

/// The clock of a fake machine stands still during a wait.
fn make_overdue(worker: &FakeHost, pod: &str) {
    edit(worker, pod, |pod| pod["metadata"]["deletionTimestamp"] = "1970-01-01T00:00:00Z".into());
    worker.state().machine.clock_ms += 60_000;
}

//! CoreDNS does not stay on a single node.

use quorate_proto::Drift;

use super::repairs::apply_alone;
use super::*;

const PODS: &str = "/api/v1/namespaces/kube-system/pods";

fn spread() -> Goal {
    Goal::Cluster(ClusterGoal::DnsSpread)
}

/// Returns a cluster of cp-1 and another node, with pods of CoreDNS on the given nodes.
async fn with_pods_on(nodes: &[&str], other: Value) -> FakeHost {
    let host = initialised().await;
    bring_up(&[Goal::Cluster(ClusterGoal::Network(flannel()))], &host, &sample::material()).await;
    let cluster = host.state().cluster.clone();
    cluster.shared().objects.insert("/api/v1/nodes/worker-1".to_owned(), other);
    for (number, node) in nodes.iter().enumerate() {
        let name = format!("coredns-{number}");
        let pod = json!({"metadata": {"name": name, "labels": {"k8s-app": "kube-dns"}},
            "spec": {"nodeName": node},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        cluster.shared().objects.insert(format!("{PODS}/{name}"), pod);
    }
    host
}

fn worker() -> Value {
    json!({"metadata": {"name": "worker-1"}})
}

fn new_worker() -> Value {
    json!({"metadata": {"name": "worker-1"},
        "spec": {"taints": [{"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}]}})
}

#[tokio::test]
async fn pods_on_one_node_are_a_drift() {
    let host = with_pods_on(&["cp-1", "cp-1"], worker()).await;
    let drift = Drift::new("pods of CoreDNS", "all 2 on cp-1", "on more than one node");
    assert_eq!(check(&spread(), &host).await, Finding::Drifted(vec![drift]));
}

#[tokio::test]
async fn pods_stay_without_another_node() {
    let tainted = json!({"metadata": {"name": "worker-1"},
        "spec": {"taints": [{"key": "gpu", "effect": "NoSchedule"}]}});
    let cordoned = json!({"metadata": {"name": "worker-1"}, "spec": {"unschedulable": true}});
    for other in [tainted, cordoned] {
        assert_satisfied(&spread(), &with_pods_on(&["cp-1", "cp-1"], other).await).await;
    }
    assert_satisfied(&spread(), &with_pods_on(&["cp-1", "worker-1"], worker()).await).await;
    assert_satisfied(&spread(), &with_pods_on(&["cp-1"], worker()).await).await;
}

#[tokio::test]
async fn pods_stay_while_one_is_not_ready() {
    for (pointer, value) in [
        ("status", json!({"conditions": [{"type": "Ready", "status": "False"}]})),
        ("spec", json!({"nodeName": "cp-1", "nodeSelector": {"dns": "yes"}})),
    ] {
        let host = with_pods_on(&["cp-1", "cp-1"], worker()).await;
        let cluster = host.state().cluster.clone();
        let path = format!("{PODS}/coredns-0");
        cluster.shared().objects.get_mut(&path).unwrap()[pointer] = value;
        assert_satisfied(&spread(), &host).await;
    }
}

#[tokio::test]
async fn one_pod_stays_while_another_moves() {
    let host = with_pods_on(&["cp-1", "cp-1"], worker()).await;
    apply_alone(&spread(), &host).await.unwrap();
    assert_satisfied(&spread(), &host).await;
    let deleted = host.history().iter().filter(|change| change.contains("pods/coredns")).count();
    assert_eq!(deleted, 1, "{:?}", host.history());
}

#[tokio::test]
async fn pods_wait_for_the_taint_of_a_new_node() {
    let host = with_pods_on(&["cp-1", "cp-1"], new_worker()).await;
    assert!(matches!(check(&spread(), &host).await, Finding::Drifted(_)));
    apply_alone(&spread(), &host).await.unwrap_err();
    assert!(!host.history().iter().any(|change| change.contains("pods/coredns")));
}

/// Applies the goal, and changes the cluster when the goal reports its first activity.
async fn apply_with_change(host: &FakeHost, change: impl FnOnce()) {
    let (events, mut activities) = mpsc::unbounded_channel();
    let apply = async {
        let progress = Progress::new(events);
        of(&spread()).apply(host, &Work { progress: &progress, material: None }).await.unwrap();
    };
    let meanwhile = async {
        activities.recv().await.expect("the goal has ended without waiting");
        change();
    };
    tokio::join!(apply, meanwhile);
}

#[tokio::test]
async fn pods_stay_if_one_fails_during_the_wait() {
    let host = with_pods_on(&["cp-1", "cp-1"], new_worker()).await;
    let cluster = host.state().cluster.clone();
    apply_with_change(&host, || {
        let objects = &mut cluster.shared().objects;
        objects.get_mut(&format!("{PODS}/coredns-0")).unwrap()["status"] = json!({});
        objects.insert("/api/v1/nodes/worker-1".to_owned(), worker());
    })
    .await;
    assert!(!host.history().iter().any(|change| change.contains("pods/coredns")));
}

/// The end of a rollout: the new pods have avoided the node of the last former one.
async fn with_a_terminating_pod() -> FakeHost {
    let host = with_pods_on(&["cp-1", "cp-1", "worker-1"], worker()).await;
    let cluster = host.state().cluster.clone();
    let path = format!("{PODS}/coredns-2");
    cluster.shared().objects.get_mut(&path).unwrap()["metadata"]["deletionTimestamp"] =
        json!("2027-01-01T00:00:00Z");
    host
}

#[tokio::test]
async fn terminating_pod_hides_no_drift() {
    let host = with_a_terminating_pod().await;
    let drift = Drift::new("pods of CoreDNS", "all 2 on cp-1", "on more than one node");
    assert_eq!(check(&spread(), &host).await, Finding::Drifted(vec![drift]));
}

#[tokio::test]
async fn pods_wait_for_a_terminating_one() {
    let host = with_a_terminating_pod().await;
    let cluster = host.state().cluster.clone();
    apply_with_change(&host, || {
        assert!(!host.history().iter().any(|change| change.contains("pods/coredns")));
        cluster.shared().objects.remove(&format!("{PODS}/coredns-2"));
    })
    .await;
    assert_satisfied(&spread(), &host).await;
}

#[tokio::test]
async fn pod_that_never_ends_fails_no_run() {
    let host = with_a_terminating_pod().await;
    apply_alone(&spread(), &host).await.unwrap();
    assert_satisfied(&spread(), &host).await;
}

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

#[tokio::test]
async fn pods_stay_if_one_fails_during_the_wait() {
    let host = with_pods_on(&["cp-1", "cp-1"], new_worker()).await;
    let cluster = host.state().cluster.clone();
    let (events, mut activities) = mpsc::unbounded_channel();
    let progress = Progress::new(events);
    let (goal, work) = (spread(), Work { progress: &progress, material: None });
    let meanwhile = async {
        activities.recv().await.unwrap();
        let objects = &mut cluster.shared().objects;
        objects.get_mut(&format!("{PODS}/coredns-0")).unwrap()["status"] = json!({});
        objects.insert("/api/v1/nodes/worker-1".to_owned(), worker());
    };
    let (applied, ()) = tokio::join!(async { of(&goal).apply(&host, &work).await }, meanwhile);
    applied.unwrap();
    assert!(!host.history().iter().any(|change| change.contains("pods/coredns")));
}

//! A failed node is removed from the cluster.

use insta::assert_snapshot;
use quorate_proto::EtcdMember;

use super::*;

const NODE: &str = "/api/v1/nodes/cp-3";
const POD: &str = "/api/v1/namespaces/kube-system/pods/etcd-cp-3";

/// Returns an init control plane whose cluster has a healthy voter, cp-2, and a failed one, cp-3.
async fn with_failed_node() -> FakeHost {
    let host = initialised().await;
    let network = Goal::Cluster(ClusterGoal::Network(flannel()));
    bring_up(&[network], &host, &sample::material()).await;
    let cluster = host.state().cluster.clone();
    let mut shared = cluster.shared();
    for (id, (name, address)) in (1..).zip(sample::CONTROL_PLANES).skip(1) {
        shared.members.push(EtcdMember {
            id,
            name: name.to_owned(),
            peer_urls: vec![format!("https://{address}:2380")],
            learner: false,
            healthy: id == 2,
        });
    }
    shared.lost.insert("cp-3".to_owned());
    shared.objects.insert(NODE.to_owned(), json!({"metadata": {"name": "cp-3"}}));
    let metadata = json!({"name": "etcd-cp-3", "namespace": "kube-system"});
    let pod = json!({"metadata": metadata, "spec": {"nodeName": "cp-3"}});
    shared.objects.insert(POD.to_owned(), pod);
    drop(shared);
    host
}

fn members(host: &FakeHost) -> Vec<String> {
    let cluster = host.state().cluster.clone();
    cluster.shared().members.iter().map(|member| member.name.clone()).collect()
}

fn has(host: &FakeHost, path: &str) -> bool {
    let cluster = host.state().cluster.clone();
    cluster.shared().objects.contains_key(path)
}

async fn refused(goal: &Goal, host: &FakeHost) -> String {
    let history = host.history();
    let finding = check(goal, host).await;
    let error = apply(goal, host, &sample::material()).await.unwrap_err();
    assert_eq!(host.history(), history, "{}", goal.id());
    let HostError::Refused(why) = error else { panic!("{}: {error}", goal.id()) };
    assert_eq!(finding, Finding::Refused { why: why.clone() });
    why
}

#[tokio::test]
async fn member_node_and_pods_are_removed() {
    let host = with_failed_node().await;
    let before = host.changes();
    bring_up(&removal_goals(), &host, &sample::material()).await;
    assert_eq!(
        host.history()[before..],
        [
            "removing the etcd member 3".to_owned(),
            format!("deleting {NODE}"),
            format!("deleting {POD}")
        ]
    );
    bring_up(&removal_goals(), &host, &sample::material()).await;
    assert_eq!(host.changes(), before + 3, "a second removal changed something");
}

#[tokio::test]
async fn interrupted_removal_continues() {
    for changes in 0..3 {
        let host = with_failed_node().await;
        host.interrupt_after(changes);
        let (goals, material) = (removal_goals(), sample::material());
        let was_aborted = apply(&goals[0], &host, &material).await.is_err()
            || apply(&goals[1], &host, &material).await.is_err();
        assert!(was_aborted && host.revive());
        bring_up(&goals, &host, &material).await;
        assert_eq!(members(&host), ["cp-1", "cp-2"]);
        assert!(!has(&host, NODE) && !has(&host, POD));
    }
}

#[tokio::test]
async fn recovered_node_stays() {
    let host = with_failed_node().await;
    let cluster = host.state().cluster.clone();
    cluster.shared().lost.clear();
    cluster.shared().members[2].healthy = true;
    let [member, node] = removal_goals().try_into().unwrap();
    assert_snapshot!([refused(&member, &host).await, refused(&node, &host).await].join("\n"));
    assert_eq!(members(&host), ["cp-1", "cp-2", "cp-3"]);
}

#[tokio::test]
async fn member_needed_for_quorum_stays() {
    let host = with_failed_node().await;
    let cluster = host.state().cluster.clone();
    cluster.shared().members[1].healthy = false;
    assert_snapshot!(refused(&removal_goals()[0], &host).await);
}

#[tokio::test]
async fn pods_of_tenants_go_with_their_node() {
    let path = |name: &str| format!("/api/v1/namespaces/shop/pods/{name}");
    for alive in [false, true] {
        let host = with_failed_node().await;
        for (name, kind) in [("web", "ReplicaSet"), ("db-0", "StatefulSet")] {
            let owner = json!({"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": "1", "controller": true});
            let pod =
                json!({"metadata": {"ownerReferences": [owner]}, "spec": {"nodeName": "cp-3"}});
            edit(&host, &path(name), |object| *object = pod);
        }
        let mut goals = removal_goals();
        let Goal::Cluster(ClusterGoal::NodeRemoved(removal)) = &mut goals[1] else { panic!() };
        removal.alive = alive;
        bring_up(&goals, &host, &sample::material()).await;
        assert_eq!((has(&host, &path("web")), has(&host, &path("db-0"))), (false, alive));
    }
}

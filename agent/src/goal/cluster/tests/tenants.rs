//! The workloads and edits of others, beside those of quorate.

use serde_json::Value;

use super::*;
use crate::goal::cluster::addons::{COREDNS, KUBE_PROXY, KUBE_PROXY_CONFIG};
use crate::goal::cluster::read;

const PROXY_POD: &str = "/api/v1/namespaces/kube-system/pods/kube-proxy-1";

fn edit(host: &FakeHost, path: &str, change: impl FnOnce(&mut Value)) {
    change(host.state().cluster.shared().objects.entry(path.to_owned()).or_default());
}

fn addons(mode: Option<&str>) -> Goal {
    let setting = mode.map(|mode| ("mode".to_owned(), mode.into()));
    Goal::Cluster(ClusterGoal::Addons(node_with(|node| {
        node.cluster.kube_proxy.extend(setting.clone());
    })))
}

/// Returns a cluster in which a field of kube-proxy's ConfigMap is newer than its pod.
async fn with_written(field: &str) -> FakeHost {
    let host = initialised().await;
    // With a network, the node is Ready.
    edit(&host, &KUBE_PROXY.replace("kube-proxy", "network"), |set| *set = json!({}));
    edit(&host, PROXY_POD, |pod| {
        pod["metadata"] = json!({"name": "kube-proxy-1", "labels": {"k8s-app": "kube-proxy"}});
        pod["spec"]["nodeName"] = "cp-1".into();
        pod["status"]["startTime"] = "2026-01-01T00:00:00Z".into();
    });
    let managers = json!([{"time": "2026-02-01T00:00:00Z", "fieldsV1": {field: {}}}]);
    edit(&host, KUBE_PROXY_CONFIG, |map| map["metadata"]["managedFields"] = managers);
    host
}

#[tokio::test]
async fn only_own_workloads_have_to_be_ready() {
    let (host, goal) = (initialised().await, Goal::Cluster(ClusterGoal::SystemPodsReady));
    let crash = |it: &mut Value| it["status"]["readyReplicas"] = 0.into();
    edit(&host, &COREDNS.replace("coredns", "logs"), crash);
    assert_satisfied(&goal, &host).await;
    edit(&host, COREDNS, crash);
    assert!(!check(&goal, &host).await.is_satisfied());
}

#[tokio::test]
async fn annotation_and_on_delete_restart_nothing() {
    assert_satisfied(&addons(None), &with_written("f:metadata").await).await;
    let host = with_written("f:data").await;
    assert!(check(&addons(None), &host).await.is_in_use());
    edit(&host, KUBE_PROXY, |set| set["spec"]["updateStrategy"]["type"] = "OnDelete".into());
    assert_satisfied(&addons(None), &host).await;
}

#[tokio::test]
async fn no_pod_is_deleted_while_one_is_missing() {
    let host = with_written("f:data").await;
    edit(&host, PROXY_POD, |pod| pod["metadata"]["labels"]["pod-template-generation"] = "1".into());
    edit(&host, KUBE_PROXY, |set| {
        set["metadata"]["annotations"]["deprecated.daemonset.template.generation"] = "2".into();
        set["status"]["desiredNumberScheduled"] = 2.into();
    });
    apply(&addons(None), &host, &sample::material()).await.unwrap_err();
    assert!(host.state().cluster.shared().objects.contains_key(PROXY_POD));
}

#[tokio::test]
async fn setting_of_kube_proxy_leaves_coredns() {
    let host = initialised().await;
    edit(&host, COREDNS, |it| it["spec"]["minReadySeconds"] = 7.into());
    assert!(!check(&addons(Some("ipvs")), &host).await.is_satisfied());
    bring_up(&[addons(Some("ipvs"))], &host, &sample::material()).await;
    assert_eq!(host.state().cluster.shared().objects[COREDNS]["spec"]["minReadySeconds"], 7);
}

#[tokio::test]
async fn false_and_zero_are_set_and_removed() {
    for (field, value) in [("serializeImagePulls", json!(false)), ("eventRecordQPS", json!(0))] {
        let host = initialised().await;
        let set =
            node_with(|node| node.cluster.kubelet.extend([(field.to_owned(), value.clone())]));
        for node in [set, node_with(|_| {})] {
            let stored = Goal::Cluster(ClusterGoal::ClusterConfig(node.clone()));
            for goal in [stored, Goal::Kubeadm(KubeadmGoal::KubeletStarted, node)] {
                assert!(!check(&goal, &host).await.is_satisfied(), "{field} in {}", goal.id());
                bring_up(&[goal], &host, &sample::material()).await;
            }
        }
    }
}

#[tokio::test]
async fn error_of_the_api_is_no_node() {
    let host = initialised().await;
    host.state().cluster.shared().ready_from_ms = u64::MAX;
    read::own_node(&host, &sample::name("cp-1")).await.unwrap_err();
}

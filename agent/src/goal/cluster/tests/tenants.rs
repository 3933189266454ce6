//! The workloads and edits of others, beside those of quorate.

use super::*;

const PROXY_POD: &str = "/api/v1/namespaces/kube-system/pods/kube-proxy-1";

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
    let warnings = crate::node::facts::troubled_workloads(&host).await.unwrap();
    assert_eq!(warnings, ["Deployment logs: 0 of 1 ready"]);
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
    edit(&host, KUBE_PROXY, |set| {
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
    for (field, value) in [
        ("serializeImagePulls", json!(false)),
        ("eventRecordQPS", json!(0)),
        ("resolvConf", json!("")),
    ] {
        let host = initialised().await;
        let set =
            node_with(|node| node.cluster.kubelet.extend([(field.to_owned(), value.clone())]));
        for node in [set, node_with(|_| {})] {
            let stored = Goal::Cluster(ClusterGoal::ClusterConfig(node.clone()));
            // kubeadm sets that field for each node.
            let stored = (field != "resolvConf").then_some(stored);
            for goal in stored.into_iter().chain([Goal::Kubeadm(KubeadmGoal::KubeletStarted, node)])
            {
                assert!(!check(&goal, &host).await.is_satisfied(), "{field} in {}", goal.id());
                bring_up(&[goal], &host, &sample::material()).await;
            }
        }
    }
}

#[tokio::test]
async fn dead_webhook_costs_no_pod() {
    let host = with_written("f:data").await;
    host.state().cluster.shared().behind_dead_webhook.insert("pods");
    let before = host.history();
    for mode in [None, Some("ipvs"), None] {
        apply(&addons(mode), &host, &sample::material()).await.unwrap_err();
    }
    assert_eq!(host.history(), before);
}

#[tokio::test]
async fn webhook_that_exempts_controllers_blocks_nothing() {
    let host = with_written("f:data").await;
    host.state().cluster.shared().behind_dead_webhook.insert("pods of people");
    edit(&host, PROXY_POD, |pod| {
        pod["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]);
    });
    bring_up(&[addons(Some("ipvs"))], &host, &sample::material()).await;
}

#[tokio::test]
async fn roll_out_follows_max_unavailable() {
    for (most, waves) in [(json!(1), 20), (json!(7), 3), (json!("21%"), 4)] {
        let host = with_written("f:data").await;
        let mut pod = object(&host, PROXY_POD);
        host.state().cluster.shared().objects.remove(PROXY_POD);
        pod["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]);
        for number in 0..20 {
            pod["metadata"]["name"] = format!("kube-proxy-1{number}").into();
            edit(&host, &format!("{PROXY_POD}{number}"), |it| *it = pod.clone());
        }
        edit(&host, KUBE_PROXY, |set| {
            set["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"] = most;
            set["spec"]["minReadySeconds"] = 60.into();
            set["status"]["desiredNumberScheduled"] = 20.into();
        });
        let began_ms = host.state().uptime_ms;
        bring_up(&[addons(None)], &host, &sample::material()).await;
        // The pods are stable before the first wave, and after each.
        assert_eq!((host.state().uptime_ms - began_ms) / 60_000, waves + 1);
    }
}

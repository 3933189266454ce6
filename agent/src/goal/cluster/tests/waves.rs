//! Rollouts of kube-proxy by `updates.maxUnavailable`.

use super::*;
use crate::kubernetes::workloads::HELD;

const PODS: &str = "/api/v1/namespaces/kube-system/pods";
const RECORD: &str = "/api/v1/namespaces/kube-system/configmaps/quorate-updates";

pub(super) fn size(workers: usize) -> Goal {
    Goal::Cluster(ClusterGoal::WaveSize(workers))
}

fn addons() -> Goal {
    Goal::Cluster(ClusterGoal::Addons(node_with(|_| {})))
}

/// Returns an [`outdated`] cluster with an image of kube-proxy that [`addons`] replaces.
async fn edited() -> FakeHost {
    let host = outdated().await;
    edit(&host, KUBE_PROXY, |set| {
        set["spec"]["template"]["spec"]["containers"][0]["image"] = "previous".into();
    });
    host
}

/// Returns a cluster whose 20 pods of kube-proxy have an older template.
async fn outdated() -> FakeHost {
    let host = initialised().await;
    let network = Goal::Cluster(ClusterGoal::Network(flannel()));
    bring_up(&[network, size(5)], &host, &sample::material()).await;
    for number in 0..20 {
        let name = format!("kube-proxy-{number}");
        edit(&host, &format!("{PODS}/{name}"), |pod| {
            let labels = json!({"k8s-app": "kube-proxy", "pod-template-generation": "1", "controller-revision-hash": "a"});
            pod["metadata"] = json!({"name": name, "labels": labels});
            pod["spec"]["nodeName"] = "cp-1".into();
            pod["status"]["startTime"] = "2026-01-01T00:00:00Z".into();
            pod["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]);
        });
    }
    edit(&host, KUBE_PROXY, |set| {
        set["metadata"]["uid"] = "1".into();
        set["metadata"]["annotations"]["deprecated.daemonset.template.generation"] = "3".into();
        set["spec"]["minReadySeconds"] = 60.into();
    });
    host
}

/// Returns the type of the strategy, and whether it is marked as quorate's.
fn strategy(host: &FakeHost) -> (Value, bool) {
    let set = object(host, KUBE_PROXY);
    (
        set["spec"]["updateStrategy"]["type"].clone(),
        set["metadata"]["annotations"][HELD].is_string(),
    )
}

fn deletions(host: &FakeHost) -> usize {
    host.history().iter().filter(|line| line.starts_with(&format!("deleting {PODS}"))).count()
}

#[tokio::test]
async fn default_strategy_follows_the_specification() {
    let host = edited().await;
    let began_ms = host.state().uptime_ms;
    bring_up(&[addons()], &host, &sample::material()).await;
    // The pods are stable before the first wave, and after each of four.
    assert_eq!((host.state().uptime_ms - began_ms) / 60_000, 5);
    assert_eq!(deletions(&host), 20);
    assert_eq!(strategy(&host), ("RollingUpdate".into(), false));
}

#[tokio::test]
async fn failed_rollout_keeps_its_hold_and_continues() {
    let ready = json!([{"type": "Ready", "status": "True"}]);
    let restarted =
        json!([{"restartCount": 3, "state": {"running": {"startedAt": "2099-01-01T00:00:00Z"}}}]);
    for (node, status) in [
        ("cp-1", json!({})),
        ("cp-1", json!({"conditions": ready, "containerStatuses": restarted})),
        ("not-ready", json!({"startTime": "2099-01-01T00:00:00Z"})),
    ] {
        let host = edited().await;
        let failing = format!("{PODS}/failing");
        edit(&host, &failing, |pod| {
            let labels = json!({"k8s-app": "kube-proxy", "pod-template-generation": "3"});
            pod["metadata"] = json!({"name": "failing", "labels": labels});
            pod["spec"]["nodeName"] = node.into();
            pod["status"] = status;
        });
        apply(&addons(), &host, &sample::material()).await.unwrap_err();
        assert_eq!((strategy(&host), deletions(&host)), (("OnDelete".into(), true), 0));
        assert!(!check(&addons(), &host).await.is_satisfied());

        host.state().cluster.shared().objects.remove(&failing);
        bring_up(&[addons()], &host, &sample::material()).await;
        assert_eq!((strategy(&host), deletions(&host)), (("RollingUpdate".into(), false), 20));
    }
}

#[tokio::test]
async fn settings_that_break_a_node_reach_no_other() {
    let host = outdated().await;
    edit(&host, KUBE_PROXY, |set| {
        set["metadata"]["annotations"]["deprecated.daemonset.template.generation"] = "1".into();
    });
    edit(&host, "/api/v1/namespaces/kube-system/configmaps/kube-proxy", |map| {
        map["metadata"]["managedFields"] = json!([{"time": "2026-06-01T00:00:00Z"}]);
    });
    edit(&host, &format!("{PODS}/kube-proxy-0"), |pod| {
        pod["spec"]["nodeName"] = "not-ready".into();
        pod["status"]["startTime"] = "2099-01-01T00:00:00Z".into();
    });
    let error = apply(&addons(), &host, &sample::material()).await.unwrap_err();
    assert!(error.to_string().contains("kube-proxy-0"), "{error}");
}

#[tokio::test]
async fn strategy_of_an_administrator_wins() {
    let rolling = json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "1%"}});
    // The fake has no controller that would end a rolling update.
    for (own, ends) in [(json!({"type": "OnDelete"}), true), (rolling, false)] {
        let host = edited().await;
        edit(&host, KUBE_PROXY, |set| set["spec"]["updateStrategy"] = own.clone());
        assert_eq!(apply(&addons(), &host, &sample::material()).await.is_ok(), ends);
        assert_eq!((strategy(&host), deletions(&host)), ((own["type"].clone(), false), 0));
    }
}

#[tokio::test]
async fn pods_of_a_reverted_template_stay() {
    let host = outdated().await;
    let goal = addons();
    for (number, hash, is_current) in [(2, "b", false), (3, "a", true)] {
        let path = format!("/apis/apps/v1/namespaces/kube-system/controllerrevisions/{hash}");
        edit(&host, &path, |revision| {
            let labels = json!({"k8s-app": "kube-proxy", "controller-revision-hash": hash});
            revision["metadata"] = json!({"labels": labels, "ownerReferences": [{"uid": "1"}]});
            revision["revision"] = number.into();
        });
        assert_eq!(check(&goal, &host).await.is_satisfied(), is_current);
    }
}

#[tokio::test]
async fn only_a_record_of_version_1_counts() {
    let host = initialised().await;
    assert_satisfied(&size(1), &host).await;
    for (version, workers) in [(1, 50), (2, 1)] {
        let stored = format!(r#"{{"formatVersion":{version},"maxUnavailable":50}}"#);
        edit(&host, RECORD, |map| map["data"]["updates.json"] = stored.into());
        assert_satisfied(&size(workers), &host).await;
    }
}

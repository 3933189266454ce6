//! Edits of static pods, CoreDNS and kube-proxy by an administrator.

use super::repairs::{apply_alone, drifts};
use super::*;
use crate::kubeadm::manifest;

const RECORDS: [&str; 2] = ["quorate-coredns", "quorate-kube-proxy"];

/// Edits a manifest. Without its comment it is as kubeadm or an earlier release wrote it.
fn edit_pod(host: &FakeHost, component: &str, has_base: bool, change: impl FnOnce(&mut Value)) {
    let (path, mut pod) = (manifest::path(component), pod(host, component));
    change(&mut pod);
    let text = host.state().text(&path);
    let comment = text.lines().next().filter(|_| has_base).unwrap_or_default();
    host.state().put(&path, &format!("{comment}\n{}", json!({"kind": "Pod", "spec": pod})));
}

fn pod(host: &FakeHost, component: &str) -> Value {
    manifest::yaml(host.state().text(&manifest::path(component)).as_bytes())["spec"].take()
}

fn add_flag(pod: &mut Value, flag: &str) {
    pod["containers"][0]["command"].as_array_mut().unwrap().push(flag.into());
}

fn upgraded() -> KubeNode {
    node_with(|node| node.cluster.version = "v1.36.1".parse().unwrap())
}

fn container(workload: &mut Value) -> &mut Value {
    &mut workload["spec"]["template"]["spec"]["containers"][0]
}

#[tokio::test]
async fn edits_of_a_static_pod_survive_an_upgrade() {
    for has_base in [true, false] {
        let host = initialised().await;
        edit_pod(&host, "kube-scheduler", has_base, |pod| {
            pod["hostAliases"] = json!([{"ip": "127.0.0.9", "hostnames": ["id.example.org"]}]);
            // The kubelet reads YAML 1.1, in which these would not be texts without quotes.
            let env = ["on", "0755", "1e3", "no"].map(|it| json!({"name": it, "value": it}));
            pod["containers"][0]["env"] = json!(env);
            add_flag(pod, "--v=1");
        });
        let (mut edited, shown) =
            (pod(&host, "kube-scheduler"), drifts(&init_goals()[4], &host).await);
        assert_eq!(shown.len(), usize::from(!has_base), "{shown:?}");
        if !has_base {
            edited["containers"][0]["command"].as_array_mut().unwrap().pop();
        }
        bring_up(&[Goal::Kubeadm(KubeadmGoal::StaticPods, upgraded())], &host, &sample::material())
            .await;
        edited["containers"][0]["image"] = "registry.k8s.io/kube-scheduler:v1.36.1".into();
        assert_eq!(pod(&host, "kube-scheduler"), edited);
        if has_base {
            insta::assert_snapshot!(host.state().text(&manifest::path("kube-scheduler")));
        }
    }
}

#[tokio::test]
async fn conflict_blocks_until_both_values_agree() {
    let host = initialised().await;
    let goal = |level| {
        let node = node_with(|node| node.cluster.extra_args.scheduler.set("v", level));
        Goal::Kubeadm(KubeadmGoal::StaticPods, node)
    };
    edit_pod(&host, "kube-scheduler", true, |pod| add_flag(pod, "--v=6"));
    let before = host.history();
    insta::assert_snapshot!(check(&goal("2"), &host).await.refusals().next().unwrap());
    apply_alone(&goal("2"), &host).await.unwrap_err();
    assert_eq!(host.history(), before);

    assert!(!drifts(&goal("6"), &host).await[0].in_use);
    bring_up(&[goal("6"), init_goals().remove(4)], &host, &sample::material()).await;
    assert!(!pod(&host, "kube-scheduler").to_string().contains("--v="), "it was removed");
}

#[tokio::test]
async fn moved_data_of_etcd_stay_where_they_are() {
    let host = initialised().await;
    let volumes = json!([{"name": "etcd-data", "hostPath": {"path": "/srv/etcd"}}]);
    edit_pod(&host, "etcd", false, |pod| pod["volumes"] = volumes.clone());
    let node = node_with(|node| node.cluster.extra_args.etcd.set("snapshot-count", "5000"));
    bring_up(&[Goal::Etcd(EtcdGoal::EtcdMember(node))], &host, &sample::material()).await;
    assert_eq!(pod(&host, "etcd")["volumes"], volumes);
}

#[tokio::test]
async fn tuned_add_ons_are_upgraded() {
    for (has_base, without_kube_proxy) in [(true, false), (false, false), (false, true)] {
        let host = initialised().await;
        let map = |name| KUBE_PROXY_CONFIG.replace("kube-proxy", name);
        for record in RECORDS.iter().filter(|_| !has_base) {
            host.state().cluster.shared().objects.remove(&map(record)).unwrap();
        }
        for path in [COREDNS, KUBE_PROXY] {
            edit(&host, path, |it| container(it)["resources"]["limits"]["memory"] = "1Gi".into());
        }
        edit(&host, &map("coredns"), |it| it["data"]["Corefile"] = "edited".into());
        assert_satisfied(&init_goals()[11], &host).await;

        let mut node = upgraded();
        node.cluster.without_kube_proxy = without_kube_proxy;
        let goal = Goal::Cluster(ClusterGoal::Addons(node));
        let shown = drifts(&goal, &host).await;
        assert_eq!(
            shown.iter().filter(|it| it.in_use).count(),
            if without_kube_proxy { 1 } else { 2 }
        );
        bring_up(&[goal], &host, &sample::material()).await;
        for (path, is_upgraded) in [(COREDNS, true), (KUBE_PROXY, !without_kube_proxy)] {
            let found = container(&mut object(&host, path)).take();
            assert_eq!(found["resources"]["limits"]["memory"], "1Gi");
            assert_eq!(found["image"].as_str().unwrap().ends_with(":v1.36.1"), is_upgraded);
        }
        assert_eq!(object(&host, &map("coredns"))["data"]["Corefile"], "edited");
    }
}

#[tokio::test]
async fn edited_setting_of_kube_proxy_stays() {
    let host = initialised().await;
    let config = || {
        let map = object(&host, KUBE_PROXY_CONFIG);
        manifest::yaml(map["data"]["config.conf"].as_str().unwrap().as_bytes())
    };
    let mut edited = config();
    edited["oomScoreAdj"] = 0.into();
    edit(&host, KUBE_PROXY_CONFIG, |map| map["data"]["config.conf"] = edited.to_string().into());
    let with = |field: &str, value: Value| {
        let node = node_with(|node| node.cluster.kube_proxy.extend([(field.to_owned(), value)]));
        Goal::Cluster(ClusterGoal::Addons(node))
    };
    assert_eq!(check(&with("oomScoreAdj", json!(5)), &host).await.refusals().count(), 1);
    bring_up(&[with("mode", json!("ipvs"))], &host, &sample::material()).await;
    edited["mode"] = "ipvs".into();
    assert_eq!(config(), edited);
}

#[tokio::test]
async fn record_of_version_1_is_read() {
    let host = initialised().await;
    let path = KUBE_PROXY_CONFIG.replace("kube-proxy", RECORDS[0]);
    let record = r#"{"formatVersion":1,"kubernetes":"v1.35.0","objects":{}}"#;
    edit(&host, &path, |map| map["data"]["rendered.json"] = record.into());
    assert_eq!(drifts(&init_goals()[11], &host).await[0].found, "that of v1.35.0");
    edit(&host, &path, |map| map["data"]["rendered.json"] = record.replace(":1", ":2").into());
    of(&init_goals()[11]).check(&host).await.unwrap_err();
}

#[tokio::test]
async fn coredns_of_others_stays() {
    let goal = Goal::Cluster(ClusterGoal::Addons(upgraded()));
    for (image, label, stays) in [
        ("mirror.example.org/dns:v1.0.0", "a", true),
        ("registry.k8s.io/coredns:v1.40.0", "a", true),
        ("registry.k8s.io/coredns:v1.35.9", "app.kubernetes.io/managed-by", true),
        ("registry.k8s.io/coredns:v1.35.9", "a", false),
    ] {
        let host = initialised().await;
        edit(&host, COREDNS, |it| container(it)["image"] = image.into());
        edit(&host, COREDNS, |it| it["metadata"]["labels"][label] = "Helm".into());
        apply_alone(&goal, &host).await.unwrap();
        assert_eq!(container(&mut object(&host, COREDNS))["image"] == image, stays, "{image}");
    }
}

#[tokio::test]
async fn edits_return_after_a_restore() {
    let host = initialised().await;
    edit_pod(&host, "kube-scheduler", true, |pod| add_flag(pod, "--v=6"));
    let edited = pod(&host, "kube-scheduler");
    let (id, source) = ("1".to_owned(), quorate_proto::RestoreSource::Survivor);
    let restore = quorate_proto::Restore { id, source, node: sample::name("cp-1") };
    let goals = [Goal::Etcd(EtcdGoal::EtcdStopped(restore)), init_goals().remove(4)];
    bring_up(&goals, &host, &sample::material()).await;
    assert_eq!(pod(&host, "kube-scheduler"), edited);
}

#[tokio::test]
async fn cluster_that_matches_gets_its_bases() {
    let (host, record) = (initialised().await, KUBE_PROXY_CONFIG.replace("kube-proxy", RECORDS[1]));
    edit_pod(&host, "kube-scheduler", false, |_| {});
    host.state().cluster.shared().objects.remove(&record);
    crate::executor::drift::watch(&host, &init_goals()).await.unwrap();
    edit_pod(&host, "kube-scheduler", false, |pod| add_flag(pod, "--v=6"));
    assert_satisfied(&init_goals()[4], &host).await;
    assert!(!object(&host, &record).is_null());
}

#[tokio::test]
async fn pings_of_kube_proxy_follow_the_failover() {
    let host = initialised().await;
    for timeout_s in [Some(2), Some(10), None, Some(2)] {
        let node = node_with(|node| node.cluster.custom.kube_proxy_ping_s = timeout_s);
        bring_up(&[Goal::Cluster(ClusterGoal::Addons(node))], &host, &sample::material()).await;
        let variables = container(&mut object(&host, KUBE_PROXY))["env"].take();
        let mut variables = variables.as_array().into_iter().flatten();
        let found = variables.find(|variable| variable["name"] == "HTTP2_PING_TIMEOUT_SECONDS");
        assert_eq!(
            found.map(|found| found["value"].clone()),
            timeout_s.map(|s| json!(s.to_string()))
        );
    }
}

//! Pods that have an older template, or started before a change of their ConfigMap.

use super::repairs::apply_alone;
use super::*;
use crate::goal::cluster::rollout;
use crate::kubernetes::workloads::Id;

const POD: &str = "/api/v1/namespaces/kube-system/pods/old";

/// Returns a pod on a node that started at noon of this day.
fn pod(name: &str, app: &str, node: &str, day: u8) -> Value {
    json!({
        "metadata": {"name": name, "labels": {"k8s-app": app}},
        "spec": {"nodeName": node},
        "status": {
            "startTime": format!("2026-03-{day:02}T12:00:00Z"),
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    })
}

/// Returns a cluster with a network, whose nodes are Ready.
async fn networked() -> FakeHost {
    let host = initialised().await;
    apply_alone(&Goal::Cluster(ClusterGoal::Network(flannel())), &host).await.unwrap();
    host
}

#[tokio::test]
async fn pod_older_than_config_is_outdated() {
    let host = networked().await;
    let cluster = host.state().cluster.clone();
    let written = json!([{"time": "2026-03-01T12:00:00Z"}, {"time": "2026-03-02T12:00:00Z"}]);
    let config = serde_json::from_value(json!({"managedFields": written})).unwrap();
    edit(&host, KUBE_PROXY, |set| {
        set["metadata"]["annotations"]["deprecated.daemonset.template.generation"] = "2".into();
    });
    let (id, written) = (Id::kube_proxy(), rollout::written(&config));
    let older = async || rollout::check(&host, &id, written).await.unwrap().is_some();
    for (day, is_older) in [(1, true), (3, false)] {
        let pod = pod("old", "kube-proxy", "cp-1", day);
        cluster.shared().objects.insert(POD.to_owned(), pod);
        assert_eq!(older().await, is_older, "{day}");
    }
    for (generation, is_older) in [("1", true), ("2", false)] {
        let mut pod = pod("old", "kube-proxy", "cp-1", 3);
        pod["metadata"]["labels"]["pod-template-generation"] = generation.into();
        cluster.shared().objects.insert(POD.to_owned(), pod);
        assert_eq!(older().await, is_older, "template {generation}");
    }
    // Nothing replaces the pod of a node that is down.
    cluster.shared().objects.insert(POD.to_owned(), pod("old", "kube-proxy", "worker-9", 1));
    assert!(!older().await);
}

const CALICO: &str = "apiVersion: v1\nkind: ConfigMap\n\
                      metadata: {name: calico-config, namespace: kube-system}\n---\n\
                      apiVersion: apps/v1\nkind: DaemonSet\n\
                      metadata: {name: calico-node, namespace: kube-system}\n\
                      spec: {selector: {matchLabels: {k8s-app: calico-node}}}\n";

fn network(name: &str, yaml: &str) -> Goal {
    let (name, yaml, sha256) = (name.to_owned(), yaml.to_owned(), Sha256::of(yaml.as_bytes()));
    Goal::Cluster(ClusterGoal::Network(Manifest { name, yaml, sha256 }))
}

#[tokio::test]
async fn network_ignores_other_pods_of_its_namespace() {
    let host = initialised().await;
    let goal = network("calico", CALICO);
    apply(&goal, &host, &sample::material()).await.unwrap();
    let cluster = host.state().cluster.clone();
    let config = "/api/v1/namespaces/kube-system/configmaps/calico-config";
    let written = json!({"metadata": {"managedFields": [{"time": "2026-03-02T12:00:00Z"}]}});
    cluster.shared().objects.insert(config.to_owned(), written);
    for (app, is_satisfied) in [("kube-proxy", true), ("calico-node", false)] {
        cluster.shared().objects.insert(POD.to_owned(), pod("old", app, "cp-1", 1));
        assert_eq!(of(&goal).check(&host).await.unwrap().is_satisfied(), is_satisfied, "{app}");
    }
    apply(&goal, &host, &sample::material()).await.unwrap();
    assert_satisfied(&goal, &host).await;
    assert!(host.history().contains(&format!("deleting {POD}")), "{:?}", host.history());
}

#[tokio::test]
async fn second_network_is_refused() {
    let host = networked().await;
    let finding = check(&network("calico", CALICO), &host).await;
    let Finding::Refused { why } = finding else { panic!("{finding:?}") };
    assert!(why.contains("kube-flannel-ds"), "{why}");
    let renamed = network("flannel-0.28", &format!("{FLANNEL}spec: {{}}\n"));
    assert!(matches!(check(&renamed, &host).await, Finding::Drifted(_)));
}

#[tokio::test]
async fn other_backend_of_flannel_is_refused() {
    let host = initialised().await;
    let with = |backend: &str| {
        let config = format!(
            "{FLANNEL}---\napiVersion: v1\nkind: ConfigMap\n\
                      metadata: {{name: c, namespace: kube-flannel}}\n\
             data: {{net-conf.json: '{{\"Backend\": {{\"Type\": \"{backend}\"}}}}'}}\n"
        );
        network("flannel", &config)
    };
    apply(&with("vxlan"), &host, &sample::material()).await.unwrap();
    assert_satisfied(&with("vxlan"), &host).await;
    let finding = check(&with("host-gw"), &host).await;
    assert!(matches!(finding, Finding::Refused { .. }), "{finding:?}");
}

#[tokio::test]
async fn pods_may_end_before_they_are_replaced() {
    let host = networked().await;
    let cluster = host.state().cluster.clone();
    let start = |day| {
        cluster.shared().objects.insert(POD.to_owned(), pod("old", "kube-proxy", "cp-1", day))
    };
    start(1);
    let progress = Progress::new(mpsc::unbounded_channel().0);
    let work = Work { progress: &progress, material: None };
    let (before, began_ms) = (host.history(), crate::host::Clock::uptime_ms(&host));
    let (id, written) = (Id::kube_proxy(), "2026-03-02T12:00:00Z".parse().ok());
    let controller = async {
        while host.state().uptime_ms == began_ms {
            tokio::task::yield_now().await;
        }
        start(3);
    };
    tokio::join!(rollout::apply(&host, &work, &id, written, rollout::Pace::OfCluster), controller)
        .0
        .unwrap();
    assert_eq!(host.history(), before);
}

#[tokio::test]
async fn overwritten_fields_are_shown_without_values() {
    let host = networked().await;
    let path = "/api/v1/namespaces/shop/configmaps/db";
    edit(&host, path, |map| map["data"]["url"] = "canary".into());
    let map =
        "{apiVersion: v1, kind: ConfigMap, metadata: {name: db, namespace: shop}, data: {url: x}}";
    let goal = network("flannel", &format!("{FLANNEL}---\n{map}"));
    for (manager, shown) in [("helm", "ConfigMap db"), ("quorate", "url in ConfigMap db")] {
        edit(&host, path, |map| map["metadata"]["managedFields"] = json!([{"manager": manager}]));
        let drifts = repairs::drifts(&goal, &host).await;
        assert_eq!(drifts[1].what, shown);
        assert!(!format!("{drifts:?}").contains("canary"));
    }
}

//! Manifests and charts of cluster.yaml.

use quorate_proto::Drift;
use quorate_proto::goal::{
    Addon, AddonContent, AddonObject, AddonReadiness, AddonRemoval, AddonSource, AddonStage, Chart,
    ChartOrigin, Helm, ObjectId,
};

use super::*;

const WEB: &str = "/apis/apps/v1/namespaces/shop/deployments/web";
const SETTINGS: &str = "/api/v1/namespaces/shop/configmaps/settings";
const PASSWORD: &str = "/api/v1/namespaces/shop/secrets/password";
pub(super) const REVISION: &str = "/api/v1/namespaces/shop/secrets/sh.helm.release.v1.web.v";

pub(super) fn goals() -> Vec<Goal> {
    let ready = AddonReadiness { name: "web".to_owned(), timeout_s: 60 };
    vec![installed(chart("1")), Goal::Cluster(ClusterGoal::AddonReady(ready)), removed()]
}

fn helm() -> Helm {
    Helm { version: "v4.2.0".parse().unwrap(), archives: [].into() }
}

fn addon(source: AddonSource, values: Vec<(String, String)>) -> Addon {
    let (name, namespace) = ("web".to_owned(), "shop".to_owned());
    let (stage, operands) = (AddonStage::Last, Vec::new());
    Addon { name, namespace, source, values, stage, timeout_s: 60, wait: true, operands }
}

pub(super) fn chart(replicas: &str) -> Addon {
    let origin = ChartOrigin::Sent("chart".to_owned());
    let chart = Chart { helm: helm(), origin, take_ownership: false };
    addon(AddonSource::Chart(chart), vec![("values.replicas".to_owned(), replicas.to_owned())])
}

fn manifests(objects: &[(&str, &str, Value)]) -> Addon {
    let (mut all, mut values) = (Vec::new(), Vec::new());
    for (kind, name, data) in objects {
        let api_version = match *kind {
            "Widget" => "example.org/v1",
            "StatefulSet" => "apps/v1",
            _ => "v1",
        }
        .to_owned();
        let json = json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "data": data});
        let (kind, name) = ((*kind).to_owned(), (*name).to_owned());
        let id = ObjectId { api_version, kind, namespace: None, name };
        values.push((id.to_string(), data.to_string()));
        all.push(AddonObject { content: (id.kind != "Secret").then(|| json.to_string()), id });
    }
    addon(AddonSource::Manifests(all), values)
}

fn settings(colour: &str) -> (&str, &str, Value) {
    ("ConfigMap", "settings", json!({"colour": colour}))
}

pub(super) fn installed(addon: Addon) -> Goal {
    Goal::Cluster(ClusterGoal::AddonInstalled(Box::new(addon)))
}

pub(super) fn removed() -> Goal {
    let removal = AddonRemoval { name: "web".to_owned(), helm: helm(), timeout_s: 60 };
    Goal::Cluster(ClusterGoal::AddonRemoved(removal))
}

pub(super) fn with_values(values: &str) -> JoinMaterial {
    let secret = |text: &str| Secret::new(text.to_owned());
    let password = r#"{"apiVersion":"v1","kind":"Secret","metadata":{"name":"password"}}"#;
    let content = AddonContent {
        values: vec![secret(values)],
        files: [("chart/Chart.yaml".to_owned(), secret("e30="))].into(),
        secrets: [("Secret password".to_owned(), secret(password))].into(),
    };
    JoinMaterial { addons: [("web".to_owned(), content)].into(), ..sample::material() }
}

pub(super) async fn cluster() -> FakeHost {
    let host = initialised().await;
    let kinds = [
        ("ConfigMap", true),
        ("Secret", true),
        ("PersistentVolume", false),
        ("PersistentVolumeClaim", true),
    ];
    let resources = kinds.map(|(kind, namespaced)| {
        let name = format!("{}s", kind.to_lowercase());
        json!({"kind": kind, "name": name, "namespaced": namespaced})
    });
    edit(&host, "/api/v1", |it| *it = json!({"groupVersion": "v1", "resources": resources}));
    host
}

pub(super) async fn install(addon: Addon, host: &FakeHost) {
    bring_up(&[installed(addon)], host, &with_values("")).await;
}

pub(super) async fn drifts(addon: Addon, host: &FakeHost) -> Vec<Drift> {
    let finding = check(&installed(addon), host).await;
    let Finding::Drifted(drifts) = finding else { panic!("{finding:?}") };
    drifts
}

#[tokio::test]
async fn chart_is_installed_changed_and_uninstalled() {
    let host = cluster().await;
    assert!(!check(&installed(chart("1")), &host).await.is_in_use());
    bring_up(&goals()[..2], &host, &with_values("path: '{dir}'")).await;
    assert_eq!(object(&host, WEB)["metadata"]["annotations"]["values"], "path: '{dir}'");
    assert!(!host.history().concat().contains("{dir}"));
    assert_eq!(drifts(chart("2"), &host).await, [Drift::new("values.replicas", "1", "2").in_use()]);
    install(chart("2"), &host).await;
    bring_up(&[removed()], &host, &with_values("")).await;
    assert_eq!(object(&host, WEB), Value::Null);
}

#[tokio::test]
async fn interrupted_installation_is_completed() {
    for addon in [chart("1"), manifests(&[settings("red")])] {
        for changes in 0.. {
            let host = cluster().await;
            host.interrupt_after(changes);
            let ended = apply(&installed(addon.clone()), &host, &with_values("")).await;
            host.revive();
            install(addon.clone(), &host).await;
            if ended.is_ok() {
                break;
            }
        }
    }
}

#[tokio::test]
async fn failed_upgrade_differs_from_former_inputs() {
    let host = cluster().await;
    install(chart("1"), &host).await;
    apply(&installed(chart("2")), &host, &with_values("fail: hook")).await.unwrap_err();
    assert_eq!(drifts(chart("1"), &host).await[0].found, "partly installed");
}

#[tokio::test]
async fn only_own_pending_revision_is_removed() {
    let host = cluster().await;
    install(chart("1"), &host).await;
    let leave_pending = |revision: u8| {
        edit(&host, &format!("{REVISION}{revision}"), |it| {
            it["metadata"]["labels"]["status"] = "pending-upgrade".into();
        });
    };
    apply(&installed(chart("2")), &host, &with_values("fail: hook")).await.unwrap_err();
    leave_pending(2);
    install(chart("2"), &host).await;

    apply(&installed(chart("3")), &host, &with_values("fail: hook")).await.unwrap_err();
    leave_pending(3);
    edit(&host, &format!("{REVISION}3"), |it| {
        it["metadata"]["labels"]["quorate.dev/revision"] = "2".into();
    });
    let refused = apply(&installed(chart("3")), &host, &with_values("")).await;
    assert!(matches!(refused, Err(HostError::Refused(_))), "{refused:?}");
    assert_ne!(object(&host, &format!("{REVISION}3")), Value::Null);
}

#[tokio::test]
async fn release_of_others_is_announced_and_kept() {
    let host = cluster().await;
    let labels = json!({"owner": "helm", "name": "web", "version": "1", "status": "deployed"});
    edit(&host, &format!("{REVISION}1"), |it| *it = json!({"metadata": {"labels": labels}}));
    assert!(drifts(chart("1"), &host).await.iter().any(|drift| drift.foreign && drift.in_use));
    assert_satisfied(&removed(), &host).await;
    apply(&installed(chart("1")), &host, &with_values("fail: hook")).await.unwrap_err();
    bring_up(&[removed()], &host, &with_values("")).await;
    assert_ne!(object(&host, &format!("{REVISION}1")), Value::Null);
}

#[tokio::test]
async fn unready_workload_fails_the_installation() {
    let host = cluster().await;
    install(chart("1"), &host).await;
    edit(&host, WEB, |it| it["status"] = json!({"updatedReplicas": 1}));
    let waited = apply(&goals()[1], &host, &with_values("")).await;
    assert!(matches!(waited, Err(HostError::WaitTimeout(_))), "{waited:?}");
}

#[tokio::test]
async fn wait_says_why_a_pod_does_not_start() {
    let unscheduled = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable"});
    let waiting = json!({"state": {"waiting": {"reason": "ImagePullBackOff"}}});
    for (status, why) in [
        (json!({"conditions": [unscheduled]}), "pod web-1 has Unschedulable"),
        (json!({"containerStatuses": [waiting]}), "pod web-1 has ImagePullBackOff"),
    ] {
        let host = cluster().await;
        install(chart("1"), &host).await;
        edit(&host, WEB, |it| {
            it["spec"]["selector"] = json!({"matchLabels": {"app": "web"}});
            it["status"] = json!({"updatedReplicas": 1});
        });
        for app in ["other", "web"] {
            let metadata = json!({"name": format!("{app}-1"), "labels": {"app": app}});
            edit(&host, &format!("/api/v1/namespaces/shop/pods/{app}-1"), |it| {
                *it = json!({"metadata": metadata, "status": status});
            });
        }
        let error = apply(&goals()[1], &host, &with_values("")).await.unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[tokio::test]
async fn evidence_has_events_and_no_line_of_a_log() {
    const SHOP: &str = "/api/v1/namespaces/shop";
    let host = cluster().await;
    install(chart("1"), &host).await;
    edit(&host, WEB, |it| {
        it["spec"]["selector"] = json!({"matchLabels": {"app": "web"}});
        let quota =
            json!({"type": "ReplicaFailure", "status": "True", "message": "exceeded quota"});
        it["status"] = json!({"conditions": [quota]});
    });
    let crashing = json!({"containerStatuses": [
        {"name": "proxy", "ready": true},
        {"name": "server", "state": {"waiting": {"reason": "CrashLoopBackOff"}}},
    ]});
    let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
    let pulled = json!({"type": "Normal", "reason": "Pulled"});
    let back_off = json!({"type": "Warning", "reason": "BackOff", "message": "restarting"});
    let pod = |app: &str, status: &Value| {
        let spec = json!({"nodeName": "worker-2", "containers": []});
        json!({"metadata": {"labels": {"app": app}}, "spec": spec, "status": status})
    };
    for (path, object) in [
        ("pods/web-1", pod("web", &crashing)),
        ("pods/web-1/log", json!("login failed, password=hunter2hunter2\n")),
        ("pods/web-2", pod("web", &ready)),
        ("pods/widget-1", pod("widget", &crashing)),
        ("events", json!({"metadata": {}, "items": [pulled, back_off]})),
    ] {
        edit(&host, &format!("{SHOP}/{path}"), |it| *it = object);
    }
    insta::assert_snapshot!(crate::goal::addon_evidence(&host, "web").await.join("\n"));
}

#[tokio::test]
async fn plan_names_changed_fields_and_deletions() {
    let host = cluster().await;
    let volume = ("PersistentVolume", "data", Value::Null);
    install(manifests(&[settings("red"), ("Secret", "password", Value::Null), volume]), &host)
        .await;
    assert_ne!(object(&host, PASSWORD), Value::Null);
    let found = drifts(manifests(&[settings("blue")]), &host).await;
    let found = Vec::from_iter(found.iter().map(|it| [it.what.as_str(), &it.wanted]));
    let changed = ["colour in ConfigMap settings", "as in the manifest"];
    assert_eq!(found, [changed, ["Secret password", "deleted"]]);

    install(manifests(&[settings("blue")]), &host).await;
    assert_eq!(object(&host, SETTINGS)["data"]["colour"], "blue");
    assert_eq!(object(&host, PASSWORD), Value::Null);
    assert_ne!(object(&host, "/api/v1/persistentvolumes/data"), Value::Null);
}

#[tokio::test]
async fn object_of_another_addon_is_not_deleted() {
    let host = cluster().await;
    install(manifests(&[settings("red")]), &host).await;
    edit(&host, SETTINGS, |it| it["metadata"]["annotations"]["quorate.dev/addon"] = "new".into());
    bring_up(&[removed()], &host, &with_values("")).await;
    assert_ne!(object(&host, SETTINGS), Value::Null);
}

#[tokio::test]
async fn edit_stays_and_deleted_object_returns() {
    let host = cluster().await;
    let addon = manifests(&[settings("red")]);
    install(addon.clone(), &host).await;
    edit(&host, SETTINGS, |it| it["data"]["colour"] = "green".into());
    assert_satisfied(&installed(addon.clone()), &host).await;
    host.state().cluster.shared().objects.remove(SETTINGS);
    assert_eq!(drifts(addon, &host).await[0].found, "missing");
}

#[tokio::test]
async fn unknown_kind_is_awaited() {
    let host = cluster().await;
    let goal = installed(manifests(&[("Widget", "one", Value::Null)]));
    let waited = apply(&goal, &host, &with_values("")).await;
    assert!(matches!(&waited, Err(HostError::WaitTimeout(why)) if why.contains("Widget")));
}

#[tokio::test(start_paused = true)]
async fn starting_aggregated_api_is_awaited() {
    let host = cluster().await;
    let addon = manifests(&[("Widget", "one", Value::Null)]);
    edit(&host, "/apis/example.org/v1", |it| it["kind"] = "Status".into());
    let (progress, material) = (Progress::new(mpsc::unbounded_channel().0), with_values(""));
    let AddonSource::Manifests(objects) = &addon.source else { panic!() };
    let source = crate::goal::objects::Source {
        name: "web",
        namespace: "shop",
        mark: None,
        limit: std::time::Duration::from_secs(1),
    };
    let work = Work { progress: &progress, material: Some(&material) };
    let waited = source.apply(&host, &work, &[(&objects[0].id, "{}")]).await;
    assert!(matches!(&waited, Err(HostError::WaitTimeout(why)) if why.contains("unavailable")));
}

#[tokio::test]
async fn large_change_has_few_dry_runs() {
    let (host, names) = (cluster().await, Vec::from_iter((0..32).map(|it| format!("part-{it}"))));
    let edition = |text: &str| {
        let data = json!({"text": text.repeat(90_000)});
        let mut addon = manifests(&Vec::from_iter(
            names.iter().map(|it| ("ConfigMap", it.as_str(), data.clone())),
        ));
        addon.values.iter_mut().for_each(|(_, digest)| *digest = text.to_owned());
        addon
    };
    install(edition("1"), &host).await;
    let before = host.state().cluster.shared().requests;
    assert_eq!(drifts(edition("2"), &host).await.len(), 32);
    assert!(host.state().cluster.shared().requests - before < 64);
}

#[tokio::test]
async fn pod_of_a_failed_roll_out_is_replaced() {
    let host = cluster().await;
    let pod = |name: &str| format!("/api/v1/namespaces/shop/pods/{name}");
    edit(&host, "/apis/apps/v1/namespaces/shop/statefulsets/db", |it| {
        let status = json!({"replicas": 3, "currentRevision": "old", "updateRevision": "new"});
        *it = json!({"spec": {"replicas": 3}, "status": status});
    });
    for revision in ["old", "failed", "new"] {
        let owners = json!([{"kind": "StatefulSet", "name": "db"}]);
        let metadata =
            json!({"labels": {"controller-revision-hash": revision}, "ownerReferences": owners});
        edit(&host, &pod(revision), |it| it["metadata"] = metadata);
    }
    let goal = installed(manifests(&[("StatefulSet", "db", Value::Null)]));
    apply(&goal, &host, &with_values("")).await.unwrap_err();
    let exists = ["old", "failed", "new"].map(|it| !object(&host, &pod(it)).is_null());
    assert_eq!(exists, [true, false, true]);
}

#[tokio::test]
async fn second_place_and_second_network_are_refused() {
    let host = cluster().await;
    install(chart("1"), &host).await;
    bring_up(&[Goal::Cluster(ClusterGoal::Network(flannel()))], &host, &sample::material()).await;
    for other in [
        Addon { namespace: "other".to_owned(), ..chart("1") },
        manifests(&[settings("red")]),
        Addon { stage: AddonStage::Network, ..chart("1") },
    ] {
        assert!(matches!(check(&installed(other), &host).await, Finding::Refused { .. }));
    }
}

#[tokio::test]
async fn record_of_version_1_is_read() {
    let host = cluster().await;
    install(chart("1"), &host).await;
    let stored = include_str!("../../../../../tests/compat/addon-1/record.json");
    edit(&host, "/api/v1/namespaces/kube-system/configmaps/quorate-addon-web", |it| {
        it["data"]["record"] = stored.into();
    });
    // It has no input with the version of a local chart.
    let mut titled = chart("1");
    titled.values.push((Addon::CHART.to_owned(), "web 1.0.0".to_owned()));
    assert_satisfied(&installed(titled), &host).await;
    assert_satisfied(&installed(chart("1")), &host).await;
}

//! Failed revisions, takeovers and deletions of a chart's release.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::goal::Addon;

use super::addons::{REVISION, chart, cluster, drifts, installed, removed, with_values};
use super::*;
use crate::goal::preview_chart;

const CLAIM: &str = "/api/v1/namespaces/shop/persistentvolumeclaims/data";
const GOOD: &str = "ConfigMap settings mode\nConfigMap old\nPersistentVolumeClaim data";
const BAD: &str = "ConfigMap settings mode harmful\nConfigMap stray\nfail: hook";
const WORSE: &str = "ConfigMap settings worse\nConfigMap other\nfail: hook";
const CORRECTED: &str = "ConfigMap settings mode more\nPersistentVolumeClaim data";

async fn upgrade(values: &str, host: &FakeHost) -> bool {
    apply(&installed(chart(values)), host, &with_values(values)).await.is_ok()
}

fn objects(host: &FakeHost) -> BTreeMap<String, Value> {
    let mut all = host.state().cluster.shared().objects.clone();
    all.retain(|path, _| path.contains("/namespaces/shop/") && !path.starts_with(REVISION));
    all
}

fn lines(finding: &Finding) -> Vec<String> {
    let Finding::Drifted(drifts) = finding else { panic!("{finding:?}") };
    drifts.iter().map(|it| format!("{}: {} -> {}", it.what, it.found, it.wanted)).collect()
}

async fn previewed(addon: &Addon, values: &str, host: &FakeHost) -> Vec<String> {
    let state = || {
        let state = host.state();
        (state.files.clone(), state.cluster.shared().objects.clone())
    };
    let before = state();
    let finding = preview_chart(host, addon, &with_values(values).addons["web"]).await;
    assert!(before == state());
    lines(&finding)
}

/// Stores a deployed revision, as another Helm does.
pub(super) fn deploy(host: &FakeHost, revision: u8, content: &Value) {
    let version = revision.to_string();
    let labels = json!({"owner": "helm", "name": "web", "version": version, "status": "deployed"});
    let data = json!({"release": STANDARD.encode(STANDARD.encode(content.to_string()))});
    edit(host, &format!("{REVISION}{revision}"), |it| {
        *it = json!({"metadata": {"labels": labels}, "data": data});
    });
}

#[tokio::test]
async fn failures_end_like_a_clean_installation() {
    for history in [&[GOOD, BAD][..], &[GOOD, BAD, BAD, WORSE], &[BAD], &[BAD, BAD, WORSE]] {
        for last in [GOOD, CORRECTED] {
            let (host, clean) = (cluster().await, cluster().await);
            for values in history {
                assert_eq!(upgrade(values, &host).await, *values == GOOD);
            }
            assert!(upgrade(last, &host).await && upgrade(last, &clean).await);
            assert_eq!(objects(&host), objects(&clean), "{history:?}, then {last:?}");
            assert_satisfied(&installed(chart(last)), &host).await;
            // Only without a revision does Helm run the hooks of an installation.
            let is_first = object(&host, &format!("{REVISION}2")).is_null();
            assert_eq!(is_first, history[0] != GOOD);
        }
    }
}

#[tokio::test]
async fn interrupted_way_back_is_completed() {
    let clean = cluster().await;
    assert!(upgrade(GOOD, &clean).await);
    for changes in 0.. {
        let host = cluster().await;
        assert!(upgrade(GOOD, &host).await && !upgrade(BAD, &host).await);
        host.interrupt_after(changes);
        let has_ended = upgrade(GOOD, &host).await;
        host.revive();
        assert!(upgrade(GOOD, &host).await);
        assert_eq!(objects(&host), objects(&clean), "after {changes} changes");
        if has_ended {
            break;
        }
    }
}

#[tokio::test]
async fn repetition_needs_no_rollback() {
    let host = cluster().await;
    assert!(upgrade(GOOD, &host).await && !upgrade(BAD, &host).await && !upgrade(BAD, &host).await);
    assert!(!host.history().concat().contains("helm rollback"));
}

#[tokio::test]
async fn upgrade_announces_deletions_and_keeps_claims() {
    let (host, next) = (cluster().await, "ConfigMap settings mode");
    assert!(upgrade(GOOD, &host).await);
    let claim = object(&host, CLAIM);
    let kept = "PersistentVolumeClaim data: present -> kept, until you remove it with kubectl";
    assert_eq!(
        previewed(&chart(next), next, &host).await,
        ["ConfigMap old: present -> deleted", kept]
    );
    assert!(upgrade(next, &host).await);
    assert_eq!((objects(&host).len(), object(&host, CLAIM)), (3, claim));
}

#[tokio::test]
async fn uninstallation_lists_all_and_keeps_claims() {
    for changes in 0.. {
        let host = cluster().await;
        assert!(upgrade(GOOD, &host).await && !upgrade(BAD, &host).await);
        let planned = lines(&check(&removed(), &host).await);
        let deleted = planned.iter().filter_map(|it| it.strip_suffix(": present -> deleted"));
        let all = ["ConfigMap settings", "ConfigMap old", "Deployment web", "ConfigMap stray"];
        assert_eq!(Vec::from_iter(deleted), all);
        host.interrupt_after(changes);
        let has_ended = apply(&removed(), &host, &with_values("")).await.is_ok();
        host.revive();
        bring_up(&[removed()], &host, &with_values("")).await;
        assert_eq!(Vec::from_iter(objects(&host).keys()), [CLAIM]);
        assert_eq!(object(&host, &format!("{REVISION}1")), Value::Null);
        if has_ended {
            break;
        }
    }
}

#[tokio::test]
async fn takeover_shows_version_and_public_values() {
    let host = cluster().await;
    let config = json!({
        "ipam": "pool", "same": 1, "debug": true, "dsn": "hunter2", "adminPassword": 1234,
        "url": "db://me:hunter2@db", "file": {"pin": 1234},
    });
    deploy(
        &host,
        1,
        &json!({"chart": {"metadata": {"name": "web", "version": "3.0.0"}}, "config": config}),
    );
    let inputs = [("chart", "web 1.0.0"), ("values.ipam", "\"node\""), ("values.url", "\"db\"")];
    let values = inputs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let addon = Addon { values, ..chart("") };
    let checked = lines(&Finding::Drifted(drifts(addon.clone(), &host).await));
    assert!(checked.contains(&"chart of the release: web 3.0.0 -> web 1.0.0".to_owned()));
    assert_eq!(
        previewed(&addon, "{ipam: node, same: 1, url: db, file: {pin: 5678}}", &host).await,
        [
            "values.adminPassword of the release: (hidden) -> not set",
            "values.debug of the release: true -> not set",
            "values.dsn of the release: (hidden) -> not set",
            "values.file.pin of the release: (hidden) -> (hidden; as in cluster.yaml)",
            "values.ipam of the release: \"pool\" -> \"node\"",
            "values.url of the release: (hidden) -> \"db\"",
        ]
    );
}

#[tokio::test]
async fn failed_preview_quotes_no_values_file() {
    let host = cluster().await;
    assert!(upgrade(GOOD, &host).await);
    let addon = Addon { values: vec![("valuesFiles[0]".to_owned(), String::new())], ..chart("") };
    let shown = previewed(&addon, "fail: template hunter2", &host).await.concat();
    assert!(shown.contains("not listed") && !shown.contains("hunter2"), "{shown}");
}

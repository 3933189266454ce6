//! Add-ons, and the network plugins that are charts.

use quorate_proto::goal::{Addon, AddonSource, AddonStage};
use serde_json::json;

use super::*;

const MANIFEST: &str = "\
apiVersion: example.org/v1
kind: Widget
metadata: {name: one}
---
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Secret, metadata: {name: key}, stringData: {key: hunter2}}
- {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: widgets}}
";

pub(super) const FILES: [(&str, &str); 4] = [
    ("widgets.yaml", MANIFEST),
    ("private.yaml", "key: hunter2\n"),
    ("web/Chart.yaml", "{apiVersion: v2, name: web, version: 1.0.0}\n"),
    ("web/templates/web.yaml", "{{ .Values.text }}\n"),
];

fn listed(entries: &str) -> String {
    with(&format!("  addons: [{entries}]\n"))
}

fn goals(text: &str) -> Vec<Addon> {
    parsed(text).unwrap().spec.addons.goals().cloned().collect()
}

fn input(addon: &Addon, name: &str) -> Value {
    let (_, text) = addon.values.iter().find(|(key, _)| key == name).expect(name);
    serde_json::from_str(text).unwrap_or_else(|_| text.as_str().into())
}

#[test]
fn definitions_come_before_their_objects() {
    let addons = goals(&listed("{name: widgets, manifests: [widgets.yaml]}"));
    let AddonSource::Manifests(objects) = &addons[0].source else { panic!("{addons:?}") };
    let kinds = Vec::from_iter(objects.iter().map(|it| it.id.kind.as_str()));
    assert_eq!(kinds, ["CustomResourceDefinition", "Widget", "Secret"]);
}

#[test]
fn secrets_are_sent_and_in_no_goal() {
    let chart = "{name: web, chart: web, valuesFiles: [private.yaml], values: {password: hunter2}}";
    let text = listed(&format!("{{name: widgets, manifests: [widgets.yaml]}}, {chart}"));
    let addons = parsed(&text).unwrap().spec.addons;
    assert!(!json!(Vec::from_iter(addons.goals())).to_string().contains("hunter2"));
    assert_eq!(json!(addons.contents()).to_string().matches("hunter2").count(), 3);
}

#[test]
fn secret_in_values_is_a_warning() {
    for (values, is_secret) in [
        ("{admin: {password: hunter2}}", true),
        ("{env: [{name: DB_PASSWORD, value: hunter2}]}", true),
        ("{existingSecret: db, tls: {secretName: web}, token: ''}", false),
    ] {
        let loaded = parsed(&listed(&format!("{{name: web, chart: web, values: {values}}}")));
        let warns = loaded.unwrap().warnings.iter().any(|it| it.message.contains("be a secret"));
        assert_eq!(warns, is_secret, "{values}");
    }
}

#[test]
fn values_reach_helm_as_written() {
    let values = "{a: {b: '1', c: 1, d: null, e: \"x\\ny\"}, list: [{k: v}], empty: {}, none: ~}";
    let addons = parsed(&listed(&format!("{{name: web, chart: web, values: {values}}}")));
    let content = addons.unwrap().spec.addons.contents().remove("web").unwrap();
    let sent: Value = serde_json::from_str(content.values[0].expose()).unwrap();
    let a = json!({"b": "1", "c": 1, "d": null, "e": "x\ny"});
    assert_eq!(sent, json!({"a": a, "list": [{"k": "v"}], "empty": {}, "none": null}));
    assert_eq!(
        Vec::from_iter(content.files.keys()),
        ["chart/Chart.yaml", "chart/templates/web.yaml"]
    );
}

#[test]
fn cilium_follows_the_specification() {
    let cilium = goals(&swapped("{flannel: {}}", "cilium")).remove(0);
    assert_eq!((cilium.stage, cilium.namespace.as_str()), (AddonStage::Network, "kube-system"));
    assert_eq!(input(&cilium, "values.kubeProxyReplacement"), false);
    assert_eq!(input(&cilium, "values.k8sServiceHost"), "10.0.0.10");

    let text =
        dual_stack().replace("{flannel: {}}", "{cilium: {values: {operator: {replicas: 3}}}}");
    let cilium = goals(&format!("{text}  kubeadm: {{kubeProxy: false}}\n")).remove(0);
    assert_eq!(input(&cilium, "values.kubeProxyReplacement"), true);
    assert_eq!(input(&cilium, "values.ipv6.enabled"), true);
    assert_eq!(input(&cilium, "values.operator.replicas"), 3);
}

#[test]
fn calico_follows_the_specification() {
    let network = |addon: &Addon, field: &str| {
        input(addon, &format!("values.installation.calicoNetwork.{field}"))
    };
    let text = swapped("{flannel: {}}", "calico");
    let calico = goals(&text).remove(0);
    assert_eq!(network(&calico, "ipPools")[0]["cidr"], "10.244.0.0/16");
    assert_eq!(network(&calico, "linuxDataplane"), "Iptables");

    let calico = goals(&format!("{text}  kubeadm: {{kubeProxy: false}}\n")).remove(0);
    assert_eq!(network(&calico, "linuxDataplane"), "BPF");
    assert_eq!(input(&calico, "values.kubernetesServiceEndpoint.host"), "10.0.0.10");

    let newer = goals(&swapped("{flannel: {}}", "{calico: {version: v3.32.1}}"));
    assert_eq!(Vec::from_iter(newer.iter().map(|it| it.name.as_str())), ["calico-crds", "calico"]);
}

#[test]
fn any_addon_can_be_the_network() {
    let text = listed("{name: web, chart: web}").replace("{flannel: {}}", "{addon: web}");
    assert_eq!(goals(&text)[0].stage, AddonStage::Network);
}

#[test]
fn addons_are_checked() {
    let one = |fields: &str| listed(&format!("{{name: web, {fields}}}"));
    let widgets = "manifests: [widgets.yaml]";
    let cases = [
        (one("namespace: web"), "spec.addons[0]"),
        (one("chart: missing"), "spec.addons[0].chart"),
        (one("chart: private.yaml"), "spec.addons[0].chart"),
        (one("chart: web, version: 1.0.0"), "spec.addons[0].version"),
        (one("chart: web, repo: 'https://example.org', version: ^1.0"), "spec.addons[0].version"),
        (one("chart: a/web, repo: 'https://example.org', version: 1.0.0"), "spec.addons[0].repo"),
        (one("chart: 'oci://me:pw@example.org/web', version: 1.0.0"), "spec.addons[0].chart"),
        (one("chart: web, valuesFiles: [no-objects.yaml]"), "spec.addons[0].valuesFiles[0]"),
        (one("chart: web, timeout: 0s"), "spec.addons[0].timeout"),
        (one("chart: web, namespace: Web_1"), "spec.addons[0].namespace"),
        (one("manifests: [private.yaml]"), "spec.addons[0].manifests[0]"),
        (one(&format!("{widgets}, values: {{a: 1}}")), "spec.addons[0].values"),
        (listed("{name: web, chart: web}, {name: web, chart: web}"), "spec.addons[1].name"),
        (swapped("{flannel: {}}", "{addon: web}"), "spec.network.plugin.addon"),
        (with("  helm: {version: v3.19.0}\n"), "spec.helm.version"),
        (with("  helm: {mirror: 'http://example.org'}\n"), "spec.helm.mirror"),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
    let twice = listed(&format!("{{name: a, {widgets}}}, {{name: b, {widgets}}}"));
    assert_eq!(parsed(&twice).unwrap_err().0[0].path, "spec.addons[1].manifests[0]");
}

#[test]
fn unquoted_octal_value_is_a_warning() {
    let text = |mode: &str| listed(&format!("{{name: web, chart: web, values: {{a: [{mode}]}}}}"));
    let warning = only_problem(&text("0400"));
    assert!(warning.path == "spec.addons[0].values.a[0]" && warning.hint.ends_with(": 256"));
    assert_eq!(parsed(&text("'0400'")).unwrap().warnings, []);
}

#[test]
fn archive_shows_its_version_and_its_size() {
    let noise = (0..25_000_u32).map(|it| Sha256::of(&it.to_be_bytes()).to_string());
    for (template, warnings) in [(String::new(), 0), (String::from_iter(noise), 1)] {
        let packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        let mut archive = tar::Builder::new(packed);
        for (path, text) in [FILES[2], ("web/templates/a.yaml", &template)] {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len().try_into().unwrap());
            archive.append_data(&mut header, path, text.as_bytes()).unwrap();
        }
        let folder = tempfile::tempdir().unwrap();
        let packed = archive.into_inner().unwrap().finish().unwrap();
        fs::write(folder.path().join("web.tgz"), packed).unwrap();
        let loaded = parse(&listed("{name: web, chart: web.tgz}"), "", folder.path()).unwrap();
        assert_eq!(input(loaded.spec.addons.goals().next().unwrap(), "chart"), "web 1.0.0");
        assert_eq!(loaded.warnings.len(), warnings);
    }
}

#[test]
fn agents_learn_the_plugin_values_of_files() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("v.yaml"), "{ipam: {mode: multi-pool}, key: hunter2}").unwrap();
    let text = swapped("{flannel: {}}", "{cilium: {valuesFiles: [v.yaml]}}");
    let addons = parse(&text, "", folder.path()).unwrap().spec.addons;
    let cilium = addons.goals().next().unwrap();
    assert_eq!(input(cilium, "values.ipam.mode"), "multi-pool");
    assert!(!json!(cilium).to_string().contains("hunter2"));
}

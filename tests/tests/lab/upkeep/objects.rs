//! Objects that the API server does not let quorate write: immutable fields, and webhooks.

use std::time::Duration;

use super::{Edit, apply_objects, has_all, run, write};
use crate::cluster::{Cluster, until};

const ADDON: &str = "  - {name: setup, manifests: [setup.yaml], wait: false}\n";
const MANIFEST: &str = "---
{apiVersion: v1, kind: ConfigMap, metadata: {name: setup}, data: {version: 'VERSION'}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: setup}, spec: {template: {spec: {restartPolicy: Never,
 containers: [{name: setup, image: 'ghcr.io/flannel-io/flannel:v0.28.4', command: [echo, 'VERSION']}]}}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: setup}, immutable: true, stringData: {key: SECRET}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: setup}, spec: {replicas: 0, selector: {matchLabels: {app: LABEL}},
 template: {metadata: {labels: {app: LABEL}}, spec: {containers: [{name: setup, image: none}]}}}}";
/// Nothing listens at its port.
const WEBHOOK: &str = "{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: dead},
 webhooks: [{name: dead.example.org, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {url: 'https://10.77.0.1:1'},
  matchConditions: [{name: own, expression: \"object.metadata.name in ['quorate', 'quorate-runs']\"}],
  rules: [{apiGroups: ['*'], apiVersions: ['*'], operations: [CREATE, UPDATE], resources: [RESOURCE]}]}]}";
const WITHOUT_LEASE: &str = "continuing without the Lease";

pub(super) fn immutable_fields_are_found_before_a_change(cluster: &Cluster) {
    let specify = |version: &str, label: &str, secret: &str| {
        let text = MANIFEST.replace("VERSION", version).replace("LABEL", label);
        write(cluster, "setup.yaml", &text.replace("SECRET", secret));
    };
    let field = |object: &str, path: &str| {
        cluster.typed(&format!("get {object}/setup --output=jsonpath={{{path}}}"))
    };
    let edit = Edit::before(cluster, "  - {name: private,", ADDON);
    specify("1", "a", "a");
    run(cluster, "apply", 0);
    cluster.typed("wait job/setup --for=condition=Complete --timeout=2m");

    specify("2", "b", "a");
    has_all(
        &run(cluster, "apply", 4),
        &["spec.selector of Deployment setup cannot change", "kubectl delete deployment setup"],
    );
    // A plan has no Secrets, so the add-on's step finds this one.
    specify("2", "a", "b");
    has_all(&run(cluster, "apply", 1), &["of Secret setup cannot change"]);
    assert_eq!(field("configmap", ".data.version"), "1");

    specify("2", "a", "a");
    has_all(&run(cluster, "plan", 0), &["deleted and created again"]);
    run(cluster, "apply", 0);
    assert_eq!(field("job", ".spec.template.spec.containers[0].command[1]"), "2");
    drop(edit);
    let _edit =
        Edit::before(cluster, "  - {name: private,", "  - {name: setup, uninstall: true}\n");
    run(cluster, "apply", 0);
}

pub(super) fn lease_does_not_fail_silently(cluster: &Cluster) {
    let reject = |resource: &str, name: &str| {
        apply_objects(cluster, &WEBHOOK.replace("RESOURCE", resource));
        let write = format!(
            "kubectl --kubeconfig /etc/kubernetes/admin.conf -n kube-system annotate {resource} {name} a=b --dry-run=server"
        );
        let is_active = || !cluster.lab.in_node("cp-2", &["sh", "-c", &write]).status.success();
        until(Duration::from_secs(30), || is_active().then_some(())).unwrap();
    };
    reject("configmaps", "quorate-runs");
    assert!(!run(cluster, "apply", 0).contains(WITHOUT_LEASE));
    assert_eq!(
        cluster.typed("-n kube-system get lease quorate --output=jsonpath={.spec.holderIdentity}"),
        ""
    );
    reject("leases", "quorate");
    has_all(&run(cluster, "apply", 0), &[WITHOUT_LEASE, "dead.example.org"]);
    cluster.typed("delete validatingwebhookconfiguration dead");
}

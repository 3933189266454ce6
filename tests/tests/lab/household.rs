//! The workloads and edits of others that make a cluster lived in.

use std::fs;
use std::time::Duration;

use crate::cluster::{Cluster, until};

const OBJECTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/lab/tenants.yaml");
const SCHEDULER: &str = "/etc/kubernetes/manifests/kube-scheduler.yaml";
const PROXY_STRATEGY: &str =
    r#"{"spec":{"updateStrategy":{"rollingUpdate":{"maxUnavailable":2}}}}"#;
/// A large release of Helm.
const SECRET_BYTES: usize = 600_000;

impl Cluster {
    pub(crate) fn move_in(&self) {
        self.in_node(
            "cp-2",
            &format!(
                r"sed -e 's/^spec:/&\n  hostAliases: [{{ip: 127.0.0.9, hostnames: [id.example.org]}}]/' \
                      -e 's/^    - kube-scheduler/&\n    - --v=1/' {SCHEDULER} >/root/edited &&
                  mv /root/edited {SCHEDULER}"
            ),
        );
        self.kubectl(&["apply", "--filename", OBJECTS]);
        self.typed("-n shop delete secret held --wait=false");
        self.add_secrets("release", 4);
        self.typed("-n kube-system set resources deployment coredns --limits=memory=1Gi");
        self.typed(&format!("-n kube-system patch daemonset kube-proxy --patch={PROXY_STRATEGY}"));
        self.typed("-n kube-system annotate configmap kube-proxy example.org/seen=1");
        self.typed("-n kube-flannel annotate configmap kube-flannel-cfg example.org/seen=1");
        self.typed("-n kube-system rollout status deployment/coredns --timeout=2m");
        self.await_tenants();
        let is_restarted =
            || self.lab.in_node("cp-2", &["pgrep", "-f", "kube-scheduler --v=1"]).status.success();
        until(Duration::from_secs(120), || is_restarted().then_some(())).unwrap();
        // The new pods of CoreDNS may share a node.
        self.must(&["apply"]);
    }

    /// Runs kubectl with words that have no spaces.
    pub(crate) fn typed(&self, words: &str) -> String {
        self.kubectl(&Vec::from_iter(words.split(' ')))
    }

    pub(crate) fn await_tenants(&self) {
        self.typed("-n shop rollout status statefulset/db --timeout=3m");
    }

    /// Creates Secrets that have their name as a label.
    pub(crate) fn add_secrets(&self, name: &str, count: usize) {
        let secret = |number| {
            let metadata =
                serde_json::json!({"name": format!("{name}-{number}"), "labels": {name: ""}});
            let data = serde_json::json!({"release": "x".repeat(SECRET_BYTES)});
            format!(
                r#"{{"apiVersion": "v1", "kind": "Secret", "metadata": {metadata}, "stringData": {data}}}"#
            )
        };
        let file = self.lab.site.join("../secrets.json");
        fs::write(&file, String::from_iter((0..count).map(secret))).unwrap();
        self.kubectl(&["create", "--namespace=shop", "--filename", file.to_str().unwrap()]);
    }

    /// Runs commands while the webhook rejects new pods and requests for certificates.
    pub(crate) fn with_failing_webhook(&self, commands: impl FnOnce()) {
        let set = |policy: &str| {
            let patch = format!(
                r#"{{"webhooks":[{{"name":"policy.example.org","failurePolicy":"{policy}"}}]}}"#
            );
            self.typed(&format!("patch validatingwebhookconfiguration policy --patch={patch}"));
        };
        set("Fail");
        commands();
        set("Ignore");
    }

    /// Checks the edits of quorate's own objects.
    pub(crate) fn has_edits(&self) {
        for (object, edit) in [
            ("deployment/coredns", "memory: 1Gi"),
            ("daemonset/kube-proxy", "maxUnavailable: 2"),
            ("configmap/kube-proxy", "example.org/seen"),
        ] {
            let found = self.typed(&format!("-n kube-system get {object} --output=yaml"));
            assert!(found.contains(edit), "{edit} is lost: {found}");
        }
        self.in_node("cp-2", "grep id.example.org /proc/$(pidof kube-scheduler)/root/etc/hosts");
        assert!(self.arguments("cp-2", "kube-scheduler").contains("--v=1"));
    }
}

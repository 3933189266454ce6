//! Commands beside an administrator: a restored file takes effect, and a diagnosis disturbs nothing.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quorate_tests::lab::text;

use crate::cluster::{Cluster, until};
use crate::parts::{Part, selected};
use crate::wrong_data::await_verified;

const PARTS: [Part; 5] = [
    ("balancer", restored_timeouts_are_loaded),
    ("kubelet", young_setting_of_the_kubelet_stays),
    ("probe", probe_preempts_no_pod),
    ("policy", policy_that_exempts_controllers_blocks_nothing),
    ("audit", restored_audit_policy_is_loaded),
];
const HAPROXY: &str = "/etc/haproxy/haproxy.cfg";
const KUBELET: &str = "/var/lib/kubelet/config.yaml";
const SOON: Duration = Duration::from_secs(90);
/// A load balancer counts as having read a file that was written within a second of its reload.
const APART: Duration = Duration::from_secs(2);

const AUDIT: &str = "  kubeadm:
    files: [audit.yaml]
    extraArgs:
      apiServer: {audit-log-path: /var/log/kubernetes/audit.log, audit-policy-file: /etc/kubernetes/files/audit.yaml}
";
const POLICY: &str = r#"
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: host-network}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
    objectSelector: {matchLabels: {k8s-app: kube-proxy}}
  validations:
  - expression: "'system:serviceaccounts:kube-system' in request.userInfo.groups"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: host-network}
spec: {policyName: host-network, validationActions: [Deny]}
"#;

#[test]
#[ignore = "needs the lab"]
fn commands_respect_an_administrator() {
    let part = selected(PARTS);
    let cluster = Cluster::continued(Cluster::ready);
    part(&cluster);
    await_verified(&cluster);
}

fn create(cluster: &Cluster, objects: &str) {
    let file = cluster.lab.site.join("objects.yaml");
    fs::write(&file, objects).unwrap();
    cluster.kubectl(&["create", "--filename", file.to_str().unwrap()]);
}

/// Returns whether a watch without events stays open for its six seconds.
fn watch_lasts(cluster: &Cluster) -> bool {
    let watch = "kubectl --kubeconfig /etc/kubernetes/admin.conf get --raw \
                 '/api/v1/namespaces/default/podtemplates?watch=1&timeoutSeconds=6' || true";
    let began = Instant::now();
    cluster.in_node("cp-1", watch);
    began.elapsed() >= Duration::from_secs(6)
}

fn restored_timeouts_are_loaded(cluster: &Cluster) {
    let reload_with = |edit: &str| {
        let script =
            format!("cp {HAPROXY} /root; sed -Ei '{edit}' {HAPROXY}; systemctl reload haproxy");
        cluster.in_node("lb-1", &script);
        sleep(APART);
    };
    for is_restored_by_hand in [false, true] {
        reload_with(r"s/(timeout (client|server|tunnel)) .*/\1 2s/");
        assert!(!watch_lasts(cluster));
        if is_restored_by_hand {
            cluster.in_node("lb-1", &format!("cat /root/haproxy.cfg >{HAPROXY}"));
        }
        assert!(!cluster.verifies());
        cluster.must(&["repair", "--yes"]);
        assert!(watch_lasts(cluster));
    }
    reload_with(r"s/^defaults/&\n    maxconn 500/");
    assert!(text(&cluster.quorate(&["repair", "--yes"])).contains("cluster.yaml lacks"));
    // HAProxy rejects this, and continues with its previous configuration.
    cluster.in_node(
        "lb-1",
        &format!("grep maxconn {HAPROXY} && sed -i s/maxconn/maxconnn/ {HAPROXY}"),
    );
    cluster.must(&["repair", "--yes"]);
    cluster.in_node("lb-1", &format!("! grep maxconn {HAPROXY}"));
}

/// Restarts the kubelet of worker-2 with a limit of pods, and keeps a copy of its file.
fn limit_pods(cluster: &Cluster, most: usize) {
    let script = format!(
        "cp {KUBELET} /root; echo 'maxPods: {most}' >>{KUBELET}; systemctl restart kubelet"
    );
    cluster.in_node("worker-2", &script);
}

fn await_room_for(cluster: &Cluster, pods: usize) {
    let room = || cluster.typed("get node worker-2 --output=jsonpath={.status.allocatable.pods}");
    assert!(until(SOON, || (room() == pods.to_string()).then_some(())).is_some(), "{}", room());
}

fn young_setting_of_the_kubelet_stays(cluster: &Cluster) {
    let state = || cluster.in_node("worker-2", &format!("cat {KUBELET}; pidof kubelet"));
    limit_pods(cluster, 200);
    let before = state();
    assert!(text(&cluster.quorate(&["repair", "--yes"])).contains("cluster.yaml lacks"));
    assert_eq!(state(), before);

    let record = "grep -c maxPods /var/lib/quorate-executor/working/kubelet.json || true";
    let is_recorded = || (cluster.in_node("worker-2", record).trim() == "1").then_some(());
    assert!(until(SOON, is_recorded).is_some());
    cluster.in_node("worker-2", &format!("cat /root/config.yaml >{KUBELET}"));
    assert!(!cluster.verifies(), "the kubelet still runs with the setting");
    cluster.must(&["repair", "--yes"]);
    await_room_for(cluster, 110);
}

fn probe_preempts_no_pod(cluster: &Cluster) {
    let image = "grep -m1 -oE '[a-z0-9./-]+/pause:[0-9.]+' /etc/containerd/config.toml";
    let image = cluster.in_node("worker-2", image);
    cluster.typed("create priorityclass batch --value=-10");
    let overrides = r#"--overrides={"spec":{"nodeName":"worker-2","priorityClassName":"batch"}}"#;
    cluster.typed(&format!("run batch --image={} {overrides}", image.trim()));
    cluster.typed("wait pod/batch --for=condition=Ready --timeout=90s");
    let pods = cluster.typed("get pods -A --field-selector=spec.nodeName=worker-2 --output=name");
    limit_pods(cluster, pods.lines().count());
    await_room_for(cluster, pods.lines().count());

    let report = cluster.quorate(&["doctor", "--probe", "--output", "json"]);
    let report: serde_json::Value = serde_json::from_slice(&report.stdout).unwrap();
    assert_eq!(report["probe"]["nodes"]["worker-2"]["result"], "skipped");
    assert_eq!(report["probe"]["nodes"]["worker-1"]["result"], "started");
    let state = "get pod batch --output=jsonpath={.status.phase}{.metadata.deletionTimestamp}";
    assert_eq!(cluster.typed(state), "Running");
    cluster.typed("delete pod/batch priorityclass/batch");
    cluster.in_node(
        "worker-2",
        &format!("cat /root/config.yaml >{KUBELET}; systemctl restart kubelet"),
    );
}

fn policy_that_exempts_controllers_blocks_nothing(cluster: &Cluster) {
    create(cluster, POLICY);
    let create = "kubectl --kubeconfig /etc/kubernetes/admin.conf --server https://$(hostname -I | cut -d' ' -f1):6443 \
                  run trial --image=none --labels=k8s-app=kube-proxy --dry-run=server 2>&1 || true";
    let is_denied = || cluster.in_node("cp-1", create).contains("denied request").then_some(());
    assert!(until(SOON, is_denied).is_some());
    let section = "    kubeProxyConfiguration:\n";
    cluster.edit(&[(section, &format!("{section}      configSyncPeriod: 16m\n"))]);
    cluster.must(&["apply", "--yes"]);
    cluster.typed("delete validatingadmissionpolicybinding,validatingadmissionpolicy host-network");
}

fn restored_audit_policy_is_loaded(cluster: &Cluster) {
    let policy = "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata}]\n";
    fs::write(cluster.spec().with_file_name("audit.yaml"), policy).unwrap();
    cluster.edit(&[("  kubeadm:\n", AUDIT)]);
    cluster.must(&["apply", "--yes"]);
    let audits = || {
        let script = "kubectl --kubeconfig /etc/kubernetes/admin.conf --server https://$(hostname -I | cut -d' ' -f1):6443 \
                      get --raw /metrics | grep '^apiserver_audit_event_total'";
        cluster.in_node("cp-2", script).trim() != "apiserver_audit_event_total 0"
    };
    let edit = "sed -i s/Metadata/None/ /etc/kubernetes/files/*/audit.yaml; pkill -KILL kube-apiserver; sleep 2";
    cluster.in_node("cp-2", edit);
    assert!(cluster.awaits_api_server("cp-2"));
    assert!(!audits());
    cluster.in_node("cp-2", "touch /etc/kubernetes/files/*/audit.yaml");
    assert!(cluster.must(&["plan"]).contains("files of the running kube-apiserver"));
    cluster.must(&["repair", "--yes"]);
    assert!(audits());
}

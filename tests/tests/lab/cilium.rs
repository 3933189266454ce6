//! Cilium replaces kube-proxy, and enforces a NetworkPolicy.

use std::fs;
use std::time::Duration;

use crate::cluster::{Cluster, lab, until};

const IMAGE: &str = "quay.io/cilium/cilium:v1.20.5";
const NODES: [&str; 3] = ["lb-1", "cp-1", "worker-1"];
const VALUES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/lab/cilium-values.yaml");
const DENY_PROBES: &str = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, \
    metadata: {name: probes, namespace: kube-system}, spec: {policyTypes: [Egress], \
    podSelector: {matchExpressions: [{key: quorate.dev/probe, operator: Exists}]}}}";
const LIMIT: Duration = Duration::from_mins(2);

#[test]
#[ignore = "needs the lab"]
fn network_policy_blocks() {
    let cluster = Cluster::continued(|| specified(&NODES));
    cluster.must(&["apply"]);
    cluster.is_as_specified();
    cluster.lab.write_kubeconfig(&cluster.spec());
    assert!(!cluster.typed("get daemonset --all-namespaces").contains("kube-proxy"));

    assert!(cluster.must(&["doctor", "--probe"]).contains("10 of 10 paths"));
    let deny = cluster.lab.site.join("deny.yaml");
    fs::write(&deny, DENY_PROBES).unwrap();
    cluster.kubectl(&["create", "-f", deny.to_str().unwrap()]);
    assert!(cluster.must(&["doctor", "--probe"]).contains("NetworkPolicy probes may forbid it"));
    cluster.kubectl(&["delete", "-f", deny.to_str().unwrap()]);

    for name in ["allowed", "denied"] {
        cluster.typed(&format!("run {name} --image={IMAGE} --command -- sleep 3600"));
        cluster.typed(&format!("wait --for=condition=Ready --timeout=120s pod/{name}"));
        await_connection(&cluster, name, true);
    }
    let policy = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, \
                  spec: {podSelector: {matchLabels: {run: denied}}, policyTypes: [Egress]}}";
    fs::write(cluster.lab.site.join("policy.yaml"), policy).unwrap();
    cluster.edit(&[(
        "  nodes:\n",
        "  addons: [{name: policy, manifests: [policy.yaml]}]\n  nodes:\n",
    )]);
    cluster.must(&["apply"]);
    await_connection(&cluster, "denied", false);
    await_connection(&cluster, "allowed", true);

    cluster.edit(&[(
        "valuesFiles:",
        "values: {bpf: {monitorAggregation: low}}\n        valuesFiles:",
    )]);
    assert!(cluster.must(&["plan"]).contains("values.bpf.monitorAggregation"));
    cluster.edit(&[("manifests: [policy.yaml]", "uninstall: true")]);
    cluster.must(&["apply"]);
    cluster.is_as_specified();
    await_connection(&cluster, "denied", true);
}

/// Returns bare nodes with a cluster.yaml for Cilium. The first one is the load balancer.
pub(crate) fn specified(nodes: &[&str]) -> Cluster {
    let lab = lab();
    lab.lab(&["prepare"]);
    let (helm, archives) = (lab.lab(&["helm"]), lab.lab(&["cilium"]));
    let cluster = Cluster::bare(nodes, &[]);
    cluster.lab.lab(&[&["share-mounts"], &nodes[1..]].concat());
    let list = cluster.lab.site.join("images.yaml");
    fs::write(&list, fs::read_to_string(&list).unwrap() + &archives).unwrap();
    let plugin = format!(
        "plugin:
      cilium:
        repo: http://10.77.0.1:8080/cilium
        images: ['{IMAGE}', 'quay.io/cilium/operator-generic:v1.20.5']
        valuesFiles: ['{VALUES}']"
    );
    let sample = fs::read_to_string(cluster.spec()).unwrap();
    let flannel = sample.lines().find(|line| line.trim_start().starts_with("plugin:")).unwrap();
    cluster.edit(&[
        (flannel.trim_start(), &plugin),
        ("  kubeadm:\n", &format!("  helm: {helm}  kubeadm:\n    kubeProxy: false\n")),
    ]);
    cluster
}

/// Waits until a pod does or does not reach the Service of CoreDNS.
pub(crate) fn await_connection(cluster: &Cluster, pod: &str, is_expected: bool) {
    let probe = "timeout 3 bash -c '</dev/tcp/10.96.0.10/53' && echo open || echo closed";
    let is_open = || cluster.kubectl(&["exec", pod, "--", "bash", "-c", probe]).contains("open");
    let found = until(LIMIT, || (is_open() == is_expected).then_some(()));
    assert!(found.is_some(), "the connection of {pod} should be open: {is_expected}");
}

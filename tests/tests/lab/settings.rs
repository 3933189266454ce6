//! Edits of settings on a running cluster with a writing client: some are rolled out node by node,
//! the others are refused before any change.

use std::fs;
use std::time::Duration;

use quorate_tests::lab::{Watch, text};

use crate::cluster::{CONTROL_PLANES, Cluster, FLANNEL, WORKERS};

/// Longest accepted time between two writes. While an API server starts, a write takes up to 2.3 s
/// on two slow cores for all nodes; one that waits for a stopped etcd member fails after 7 s.
const WRITE_GAP: Duration = Duration::from_secs(4);
const PAUSE: &str = "registry.k8s.io/pause:3.10";
const OTHER_PAUSE: &str = "registry.k8s.io/pause:3.10-other";
const OTHER_FLANNEL: &str = "ghcr.io/flannel-io/flannel:v0.28.4-other";
const SAN: &str = "api.lab.example";
/// `quorate spec check` accepts this value, and the API server does not.
const ARGUMENTS: &str = "      apiServer: {runtime-config: NoSuchVersion=true}\n";
const OTHER_ARGUMENTS: &str = "      apiServer: {event-ttl: 2h, audit-log-path: /var/log/kubernetes/audit.log, \
                               audit-policy-file: /etc/kubernetes/files/audit-policy.yaml}\n";
const POLICY: &str = "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata}]\n";

#[test]
#[ignore = "needs the lab"]
fn edited_settings_roll_or_are_refused() {
    let cluster = Cluster::lived_in();
    fixed_fields_are_refused(&cluster);
    let watch = Watch::start(&cluster.lab);
    wrong_argument_is_rolled_back(&cluster, &watch);
    settings_reach_all_nodes(&cluster, &watch);
    removed_settings_leave_all_nodes(&cluster, &watch);
}

fn fixed_fields_are_refused(cluster: &Cluster) {
    let former = fs::read_to_string(cluster.spec()).unwrap();
    for (field, from, to) in [
        ("metadata.name", "metadata: {name: lab}", "metadata: {name: other}"),
        ("spec.kubernetes.version", "{version: v1.33.4}", "{version: v1.33.3}"),
        ("spec.network.podSubnet", "podSubnet: 10.244.0.0/16", "podSubnet: 10.245.0.0/16"),
        ("spec.network.serviceSubnet", "serviceSubnet: 10.96.", "serviceSubnet: 10.112."),
        ("spec.network.dnsDomain", "  network:\n", "  network:\n    dnsDomain: other.local\n"),
    ] {
        cluster.edit(&[(from, to)]);
        let output = cluster.quorate(&["apply", "--output", "json"]);
        fs::write(cluster.spec(), &former).unwrap();
        assert_eq!(output.status.code(), Some(4), "{field}");
        assert!(text(&output).contains(field), "{}", text(&output));
        assert!(!text(&output).contains("\"dispatched\""), "{}", text(&output));
    }
    cluster.must(&["verify"]);
}

/// An invalid argument of the API server is rolled back on the first control plane, and reaches no
/// other one.
fn wrong_argument_is_rolled_back(cluster: &Cluster, watch: &Watch) {
    let manifests = || {
        let manifest = |node| cluster.in_node(node, "cat /etc/kubernetes/manifests/*");
        CONTROL_PLANES.map(manifest)
    };
    let former = manifests();
    let arguments = format!("  kubeadm:\n    extraArgs:\n{ARGUMENTS}");
    cluster.edit(&[
        ("  kubeadm:\n", &arguments),
        ("loadBalancer: haproxy\n", "loadBalancer: {haproxy: {healthCheck: tcp}}\n"),
    ]);
    let output = cluster.roll(watch, "apply", WRITE_GAP);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
    for words in ["cp-1", "NoSuchVersion", "the former files are back"] {
        assert!(text(&output).contains(words), "{words:?}: {}", text(&output));
    }
    assert_eq!(manifests(), former);
}

fn settings_reach_all_nodes(cluster: &Cluster, watch: &Watch) {
    for node in [&CONTROL_PLANES[..], &WORKERS].concat() {
        for (image, other) in [(PAUSE, OTHER_PAUSE), (FLANNEL, OTHER_FLANNEL)] {
            cluster.in_node(node, &format!("ctr --namespace k8s.io images tag {image} {other}"));
        }
    }
    let pods = || {
        let of = |namespace, selector| {
            let names = "--output=jsonpath={.items[*].metadata.name}";
            let (namespace, selector) =
                (format!("--namespace={namespace}"), format!("--selector={selector}"));
            let names = cluster.kubectl(&["get", "pods", &namespace, &selector, names]);
            names.split(' ').map(str::to_owned).collect::<Vec<_>>()
        };
        [of("kube-system", "k8s-app=kube-proxy"), of("kube-flannel", "app=flannel")].concat()
    };
    let former = pods();
    fs::write(cluster.lab.site.join("audit-policy.yaml"), POLICY).unwrap();
    cluster.edit(&[
        (
            ARGUMENTS,
            &format!("{OTHER_ARGUMENTS}      etcd: {{quota-backend-bytes: \"4294967296\"}}\n"),
        ),
        (
            "  kubeadm:\n",
            &format!("  kubeadm:\n    certSANs: [{SAN}]\n    files: [audit-policy.yaml]\n"),
        ),
        ("kubeletConfiguration:\n", "kubeletConfiguration:\n      maxPods: 120\n"),
        ("      mode: nftables\n", "      mode: nftables\n      nftables: {minSyncPeriod: 2s}\n"),
        ("{flannel: {}}", &format!("{{flannel: {{image: '{OTHER_FLANNEL}'}}}}")),
        ("  containerd:\n", &format!("  containerd:\n    sandboxImage: {OTHER_PAUSE}\n")),
        ("{haproxy: {healthCheck: tcp}}", "{haproxy: {healthCheck: readyz}}"),
    ]);
    let output = cluster.roll(watch, "apply", WRITE_GAP);
    assert!(output.status.success(), "{}", text(&output));
    cluster.is_as_specified();

    for node in CONTROL_PLANES {
        let arguments = cluster.arguments(node, "kube-apiserver");
        assert!(arguments.contains("--event-ttl=2h"), "{node}: {arguments}");
        cluster.in_node(node, "grep -q '\"level\":\"Metadata\"' /var/log/kubernetes/audit.log");
        let arguments = cluster.arguments(node, "etcd");
        assert!(arguments.contains("--quota-backend-bytes=4294967296"), "{node}: {arguments}");
        // curl accepts the certificate only if it contains the additional name.
        cluster.in_node(
            node,
            &format!(
                "curl --silent --fail --cacert /etc/kubernetes/pki/ca.crt \
                 --resolve {SAN}:6443:127.0.0.1 https://{SAN}:6443/readyz"
            ),
        );
    }
    for node in [&CONTROL_PLANES[..], &WORKERS].concat() {
        cluster.in_node(node, &format!("grep -F {OTHER_PAUSE} /etc/containerd/config.toml"));
    }
    let capacity = "--output=jsonpath={.items[*].status.capacity.pods}";
    assert_eq!(cluster.kubectl(&["get", "nodes", capacity]), "120 120 120 120 120");
    assert!(cluster.in_node("lb-1", "cat /etc/haproxy/haproxy.cfg").contains("/readyz"));
    let kept: Vec<String> = pods().into_iter().filter(|name| former.contains(name)).collect();
    assert_eq!(kept, [""; 0], "pods that run by the former settings");
    let config = kubeadm_config(cluster);
    assert!(config.contains(SAN) && config.contains("event-ttl"), "{config}");
}

fn removed_settings_leave_all_nodes(cluster: &Cluster, watch: &Watch) {
    cluster.edit(&[
        (OTHER_ARGUMENTS, ""),
        ("    files: [audit-policy.yaml]\n", ""),
        ("      nftables: {minSyncPeriod: 2s}\n", ""),
    ]);
    let output = cluster.roll(watch, "apply", WRITE_GAP);
    assert!(output.status.success(), "{}", text(&output));
    cluster.is_as_specified();
    for node in CONTROL_PLANES {
        let arguments = cluster.arguments(node, "kube-apiserver");
        assert!(!arguments.contains("--event-ttl"), "{node}: {arguments}");
    }
    let config = kubeadm_config(cluster);
    assert!(!config.contains("event-ttl"), "{config}");
    let config = ["get", "configmap", "kube-proxy", "--namespace=kube-system", "-oyaml"];
    assert!(!cluster.kubectl(&config).contains("minSyncPeriod: 2s"));
}

/// Returns the configuration that later joins read.
fn kubeadm_config(cluster: &Cluster) -> String {
    let config = ["get", "configmap", "kubeadm-config", "--namespace=kube-system", "-oyaml"];
    cluster.kubectl(&config)
}

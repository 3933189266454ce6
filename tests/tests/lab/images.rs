//! Nodes without a registry keep their imported images when the kubelet runs short of disk space.

use std::time::Duration;

use crate::cluster::{Cluster, WORKERS, until};

const CONFIG: &str = "/var/lib/kubelet/config.yaml";
const PAUSE: &str = "registry.k8s.io/pause:3.10";
const UNUSED: &str = "example.org/unused:1";
const PATIENCE: Duration = Duration::from_secs(180);

#[test]
#[ignore = "needs the lab"]
fn imported_images_survive_disk_pressure() {
    let cluster = Cluster::saved_of(&["lb-1", "cp-1", "worker-1", "worker-2"], &[], &[]);
    // The containerd of worker-1 ignores pins, and that of worker-2 honours them.
    let imports_again =
        |node| cluster.lab.in_node(node, &["systemctl", "is-active", "quorate-images"]);
    assert_eq!(WORKERS.map(|node| imports_again(node).status.success()), [true, false]);
    let before = WORKERS.map(|node| images(&cluster, node));

    for node in WORKERS {
        begin_pressure(&cluster, node);
    }
    for node in WORKERS {
        let has_collected = || (!images(&cluster, node).contains(UNUSED)).then_some(());
        assert!(until(PATIENCE, has_collected).is_some(), "{node} has collected no image");
        cluster
            .in_node(node, &format!("cat /root/config.yaml >{CONFIG}; systemctl restart kubelet"));
    }

    for (node, before) in WORKERS.into_iter().zip(before) {
        let has_all = || (images(&cluster, node) == before).then_some(());
        assert!(until(PATIENCE, has_all).is_some(), "{node} has only {}", images(&cluster, node));
        starts_pods(&cluster, node);
    }
    cluster.must(&["verify"]);
}

fn images(cluster: &Cluster, node: &str) -> String {
    cluster.in_node(node, "ctr --namespace=k8s.io images ls --quiet | grep -v sha256: | sort")
}

/// Raises the kubelet's threshold, because the disk is that of this machine. An image that nobody
/// needs shows when the kubelet has collected.
fn begin_pressure(cluster: &Cluster, node: &str) {
    let archive = "http://10.77.0.1:8080/images/kube-scheduler-v1.33.4.tar";
    let script = format!(
        "set -eo pipefail
        images='ctr --namespace=k8s.io images'
        curl --silent {archive} | $images import -
        $images tag registry.k8s.io/kube-scheduler:v1.33.4 {UNUSED}
        cp {CONFIG} /root/config.yaml
        sed -i -E 's/(imagefs|nodefs).available: .*/\\1.available: 99.9%/
            s/^imageMinimumGCAge: .*/imageMinimumGCAge: 1s/' {CONFIG}
        systemctl restart kubelet"
    );
    cluster.in_node(node, &script);
}

fn starts_pods(cluster: &Cluster, node: &str) {
    let no_pressure = "--for=condition=DiskPressure=False";
    cluster.kubectl(&["wait", "node", node, no_pressure, "--timeout=6m"]);
    let on_node = format!(r#"--overrides={{"spec": {{"nodeName": "{node}"}}}}"#);
    cluster.kubectl(&["run", node, "--image", PAUSE, &on_node]);
    cluster.kubectl(&["wait", "pod", node, "--for=condition=Ready", "--timeout=3m"]);
}

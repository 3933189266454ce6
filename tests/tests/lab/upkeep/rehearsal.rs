//! `quorate upgrade --check` and `--rehearse`.

use std::time::Duration;

use quorate_tests::lab::NEXT_MINOR;

use super::{has_all, run};
use crate::cluster::{Cluster, until};

const ETCDCTL: &str = "cd /etc/kubernetes/pki/etcd && /proc/$(pidof etcd)/root/usr/local/bin/etcdctl \
                       --cacert=ca.crt --cert=server.crt --key=server.key";
/// Garbage, and an object as a cluster of v1.20 has stored it.
const PLANTED: [(&str, &str); 2] = [
    ("/registry/podtemplates/shop/garbage", "no object"),
    (
        "/registry/cronjobs/shop/ancient",
        r#"{"apiVersion":"batch/v2alpha1","kind":"CronJob","metadata":{"name":"ancient","namespace":"shop"}}"#,
    ),
];
/// v1.34 does not have it.
const REMOVED: &str = "validatingadmissionpolicies.v1beta1.admissionregistration.k8s.io";

pub(super) fn finds_what_the_next_version_cannot_read(cluster: &Cluster) {
    cluster.typed(
        "-n shop wait statefulset/db --for=jsonpath={.status.availableReplicas}=2 --timeout=4m",
    );
    has_all(
        &run(cluster, "upgrade --check --to v1.34.0", 0),
        &["restarts the pods of all StatefulSets"],
    );
    has_all(
        &run(cluster, "upgrade --check --to v1.35.4", 4),
        &["--via v1.34.3", "private 1.0.0, which needs Kubernetes"],
    );

    let request = format!(
        "kubectl --kubeconfig /etc/kubernetes/admin.conf --server https://10.77.0.12:6443 get {REMOVED}"
    );
    cluster.in_node("cp-2", &request);
    for (key, value) in PLANTED {
        cluster.in_node("cp-2", &format!("{ETCDCTL} put {key} '{value}'"));
    }
    run(cluster, "backup now", 0);
    // So that only the backup has them.
    for (key, _) in PLANTED {
        cluster.in_node("cp-2", &format!("{ETCDCTL} del {key}"));
    }
    let rehearse = format!("upgrade --rehearse --to {NEXT_MINOR}");
    let client = format!("{REMOVED}: kubernetes-admin at 10.77.0.12 with kubectl/");
    let found = [
        "shop/garbage of podtemplates",
        "shop/ancient of cronjobs.batch",
        "v2alpha1",
        &client,
        "is not ready for",
    ];
    has_all(&run(cluster, &rehearse, 1), &found);

    // An API server forgets the requests when it restarts.
    cluster.in_node("cp-2", "kill -9 $(pidof kube-apiserver)");
    let is_ready = || {
        cluster
            .lab
            .in_node("cp-2", &["curl", "-fk", "https://127.0.0.1:6443/readyz"])
            .status
            .success()
    };
    until(Duration::from_mins(3), || is_ready().then_some(())).unwrap();
    run(cluster, "backup now", 0);
    has_all(&run(cluster, &rehearse, 0), &["has read all objects"]);
    cluster
        .in_node("cp-2", "grep kube-apiserver:v1.33 /etc/kubernetes/manifests/kube-apiserver.yaml");
}

//! Deleted objects of kubeadm and of the network plugin.

use super::*;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

/// Deletes an object, and asserts that the goal writes only that. Returns the finding in between.
async fn recreated(goal: &Goal, host: &FakeHost, path: &str) -> Finding {
    assert!(host.state().cluster.shared().objects.remove(path).is_some(), "{path}");
    let finding = check(goal, host).await;
    assert!(matches!(&finding, Finding::Drifted(drifts) if drifts.len() == 1), "{finding:?}");
    let before = host.changes();
    bring_up(std::slice::from_ref(goal), host, &sample::material()).await;
    let changes = host.history().split_off(before);
    assert_eq!(changes, [format!("writing {path} in the cluster")]);
    finding
}

#[tokio::test]
async fn object_for_joins_is_recreated_alone() {
    let host = initialised().await;
    let goal = Goal::Cluster(ClusterGoal::JoinAccess(sample::node(Entry::Init)));
    for path in [
        "clusterroles/kubeadm:get-nodes",
        "clusterrolebindings/kubeadm:kubelet-bootstrap",
        "namespaces/kube-system/roles/kubeadm:kubelet-config",
        "namespaces/kube-system/rolebindings/kubeadm:nodes-kubeadm-config",
    ] {
        recreated(&goal, &host, &format!("{RBAC}/{path}")).await;
    }
    let anonymous =
        format!("{RBAC}/namespaces/kube-public/rolebindings/kubeadm:bootstrap-signer-clusterinfo");
    host.state().cluster.shared().objects.remove(&anonymous);
    assert_satisfied(&goal, &host).await;
    recreated(&goal, &host, "/api/v1/namespaces/kube-public/configmaps/cluster-info").await;
    let goal = Goal::Cluster(ClusterGoal::ClusterConfig(sample::node(Entry::Init)));
    recreated(&goal, &host, "/api/v1/namespaces/kube-system/configmaps/kubelet-config").await;
}

#[tokio::test]
async fn kubelet_client_is_bound_since_its_backport() {
    let host = initialised().await;
    for (version, is_needed) in
        [("v1.30.14", false), ("v1.35.4", false), ("v1.35.5", true), ("v1.37.0", true)]
    {
        let node = node_with(|node| node.cluster.version = version.parse().unwrap());
        let finding = check(&Goal::Cluster(ClusterGoal::JoinAccess(node)), &host).await;
        assert_eq!(finding.is_satisfied(), !is_needed, "{version}");
    }
}

#[tokio::test]
async fn object_of_the_network_is_recreated_alone() {
    let host = initialised().await;
    let yaml = format!(
        "{FLANNEL}---\napiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\n\
         metadata: {{name: flannel}}\n---\napiVersion: v1\nkind: ConfigMap\n\
         metadata: {{name: config, namespace: kube-flannel}}\n"
    );
    let sha256 = Sha256::of(yaml.as_bytes());
    let goal = Goal::Cluster(ClusterGoal::Network(Manifest { yaml, sha256, ..flannel() }));
    apply(&goal, &host, &sample::material()).await.unwrap();
    for (path, restarts) in [
        (format!("{RBAC}/clusterroles/flannel").as_str(), false),
        ("/apis/apps/v1/namespaces/kube-flannel/daemonsets/kube-flannel-ds", false),
        ("/api/v1/namespaces/kube-flannel/configmaps/config", true),
    ] {
        assert_eq!(recreated(&goal, &host, path).await.is_in_use(), restarts, "{path}");
    }
}

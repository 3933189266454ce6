//! Secrets are encrypted in etcd.

use super::*;

/// Returns the goals of a control plane that writes Secrets with this key.
pub(super) fn goals(key: u16) -> [Goal; 2] {
    let node = node_with(|node| node.cluster.encryption = vec![key, 0]);
    [
        Goal::Kubeadm(KubeadmGoal::EncryptionConfig, node),
        Goal::Cluster(ClusterGoal::SecretsEncrypted(key)),
    ]
}

#[tokio::test]
async fn interrupted_encryption_continues() {
    for goal in goals(1) {
        assert_resumable(&init_goals()[..13], &goal).await;
    }
}

/// Returns a cluster with 24 MB of Secrets that have a former key, and the quota of its etcd.
async fn with_secrets(quota_bytes: u64) -> (FakeHost, Cluster) {
    let host = initialised().await;
    let cluster = host.state().cluster.clone();
    for number in 0..40 {
        let path = format!("/api/v1/namespaces/shop/secrets/release-{number}");
        cluster
            .shared()
            .objects
            .insert(path.clone(), json!({"data": {"release": "AAAA".repeat(200_000)}}));
        let revision = (100 + number).to_string();
        edit(&host, &path, |secret| secret["metadata"]["resourceVersion"] = revision.into());
        cluster.shared().stale_secrets.insert(path, 600_000);
    }
    cluster.shared().rewrites = 100;
    cluster.shared().database.live_bytes = 78_000_000;
    cluster.shared().database.quota_bytes = quota_bytes;
    (host, cluster)
}

#[tokio::test]
async fn all_secrets_are_written_in_a_tight_etcd() {
    let (host, cluster) = with_secrets(100_000_000).await;
    bring_up(&goals(1), &host, &sample::material()).await;
    let compact = |revision| crate::host::Upkeep::Compact { revision }.to_string();
    let steps = (100..140).filter(|revision| host.history().contains(&compact(*revision)));
    assert!(steps.count() >= 10, "the Secrets were compacted together");
    let shared = cluster.shared();
    assert_eq!((shared.stale_secrets.len(), shared.database.alarm), (0, false));
    let secret = &shared.objects["/api/v1/namespaces/shop/secrets/release-0"];
    assert_eq!(secret["metadata"], json!({"resourceVersion": "2"}), "a field has changed");
}

#[tokio::test]
async fn encryption_stops_without_room_and_continues() {
    let (host, cluster) = with_secrets(80_000_000).await;
    let ([_, goal], material) = (goals(1), sample::material());
    insta::assert_snapshot!(apply(&goal, &host, &material).await.unwrap_err());
    assert!(!cluster.shared().database.alarm);
    cluster.shared().database.quota_bytes = 1 << 30;
    cluster.shared().behind_dead_webhook.insert("secrets");
    apply(&goal, &host, &material).await.unwrap_err();
    assert!(!check(&goal, &host).await.is_satisfied());
    cluster.shared().behind_dead_webhook.clear();
    bring_up(&[goal], &host, &material).await;
    assert_eq!(cluster.shared().stale_secrets.len(), 0);
}

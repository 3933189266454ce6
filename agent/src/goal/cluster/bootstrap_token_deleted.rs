//! Goal: the cluster has no bootstrap tokens of quorate and no shared certificates.

use quorate_proto::goal::KubeNode;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::bootstrap_token::{CERTIFICATES, delete_tokens, has_certificates, own_tokens};
use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubeadm::{ADMIN_CONF, manifest, transfer};

pub(super) async fn check(host: &dyn Host, _: &KubeNode) -> Result<Finding> {
    if has_no_cluster(host).await? {
        return Ok(Finding::Satisfied);
    }
    let tokens = own_tokens(host).await?;
    let names = tokens.iter().filter_map(|secret| secret.metadata.name.as_deref());
    let certificates = has_certificates(host).await?.then_some(CERTIFICATES);
    let drift = |name| Drift::new(format!("Secret {name}"), "present", "deleted");
    Ok(Finding::from_drifts(names.chain(certificates).map(drift)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, _: &KubeNode) -> Result<()> {
    transfer::end(host).await?;
    if has_no_cluster(host).await? {
        return Ok(());
    }
    work.progress.doing(ActivityKind::Own, "deleting the bootstrap token");
    delete_tokens(host, None).await.map(drop)
}

/// The cleanup also runs after a failure that came before the first API server.
async fn has_no_cluster(host: &dyn Host) -> Result<bool> {
    let server = host.read(&manifest::path("kube-apiserver")).await?;
    Ok(server.is_none() && host.read(ADMIN_CONF).await?.is_none())
}

#[cfg(test)]
mod tests {
    use quorate_proto::Goal;
    use quorate_proto::goal::{ClusterGoal, Entry};

    use super::*;
    use crate::goal::{of, tests::apply};
    use crate::host::fake::FakeHost;
    use crate::kubeadm::sample;

    #[tokio::test]
    async fn only_node_without_cluster_needs_no_cleanup() {
        let goal = Goal::Cluster(ClusterGoal::BootstrapTokenDeleted(sample::node(Entry::Init)));
        let host = FakeHost::bare();
        apply(&goal, &host).await.unwrap();
        assert_eq!(of(&goal).check(&host).await.unwrap(), Finding::Satisfied);
        host.state().put(&manifest::path("kube-apiserver"), "");
        assert!(!of(&goal).check(&host).await.is_ok_and(|it| it.is_satisfied()));
    }
}

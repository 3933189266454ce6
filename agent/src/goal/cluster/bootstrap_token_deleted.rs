//! Goal: the cluster has no bootstrap tokens of quorate and no shared certificates.

use quorate_proto::goal::KubeNode;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::bootstrap_token::{CERTIFICATES, delete_tokens, has_certificates, own_tokens};
use crate::goal::Work;
use crate::host::{Host, Result};

pub(super) async fn check(host: &dyn Host, _: &KubeNode) -> Result<Finding> {
    let tokens = own_tokens(host).await?;
    let names = tokens.iter().filter_map(|secret| secret.metadata.name.as_deref());
    let certificates = has_certificates(host).await?.then_some(CERTIFICATES);
    let drift = |name| Drift::new(format!("Secret {name}"), "present", "deleted");
    Ok(Finding::from_drifts(names.chain(certificates).map(drift)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, _: &KubeNode) -> Result<()> {
    work.progress.doing(ActivityKind::Own, "deleting the bootstrap token");
    delete_tokens(host, None).await.map(drop)
}

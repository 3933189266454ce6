//! Goal: the node has the cluster.yaml that was applied, so that its backups have it.

use quorate_proto::Finding;
use quorate_proto::goal::ConfigFile;

use crate::backup::SPEC;
use crate::goal::{Work, own_file};
use crate::host::{Host, Result};

pub(super) async fn check(host: &dyn Host, spec: &ConfigFile) -> Result<Finding> {
    Ok(Finding::from_drifts(own_file::drift(host, SPEC, &spec.content, &*spec.name).await?))
}

pub(super) async fn apply(host: &dyn Host, _: &Work<'_>, spec: &ConfigFile) -> Result<()> {
    if check(host, spec).await?.is_satisfied() {
        return Ok(());
    }
    // Arguments of components may contain secrets.
    host.write(SPEC, spec.content.as_bytes(), 0o600).await
}

//! Goal: clients use only APIs that a version of Kubernetes has.
//!
//! An API server reports the deprecated APIs that were requested since its start, each with the
//! release that removes it, if there is one (k8s.io/apiserver, pkg/endpoints/metrics).

use quorate_proto::{Drift, Finding, Version};

use crate::goal::Work;
use crate::host::{ApiServer, Host, Result};

const METRIC: &str = "apiserver_requested_deprecated_apis{";

pub(super) async fn check(host: &dyn Host, version: Version) -> Result<Finding> {
    let request =
        http::Request::get("/metrics").body(Vec::new()).map_err(kube::Error::HttpError)?;
    let metrics = host.client(&ApiServer::Own).await?.request_text(request).await?;
    Ok(Finding::from_drifts(metrics.lines().filter_map(|line| removed(line, version))))
}

/// Changes nothing: a person has to change the clients.
pub(super) async fn apply(_host: &dyn Host, _work: &Work<'_>, _version: Version) -> Result<()> {
    Ok(())
}

/// Returns the API of a line, if the version does not have it.
fn removed(line: &str, version: Version) -> Option<Drift> {
    let (labels, _) = line.strip_prefix(METRIC)?.split_once('}')?;
    let label = |name: &str| {
        let mut labels = labels.split(',');
        labels.find_map(|it| it.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
    };
    let release = label("removed_release")?;
    let first_without: Version = format!("{release}.0").parse().ok()?;
    let api = format!("{}.{}.{}", label("resource")?, label("version")?, label("group")?);
    let drift = || Drift::new(format!("{api} (removed in {release})"), "requested", "not used");
    (first_without <= version).then(drift)
}

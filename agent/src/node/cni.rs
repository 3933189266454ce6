//! The files with which containerd connects pods to networks.

use crate::host::{Host, Result};

/// The folder of the configurations.
pub(crate) const FOLDER: &str = "/etc/cni/net.d";

/// Returns the sorted names of the files that configure networks. containerd uses the first one.
pub(crate) async fn configurations(host: &dyn Host) -> Result<Vec<String>> {
    let mut names = host.list(FOLDER).await?;
    names.retain(|name| [".conf", ".conflist", ".json"].iter().any(|end| name.ends_with(end)));
    Ok(names)
}

//! The files with which containerd connects pods to networks.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::Value;

use crate::host::{Host, Result};

/// The folder of the configurations.
pub(crate) const FOLDER: &str = "/etc/cni/net.d";

/// Returns the sorted names of the files that configure networks. containerd uses the first one.
pub(crate) async fn configurations(host: &dyn Host) -> Result<Vec<String>> {
    let mut names = host.list(FOLDER).await?;
    names.retain(|name| [".conf", ".conflist", ".json"].iter().any(|end| name.ends_with(end)));
    Ok(names)
}

/// libcni keeps a file here for each interface of a sandbox, until that is removed.
pub(crate) const RESULTS: &str = "/var/lib/cni/results";

/// One of these files.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Attachment {
    pub(crate) container_id: String,
    pub(crate) if_name: String,
    /// The network configuration, in Base64.
    config: String,
    pub(crate) cni_args: Vec<(String, String)>,
    pub(crate) capability_args: BTreeMap<String, Value>,
    pub(crate) result: Value,
}

impl Attachment {
    /// Returns the network configuration with which the sandbox has started.
    pub(crate) fn network(&self) -> Value {
        serde_json::from_slice(&STANDARD.decode(&self.config).unwrap_or_default())
            .unwrap_or_default()
    }

    pub(crate) fn argument(&self, name: &str) -> Option<&str> {
        self.cni_args.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

/// Returns the interfaces of all sandboxes. A power cut can leave empty files.
pub(crate) async fn attachments(host: &dyn Host) -> Result<Vec<Attachment>> {
    let mut found = Vec::new();
    for name in host.list(RESULTS).await?.iter().filter(|name| !name.ends_with("-lo")) {
        let content = host.read(&format!("{RESULTS}/{name}")).await?.unwrap_or_default();
        found.extend(serde_json::from_slice::<Attachment>(&content).ok());
    }
    Ok(found)
}

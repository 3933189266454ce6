//! The structure of `spec.etcd` in cluster.yaml.

use schemars::JsonSchema;
use serde::Deserialize;

/// On the control planes, or on nodes of its own.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(untagged)]
#[schemars(extend("x-hints" = {
    "external": "write etcd: {external: {version: v3.6.14, archive: {url: URL, sha256: DIGEST}}}",
}))]
pub(in crate::spec) enum Etcd {
    Named(EtcdName),
    Set(EtcdSettings),
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum EtcdName {
    Stacked,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(in crate::spec) enum EtcdSettings {
    External(ExternalEtcd),
}

/// etcd on the nodes with the role etcd.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct ExternalEtcd {
    /// A released version from v3.5 to v3.7, such as v3.6.14.
    #[schemars(required)]
    pub(in crate::spec) version: Option<String>,
    #[schemars(required)]
    pub(in crate::spec) archive: Option<EtcdArchive>,
}

/// The archive of the release for the architecture of the nodes, such as
/// <https://github.com/etcd-io/etcd/releases/download/v3.6.14/etcd-v3.6.14-linux-amd64.tar.gz>.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct EtcdArchive {
    /// http, https or file.
    #[schemars(required)]
    pub(in crate::spec) url: Option<String>,
    /// Of the archive, 64 hexadecimal digits.
    #[schemars(required)]
    pub(in crate::spec) sha256: Option<String>,
}

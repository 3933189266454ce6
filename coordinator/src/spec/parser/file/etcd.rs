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
    External(Box<ExternalEtcd>),
    Local(LocalEtcd),
}

/// A stacked etcd.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct LocalEtcd {
    /// The directory of its data on each control plane. Default: /var/lib/etcd.
    pub(in crate::spec) data_dir: Option<String>,
}

/// etcd on the nodes with the role etcd or, with endpoints, one that quorate does not manage.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct ExternalEtcd {
    /// A released version from v3.5 to v3.7, such as v3.6.14.
    pub(in crate::spec) version: Option<String>,
    /// For nodes whose architecture is not in `archives`.
    pub(in crate::spec) archive: Option<EtcdArchive>,
    #[serde(default)]
    pub(in crate::spec) archives: Box<EtcdArchives>,
    /// The client URLs of an existing etcd, instead of version and archive.
    pub(in crate::spec) endpoints: Option<Vec<String>>,
    /// Path of its authority on the control planes. Default: /etc/kubernetes/pki/etcd/ca.crt.
    pub(in crate::spec) ca_file: Option<String>,
    /// Path of the client certificate. Default: /etc/kubernetes/pki/apiserver-etcd-client.crt.
    pub(in crate::spec) cert_file: Option<String>,
    /// Path of its key. Default: /etc/kubernetes/pki/apiserver-etcd-client.key.
    pub(in crate::spec) key_file: Option<String>,
}

/// The archive of the release for each architecture.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::spec) struct EtcdArchives {
    /// For nodes with `x86_64`.
    pub(in crate::spec) amd64: Option<EtcdArchive>,
    /// For nodes with `aarch64`.
    pub(in crate::spec) arm64: Option<EtcdArchive>,
}

/// The archive of the release for one architecture, such as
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

//! The structure of `spec.addons` and `spec.helm` in cluster.yaml.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value};

/// Manifests or a Helm chart.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-hints" = {
    "repository": "write repo, as for `helm install --repo`",
    "set": "write values: {KEY: VALUE}",
    "file": "write manifests: [FILE]",
}))]
pub(in crate::spec) struct Addon {
    /// Its name, which is also that of the release in Helm.
    #[schemars(required)]
    pub(in crate::spec) name: Option<String>,
    /// Of the release, and of objects without one. It is created. Default: default.
    pub(in crate::spec) namespace: Option<String>,
    /// YAML files of Kubernetes objects, or directories of them, relative to this file.
    #[serde(default)]
    pub(in crate::spec) manifests: Vec<String>,
    /// The name of a chart in repo, a reference with oci://, or the path of a directory or a .tgz.
    pub(in crate::spec) chart: Option<String>,
    /// The URL of the chart's repository.
    pub(in crate::spec) repo: Option<String>,
    /// Path of a private file with USER:PASSWORD for that repository or registry, relative to this
    /// file.
    pub(in crate::spec) credentials_file: Option<String>,
    /// The exact version of a chart that is not local.
    pub(in crate::spec) version: Option<String>,
    /// Values of the chart. Plans show them.
    #[serde(default)]
    pub(in crate::spec) values: Map<String, Value>,
    /// Files of values, which may be secret. Later ones, and then values, override earlier ones.
    #[serde(default)]
    pub(in crate::spec) values_files: Vec<String>,
    /// Whether Helm takes over objects that exist without its marks. Default: false.
    pub(in crate::spec) take_ownership: Option<bool>,
    /// Images that all nodes fetch before it is installed.
    #[serde(default)]
    pub(in crate::spec) images: Vec<String>,
    /// Whether nodes need it to work, as a cloud controller manager. Default: false.
    pub(in crate::spec) bootstrap: Option<bool>,
    /// Whether a run waits until its workloads are ready. Default: true.
    pub(in crate::spec) wait: Option<bool>,
    /// How long its workloads and hooks may take. Default: 5m.
    pub(in crate::spec) timeout: Option<String>,
    /// Uninstalls it. An add-on that is only removed from the list stays. Default: false.
    pub(in crate::spec) uninstall: Option<bool>,
}

/// The chart of a network plugin. Subnets, endpoint and the replacement of kube-proxy are set from
/// this file.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct PluginChart {
    /// Default: 1.20.5 for Cilium, v3.31.7 for Calico.
    pub(in crate::spec) version: Option<String>,
    /// The URL of a mirror of the project's repository.
    pub(in crate::spec) repo: Option<String>,
    /// Another chart, as in addons.
    pub(in crate::spec) chart: Option<String>,
    /// Values of the chart, which override those of quorate.
    #[serde(default)]
    pub(in crate::spec) values: Map<String, Value>,
    /// Files of values, which may be secret.
    #[serde(default)]
    pub(in crate::spec) values_files: Vec<String>,
    /// Images that all nodes fetch before it is installed.
    #[serde(default)]
    pub(in crate::spec) images: Vec<String>,
    /// How long its workloads may take. Default: 10m.
    pub(in crate::spec) timeout: Option<String>,
}

/// The release of Helm that a control plane installs for charts.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Helm {
    /// A release of Helm 4. Default: v4.2.0.
    pub(in crate::spec) version: Option<String>,
    /// The directory with helm-VERSION-linux-ARCH.tar.gz. Default: <https://get.helm.sh>.
    pub(in crate::spec) mirror: Option<String>,
    #[serde(default)]
    pub(in crate::spec) sha256: HelmDigests,
}

/// The digests of Helm's archives. Default: those that a mirror with https publishes beside them.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::spec) struct HelmDigests {
    /// For nodes with `x86_64`.
    pub(in crate::spec) amd64: Option<String>,
    /// For nodes with `aarch64`.
    pub(in crate::spec) arm64: Option<String>,
}

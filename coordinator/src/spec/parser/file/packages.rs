//! The structure of `spec.containerd` and `spec.packages` in cluster.yaml.

use schemars::JsonSchema;
use serde::Deserialize;

/// Settings that override the defaults of containerd.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Containerd {
    /// The package that nodes without containerd install. Default: containerd; that of Docker is
    /// containerd.io.
    pub(in crate::spec) package: Option<RuntimePackage>,
    /// Such as 2.2.1, in any revision of the package. Nodes are upgraded to it one by one, drained.
    /// Default: any version.
    pub(in crate::spec) version: Option<String>,
    /// The pause image. Default: the one that kubeadm of this version uses.
    pub(in crate::spec) sandbox_image: Option<String>,
    /// Whether systemd manages cgroups; must match the cgroupDriver of the kubelet. Default: true.
    pub(in crate::spec) systemd_cgroup: Option<bool>,
    /// For machines whose containerd lacks CAP_SYS_RESOURCE, such as containers. Default: false.
    pub(in crate::spec) restrict_oom_score_adj: Option<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
pub(in crate::spec) enum RuntimePackage {
    #[serde(rename = "containerd")]
    Distribution,
    #[serde(rename = "containerd.io")]
    Docker,
}

/// The source and the version of packages.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Packages {
    /// `true` for pkgs.k8s.io on nodes with apt and with dnf, or a mirror of it. Nodes fetch its key
    /// and check the fingerprint. Default: false.
    pub(in crate::spec) upstream: Option<Upstream>,
    /// The apt repository of kubeadm, kubelet and kubectl. Default: the sources that are configured
    /// on the nodes.
    pub(in crate::spec) repository: Option<Repository>,
    /// The same for nodes with dnf. Default: the repositories that are configured on the nodes.
    pub(in crate::spec) rpm_repository: Option<RpmRepository>,
    /// The version of kubeadm, kubelet and kubectl, such as 1.35.4-1.1. Default: that of
    /// Kubernetes, in any revision.
    pub(in crate::spec) kubernetes: Option<String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(untagged)]
pub(in crate::spec) enum Upstream {
    Used(bool),
    Mirror(Mirror),
}

/// A server with the layout of pkgs.k8s.io.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Mirror {
    /// The part before `/core:/stable:/`. Default: `https://pkgs.k8s.io`.
    pub(in crate::spec) url: Option<String>,
    /// Of the key that signs the repositories: 40 hexadecimal digits. Default: that of pkgs.k8s.io.
    pub(in crate::spec) fingerprint: Option<String>,
}

/// An apt repository.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Repository {
    /// Names the file in /etc/apt/sources.list.d. Default: kubernetes.
    pub(in crate::spec) name: Option<String>,
    /// Such as `https://pkgs.k8s.io/core:/stable:/v{minor}/deb/`. `{minor}` stands for the minor
    /// version of Kubernetes.
    #[schemars(required)]
    pub(in crate::spec) url: Option<String>,
    /// A suite, or a path that ends in `/`. Default: `/`, a flat repository as pkgs.k8s.io is.
    pub(in crate::spec) suite: Option<String>,
    /// Components of the suite; none for a flat repository.
    #[serde(default)]
    pub(in crate::spec) components: Vec<String>,
    /// Path of the armored public key that signs the repository, relative to this file.
    pub(in crate::spec) key_file: Option<String>,
    /// The key itself, instead of keyFile.
    pub(in crate::spec) key: Option<String>,
}

/// A repository of rpm packages.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct RpmRepository {
    /// Such as `https://pkgs.k8s.io/core:/stable:/v{minor}/rpm/`. `{minor}` stands for the minor
    /// version of Kubernetes.
    #[schemars(required)]
    pub(in crate::spec) url: Option<String>,
    /// Path of the armored public key that signs the repository, relative to this file.
    pub(in crate::spec) key_file: Option<String>,
    /// The key itself, instead of keyFile.
    pub(in crate::spec) key: Option<String>,
}

//! Goals of the container runtime.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::custom::DnsImage;
use super::host::{Package, Proxy};
use crate::digest::Sha256;
use crate::id::NodeName;
use crate::version::Version;

/// A goal of containerd.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RuntimeGoal {
    Containerd(Containerd),
    ContainerdVersion(ContainerdVersion),
    Registries(Vec<Registry>),
    Images(Images),
}

/// containerd reaches a registry in this way, by a file in /etc/containerd/certs.d.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Registry {
    /// As in the names of images, such as `registry.k8s.io`.
    pub name: String,
    /// The URL of the registry itself, or of its mirror.
    pub url: String,
    pub authority_pem: Option<String>,
    /// When the file with the credentials was modified, in seconds since 1970. The credentials are
    /// in the material of the operation; a digest would allow guessing them.
    pub credentials_of_s: Option<u64>,
}

/// containerd is configured for the kubelet (/etc/containerd/config.toml) and runs with that file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Containerd {
    /// The pause image of this version of kubeadm.
    pub sandbox_image: String,
    /// systemd creates the cgroups, as the kubelet's `cgroupDriver: systemd` requires.
    pub systemd_cgroup: bool,
    /// For machines whose containerd lacks `CAP_SYS_RESOURCE`.
    pub restrict_oom_score_adj: bool,
    /// For pulls of images.
    #[serde(default)]
    pub proxy: Proxy,
}

/// A node that has joined runs this version of containerd.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContainerdVersion {
    pub node: NodeName,
    pub package: Package,
    /// Their keys in config.toml depend on the version.
    pub settings: Containerd,
}

impl ContainerdVersion {
    /// Returns whether the runtime of a Node object, such as `containerd://2.2.1`, has the version.
    pub fn is_reported_as(&self, runtime: &str) -> bool {
        let version = runtime.strip_prefix("containerd://");
        version.is_some_and(|version| self.package.accepts(version.trim_start_matches('v')))
    }
}

/// The images that the node needs are in containerd.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Images {
    pub release: Release,
    /// Further images, such as the network plugin's: full names with tags.
    pub names: BTreeSet<String>,
    /// Sources of missing images. If empty, images are pulled from their registries.
    pub archives: Vec<Archive>,
}

/// The images of `kubeadm config images list` for a version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Release {
    pub version: Version,
    /// `imageRepository`, if it is not registry.k8s.io.
    pub image_repository: Option<String>,
    /// A worker needs only kube-proxy, CoreDNS and pause.
    pub control_plane: bool,
    #[serde(default, skip_serializing_if = "DnsImage::is_default")]
    pub dns: DnsImage,
}

/// An image archive, as `docker save` or `ctr images export` writes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Archive {
    /// http, https or file.
    pub url: String,
    pub sha256: Sha256,
    /// The images in the archive. If empty, they are unknown, and the archive is imported if any
    /// image is missing.
    pub names: BTreeSet<String>,
}

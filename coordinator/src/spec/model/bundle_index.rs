//! The paths in a bundle, and bundle.json, the list of its content.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::Sha256;
use quorate_proto::goal::ChartOrigin;
use serde::{Deserialize, Serialize};

use super::needs::{all_packages, further_images, images_of_manifests};
use crate::spec::{Architecture, ClusterSpec};

/// The paths in a bundle.
pub(crate) const INDEX: &str = "bundle.json";
pub(crate) const DEB: &str = "deb/";
pub(crate) const RPM: &str = "rpm/";
pub(crate) const ETCD: &str = "etcd.tar.gz";
pub(crate) const HELM: &str = "helm.tar.gz";

/// Returns the path of an add-on's chart in a bundle.
pub(crate) fn chart_path(addon: &str) -> String {
    format!("charts/{addon}.tgz")
}

/// The list of a bundle's content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Index {
    /// What the specification needed, such as `package kubeadm 1.35.4-1.1`.
    pub(crate) needs: BTreeSet<String>,
    /// The public key that signs the repositories. Its private key was deleted.
    pub(crate) key: String,
    /// The names of the images in each archive.
    pub(crate) images: BTreeMap<String, BTreeSet<String>>,
    pub(crate) files: BTreeMap<String, Sha256>,
    /// The images that were found in add-ons. Nodes have no registry to pull them from.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) addon_images: BTreeSet<String>,
}

impl Index {
    /// Returns the content of its file.
    pub(crate) fn text(&self) -> String {
        format!("{:#}\n", quorate_proto::stored::document(self))
    }

    /// Returns the architecture of the bundle, with which the name of kubeadm's package ends.
    pub(crate) fn architecture(&self) -> Option<Architecture> {
        self.files.keys().find_map(|path| {
            let deb = || path.strip_prefix("deb/kubeadm_")?.strip_suffix(".deb")?.rsplit_once('_');
            let rpm = || path.strip_prefix("rpm/kubeadm-")?.strip_suffix(".rpm")?.rsplit_once('.');
            Architecture::parse(deb().or_else(rpm)?.1)
        })
    }

    /// Returns something that a specification needs and the bundle does not have.
    pub(crate) fn lacks(&self, spec: &ClusterSpec) -> Option<String> {
        needs(spec).into_iter().find(|need| !self.needs.contains(need))
    }
}

/// Returns what a bundle for a specification has to contain.
pub(crate) fn needs(spec: &ClusterSpec) -> BTreeSet<String> {
    let packages = all_packages(spec).into_iter().map(|(name, version)| match version {
        Some(version) => format!("package {name} {version}"),
        None => format!("package {name}"),
    });
    let images = further_images(spec).into_iter().chain(images_of_manifests(spec));
    let images = images.map(|name| format!("image {name}"));
    let repository = spec.kubeadm.image_repository.iter().map(|it| format!("images of {it}"));
    let dns = &spec.custom.kubeadm.dns.image;
    let repository = repository
        .chain(dns.repository.iter().chain(&dns.tag).map(|it| format!("CoreDNS of {it}")));
    let etcd = spec.external_etcd.iter().map(|it| format!("etcd {} ({})", it.version, it.sha256));
    let helm = spec.addons.charts().map(|_| format!("Helm {}", spec.addons.helm.version));
    let charts = spec.addons.charts().map(|(addon, chart, _)| match &chart.origin {
        ChartOrigin::Remote { chart, version, .. } => {
            format!("chart {chart} {version} of {}", addon.name)
        }
        ChartOrigin::Archive { .. } | ChartOrigin::Sent(_) => format!("images of {}", addon.name),
    });
    packages.chain(images).chain(repository).chain(etcd).chain(helm).chain(charts).collect()
}

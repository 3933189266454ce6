//! Bundles: one tar file with all packages, images and programs that a specification needs.
//!
//! Unpacked, it is a set of ordinary repositories and archives, which any web server can offer.
//! Nodes verify them with the key and the digests in the index, which stays with cluster.yaml.

mod addons;
mod create;
mod images;
mod packages;
mod programs;
mod serve;

use std::collections::{BTreeMap, BTreeSet};
use std::io;

pub(crate) use create::{Options, create};
use quorate_proto::Sha256;
use quorate_proto::goal::ChartOrigin;
use serde::{Deserialize, Serialize};
pub(crate) use serve::Content;

use crate::procedure::{all_packages, further_images};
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
    let images = further_images(spec).into_iter().chain(addons::images_of_manifests(spec));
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

/// Why a bundle cannot be created or served.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BundleError {
    #[error("cannot {attempt}\nhint: check the path, its permissions and the free space")]
    Io { attempt: String, source: io::Error },
    #[error("{program} is not installed\nhint: install the package {package}")]
    Missing { program: String, package: &'static str },
    #[error("`{command}` failed:\n{output}\nhint: fix that, then run the same command again")]
    Failed { command: String, output: String },
    #[error(
        "{url} has the SHA-256 {found}, but cluster.yaml has {wanted}\nhint: correct one of them"
    )]
    Digest { url: String, found: Sha256, wanted: Sha256 },
    #[error("the digest of Helm for this machine is unknown\nhint: write it into spec.helm.sha256")]
    NoHelm,
    #[error(
        "the images of add-on {0} are unknown: Helm has rendered a document that is not YAML\nhint: \
         look for it with `helm template`"
    )]
    Unrendered(String),
    #[error("{0} is not a complete bundle\nhint: copy it again, or run `quorate bundle create`")]
    Incomplete(String),
    #[error(
        "the bundle has no repository for {0}\nhint: add .deb files, or .rpm files if cluster.yaml has rpmRepository"
    )]
    Unfit(String),
    #[error(
        "{url} is not used: {why}\nhint: check the url and the fingerprint in spec.packages.upstream"
    )]
    Key { url: String, why: quorate_proto::openpgp::KeyError },
}

/// Returns a function that adds the attempt and its file to an error.
fn failed(verb: &str, path: &std::path::Path) -> impl Fn(io::Error) -> BundleError {
    let attempt = format!("{verb} {}", path.display());
    move |source| BundleError::Io { attempt: attempt.clone(), source }
}

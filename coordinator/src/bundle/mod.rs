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

use std::io;

pub(crate) use create::{Options, create};
use quorate_proto::{Diagnose, Diagnostic, Sha256};
pub(crate) use serve::Content;

use crate::spec::bundle_index::{DEB, ETCD, HELM, INDEX, Index, RPM, chart_path, needs};

/// Why a bundle cannot be created or served.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub(crate) enum BundleError {
    Io { attempt: String, source: io::Error },
    Missing { program: String, package: &'static str },
    Failed { command: String, output: String },
    Digest { url: String, found: Sha256, wanted: Sha256 },
    NoHelm,
    NotLinux,
    Unrendered(String),
    Incomplete(String),
    Unfit(String),
    Key { url: String, why: quorate_proto::openpgp::KeyError },
}

impl Diagnose for BundleError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Io { attempt, .. } => Diagnostic::new("bundle-io", format!("cannot {attempt}"))
                .hint("check the path, its permissions and the free space"),
            Self::Missing { program, package } => {
                Diagnostic::new("bundle-missing", format!("{program} is not installed"))
                    .hint(format!("install the package {package}"))
            }
            Self::Failed { command, output } => {
                Diagnostic::new("bundle-failed", format!("`{command}` failed:\n{output}"))
                    .hint("fix that, then run the same command again")
            }
            Self::Digest { url, found, wanted } => Diagnostic::new(
                "bundle-digest",
                format!("{url} has the SHA-256 {found}, but cluster.yaml has {wanted}"),
            )
            .hint("correct one of them"),
            Self::NoHelm => {
                Diagnostic::new("bundle-no-helm", "the digest of Helm for this machine is unknown")
                    .hint("write it into spec.helm.sha256")
            }
            Self::NotLinux => {
                Diagnostic::new("bundle-needs-linux", "a bundle can only be created on Linux")
                    .hint("create it on a machine with the nodes' system, and copy it here")
            }
            Self::Unrendered(addon) => Diagnostic::new(
                "bundle-unrendered",
                format!(
                    "the images of add-on {addon} are unknown: Helm has rendered a document that \
                     is not YAML"
                ),
            )
            .hint("look for it with `helm template`"),
            Self::Incomplete(path) => {
                Diagnostic::new("bundle-incomplete", format!("{path} is not a complete bundle"))
                    .hint("copy it again, or run `quorate bundle create`")
            }
            Self::Unfit(nodes) => {
                Diagnostic::new("bundle-unfit", format!("the bundle has no repository for {nodes}"))
                    .hint("add .deb files, or .rpm files if cluster.yaml has rpmRepository")
            }
            Self::Key { url, why } => {
                Diagnostic::new("bundle-key", format!("{url} is not used: {why}"))
                    .hint("check the url and the fingerprint in spec.packages.upstream")
            }
        }
    }
}

/// Returns a function that adds the attempt and its file to an error.
fn failed(verb: &str, path: &std::path::Path) -> impl Fn(io::Error) -> BundleError {
    let attempt = format!("{verb} {}", path.display());
    move |source| BundleError::Io { attempt: attempt.clone(), source }
}

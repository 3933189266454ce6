//! Creates a bundle. Its parts are collected in a temporary folder next to its file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::BufWriter;
use std::path::{Path, PathBuf};

use super::packages::{self, Key};
use super::programs::{digest, fetch, files, make_folder, write};
use super::{BundleError, ETCD, INDEX, Index, addons, failed, images, needs};
use crate::spec::{Architecture, ClusterSpec};

/// The sources of packages beside those of the specification.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Read the apt sources of the nodes' distribution from this file [default: those of this
    /// machine]
    #[arg(long, value_name = "FILE")]
    pub(super) deb_sources: Vec<PathBuf>,
    /// Read the dnf repositories of the nodes' distribution from this directory
    #[arg(long, value_name = "DIR", default_value = "/etc/yum.repos.d")]
    pub(super) rpm_repositories: PathBuf,
    /// Use this release of the nodes' distribution for dnf
    #[arg(long, value_name = "RELEASE", default_value = "9")]
    pub(super) rpm_release: String,
    /// Add this .deb or .rpm file, such as that of quorate-agent
    #[arg(long, value_name = "FILE")]
    pub(super) add: Vec<PathBuf>,
}

/// The state of a creation.
pub(super) struct Parts<'a> {
    pub(super) spec: &'a ClusterSpec,
    pub(super) options: &'a Options,
    /// The folder that becomes the bundle.
    pub(super) content: PathBuf,
    /// The folder for all other files.
    pub(super) scratch: PathBuf,
    /// Gets a line for each step.
    pub(super) notify: &'a dyn Fn(&str),
}

/// Creates the bundle of a specification, and returns its index. A former file is replaced only by
/// a complete one.
pub(crate) fn create(
    spec: &ClusterSpec,
    options: &Options,
    out: &Path,
    notify: &dyn Fn(&str),
) -> Result<Index, BundleError> {
    // It runs the nodes' own kubeadm and Helm.
    if cfg!(not(target_os = "linux")) {
        return Err(BundleError::NotLinux);
    }
    let folder =
        std::path::absolute(out.with_added_extension("parts")).map_err(failed("find", out))?;
    // An interrupted command may have left it.
    fs::remove_dir_all(&folder).ok();
    let (content, scratch) = (folder.join("content"), folder.join("scratch"));
    // apt, dnf and skopeo fetch for this machine.
    let spec = &spec.for_bundle(Architecture::parse(std::env::consts::ARCH));
    let parts = Parts { spec, options, content, scratch, notify };
    let created = collect(&parts).and_then(|index| {
        notify(&format!("writing {}", out.display()));
        let packed = parts.scratch.join("bundle.tar");
        pack(&parts.content, &packed).map_err(failed("write", out))?;
        fs::rename(packed, out).map_err(failed("write", out))?;
        Ok(index)
    });
    fs::remove_dir_all(&folder).ok();
    created
}

fn collect(parts: &Parts<'_>) -> Result<Index, BundleError> {
    let Parts { spec, content, scratch, .. } = parts;
    [content, scratch].into_iter().try_for_each(|folder| make_folder(folder))?;
    let key = Key::create(scratch)?;
    let kubeadm = packages::collect(parts, &key)?;
    let addon_images = addons::collect(parts)?;
    let images = images::collect(parts, &kubeadm, &addon_images)?;
    if let Some(release) = &spec.external_etcd {
        (parts.notify)(&format!("fetching etcd {}", release.version));
        fetch(&release.url, &release.sha256, &content.join(ETCD))?;
    }
    let with_digest = |path: String| Ok((digest(&content.join(&path))?, path));
    let digests: Vec<_> = files(content)?.into_iter().map(with_digest).collect::<Result<_, _>>()?;
    let sums: String = digests.iter().map(|(digest, path)| format!("{digest}  {path}\n")).collect();
    write(&content.join("SHA256SUMS"), sums)?;
    let files: BTreeMap<_, _> = digests.into_iter().map(|(digest, path)| (path, digest)).collect();
    let index = Index { needs: needs(spec), key: key.public()?, images, files, addon_images };
    write(&content.join(INDEX), index.text())?;
    Ok(index)
}

fn pack(folder: &Path, out: &Path) -> std::io::Result<()> {
    let mut archive = tar::Builder::new(BufWriter::new(File::create(out)?));
    archive.mode(tar::HeaderMode::Deterministic);
    // `serve` reads each file as one range of bytes.
    archive.sparse(false);
    archive.append_dir_all("", folder)?;
    archive.into_inner()?.into_inner()?.sync_all()
}

//! Fetches images: from the archives of the specification, or from their registries with skopeo.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use quorate_proto::image_names;

use super::BundleError;
use super::create::Parts;
use super::programs::{fetch, make_folder, run};
use crate::spec::needs::further_images;

/// Returns the names of the images in each archive, by its path in the bundle.
pub(super) fn collect(
    parts: &Parts<'_>,
    kubeadm: &Path,
    of_addons: &BTreeSet<String>,
) -> Result<BTreeMap<String, BTreeSet<String>>, BundleError> {
    let spec = parts.spec;
    let mut list = Command::new(kubeadm);
    list.args(["config", "images", "list", &format!("--kubernetes-version={}", spec.version)]);
    list.args(spec.kubeadm.image_repository.iter().map(|it| format!("--image-repository={it}")));
    let listed = run("kubeadm", &mut list)?;
    let mut needed = &further_images(spec) | of_addons;
    needed.extend(
        String::from_utf8_lossy(&listed)
            .lines()
            .filter_map(|name| spec.custom.kubeadm.dns.image.instead_of(name)),
    );
    // An import does not complete names, and skopeo rejects one with both a tag and a digest.
    let mut needed = full_names(&needed);

    make_folder(&parts.content.join("images"))?;
    let mut archives = BTreeMap::new();
    for archive in &spec.images {
        let names = full_names(&archive.names);
        if names.is_empty() || !names.is_disjoint(&needed) {
            (parts.notify)(&format!("fetching {}", archive.url));
            let path = format!("images/{}.tar", archive.sha256);
            fetch(&archive.url, &archive.sha256, &parts.content.join(&path))?;
            archives.insert(path, names);
        }
    }
    // As on nodes, an archive without names may have any image.
    needed.retain(|name| !archives.values().any(|it| it.is_empty() || it.contains(name)));
    for name in needed {
        (parts.notify)(&format!("pulling {name}"));
        let path = format!("images/{}.tar", name.replace(['/', ':', '@'], "-"));
        let (from, to) = (format!("docker://{name}"), format!("oci-archive:{path}:{name}"));
        let mut copy = Command::new("skopeo");
        copy.args(["copy", "--retry-times=3", &from, &to]).current_dir(&parts.content);
        // A digest may be that of the list of all architectures.
        copy.args(
            name.contains('@').then_some(["--all", "--preserve-digests"]).into_iter().flatten(),
        );
        run("skopeo", &mut copy)?;
        archives.insert(path, BTreeSet::from([name]));
    }
    Ok(archives)
}

fn full_names(names: &BTreeSet<String>) -> BTreeSet<String> {
    names.iter().map(|name| image_names::full(name)).collect()
}

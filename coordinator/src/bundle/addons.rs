//! Fetches Helm and the charts of add-ons, and finds the images that add-ons use.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::Secret;
use quorate_proto::goal::{Addon, AddonContent, ChartOrigin, HelmArchive};

use super::create::Parts;
use super::programs::{fetch, files, make_folder, run, write};
use super::{BundleError, HELM, chart_path, failed};
use crate::spec::needs::images_of_manifests;
use crate::spec::{Architecture, images_in, manifest_documents};

/// Adds Helm and the charts to the bundle, and returns the images of all add-ons.
pub(super) fn collect(parts: &Parts<'_>) -> Result<BTreeSet<String>, BundleError> {
    let mut images = images_of_manifests(parts.spec);
    if parts.spec.addons.charts().next().is_none() {
        return Ok(images);
    }
    let helm = helm(parts)?;
    for (addon, chart, content) in parts.spec.addons.charts() {
        (parts.notify)(&format!("fetching the chart of {}", addon.name));
        let folder = parts.scratch.join("charts").join(&addon.name);
        let path = match &chart.origin {
            ChartOrigin::Remote { chart, repo, version } => {
                make_folder(&folder)?;
                let mut pull = command(&helm, parts);
                pull.args(["pull", "--version", version, "--destination"]).arg(&folder);
                let logins =
                    logins(parts, addon, content.helm_logins(chart, repo.as_deref()).as_ref())?;
                if repo.is_some() && !logins.is_empty() {
                    run("helm", command(&helm, parts).args(["repo", "update"]).args(&logins))?;
                    pull.arg(format!("{}/{chart}", AddonContent::REPOSITORY));
                } else {
                    pull.arg(chart).args(repo.iter().flat_map(|repo| ["--repo", repo]));
                }
                run("helm", pull.args(&logins))?;
                let pulled = folder.join(files(&folder)?.concat());
                let path = parts.content.join(chart_path(&addon.name));
                write(&path, fs::read(&pulled).map_err(failed("read", &pulled))?)?;
                path
            }
            ChartOrigin::Sent(path) => {
                for (name, encoded) in &content.files {
                    write(
                        &folder.join(name),
                        STANDARD.decode(encoded.expose()).unwrap_or_default(),
                    )?;
                }
                folder.join(path)
            }
            // A bundle is created from the specification without its bundle.
            ChartOrigin::Archive { .. } => continue,
        };
        images.extend(rendered_images(&helm, parts, addon, &path, content)?);
    }
    Ok(images)
}

/// Fetches the archive of Helm, and returns the path of the program in it.
fn helm(parts: &Parts<'_>) -> Result<PathBuf, BundleError> {
    let helm = &parts.spec.addons.helm;
    let architecture = Architecture::parse(std::env::consts::ARCH).map(|it| it.to_string());
    let source = architecture.and_then(|it| helm.archives.get(&it)).ok_or(BundleError::NoHelm)?;
    (parts.notify)(&format!("fetching Helm {}", helm.version));
    let published = || {
        let options = ["--fail", "--silent", "--show-error", "--location", "--proto", "=https"];
        let text = run("curl", Command::new("curl").args(options).arg(source.digest_url()))?;
        HelmArchive::published_digest(&String::from_utf8_lossy(&text)).ok_or(BundleError::NoHelm)
    };
    let archive = parts.content.join(HELM);
    fetch(&source.url, &source.sha256.clone().map_or_else(published, Ok)?, &archive)?;
    let mut unpack = Command::new("tar");
    unpack.args(["--extract", "--gzip", "--file"]).arg(&archive).current_dir(&parts.scratch);
    run("tar", unpack.args(["--strip-components=1", "--wildcards", "*/helm"]))?;
    Ok(parts.scratch.join("helm"))
}

/// Writes the credentials of a chart, and returns Helm's arguments for them.
fn logins(
    parts: &Parts<'_>,
    addon: &Addon,
    texts: Option<&[Secret; 2]>,
) -> Result<Vec<String>, BundleError> {
    let private = parts.scratch.join(format!("logins-{}", addon.name));
    fs::DirBuilder::new().mode(0o700).create(&private).map_err(failed("create", &private))?;
    let mut args = Vec::new();
    for (name, text) in
        ["repository-config", "registry-config"].iter().zip(texts.into_iter().flatten())
    {
        write(&private.join(name), text.expose())?;
        args.push(format!("--{name}={}", private.join(name).display()));
    }
    Ok(args)
}

fn command(helm: &Path, parts: &Parts<'_>) -> Command {
    let mut command = Command::new(helm);
    command.env("HELM_CACHE_HOME", parts.scratch.join("helm-cache"));
    command
}

fn rendered_images(
    helm: &Path,
    parts: &Parts<'_>,
    addon: &Addon,
    chart: &Path,
    content: &AddonContent,
) -> Result<BTreeSet<String>, BundleError> {
    // Values may be secret, and only the owner can enter this folder.
    let private = parts.scratch.join(format!("values-{}", addon.name));
    fs::DirBuilder::new().mode(0o700).create(&private).map_err(failed("create", &private))?;
    let mut template = command(helm, parts);
    template.args(["template", &addon.name]).arg(chart).arg("--skip-tests");
    template.arg(format!("--namespace={}", addon.namespace));
    template.arg(format!("--kube-version={}", parts.spec.version));
    for (number, values) in content.values.iter().enumerate() {
        let path = private.join(format!("{number}.yaml"));
        write(&path, values.expose())?;
        template.arg("--values").arg(path);
    }
    let rendered = run("helm", &mut template)?;
    images_of_documents(&String::from_utf8_lossy(&rendered))
        .ok_or_else(|| BundleError::Unrendered(addon.name.clone()))
}

/// Returns `None` if a document cannot be read.
fn images_of_documents(rendered: &str) -> Option<BTreeSet<String>> {
    Some(manifest_documents(rendered).ok()?.iter().flat_map(images_in).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_image_is_missed_silently() {
        let pod = "kind: Pod\nkind: Pod\nspec: {containers: [{image: a.test/b:1}]}";
        let found = images_of_documents(&format!("# empty\n---\n{pod}\n"));
        assert_eq!(found, Some(["a.test/b:1".to_owned()].into()));
        assert_eq!(images_of_documents(&format!("a: [\n---\n{pod}\n")), None);
    }
}

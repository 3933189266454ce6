//! Replaces the sources of packages, images and etcd by a bundle.

use std::path::Path;

use quorate_proto::goal::{Archive, DebRepository, PackageSource, Proxy, RpmRepository};
use schemars::JsonSchema;
use serde::Deserialize;

use super::cluster::ClusterSpec;
use super::companion::{LARGEST, read};
use super::packages;
use super::report::Report;
use crate::bundle::{self, Index};

const PATH: &str = "spec.bundle";
const CREATE: &str = "run `quorate bundle create`, which writes it beside this file";

/// A bundle that a web server offers. Its list bundle.json is beside this file.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Bundle {
    /// Of `quorate bundle serve`, or of the folder into which the bundle was unpacked.
    #[schemars(required)]
    url: Option<String>,
}

/// Returns the specification with the sources of the bundle; `None` after reporting an error.
pub(super) fn with(
    file: &Bundle,
    mut spec: ClusterSpec,
    folder: &Path,
    report: &mut Report,
) -> Option<ClusterSpec> {
    let url = file.url.as_deref()?.trim_end_matches('/');
    packages::url("spec.bundle.url", url, &["http", "https", "file"], report);
    let text = report.parsed(PATH, read(&folder.join(bundle::INDEX), LARGEST), CREATE)?;
    let index: Index = report.parsed(PATH, serde_json::from_str(&text), CREATE)?;
    if let Some(lacking) = index.lacks(&spec) {
        let message = format!("the bundle was created without {lacking}");
        report.error(PATH, message, "run `quorate bundle create` again");
        return None;
    }
    if spec.proxy != Proxy::default() {
        let host = url.parse().ok().and_then(|url: http::Uri| Some(url.host()?.to_owned()));
        spec.proxy.no.extend(host.map(|host| host.replace(['[', ']'], "")));
    }
    let has = |folder: &str| index.files.keys().any(|path| path.starts_with(folder));
    let deb = has(bundle::DEB).then(|| DebRepository {
        url: format!("{url}/{}", bundle::DEB),
        suite: "./".to_owned(),
        components: Vec::new(),
        key: index.key.clone(),
    });
    let rpm = has(bundle::RPM)
        .then(|| RpmRepository { url: format!("{url}/{}", bundle::RPM), key: index.key.clone() });
    spec.packages.repository = Some(PackageSource { name: PackageSource::BUNDLE.into(), deb, rpm });
    let file = |path: &str| Some((format!("{url}/{path}"), index.files.get(path)?.clone()));
    let archive = |(path, names): (&String, _)| {
        let (url, sha256) = file(path)?;
        Some(Archive { url, sha256, names })
    };
    spec.images =
        index.images.iter().map(|(path, it)| (path, it.clone())).filter_map(archive).collect();
    if let Some((release, (url, _))) = spec.external_etcd.as_mut().zip(file(bundle::ETCD)) {
        release.url = url;
    }
    Some(spec)
}

//! Checks the release of Helm.

use quorate_proto::goal::{Helm, HelmArchive};
use quorate_proto::{Sha256, Version};

use crate::spec::checks::packages;
use crate::spec::parser::file;
use crate::spec::parser::report::Report;

const MIRROR: &str = "https://get.helm.sh";

pub(super) fn helm(file: &file::addons::Helm, report: &mut Report) -> Helm {
    let (path, hint) = ("spec.helm.version", "choose a release of Helm 4, such as v4.2.0");
    let written = file.version.as_ref().and_then(|it| report.parsed(path, it.parse(), hint));
    let version: Version = written.unwrap_or_else(|| Helm::default().version);
    if version.major != 4 {
        report.error(path, format!("Helm {version} is not supported"), hint);
    }
    let mirror = file.mirror.as_deref().unwrap_or(MIRROR).trim_end_matches('/');
    packages::url("spec.helm.mirror", mirror, &["http", "https", "file"], report);
    let mut helm = Helm { version, archives: [].into() };
    for (architecture, digest) in [("amd64", &file.sha256.amd64), ("arm64", &file.sha256.arm64)] {
        let (path, hint) =
            (format!("spec.helm.sha256.{architecture}"), "write what sha256sum prints");
        let sha256 = digest.clone().and_then(|it| report.parsed(&path, Sha256::try_from(it), hint));
        if sha256.is_some() || mirror.starts_with("https://") {
            let url = format!("{mirror}/helm-{version}-linux-{architecture}.tar.gz");
            helm.archives.insert(architecture.to_owned(), HelmArchive { url, sha256 });
        }
    }
    if helm.archives.is_empty() {
        let hint = "add sha256: {amd64: DIGEST}, or use https";
        report.error("spec.helm.mirror", "nothing would verify the archive of Helm", hint);
    }
    helm
}

//! Checks the head of the file and the version of Kubernetes.

use quorate_proto::Version;

use crate::spec::parser::file::{File, Kubernetes};
use crate::spec::parser::report::Report;

pub(in crate::spec) const API_VERSION: &str = "quorate.dev/v1alpha1";

/// Checks the head of the file, and returns the name of the cluster.
pub(in crate::spec) fn name(file: &File, report: &mut Report) -> Option<String> {
    if let Some(version) = file.api_version.as_deref().filter(|v| *v != API_VERSION) {
        let message = format!("unknown apiVersion `{version}`");
        report.error("apiVersion", message, format!("write apiVersion: {API_VERSION}"));
    }
    if let Some(kind) = file.kind.as_deref().filter(|kind| *kind != "Cluster") {
        let message = format!("unknown kind `{kind}`");
        report.error("kind", message, "write kind: Cluster");
    }
    let name = file.metadata.as_ref()?.name.as_ref()?;
    // The clusterName of Kubespray has a dot.
    if is_dns_name(name) {
        return Some(name.clone());
    }
    let message = format!("{name:?} is not a valid cluster name");
    let hint = "use a-z, 0-9, '-' and '.', with a letter or digit at both ends";
    report.error("metadata.name", message, hint);
    None
}

/// Whether a text is a DNS label (RFC 1123).
pub(in crate::spec) fn is_label(text: &str) -> bool {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    (1..=63).contains(&text.len())
        && text.chars().all(|c| plain(c) || c == '-')
        && text.starts_with(plain)
        && text.ends_with(plain)
}

/// Whether a text is a DNS name.
pub(in crate::spec) fn is_dns_name(text: &str) -> bool {
    text.len() <= 253 && text.split('.').all(is_label)
}

/// Returns the version if it is supported.
pub(in crate::spec) fn version(file: Option<&Kubernetes>, report: &mut Report) -> Option<Version> {
    const PATH: &str = "spec.kubernetes.version";
    let (least, most) = (Version::MINORS.start(), Version::MINORS.end());
    let range = format!("choose a released version from v1.{least} to v1.{most}, such as v1.35.4");
    let version: Version = report.parsed(PATH, file?.version.as_deref()?.parse(), &range)?;
    if let Some(first) = version.first_for_new_clusters() {
        let message = format!("kubeadm {version} cannot continue an interrupted join of etcd");
        let hint = format!(
            "a new cluster needs {first} or newer; upgrade an existing one before you add a control \
             plane"
        );
        report.warn(PATH, message, hint);
    }
    if version.supported() {
        return Some(version);
    }
    let message = format!(
        "Kubernetes {version} is not supported: this quorate was not tested with it, and kubeadm \
         phases change between minor versions"
    );
    report.error(PATH, message, range);
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_and_names_follow_rfc_1123() {
        assert!(is_label("lab") && is_label("0-a") && is_dns_name("api.example.org"));
        for bad in ["", "Lab", "-a", "a-", "a.b", "a_b"] {
            assert!(!is_label(bad), "{bad}");
        }
        assert!(!is_dns_name("a..b") && !is_dns_name("api.example.org."));
    }
}

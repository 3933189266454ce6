//! pkgs.k8s.io, revisions, the expiry of keys, and the version of containerd.

use super::*;

const EXPIRED: &str = include_str!("../../../../proto/src/openpgp/expired.asc");

fn upstream(value: &str) -> String {
    with(&format!("  packages: {{upstream: {value}}}\n"))
}

#[test]
fn upstream_has_repositories_of_the_minor() {
    let source = |value: &str| parsed(&upstream(value)).unwrap().spec.packages.repository;
    assert_eq!(source("false"), None);
    assert_eq!(source("{}"), source("true"));
    assert_eq!(
        source("true").unwrap().deb.unwrap().url,
        "https://pkgs.k8s.io/core:/stable:/v1.35/deb/"
    );
    let mirror =
        source(&format!("{{url: 'http://m/', fingerprint: {}}}", "ab12 ".repeat(10))).unwrap();
    assert_eq!(mirror.rpm.unwrap().url, "http://m/core:/stable:/v1.35/rpm/");
    let key = mirror.upstream.unwrap();
    assert_eq!(key.fingerprint, "AB12".repeat(10));
    let minors = [35, 38, 37, 36].into_iter().chain(39..=47);
    let urls = minors.map(|minor| format!("http://m/core:/stable:/v1.{minor}"));
    assert_eq!(key.minors, Vec::from_iter(urls));
}

#[test]
fn invalid_upstream_or_runtime_is_an_error() {
    let cases = [
        (upstream("pkgs.k8s.io"), "spec.packages.upstream"),
        (
            upstream("true, repository: {url: 'http://x', keyFile: key.asc}"),
            "spec.packages.upstream",
        ),
        (upstream("{url: 'http://m/core:/stable:/v1.35/deb/'}"), "spec.packages.upstream.url"),
        (upstream("{fingerprint: 234654DA9A296436}"), "spec.packages.upstream.fingerprint"),
        (with("  containerd: {version: 2.2}\n"), "spec.containerd.version"),
        (with("  containerd: {version: 1.5.9}\n"), "spec.containerd.version"),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
}

#[test]
fn revision_applies_only_to_its_version() {
    let text = with("  packages: {kubernetes: 1.35.4-3.1}\n");
    for (version, accepted) in [("v1.35.4", "1.35.4-3.1"), ("v1.34.2", "1.34.2")] {
        let variant = Variant::Version(version.parse().unwrap());
        let loaded = parse_as(&text, "cluster.yaml", Path::new(""), variant).unwrap();
        assert_eq!(loaded.spec.packages.accepted_kubernetes(), accepted);
    }
}

#[test]
fn key_has_warning_from_60_days_before_its_end() {
    let before = |days: i64| packages::expiry(EXPIRED, 1_609_459_200 - days * 86_400);
    assert_eq!(before(61), None);
    let text =
        with(&format!("  packages: {{rpmRepository: {{url: 'http://x', key: {EXPIRED:?}}}}}\n"));
    let after = messages(Severity::Warning, &[(text, "spec.packages.rpmRepository.key")]);
    assert_snapshot!([before(60).unwrap(), after].join("\n"));
}

#[test]
fn damaged_key_and_other_release_are_warnings() {
    let repository = |url: &str, key: &str| {
        with(&format!("  packages: {{repository: {{url: '{url}', key: {key:?}}}}}\n"))
    };
    let cut = Vec::from_iter(KEY.lines().take(3)).join("\n");
    let members = "  nodes:\n  - {name: 'etcd-[1-3]', address: 10.0.2.1, roles: [etcd]}\n";
    let archive = format!("{{url: 'http://m/etcd-v3.5.24-linux-amd64.tar.gz', sha256: {DIGEST}}}");
    let etcd = format!("  etcd: {{external: {{version: v3.6.14, archive: {archive}}}}}\n{members}");
    let cases = [
        (repository("http://m", &cut), "spec.packages.repository.key"),
        (repository("http://m/core:/stable:/v1.30/deb/", KEY), "spec.packages.repository.url"),
        (swapped("  nodes:\n", &etcd), "spec.etcd.external.archive.url"),
        (swapped("v1.35.4", "v1.30.5"), "spec.kubernetes.version"),
    ];
    assert_snapshot!(messages(Severity::Warning, &cases));
}

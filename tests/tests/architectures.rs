//! Plans for clusters with amd64 and arm64 nodes.

use std::fs;
use std::path::Path;

use quorate::plan::Blocked;
use quorate::procedure::Procedure;
use quorate::spec::{ClusterSpec, Problems, parse};
use quorate_proto::Goal;
use quorate_proto::goal::{EtcdGoal, HostGoal, RuntimeGoal};
use quorate_tests::sim::{Rules, SimCluster, name, observe};
use serde_json::json;

use super::plan::facts_mut;

const DIGEST: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
const ETCD: &str = "archive: {url: 'http://a/etcd-v3.6.14-linux-amd64.tar.gz', #}";
const ETCD_OF_ARM: &str = "archives: {arm64: {url: 'http://a/etcd-arm', #}}";

/// Reads a specification, in which `#` stands for the digest of an archive.
fn spec_in(folder: &Path, etcd: &str, more: &str) -> Result<ClusterSpec, Problems> {
    let text = format!(
        "apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {{name: lab}}
spec:
  kubernetes: {{version: v1.35.4}}
  endpoint: {{host: 10.0.0.11, port: 6443}}
  network: {{plugin: none}}
  nodes:
  - {{name: cp-1, address: 10.0.0.11, roles: [control-plane]}}
  - {{name: etcd-1, address: 10.0.0.31, roles: [etcd]}}
  etcd: {{external: {{version: v3.6.14, {etcd}}}}}
  {more}
"
    );
    parse(&text.replace('#', &format!("sha256: {DIGEST}")), "cluster.yaml", folder)
        .map(|it| it.spec)
}

fn spec(etcd: &str, more: &str) -> ClusterSpec {
    spec_in(Path::new(""), etcd, more).unwrap()
}

/// Returns the URLs from which a node downloads, if only the node `arm` has arm64.
fn downloads(spec: &ClusterSpec, arm: &str, node: &str) -> Result<Vec<String>, Blocked> {
    let mut observed = observe(&mut SimCluster::new(spec.clone(), false), Rules::ALL);
    for node in ["cp-1", "etcd-1"] {
        let architecture = if node == arm { "aarch64" } else { "x86_64" };
        facts_mut(&mut observed, node).machine.architecture = architecture.into();
    }
    let steps = Procedure::BringUp.desired_steps(spec, &observed)?.steps;
    let mut urls = Vec::new();
    for step in steps.into_iter().filter(|step| step.id.node == name(node)) {
        if let Goal::Etcd(EtcdGoal::EtcdInstalled(release)) = step.goal {
            urls.push(release.url);
        } else if let Goal::Runtime(RuntimeGoal::Images(images)) = step.goal {
            urls.extend(images.archives.into_iter().map(|archive| archive.url));
        } else if let Goal::Host(HostGoal::PackageSource(source)) = step.goal {
            urls.extend(source.deb.map(|it| it.url).or_else(|| Some(source.rpm?.url)));
        }
    }
    Ok(urls)
}

/// Returns a folder with the index of a bundle for amd64, and that of one for arm64.
fn bundles() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let packages = "chrony conntrack containerd curl ethtool iptables restic socat tar";
    let mut needs = Vec::from_iter(packages.split(' ').map(|name| format!("package {name}")));
    needs.extend(["adm", "ctl", "let"].map(|end| format!("package kube{end} 1.35.4-1.1")));
    needs.extend(["image registry.k8s.io/pause:3.10.1".into(), format!("etcd v3.6.14 ({DIGEST})")]);
    for (file, kubeadm) in [
        ("bundle.json", "deb/kubeadm_1.35.4-1.1_amd64.deb"),
        ("arm.json", "rpm/kubeadm-1.35.4-150500.1.1.aarch64.rpm"),
    ] {
        let files = json!({kubeadm: DIGEST, "images/a.tar": DIGEST, "etcd.tar.gz": DIGEST});
        let index =
            json!({"needs": needs, "key": "", "images": {"images/a.tar": []}, "files": files});
        fs::write(folder.path().join(file), index.to_string()).unwrap();
    }
    folder
}

#[test]
fn node_gets_the_archives_of_its_architecture() {
    let images = "images: {archives: [{url: 'http://a/any', #}, \
                  {url: 'http://a/arm', architecture: arm64, #}]}";
    let spec = spec(&format!("{ETCD}, {ETCD_OF_ARM}"), images);
    for (arm, node, url) in [
        ("cp-1", "cp-1", "http://a/arm"),
        ("cp-1", "etcd-1", "http://a/etcd-v3.6.14-linux-amd64.tar.gz"),
        ("etcd-1", "cp-1", "http://a/any"),
        ("etcd-1", "etcd-1", "http://a/etcd-arm"),
    ] {
        assert_eq!(downloads(&spec, arm, node).unwrap(), [url]);
    }
}

#[test]
fn node_gets_the_bundle_of_its_architecture() {
    let both = "bundle: {url: 'http://x', others: [{url: 'http://y', indexFile: arm.json}]}";
    let spec = spec_in(bundles().path(), ETCD_OF_ARM, both).unwrap();
    let of = |node| downloads(&spec, "etcd-1", node).unwrap();
    assert_eq!(of("cp-1"), ["http://x/deb/", "http://x/images/a.tar"]);
    assert_eq!(of("etcd-1"), ["http://y/rpm/", "http://y/etcd.tar.gz"]);
}

#[test]
fn node_without_a_source_blocks_the_plan() {
    let images = "images: {archives: [{url: 'http://a/b', architecture: amd64, #}]}";
    let bundled = spec_in(bundles().path(), ETCD, "bundle: {url: 'http://x'}").unwrap();
    // A control plane installs no etcd.
    downloads(&spec(ETCD, ""), "cp-1", "cp-1").unwrap();
    let cases = [(spec(ETCD, ""), "etcd-1"), (spec(ETCD, images), "cp-1"), (bundled, "cp-1")];
    let blocked = cases.map(|(spec, arm)| downloads(&spec, arm, arm).unwrap_err().to_string());
    insta::assert_snapshot!(blocked.join("\n"));
}

#[test]
fn source_of_the_wrong_architecture_is_an_error() {
    let cases = [
        ("archives: {}", ""),
        ("archives: {arm64: {url: 'http://a/etcd-linux-amd64.tar.gz', #}}", ""),
        (ETCD, "images: {archives: [{url: 'http://a/b', architecture: aarch64, #}]}"),
        (ETCD, "bundle: {url: 'http://x', others: [{url: 'http://y', indexFile: bundle.json}]}"),
    ];
    let errors = cases.map(|(etcd, more)| {
        let text = spec_in(bundles().path(), etcd, more).unwrap_err().render(false);
        text.lines().find(|line| line.starts_with("error")).unwrap().to_owned()
    });
    insta::assert_snapshot!(errors.join("\n"));
}

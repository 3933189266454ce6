//! Tests of whole specifications: shared functions.

mod addons;
mod backups;
mod bad;
mod components;
mod custom;
mod downloads;
mod forms;
mod good;
mod kubectl;
mod limits;
mod mounted;
mod oidc;
mod plugins;
mod references;
mod safeguards;
pub(crate) mod samples;
mod sources;
mod ssh;
mod typed;
mod upkeep;

use std::fs;

use insta::assert_snapshot;
use serde_json::Value;

use super::*;
use crate::cli::masked;

const SAMPLE: &str = include_str!("../../../../packaging/cluster.yaml");
const KEY: &str = include_str!("../../../../proto/src/openpgp/endless.asc");
const DIGEST: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
const GOOD: &str = "\
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 10.0.0.10, port: 6443}
  network: {plugin: {flannel: {}}}
  loadBalancer: haproxy
  nodes:
  - {name: lb-1, address: 10.0.0.10, roles: [load-balancer]}
  - {name: 'cp-[1-3]', address: 10.0.0.11, roles: [control-plane]}
  - {name: 'worker-[01-12]', address: '10.0.1.[1-12]', roles: [worker]}
";

/// Returns a specification without a network plugin, with these entries of `nodes`.
pub(crate) fn of_nodes(nodes: &[&str]) -> ClusterSpec {
    let head = "\
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 10.0.0.11}
  network: {plugin: none}
  nodes:";
    let text = format!("{head}\n  - {}\n", nodes.join("\n  - "));
    parse(&text, "cluster.yaml", Path::new("")).unwrap().spec
}

/// Returns a folder with the files that the sample refers to, and some invalid ones.
fn folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let images = format!("- url: http://10.77.0.1:8080/images/a.tar\n  sha256: {DIGEST}\n");
    let bad_images = "- {url: ftp://x/a.tar, sha256: abc}\n- {sha: abc}\n".to_owned();
    for (name, text) in [
        ("key.asc", KEY),
        ("images.yaml", &images),
        ("bad-images.yaml", &bad_images),
        ("private.asc", "-----BEGIN PGP PRIVATE KEY BLOCK-----"),
        ("binary.asc", "abc"),
        ("calico.yaml", "apiVersion: v1\nkind: Namespace\n---\n---\napiVersion: v1\nkind: Pod\n"),
        ("no-objects.yaml", "- a\n"),
        (
            "audit-policy.yaml",
            "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata}]\n",
        ),
        ("audit policy.yaml", "kind: Policy\n"),
        ("encryption.yaml", "kind: EncryptionConfiguration\n"),
    ]
    .into_iter()
    .chain(addons::FILES)
    {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    folder
}

fn parsed(text: &str) -> Result<Loaded, Problems> {
    parse(text, "cluster.yaml", folder().path())
}

fn with(extra: &str) -> String {
    format!("{GOOD}{extra}")
}

/// Like [`with`], for a version that is far from its end of life.
fn current(extra: &str) -> String {
    with(extra).replace("v1.35.4", &default_release(u16::MAX).to_string())
}

fn swapped(old: &str, new: &str) -> String {
    assert!(GOOD.contains(old), "{old}");
    GOOD.replace(old, new)
}

/// Returns the text of a cluster with two addresses for each node of Kubernetes.
fn dual_stack() -> String {
    swapped("{plugin:", "{podSubnet: '10.244.0.0/16,fd00:244::/56', serviceSubnet: '10.96.0.0/16,fd00:96::/112', plugin:")
        .replace("address: 10.0.0.11", "address: '10.0.0.11,fd00::11'")
        .replace("'10.0.1.[1-12]'", "'10.0.1.[1-12],fd00::1:1'")
}

/// Returns the only error of a text or, if it has none, its only warning.
fn only_problem(text: &str) -> Problem {
    let folder = folder();
    let problems = match parse(text, "cluster.yaml", folder.path()) {
        Ok(loaded) => loaded.warnings,
        Err(Problems(all)) => {
            all.into_iter().filter(|problem| problem.severity == Severity::Error).collect()
        }
    };
    let shown = Problems(problems.clone()).render(false);
    assert_eq!(problems.len(), 1, "{text}\n{shown}");
    let mut problem = problems.into_iter().next().unwrap();
    problem.message = masked(&problem.message, folder.path());
    problem
}

/// Returns all that `spec check` reports for a text beside these files, on the day of the release.
fn checked(text: &str, files: &[(&str, &str)]) -> Vec<Problem> {
    let folder = folder();
    for (name, content) in files {
        fs::write(folder.path().join(name), content).unwrap();
    }
    let problems =
        parse_as(text, "cluster.yaml", folder.path(), Variant::AsOf(samples::release_s()))
            .map_or_else(|Problems(all)| all, |loaded| loaded.warnings);
    if problems.iter().any(|problem| problem.severity == Severity::Error) {
        let recovery = parse_as(text, "cluster.yaml", folder.path(), Variant::Tolerant);
        assert!(recovery.is_ok(), "a recovery is blocked: {problems:?}");
    }
    problems
}

/// Returns the only problem that [`checked`] finds, for a snapshot.
fn reported(text: &str, files: &[(&str, &str)]) -> String {
    let problems = checked(text, files);
    let [Problem { severity, path, message, hint, .. }] = &problems[..] else {
        panic!("{text}{problems:?}")
    };
    format!("{severity:?} at {path}: {message}\n    hint: {hint}\n")
}

/// Returns the messages of texts that each have exactly one problem, which is at this path.
fn messages(severity: Severity, cases: &[(String, &str)]) -> String {
    let message = |(text, path): &(String, &str)| {
        let Problem { path: at, severity: found, message, hint, .. } = only_problem(text);
        assert_eq!((at.as_str(), found), (*path, severity), "{message}");
        assert!(!hint.is_empty(), "{message}");
        format!("{path}: {message}\n    hint: {hint}\n")
    };
    cases.iter().map(message).collect()
}

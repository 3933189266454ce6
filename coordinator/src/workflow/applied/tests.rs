//! The files that are stored with a specification.

use tempfile::TempDir;

use super::*;
use crate::cli::{SPEC, Terminal};
use crate::site::replace_private;
use crate::spec::Variant;
use crate::ui::hints::Hints;
use crate::ui::{Console, Output};

const AUTHORITY: &str = "-----BEGIN CERTIFICATE-----\n";

/// Returns a specification with files beside it, above it, and at an absolute path.
fn with_files() -> (TempDir, Loaded) {
    let outer = tempfile::tempdir().unwrap();
    let at = |path: &str| outer.path().join(path);
    fs::create_dir_all(at("work/patches")).unwrap();
    let text = format!(
        "{SPEC}  ssh: {{identityFile: id}}\n  kubeadm: {{files: [../policy.yaml], patches: {{directory: patches}}}}\n  \
         registries: {{r.example: {{caFile: {}, credentialsFile: login}}}}\n  \
         addons: [{{name: key, manifests: [key.yaml]}}]\n",
        at("ca.crt").display()
    );
    for (path, content) in [
        ("work/cluster.yaml", text.as_str()),
        ("work/patches/etcd.yaml", "metadata: {labels: {disk: fast}}"),
        ("work/id", "a private key"),
        ("work/login", "user:hunter2"),
        ("work/key.yaml", "{apiVersion: v1, kind: Secret, metadata: {name: key}}"),
        ("policy.yaml", "kind: Policy\n"),
        ("ca.crt", AUTHORITY),
    ] {
        replace_private(&at(path), content).unwrap();
    }
    let terminal = Terminal::new(&Console { format: Output::Plain, hints: Hints::default() });
    let loaded = crate::workflow::load(&at("work/cluster.yaml"), Variant::AsWritten, &terminal);
    (outer, loaded.unwrap())
}

#[test]
fn later_edits_and_secrets_are_not_stored() {
    let (outer, loaded) = with_files();
    let (state, cluster) = (outer.path().join("state"), &loaded.spec.name);
    let change = Change::begin(&state, &loaded, &Procedure::BringUp, true).unwrap().unwrap();
    fs::write(outer.path().join("policy.yaml"), "kind: Edited\n").unwrap();
    fs::remove_file(outer.path().join("ca.crt")).unwrap();
    change.complete(&state, cluster).unwrap();

    assert_eq!(Applied::clusters(&state).unwrap(), [cluster.as_str()]);
    let Loaded { spec, sha256, .. } =
        Applied::read(&state, cluster).unwrap().unwrap().load().unwrap();
    assert_eq!((&spec.files, &spec.nodes), (&loaded.spec.files, &loaded.spec.nodes));
    assert_eq!(spec.registries.hosts[0].authority_pem.as_deref(), Some(AUTHORITY));
    assert_eq!((spec.text, sha256), (loaded.spec.text.clone(), loaded.sha256));
    let document = fs::read_to_string(path(&state, cluster)).unwrap();
    let files = &serde_json::from_str::<serde_json::Value>(&document).unwrap()["source"]["files"];
    assert_eq!(files.get("key.yaml"), None);
    assert_eq!(spec.custom, loaded.spec.custom);
    assert_eq!((files.get("id"), files["login"].as_str()), (None, Some("bm9uZTpub25l")));
}

#[test]
fn file_that_changed_before_the_run_is_rejected() {
    let (outer, loaded) = with_files();
    fs::write(outer.path().join("policy.yaml"), "kind: Edited\n").unwrap();
    let begun = Change::begin(&outer.path().join("state"), &loaded, &Procedure::BringUp, true);
    assert!(matches!(begun, Err(WorkflowError::Problem(_))), "{begun:?}");
}

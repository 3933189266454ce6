//! The files that are stored with a specification.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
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
    change.complete(&state, cluster, &Author::default()).unwrap();

    assert_eq!(Applied::clusters(&state).unwrap(), [cluster.as_str()]);
    let Loaded { spec, sha256, .. } =
        Applied::read(&state, cluster).unwrap().unwrap().load().unwrap();
    assert_eq!((&spec.files, &spec.nodes), (&loaded.spec.files, &loaded.spec.nodes));
    assert_eq!(spec.registries.hosts[0].authority_pem.as_deref(), Some(AUTHORITY));
    assert_eq!((spec.text, sha256), (loaded.spec.text.clone(), loaded.sha256));
    let document = fs::read_to_string(path(&state, cluster)).unwrap();
    let files = &serde_json::from_str::<serde_json::Value>(&document).unwrap()["source"]["files"];
    assert_eq!(files.get("key.yaml"), None);
    let mut custom = loaded.spec.custom;
    custom.upkeep.files = None;
    assert_eq!(spec.custom, custom);
    assert_eq!((files.get("id"), files["login"].as_str()), (None, Some("bm9uZTpub25l")));
}

#[test]
fn file_that_changed_before_the_run_is_rejected() {
    let (outer, loaded) = with_files();
    fs::write(outer.path().join("policy.yaml"), "kind: Edited\n").unwrap();
    let begun = Change::begin(&outer.path().join("state"), &loaded, &Procedure::BringUp, true);
    assert!(matches!(begun, Err(WorkflowError::Problem(_))), "{begun:?}");
}

/// Returns the first record of a specification.
pub(in crate::workflow) fn applied_of(loaded: &Loaded) -> Applied {
    let mut applied = Applied::of(loaded);
    applied.number_after(None, true, crate::run::driver::now_ms() / 1_000);
    applied
}

#[test]
fn only_a_return_to_a_previous_value_is_an_undo() {
    let file = |pods: u32, zone: &str| {
        let text = format!("{SPEC}  kubeadm: {{kubeletConfiguration: {{maxPods: {pods}}}}}\n");
        let text = text.replace("roles:", &format!("zone: {zone}, roles:"));
        crate::spec::parse(&text, "cluster.yaml", Path::new("")).unwrap()
    };
    let apply = |previous: Applied, loaded: &Loaded, operator: &str| {
        let (source, operator) = (Source::read(loaded), operator.to_owned());
        let by = Author { operator, ..Author::default() };
        let mut next =
            Applied::whole(source.clone(), Applied::history_with(Some(previous), &source, by));
        next.number_after(None, true, 0);
        next
    };
    let first = applied_of(&file(100, "a"));
    let own = apply(apply(first.clone(), &file(101, "a"), "bob"), &file(102, "a"), "bob");
    let (fresh, behind) = (own.shareable(), own.shareable().after(Some(&first)));
    let undone = |applied: &Applied, pods, zone, operator| {
        Vec::from_iter(
            applied.undone_by(&file(pods, zone), operator).into_iter().map(|it| it.message),
        )
    };
    let warning =
        ["this file undoes what bob has applied: spec.kubeadm.kubeletConfiguration.maxPods"];
    assert_eq!(undone(&fresh, 100, "b", "alice"), warning);
    assert_eq!(undone(&behind, 101, "a", "bob"), warning, "another machine has the same name");
    assert_eq!(undone(&fresh, 102, "b", "alice"), [""; 0]);
    assert_eq!(undone(&fresh, 103, "a", "alice"), [""; 0]);
    assert_eq!(undone(&fresh, 100, "a", "bob"), [""; 0], "a pipeline reverts its own change");
    assert_eq!(undone(&own, 100, "a", "alice"), [""; 0], "it has applied that change itself");
}

#[test]
fn record_has_no_planted_secret() {
    let (outer, _) = with_files();
    let at = |path: &str| outer.path().join("work").join(path);
    let text = fs::read_to_string(at("cluster.yaml")).unwrap();
    let text = text
        .replace("plugin: none", "plugin: {manifest: {file: key.yaml}}")
        .replace("kubeadm: {", "kubeadm: {extraArgs: {apiServer: {oidc-issuer-url: 'https://u:hunter2@id.example', oidc-client-id: k}}, ")
        .replace("addons: [", "addons: [{name: a, chart: 'oci://r.example/a', version: 1.0.0, values: {token: hunter2}}, ");
    fs::write(at("cluster.yaml"), text + "# password: hunter2\n").unwrap();
    let secret = "{apiVersion: v1, kind: Secret, metadata: {name: key}, stringData: {a: hunter2}}";
    fs::write(at("key.yaml"), secret).unwrap();
    let terminal = Terminal::new(&Console { format: Output::Plain, hints: Hints::default() });
    let loaded = crate::workflow::load(&at("cluster.yaml"), Variant::AsWritten, &terminal).unwrap();

    let (own, shared) = (applied_of(&loaded), applied_of(&loaded).shareable());
    let files = shared.source.files.values().map(|it| BASE64_STANDARD.decode(it).unwrap());
    let all = String::from_utf8(files.flatten().collect()).unwrap()
        + &serde_json::to_string(&shared).unwrap();
    assert!(!all.contains("hunter2") && !all.contains("private key"), "{all}");
    assert_eq!((own.lacks(true), own.digest()), (None, shared.digest()));
    assert_eq!(shared.lacks(false), Some("spec.kubeadm.extraArgs.apiServer.oidc-issuer-url"));
    assert!(shared.is_of(&loaded) && shared.load().is_ok());
}

fn parsed(more: &str) -> Loaded {
    crate::spec::parse(&format!("{SPEC}{more}"), "cluster.yaml", Path::new("")).unwrap()
}

#[test]
fn move_records_only_the_repository() {
    let moved = parsed("  backup: {repository: /b}\n");
    let draft = parsed("  backup: {repository: /b, schedule: weekly}\n");
    assert!(applied_of(&parsed("")).with_repository_of(&moved).is_of(&moved));

    let mut applied = applied_of(&parsed("")).outdated_by(Begun::Repository);
    applied.note_move(&Source::read(&draft), &Author::default());
    let own = applied.load().unwrap();
    assert_eq!((applied.is_outdated, &own.spec.backups), (false, &moved.spec.backups));
    assert_eq!(applied.edits_in(&draft, &own), ["spec.backup.schedule"]);
}

#[test]
fn move_completes_no_other_change() {
    let begun = parsed("  backup: {schedule: weekly}\n");
    let mut applied =
        applied_of(&parsed("")).outdated_by(Begun::Source(Source::read(&begun).digest()));
    let later = parsed("  backup: {repository: /b, schedule: weekly}\n");
    assert_eq!(
        [&parsed(""), &begun, &later].map(|file| applied.has_announced(file)),
        [true, true, false]
    );
    applied.note_move(&Source::read(&later), &Author::default());
    assert!(applied.is_outdated);
}

#[test]
fn begun_changes_of_version_1_are_read() {
    let stored = include_str!("../../../../../tests/compat/begun-1/histories.json");
    let [moving, applying]: [History; 2] = serde_json::from_str(stored).unwrap();
    assert_eq!(moving.begun, Some(Begun::Repository));
    assert!(matches!(applying.begun, Some(Begun::Source(_))));
}

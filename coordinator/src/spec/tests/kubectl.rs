//! Compares the objects of manifests with those that kubectl has read: see tests/kubectl/ask.

use quorate_proto::goal::{AddonSource, ObjectId};

use super::*;
use crate::spec::parser::yaml::kubectl::as_by_agents;

const ANSWERS: &str = include_str!("../../../../tests/kubectl/manifests.jsonl");

/// Compares the objects that `of` finds in a specification, if it accepts the manifest.
fn compare(text: &str, of: fn(ClusterSpec) -> Option<Vec<Value>>) {
    let (folder, mut differences) = (tempfile::tempdir().unwrap(), Vec::new());
    for line in ANSWERS.lines() {
        let answer: Value = serde_json::from_str(line).unwrap();
        fs::write(folder.path().join("a.yaml"), answer["text"].as_str().unwrap()).unwrap();
        let loaded = parse(text, "cluster.yaml", folder.path());
        let found = serde_json::json!(loaded.ok().and_then(|it| of(it.spec)));
        if found != answer["objects"] {
            differences.push(format!("{line}\nquorate: {found}"));
        }
    }
    assert!(ANSWERS.lines().count() > 50 && differences.is_empty(), "{}", differences.join("\n\n"));
}

#[test]
fn addon_has_the_objects_of_kubectl() {
    compare(&with("  addons: [{name: a, manifests: [a.yaml]}]\n"), |spec| {
        let AddonSource::Manifests(objects) = &spec.addons.goals().next()?.source else { panic!() };
        objects.iter().map(|it| serde_json::from_str(it.content.as_ref()?).ok()).collect()
    });
}

#[test]
fn network_has_the_objects_of_kubectl() {
    compare(&swapped("{flannel: {}}", "{manifest: {file: a.yaml}}"), |spec| {
        let Plugin::Manifest { manifest, .. } = spec.plugin else { panic!() };
        let documents = as_by_agents(&manifest.yaml).unwrap();
        let objects = Vec::from_iter(documents.into_iter().flat_map(ObjectId::unlisted));
        objects.iter().all(|it| ObjectId::of(it).is_some()).then_some(objects)
    });
}

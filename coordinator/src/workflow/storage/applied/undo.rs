//! What an applied specification records so that its last upgrade can be rolled back.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::Version;
use quorate_proto::goal::merge_fields;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::Applied;
use super::source::Source;
use crate::procedure::Procedure;
use crate::run::driver::now_ms;
use crate::spec::{self, ClusterSpec, Loaded};
use crate::workflow::Problem;

/// The settings that do not return, also if they have changed together with the versions.
const KEPT: [&str; 5] =
    ["spec.backup", "spec.containerd", "spec.encryption", "spec.endpoint", "spec.nodes"];
const VERSION: &str = "/spec/kubernetes/version";
const ETCD: &str = "/spec/etcd";

type Fields = Map<String, Value>;

/// The way back from the last upgrade.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::workflow) struct Undo {
    /// When the upgrade began, in seconds since 1970; `None` if an earlier release has begun it.
    pub(in crate::workflow) since_s: Option<i64>,
    /// The previous values of the settings that it has changed, as a JSON merge patch without
    /// secrets. Empty until the upgrade is complete, and after its rollback.
    settings: Fields,
    /// Whether the endpoint or a node has got another address since.
    has_moved: bool,
    /// Whether `upgrade --prepare` has run for the next upgrade, and that upgrade has not begun.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_next_prepared: bool,
}

impl Undo {
    /// Returns that of an upgrade which begins now.
    fn begun() -> Self {
        Self { since_s: i64::try_from(now_ms() / 1_000).ok(), ..Self::default() }
    }

    /// Returns it after a complete run has replaced one source by another.
    pub(super) fn after(undo: Option<Self>, before: &Source, after: &Source) -> Option<Self> {
        let (Ok(old), Ok(new)) = (before.load(), after.load()) else { return None };
        let (old, new) = (&old.spec, &new.spec);
        if versions(old) == versions(new) {
            let has_moved = has_moved(old, new);
            return undo.map(|undo| Self { has_moved: undo.has_moved || has_moved, ..undo });
        }
        let is_upgrade = versions(old) < versions(new);
        let settings = if is_upgrade { patch(after, before, &KEPT) } else { Fields::new() };
        Some(Self { since_s: undo.and_then(|undo| undo.since_s), settings, ..Self::default() })
    }
}

impl Applied {
    /// Replaces the way back if a run begins another upgrade. A preparation begins none.
    pub(super) fn noting_upgrade(mut self, procedure: &Procedure, loaded: &Loaded) -> Self {
        let changes_versions =
            self.source.load().is_ok_and(|own| versions(&own.spec) != versions(&loaded.spec));
        let has_begun = self.is_outdated
            && self.undo().is_some_and(|undo| {
                undo.settings.is_empty() && !undo.has_moved && !undo.is_next_prepared
            });
        if !changes_versions || has_begun {
            return self;
        }
        if matches!(procedure.plain(), Procedure::Upgrade(_)) {
            self.history.undo = Some(Undo::begun());
        } else if matches!(procedure.plain(), Procedure::PrepareUpgrade(_))
            && let Some(undo) = &mut self.history.undo
        {
            undo.is_next_prepared = true;
        }
        self
    }

    /// Returns it as a rollback reads it. While a file has the versions of a prepared upgrade, the
    /// rollback undoes only that preparation, and not the upgrade before it.
    pub(in crate::workflow) fn for_rollback(mut self, file: &Loaded) -> Self {
        let is_prepared = self.is_outdated && self.undo().is_some_and(|undo| undo.is_next_prepared);
        if is_prepared
            && self.source.load().is_ok_and(|own| versions(&own.spec) < versions(&file.spec))
        {
            self.history.undo = Some(Undo::begun());
        }
        self
    }

    /// Returns `None` if no upgrade is recorded.
    pub(in crate::workflow) fn undo(&self) -> Option<&Undo> {
        self.history.undo.as_ref()
    }

    /// Returns whether the endpoint or a node has got another address since the last upgrade.
    pub(in crate::workflow) fn has_moved(&self) -> Result<bool, Problem> {
        let has_rejoined =
            self.joined.is_some() && has_moved(&self.source.load()?.spec, &self.load()?.spec);
        Ok(has_rejoined || self.undo().is_some_and(|undo| undo.has_moved))
    }

    /// Returns the specification of a rollback: this one without the edits of its last upgrade, and
    /// optionally with another version. With `keeps_etcd`, etcd stays as the upgrade has made it.
    /// Add-ons and other files are read beside `file`.
    pub(in crate::workflow) fn before_upgrade(
        &self,
        file: &Loaded,
        version: Option<Version>,
        keeps_etcd: bool,
    ) -> Result<Loaded, Problem> {
        let mut document = fields(&self.source.text);
        if !self.source.omitted.is_empty() {
            // A copy of the cluster's record lacks the secrets.
            document = fields(&file.spec.text);
            merge_fields(&mut document, &patch(&Source::read(file), &self.source, &[]));
        }
        // Until an upgrade is complete, only cluster.yaml has its settings.
        let is_recorded = self.undo().is_some_and(|undo| !undo.settings.is_empty());
        let upgraded = if is_recorded {
            Value::Object(document.clone())
        } else {
            spec::document(&file.spec.text)
        };
        self.undo().into_iter().for_each(|undo| merge_fields(&mut document, &undo.settings));
        let mut document = Value::Object(document);
        if let Some(etcd) = upgraded.pointer(ETCD).filter(|_| keeps_etcd) {
            set(&mut document, ETCD, etcd.clone());
        }
        if self.joined.is_some() || !self.removed.is_empty() {
            let nodes = spec::document(&file.spec.text).pointer("/spec/nodes").cloned();
            set(&mut document, "/spec/nodes", nodes.unwrap_or_default());
        }
        if let Some(version) = version {
            set(&mut document, VERSION, version.to_string().into());
            // The revision of the packages is that of another version.
            let packages = document.pointer_mut("/spec/packages").and_then(Value::as_object_mut);
            packages.into_iter().for_each(|packages| drop(packages.remove("kubernetes")));
        }
        let text = text_of(&document, [&file.spec.text, &self.source.text]);
        let mut loaded = file.with_text(&text, self.edition_for(file)).map_err(|problems| {
            Problem::failed("the specification from before the upgrade is invalid")
                .unchanged()
                .because(problems.render(false))
                .hint("put the files that it names beside cluster.yaml again")
        })?;
        loaded.spec.custom.rolls_back = true;
        Ok(loaded)
    }

    /// Returns the edits with which a file gets the settings of another one, as instructions.
    pub(in crate::workflow) fn edits_towards(file: &Loaded, wanted: &Loaded) -> Vec<String> {
        let [file, wanted] =
            [file, wanted].map(|loaded| fields(&Source::read(loaded).shareable().text));
        instructions(&difference(&file, &wanted, "", &[]), "")
    }
}

fn versions(spec: &ClusterSpec) -> (Version, Option<Version>) {
    (spec.version, spec.external_etcd.as_ref().map(|release| release.version))
}

fn has_moved(old: &ClusterSpec, new: &ClusterSpec) -> bool {
    let before = BTreeMap::from_iter(old.nodes.iter().map(|node| (&node.name, node.address)));
    old.endpoint != new.endpoint
        || new.nodes.iter().any(|node| before.get(&node.name).is_some_and(|at| *at != node.address))
}

fn fields(text: &str) -> Fields {
    spec::document(text).as_object().cloned().unwrap_or_default()
}

fn set(document: &mut Value, pointer: &str, value: Value) {
    if let Some(field) = document.pointer_mut(pointer) {
        *field = value;
    }
}

/// Returns the merge patch from one source to another, without `kept` and the settings with secrets.
fn patch(from: &Source, to: &Source, kept: &[&str]) -> Fields {
    let (from, to) = (from.shareable(), to.shareable());
    let secrets = from.omitted.iter().chain(&to.omitted).map(String::as_str);
    let kept = Vec::from_iter(secrets.chain(kept.iter().copied()));
    difference(&fields(&from.text), &fields(&to.text), "", &kept)
}

fn difference(from: &Fields, to: &Fields, parent: &str, kept: &[&str]) -> Fields {
    let changed = |key: &String| {
        let path = format!("{parent}{key}");
        let is_kept = kept.iter().any(|kept| kept.starts_with(&path) || path.starts_with(kept));
        let value = match (from.get(key), to.get(key)) {
            (Some(Value::Object(from)), Some(Value::Object(to))) => {
                let below = difference(from, to, &format!("{path}."), kept);
                (!below.is_empty()).then_some(Value::Object(below))
            }
            (from, to) => (from != to && !is_kept).then(|| to.cloned().unwrap_or_default()),
        };
        Some((key.clone(), value?))
    };
    BTreeSet::from_iter(from.keys().chain(to.keys())).into_iter().filter_map(changed).collect()
}

fn instructions(patch: &Fields, parent: &str) -> Vec<String> {
    let of_field = |(key, value): (&String, &Value)| {
        let path = format!("{parent}{key}");
        if let Some(below) = value.as_object().filter(|below| !below.is_empty()) {
            instructions(below, &format!("{path}."))
        } else if value.is_null() {
            vec![format!("remove {path}")]
        } else {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            vec![format!("set {path} to {text}")]
        }
    };
    patch.iter().flat_map(of_field).collect()
}

/// Returns the text of a document. It keeps the layout and the comments of a known text that differs
/// in nothing but the version.
fn text_of(document: &Value, known: [&String; 2]) -> String {
    let number = |document: &Value| {
        Some(document.pointer(VERSION)?.as_str()?.trim_start_matches('v').to_owned())
    };
    let edited =
        |text: &String| Some(text.replace(&number(&spec::document(text))?, &number(document)?));
    let same = known.into_iter().filter_map(edited).find(|text| spec::document(text) == *document);
    same.unwrap_or_else(|| serde_saphyr::to_string(document).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_patch_undoes_only_the_upgrade() {
        let before = fields("spec: {kubernetes: {version: v1.35.4}, encryption: {key: 1}}");
        let mut after =
            fields("spec: {kubernetes: {version: v1.36.3}, encryption: {key: 2}, bundle: b}");
        let stored = include_str!("../../../../../tests/compat/undo-1/undo.json");
        let undo: Undo = serde_json::from_str(stored).unwrap();
        assert_eq!(difference(&after, &before, "", &KEPT), undo.settings);
        merge_fields(&mut after, &undo.settings);
        assert_eq!(after, fields("spec: {kubernetes: {version: v1.35.4}, encryption: {key: 2}}"));
    }

    #[test]
    fn text_with_another_version_keeps_comments() {
        let text = |version: &str| format!("# lab\nspec: {{kubernetes: {{version: {version}}}}}\n");
        let (old, new) = (text("v1.35.4"), text("v1.36.3"));
        assert_eq!(text_of(&spec::document(&old), [&new, &new]), old);
    }
}

//! The text of a specification together with the files that it refers to. Those of add-ons and of
//! nodes are left out: they may be secret, and the service installs none.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use quorate_proto::Sha256;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::spec::migrations::Edition;
use crate::spec::{self, Addons, ClusterSpec, Loaded, NO_CREDENTIALS, Origin, Plugin, secrets};
use crate::workflow::Problem;

const CREDENTIALS: &str = "credentialsFile";
const REPOSITORY: &str = "spec.backup.repository";

/// The last sources with their shareable forms. A run needs those of the previous and the new
/// specification dozens of times, and each has to parse the YAML of all nodes.
static SHAREABLE: Mutex<Vec<(Source, Source)>> = Mutex::new(Vec::new());
const REMEMBERED: usize = 4;

/// All that is needed to read a specification again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Source {
    pub(super) text: String,
    /// The folder of the original. Keys for SSH stay there.
    folder: String,
    /// The contents in Base64, by their paths as the text has them.
    pub(super) files: BTreeMap<String, String>,
    /// The settings and files whose secrets the cluster's record has left out.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) omitted: BTreeSet<String>,
    /// The defaults with which the text is read. The digests of format version 1 do not cover it.
    #[serde(default, skip_serializing_if = "Edition::is_first")]
    pub(super) edition: Edition,
}

impl Source {
    /// Returns the source of a specification; `None` for a stop on the way of an upgrade, which no
    /// file describes.
    ///
    /// # Errors
    /// If the result would not be the same specification.
    pub(super) fn of(loaded: &Loaded) -> Result<Option<Self>, Problem> {
        let source = Self::read(loaded);
        let mut copy = source.load()?.spec;
        // The last run of a replacement is without the old node, which the file still has.
        if copy.nodes.len() != loaded.spec.nodes.len() {
            copy.nodes.retain(|node| loaded.spec.node(&node.name).is_some());
        }
        if copy.version != loaded.spec.version {
            return Ok(None);
        }
        if without_secrets(copy) != without_secrets(loaded.spec.clone()) {
            return Err(Problem::failed(
                "the specification of this run differs from its text and files",
            ));
        }
        Ok(Some(source))
    }

    /// Returns the text of a specification, with its files as the loader has read them.
    pub(super) fn read(loaded: &Loaded) -> Self {
        let Origin { directory, files, edition, .. } = &loaded.origin;
        let files = files.iter().map(|(path, bytes)| (path.clone(), BASE64_STANDARD.encode(bytes)));
        Self {
            text: loaded.spec.text.clone(),
            folder: directory.to_string_lossy().into_owned(),
            files: files.collect(),
            omitted: BTreeSet::new(),
            edition: *edition,
        }
    }

    /// Returns it without secrets, and without the directory on this machine.
    pub(super) fn shareable(&self) -> Self {
        let source = Self { folder: String::new(), ..self.clone() };
        let mut known = SHAREABLE.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, shareable)) = known.iter().find(|(other, _)| *other == source) {
            return shareable.clone();
        }
        let shareable = source.redacted();
        known.insert(0, (source, shareable.clone()));
        known.truncate(REMEMBERED);
        shareable
    }

    fn redacted(&self) -> Self {
        let (text, mut omitted) = secrets::without_secrets(&self.text);
        omitted.extend(self.omitted.iter().cloned());
        let (document, mut files) = (spec::document(&text), self.files.clone());
        // The checks reject secrets in all other files.
        let manifest =
            document.pointer("/spec/network/plugin/manifest/file").and_then(Value::as_str);
        if let Some(path) = manifest
            && let Some(content) = files.get_mut(path)
            && let Ok(yaml) = BASE64_STANDARD.decode(&*content)
            && let Some((rest, _)) =
                secrets::manifest_without_secrets(&String::from_utf8_lossy(&yaml))
            && omitted.insert(format!("file {path}"))
        {
            *content = BASE64_STANDARD.encode(rest);
        }
        let text = if self.omitted.is_empty() { text } else { self.text.clone() };
        Self { text, folder: String::new(), files, omitted, edition: self.edition }
    }

    /// Returns whether two have the same text and files, as far as both have their secrets.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let is_equal =
            |one: &Self, other: &Self| (&one.text, &one.files) == (&other.text, &other.files);
        is_equal(self, other)
            || is_equal(&self.shareable(), other)
            || is_equal(self, &other.shareable())
    }

    /// Returns a digest that is the same for its shareable form.
    pub(super) fn digest(&self) -> Sha256 {
        let Self { text, files, edition, .. } = self.shareable();
        let json = if edition.is_first() {
            serde_json::to_vec(&(text, files))
        } else {
            serde_json::to_vec(&(text, files, edition))
        };
        Sha256::of(&json.unwrap_or_default())
    }

    /// Returns it with the backup repository of a file, and the credentials for that. Its text loses
    /// the layout and the comments if the file has other edits too.
    pub(super) fn with_repository_of(&self, file: &Self) -> Self {
        // The text of a copy without secrets is not searched for them again.
        let edited = if self.omitted.is_empty() { file.clone() } else { file.shareable() };
        let (mut document, wanted) = (spec::document(&self.text), spec::document(&edited.text));
        let (before, mut moved) = (document.clone(), self.clone());
        let Some(fields) = document.get_mut("spec").and_then(Value::as_object_mut) else {
            return moved;
        };
        let mut backup = match fields.remove("backup") {
            Some(Value::Object(backup)) => backup,
            None | Some(Value::Null) => serde_json::Map::new(),
            // The cluster makes no backups.
            Some(_) => return moved,
        };
        if let Some(Value::String(path)) = backup.get(CREDENTIALS) {
            moved.files.remove(path);
        }
        for key in ["repository", CREDENTIALS] {
            backup.remove(key);
            let value = wanted.pointer(&format!("/spec/backup/{key}"));
            backup.extend(value.map(|value| (key.to_owned(), value.clone())));
        }
        if let Some(Value::String(path)) = backup.get(CREDENTIALS) {
            moved.files.insert(path.clone(), BASE64_STANDARD.encode(NO_CREDENTIALS));
        }
        if !backup.is_empty() {
            fields.insert("backup".to_owned(), backup.into());
        }
        if document == wanted && moved.files == edited.files {
            return Self { edition: self.edition, ..file.clone() };
        }
        if document != before {
            moved.text = serde_saphyr::to_string(&document).unwrap_or_default();
            moved.omitted.remove(REPOSITORY);
            moved.omitted.extend(edited.omitted.get(REPOSITORY).cloned());
        }
        moved
    }

    pub(super) fn keep_folder_of(&mut self, local: &Self) {
        self.folder.clone_from(&local.folder);
    }

    /// Reads the specification from the recorded files.
    pub(super) fn load(&self) -> Result<Loaded, Problem> {
        let unusable = |why: String| {
            let problem = Problem::failed("cannot read the applied specification").because(why);
            problem.hint("run `quorate apply`, which stores it again")
        };
        if self.edition > Edition::CURRENT {
            let problem =
                Problem::failed("the applied specification has defaults of a later release");
            return Err(problem.hint("install the release of quorate that has applied it"));
        }
        let mut files = BTreeMap::new();
        for (path, content) in &self.files {
            let bytes = BASE64_STANDARD.decode(content);
            files
                .insert(path.clone(), bytes.map_err(|error| unusable(format!("{path}: {error}")))?);
        }
        let loaded = spec::replay(&self.text, Path::new(&self.folder), files, self.edition);
        loaded.map_err(|problems| unusable(problems.render(false)))
    }
}

fn without_secrets(mut spec: ClusterSpec) -> ClusterSpec {
    spec.addons = Addons::default();
    spec.custom.upkeep.files = None;
    // `--skip-gates` has removed them for one command.
    spec.custom.upkeep.gates.clear();
    spec.custom.rolls_back = false;
    spec.kubeadm.patches.directory = None;
    if let Plugin::Addon(_) = spec.plugin {
        spec.plugin = Plugin::None;
    }
    spec.registries.credentials.clear();
    spec.registries.hosts.iter_mut().for_each(|host| host.credentials_of_s = None);
    spec.nodes.iter_mut().for_each(|node| node.ssh.identity_file = None);
    spec
}

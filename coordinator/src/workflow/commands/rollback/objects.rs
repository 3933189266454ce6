//! Reads the changes since a backup, which its restore undoes.
//!
//! They are read from the cluster before the restore. Clients write until the API servers stop, so
//! the rest is read afterwards from the data that the restore has moved aside.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::PathBuf;

use quorate_proto::backup_objects::{Change, ObjectName, Part, Query, Wanted};
use quorate_proto::{Backup, Diagnostic, NodeName, Secret};
use serde_json::Value;

use crate::backup_reader::{self, Reader};
use crate::site::folder;
use crate::spec::Role;
use crate::workflow::{Problem, Session, WorkflowError};

/// The directory of the saved objects in the state directory.
const FOLDER: &str = "rollbacks";
/// The line with which each document begins. A value that contains it is indented or quoted.
const SEPARATOR: &str = "---\n";

/// The changes that the restore of a rollback undoes.
#[derive(Default)]
pub(crate) struct Undone {
    /// Each with the paths of its changed fields.
    pub(crate) changes: Vec<(Change, ObjectName, Vec<String>)>,
    pub(crate) warnings: Vec<Diagnostic>,
    /// The created and changed objects as YAML, with their Secrets.
    documents: String,
    /// The revision of etcd up to which no write is missing.
    revision: u64,
}

impl Undone {
    /// Lets a control plane compare the cluster with a backup.
    pub(crate) async fn since(backup: &Backup, session: &Session) -> Result<Self, Problem> {
        let failed = |why: String| {
            let message = format!("cannot read the changes since backup {}", backup.id);
            Problem::failed(message).because(why).hint(
                "correct that and run the same command again, or add --no-backup to lose these \
                 changes unseen",
            )
        };
        let (fleet, observed) = (&*session.fleet, session.observe().await);
        let reader =
            backup_reader::select(fleet, &session.loaded.spec, &observed, Some(&backup.id));
        let Reader { node, snapshot } = reader.await.map_err(|why| failed(why.to_string()))?;
        let query = Query { wanted: Wanted::Undone, snapshot, ..Query::default() };
        let members = observed.all_facts().filter_map(|facts| facts.etcd.as_ref());
        let revisions = members.filter_map(|etcd| u64::try_from(etcd.revision).ok());
        let revision = revisions.fold(backup.revision(), u64::max);
        Self::read(session, &node, query, revision).await.map_err(failed)
    }

    /// Receives the answer of a node, which has at least the writes up to a revision.
    async fn read(
        session: &Session,
        node: &NodeName,
        query: Query,
        revision: u64,
    ) -> Result<Self, String> {
        let mut undone = Self { revision, ..Self::default() };
        let read = backup_reader::read(&*session.fleet, node, query, |part| {
            undone.add(part);
            ControlFlow::Continue(())
        });
        read.await.map_err(|error| error.why())??;
        Ok(undone)
    }

    fn add(&mut self, part: Part) {
        match part {
            Part::Changed { change, object, fields } => {
                let is_volume = object.group.is_empty() && object.kind == "PersistentVolume";
                let is_unknown = is_volume && change == Change::Created;
                self.warnings.extend(is_unknown.then(|| unknown_volume(&object.name)));
                self.changes.push((change, object, fields));
            }
            Part::Object(json) => {
                // JSON is valid YAML.
                let json = json.expose();
                let yaml = backup_reader::document(json);
                self.documents.push_str(&yaml.unwrap_or_else(|| format!("---\n{json}\n")));
            }
            Part::Unread { resource, why } => {
                let message = format!("the saved objects may lack {resource}: {why}");
                self.warnings.push(Diagnostic::new("objects-not-saved", message));
            }
            Part::Revision(revision) => self.revision = revision,
            Part::Progress(_) | Part::Selected(_) | Part::Note { .. } | Part::Ended { .. } => {}
        }
    }

    /// Writes the objects to their file, unless there are none, and notes that later ones follow.
    pub(super) fn save(&self, backup: &Backup, session: &Session) -> Result<(), WorkflowError> {
        folder::make_private(&session.state().join(FOLDER))?;
        if !self.documents.is_empty() {
            folder::write_private(&file(backup, session), &self.documents)?;
        }
        // The nodes of an external etcd have no API server that could read their data.
        if session.loaded.spec.external_etcd.is_none() {
            folder::write_private(&pending(backup, session), &self.revision.to_string())?;
        }
        Ok(())
    }
}

/// Returns whether the file still lacks the last writes before the restore.
pub(super) fn is_incomplete(backup: &Backup, session: &Session) -> bool {
    pending(backup, session).exists()
}

/// Adds the last writes before the restore to the file, and returns the warnings.
///
/// The members have stopped one after the other, so each one may have further writes.
pub(super) async fn complete(
    backup: &Backup,
    session: &Session,
) -> Result<Vec<Diagnostic>, WorkflowError> {
    let path = file(backup, session);
    let marker = pending(backup, session);
    let stored = folder::read(&marker)?.and_then(|text| text.expose().parse::<u64>().ok());
    let mut revision = stored.unwrap_or_else(|| backup.revision());
    let mut warnings = BTreeMap::new();
    let mut failures = Vec::new();
    let planes = Vec::from_iter(session.loaded.spec.with_role(Role::ControlPlane));
    for node in planes {
        let query = Query { wanted: Wanted::Discarded(revision), ..Query::default() };
        let later = match Undone::read(session, &node.name, query, revision).await {
            Ok(later) => later,
            Err(why) => {
                failures.push(format!("{}: {why}", node.name));
                continue;
            }
        };
        if !later.documents.is_empty() {
            let saved = folder::read(&path)?;
            let saved = saved.as_ref().map_or("", Secret::expose);
            folder::write_private(&path, &merged(saved, &later.documents))?;
        }
        revision = later.revision;
        folder::write_private(&marker, &revision.to_string())?;
        for warning in later.warnings {
            warnings.insert(warning.message.clone(), warning);
        }
    }
    let mut warnings = Vec::from_iter(warnings.into_values());
    if failures.is_empty() {
        folder::remove(&marker)?;
    } else {
        warnings.push(last_writes_unread(&failures));
    }
    Ok(warnings)
}

/// Returns the saved documents with later ones. An object keeps its place, because others may need it.
fn merged(saved: &str, later: &str) -> String {
    let mut all: Vec<String> = Vec::new();
    let mut places = BTreeMap::new();
    for document in documents(saved).into_iter().chain(documents(later)) {
        let end = all.len();
        let place = identity(&document).map_or(end, |key| *places.entry(key).or_insert(end));
        match all.get_mut(place) {
            Some(earlier) => *earlier = document,
            None => all.push(document),
        }
    }
    all.concat()
}

fn documents(text: &str) -> Vec<String> {
    let mut documents: Vec<String> = Vec::new();
    for line in text.split_inclusive('\n') {
        match documents.last_mut().filter(|_| line != SEPARATOR) {
            Some(document) => document.push_str(line),
            None => documents.push(line.to_owned()),
        }
    }
    documents
}

/// Returns the fields that distinguish the object of a document from all others.
fn identity(document: &str) -> Option<[String; 4]> {
    let object: Value = serde_saphyr::from_str(document).ok()?;
    let fields = ["/apiVersion", "/kind", "/metadata/namespace", "/metadata/name"];
    Some(fields.map(|field| object.pointer(field).map(Value::to_string).unwrap_or_default()))
}

/// Returns the path of the revision up to which the file has the writes, while it lacks later ones.
fn pending(backup: &Backup, session: &Session) -> PathBuf {
    file(backup, session).with_extension("pending")
}

fn last_writes_unread(failures: &[String]) -> Diagnostic {
    let message = format!(
        "the saved objects may lack the last changes before the restore, because the previous data \
         of etcd cannot be read on {}",
        failures.join("; ")
    );
    Diagnostic::new("objects-not-saved", message).hint(
        "correct that, and run `quorate upgrade --rollback` again before you apply the objects",
    )
}

/// Returns the path of the objects that were created or changed since a backup.
pub(super) fn file(backup: &Backup, session: &Session) -> PathBuf {
    // The ID comes from a node.
    let id = String::from_iter(backup.id.chars().filter(char::is_ascii_alphanumeric));
    session.state().join(FOLDER).join(format!("{}-{id}.yaml", session.loaded.spec.name))
}

fn unknown_volume(name: &str) -> Diagnostic {
    let message = format!(
        "the previous state does not know PersistentVolume {name}: its data stay in the storage, \
         and no pod can use them"
    );
    Diagnostic::new("unknown-volume", message)
        .hint("after the rollback, apply the volume and its claim from the saved objects")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn later_write_replaces_its_object_in_place() {
        let document = |(name, value): (&str, &str)| {
            let object = json!({"metadata": {"name": name}, "data": {"key": value}});
            backup_reader::document(&object.to_string()).unwrap()
        };
        let saved = [("a", "1"), ("b", "x\n---\ny\n")].map(document).concat();
        let later = [("c", "1"), ("a", "2")].map(document).concat();
        let expected = [("a", "2"), ("b", "x\n---\ny\n"), ("c", "1")].map(document).concat();
        assert_eq!(merged(&saved, &later), expected);
        assert_eq!(merged(&expected, &later), expected);
        assert_eq!(merged("", &later), later);
    }
}

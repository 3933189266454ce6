//! Reads the changes since a backup, which its restore undoes.

use std::ops::ControlFlow;
use std::path::PathBuf;

use quorate_proto::backup_objects::{Change, ObjectName, Part, Query, Wanted};
use quorate_proto::{Backup, Diagnostic};

use crate::backup_reader::{self, Reader};
use crate::site::folder;
use crate::workflow::{Problem, Session, WorkflowError};

/// The directory of the saved objects in the state directory.
const FOLDER: &str = "rollbacks";

/// The changes that the restore of a rollback undoes.
#[derive(Default)]
pub(crate) struct Undone {
    /// Each with the paths of its changed fields.
    pub(crate) changes: Vec<(Change, ObjectName, Vec<String>)>,
    pub(crate) warnings: Vec<Diagnostic>,
    /// The created and changed objects as YAML, with their Secrets.
    documents: String,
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
        let mut undone = Self::default();
        let read = backup_reader::read(fleet, &node, query, |part| {
            undone.add(part);
            ControlFlow::Continue(())
        });
        read.await.map_err(|error| failed(error.why()))?.map_err(failed)?;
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
                let message = format!("the saved objects will lack {resource}: {why}");
                self.warnings.push(Diagnostic::new("objects-not-saved", message));
            }
            Part::Progress(_) | Part::Selected(_) | Part::Note { .. } | Part::Ended { .. } => {}
        }
    }

    /// Writes the objects to their file, unless there are none.
    pub(super) fn save(&self, backup: &Backup, session: &Session) -> Result<(), WorkflowError> {
        if self.documents.is_empty() {
            return Ok(());
        }
        folder::make_private(&session.state().join(FOLDER))?;
        Ok(folder::write_private(&file(backup, session), &self.documents)?)
    }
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

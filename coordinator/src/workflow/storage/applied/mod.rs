//! The specification that was last applied to each cluster, in `applied/` of the state folder.
//!
//! The service, repairs and rotations work from it, so that they never see a pending edit. A removal,
//! a join or a move of the backups applies one part of an edited file, and is stored as that part
//! alone. The cluster's record has the same document, and `team` keeps both equal.

mod edits;
mod history;
mod recording;
mod source;
#[cfg(test)]
pub(in crate::workflow) mod tests;
mod undo;

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

pub(in crate::workflow) use history::{Author, Departed};
use quorate_proto::{Diagnostic, NodeName, stored};
pub(in crate::workflow) use recording::Recording;
use serde::{Deserialize, Serialize};

use self::history::{Begun, History};
use self::source::Source;
use crate::plan::{Plan, Warning};
use crate::procedure::{Procedure, Record};
use crate::site::{SiteError, folder};
use crate::spec::Loaded;
use crate::spec::migrations::Edition;
use crate::spec::secrets::is_of_addon;
use crate::workflow::{Problem, WorkflowError};

const FOLDER: &str = "applied";
/// Version 2 has the edition of the defaults, which a reader of version 1 would ignore.
pub(in crate::workflow) const FORMAT: u64 = 2;

/// The specification of a running cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    source: Source,
    /// Whether a run has begun to apply another specification, and has not completed it.
    pub is_outdated: bool,
    /// The nodes that were removed since.
    pub removed: BTreeSet<NodeName>,
    joined: Option<Joined>,
    #[serde(default)]
    history: History,
}

/// The nodes that `quorate serve --join` or `node rejoin` has joined since, and a file that
/// describes them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Joined {
    workers: BTreeSet<NodeName>,
    source: Source,
}

impl Applied {
    /// Returns the names of the clusters that have one, in order.
    pub fn clusters(state: &Path) -> Result<Vec<String>, SiteError> {
        let folder = state.join(FOLDER);
        let entries = match fs::read_dir(&folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            other => other.and_then(Iterator::collect::<Result<Vec<_>, _>>),
        };
        let entries = entries.map_err(folder::failed("list", &folder))?;
        let name = |entry: &fs::DirEntry| {
            Some(entry.file_name().to_str()?.strip_suffix(".json")?.to_owned())
        };
        Ok(entries.iter().filter_map(name).collect::<BTreeSet<_>>().into_iter().collect())
    }

    /// Reads that of a cluster; `None` if no run of this state folder has completed one.
    pub fn read(state: &Path, cluster: &str) -> Result<Option<Self>, SiteError> {
        let path = path(state, cluster);
        let Some(json) = folder::read(&path)? else { return Ok(None) };
        let read =
            stored::read_up_to(FORMAT, &path.display().to_string(), json.expose().as_bytes());
        read.map(Some).map_err(SiteError::Format)
    }

    /// Returns the specification, without the credentials of registries.
    pub fn load(&self) -> Result<Loaded, Problem> {
        let mut loaded = self.source.load()?;
        let nodes = &mut loaded.spec.nodes;
        nodes.retain(|node| !self.removed.contains(&node.name));
        if let Some(Joined { workers, source }) = &self.joined {
            let mut new = source.load()?.spec.nodes;
            new.retain(|node| workers.contains(&node.name));
            nodes.retain(|node| new.iter().all(|it| it.name != node.name));
            nodes.append(&mut new);
        }
        Ok(loaded)
    }

    /// Returns the specification of a complete apply of a file.
    pub(in crate::workflow) fn of(loaded: &Loaded) -> Self {
        Self::whole(Source::read(loaded), History::default())
    }

    fn whole(source: Source, history: History) -> Self {
        Self { source, is_outdated: false, removed: BTreeSet::new(), joined: None, history }
    }

    /// Returns whether this is the specification of a file, and of the files that it refers to.
    pub(in crate::workflow) fn is_of(&self, loaded: &Loaded) -> bool {
        self.removed.is_empty() && self.joined.is_none() && self.has_settings_of(loaded)
    }

    fn has_settings_of(&self, loaded: &Loaded) -> bool {
        self.source.edition <= loaded.origin.edition
            && loaded.new_defaults(self.source.edition).is_empty()
            && self.source.is_like(&Source::read(loaded))
    }

    /// Returns the defaults of the last complete apply.
    pub(crate) fn edition(&self) -> Edition {
        self.source.edition
    }

    /// Returns the defaults that the cluster has if a file describes it. Those of an unfinished
    /// apply of that file count, because some nodes may have them already.
    pub(in crate::workflow) fn edition_for(&self, file: &Loaded) -> Edition {
        let is_begun = |edition: &Edition| {
            let mut source = Source::read(file);
            source.edition = *edition;
            self.history.begun == Some(Begun::Source(source.digest()))
        };
        let mut later =
            Edition::all().filter(|edition| self.is_outdated && *edition > self.edition());
        later.find(is_begun).unwrap_or(self.source.edition)
    }

    /// Returns it as a release with other defaults would have stored it.
    pub(in crate::workflow) fn in_edition(mut self, edition: Edition) -> Self {
        self.source.edition = edition;
        self
    }

    /// Returns the explanations of the new defaults that applying a file brings to the cluster.
    pub(in crate::workflow) fn new_defaults_of(&self, file: &Loaded) -> Vec<Diagnostic> {
        let postponed = file.postponed_defaults(self.edition(), &self.source.text);
        postponed
            .iter()
            .chain(&file.new_defaults(self.edition()))
            .map(|row| row.announcement())
            .collect()
    }

    /// Returns whether a file has only settings that a person has already agreed to apply: these, or
    /// those of the unfinished change.
    pub(in crate::workflow) fn has_announced(&self, file: &Loaded) -> bool {
        self.is_of(file) || self.history.begun == Some(Begun::Source(Source::read(file).digest()))
    }

    /// Returns whether it is outdated only by an unfinished `quorate backup rotate-key`.
    pub(crate) fn is_moving(&self) -> bool {
        self.is_outdated && self.history.begun == Some(Begun::Repository)
    }

    /// Returns it with the backup repository of a file.
    pub(in crate::workflow) fn with_repository_of(self, file: &Loaded) -> Self {
        Self { source: self.source.with_repository_of(&Source::read(file)), ..self }
    }

    fn outdated_by(mut self, begun: Begun) -> Self {
        (self.is_outdated, self.history.begun) = (true, Some(begun));
        self
    }

    /// Returns its text without secrets, and where those were.
    pub(crate) fn text(&self) -> (String, BTreeSet<String>) {
        let Source { text, omitted, .. } = self.source.shareable();
        (text, omitted)
    }

    /// Returns the nodes that have joined since.
    pub(crate) fn joined(&self) -> BTreeSet<NodeName> {
        self.joined.as_ref().map(|it| it.workers.clone()).unwrap_or_default()
    }

    /// Returns a setting whose secret this copy lacks, because it comes from the record. Add-ons do
    /// not count, nor the network plugin's manifest unless `with_files`.
    pub(crate) fn lacks(&self, with_files: bool) -> Option<&str> {
        let mut omitted = self.source.omitted.iter().map(String::as_str);
        omitted.find(|path| !is_of_addon(path) && (with_files || !path.starts_with("file ")))
    }

    /// Returns the warning of a plan that its file undoes the change of another operator.
    pub(crate) fn undone_in(plan: &Plan) -> Option<&Diagnostic> {
        plan.warnings.iter().find_map(|warning| {
            let Warning::Record { reason } = warning else { return None };
            (reason.kind == Self::UNDOES).then_some(&**reason)
        })
    }

    pub(in crate::workflow) fn write(&self, state: &Path, cluster: &str) -> Result<(), SiteError> {
        folder::make_private(&state.join(FOLDER))?;
        folder::write_private(
            &path(state, cluster),
            &format!("{:#}\n", stored::document_as(FORMAT, self)),
        )
    }
}

fn path(state: &Path, cluster: &str) -> PathBuf {
    state.join(FOLDER).join(format!("{cluster}.json"))
}

/// Returns whether the steps of a procedure bring the cluster to another specification.
fn affects(procedure: &Procedure) -> bool {
    match procedure.traits().record {
        Record::Whole(_) | Record::Part | Record::Moved => true,
        Record::Kept | Record::Removed(_) | Record::Joined(_) | Record::Deleted => false,
    }
}

/// The effect of a complete run on the applied specification.
#[derive(Debug)]
struct Change(Effect);

#[derive(Debug)]
enum Effect {
    /// With the node of the file that was replaced.
    Whole(Source, Option<NodeName>),
    Removed(NodeName),
    Joined(Joined),
    /// With the file that has the new repository.
    Moved(Source),
}

impl Change {
    /// Prepares for a run that is about to start. `has_steps` says whether the run changes anything.
    fn begin(
        state: &Path,
        loaded: &Loaded,
        procedure: &Procedure,
        has_steps: bool,
    ) -> Result<Option<Self>, WorkflowError> {
        let cluster = &loaded.spec.name;
        let (is_whole, replaced) = match procedure.traits().record {
            Record::Whole(replaced) => (true, replaced),
            Record::Part => (false, None),
            Record::Kept => return Ok(None),
            Record::Removed(node) => return Ok(Some(Self(Effect::Removed(node.clone())))),
            Record::Joined(workers) => {
                let joined = |source| Joined { workers: workers.clone(), source };
                return Ok(Source::of(loaded)?.map(|source| Self(Effect::Joined(joined(source)))));
            }
            Record::Moved => {
                // Until all nodes have moved, either repository is wrong for some of them.
                if let Ok(Some(former)) = Applied::read(state, cluster)
                    && has_steps
                    && !former.is_outdated
                {
                    former.outdated_by(Begun::Repository).write(state, cluster)?;
                }
                return Ok(Some(Self(Effect::Moved(Source::read(loaded)))));
            }
            Record::Deleted => {
                if path(state, cluster).exists() {
                    folder::remove(&path(state, cluster))?;
                }
                return Ok(None);
            }
        };
        let source = Source::of(loaded);
        // The service reports a file that it cannot read, and a complete run replaces that.
        if let Ok(Some(former)) = Applied::read(state, cluster)
            && has_steps
            && !(matches!(source, Ok(Some(_))) && former.has_settings_of(loaded))
        {
            former
                .noting_upgrade(procedure, loaded)
                .outdated_by(Begun::Source(Source::read(loaded).digest()))
                .write(state, cluster)?;
        }
        let replaced = replaced.filter(|old| loaded.spec.node(old).is_none()).cloned();
        Ok(source?.filter(|_| is_whole).map(|source| Self(Effect::Whole(source, replaced))))
    }

    /// Stores the effect, after the run has satisfied all its steps.
    fn complete(self, state: &Path, cluster: &str, by: &Author) -> Result<(), SiteError> {
        let applied = match self.0 {
            Effect::Whole(source, replaced) => {
                let previous = Applied::read(state, cluster).ok().flatten();
                let history = Applied::history_with(previous, &source, by.clone());
                let mut applied = Applied::whole(source, history);
                replaced.iter().for_each(|node| applied.note_removal(node, by));
                Applied { removed: replaced.into_iter().collect(), ..applied }
            }
            Effect::Removed(node) => {
                let Some(mut applied) = Applied::read(state, cluster)? else { return Ok(()) };
                if let Some(joined) = &mut applied.joined {
                    joined.workers.remove(&node);
                }
                applied.note_removal(&node, by);
                applied.removed.insert(node);
                applied
            }
            Effect::Moved(file) => {
                let Some(mut applied) = Applied::read(state, cluster)? else { return Ok(()) };
                applied.note_move(&file, by);
                applied
            }
            Effect::Joined(mut joined) => {
                let Some(mut applied) = Applied::read(state, cluster)? else { return Ok(()) };
                joined.workers.extend(applied.joined.take().into_iter().flat_map(|it| it.workers));
                Applied { joined: Some(joined), ..applied }
            }
        };
        applied.write(state, cluster)
    }
}

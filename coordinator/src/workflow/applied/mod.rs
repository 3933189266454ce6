//! The specification that was last applied to each cluster, in `applied/` of the state folder.
//!
//! The service works from it, so that it never sees a pending edit. A removal or a join applies one
//! part of an edited file, and is stored as that part alone.

mod source;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_proto::{NodeName, stored};
use serde::{Deserialize, Serialize};
pub(super) use source::note_folder;

use self::source::Source;
use super::{Problem, WorkflowError};
use crate::procedure::{Procedure, Recovery};
use crate::site::{SiteError, folder};
use crate::spec::Loaded;

const FOLDER: &str = "applied";

/// The specification of a running cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    source: Source,
    /// Whether a run has begun to apply another specification, and has not completed it.
    pub is_outdated: bool,
    /// The nodes that were removed since.
    pub removed: BTreeSet<NodeName>,
    joined: Option<Joined>,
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
        let read = stored::read(&path.display().to_string(), json.expose().as_bytes());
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

    /// Returns whether this is the specification of a file, and of the files that it refers to.
    pub(super) fn is_of(&self, loaded: &Loaded) -> bool {
        self.removed.is_empty()
            && self.joined.is_none()
            && Source::of(loaded).is_ok_and(|source| source.as_ref() == Some(&self.source))
    }

    /// Stores that a node has joined again as an edited file describes it.
    pub(super) fn follow(
        state: &Path,
        file: &Loaded,
        node: &NodeName,
    ) -> Result<(), WorkflowError> {
        let Some(source) = Source::of(file)? else { return Ok(()) };
        let joined = Joined { workers: [node.clone()].into(), source };
        Ok(Change(Effect::Joined(joined)).complete(state, &file.spec.name)?)
    }

    fn write(&self, state: &Path, cluster: &str) -> Result<(), SiteError> {
        folder::make_private(&state.join(FOLDER))?;
        folder::write_private(&path(state, cluster), &format!("{:#}\n", stored::document(self)))
    }
}

fn path(state: &Path, cluster: &str) -> PathBuf {
    state.join(FOLDER).join(format!("{cluster}.json"))
}

/// The effect of a complete run on the applied specification.
#[derive(Debug)]
pub(super) struct Change(Effect);

#[derive(Debug)]
enum Effect {
    Whole(Source),
    Removed(NodeName),
    Joined(Joined),
}

impl Change {
    /// Prepares for a run that is about to start. The files are read now, because a person may edit
    /// them during the run. `has_steps` says whether the run changes anything.
    pub(super) fn begin(
        state: &Path,
        loaded: &Loaded,
        procedure: &Procedure,
        has_steps: bool,
    ) -> Result<Option<Self>, WorkflowError> {
        let (cluster, plain) = (&loaded.spec.name, procedure.plain());
        if let Procedure::Remove(removal) = plain {
            return Ok(Some(Self(Effect::Removed(removal.node.clone()))));
        }
        if let Procedure::Join(join) = plain {
            let joined = |source| Joined { workers: join.workers.clone(), source };
            return Ok(Source::of(loaded)?.map(|source| Self(Effect::Joined(joined(source)))));
        }
        if *plain == Procedure::Destroy && path(state, cluster).exists() {
            folder::remove(&path(state, cluster))?;
        }
        let is_whole = procedure.applies_specification();
        let is_part =
            matches!(plain, Procedure::Upgrade(_) | Procedure::Recover(Recovery::ControlPlane));
        if !is_whole && !is_part {
            return Ok(None);
        }
        let source = Source::of(loaded);
        // The service reports a file that it cannot read, and a complete run replaces that.
        if let Ok(Some(former)) = Applied::read(state, cluster)
            && has_steps
            && !matches!(&source, Ok(Some(source)) if *source == former.source)
        {
            Applied { is_outdated: true, ..former }.write(state, cluster)?;
        }
        Ok(source?.filter(|_| is_whole).map(|source| Self(Effect::Whole(source))))
    }

    /// Stores the effect, after the run has satisfied all its steps.
    pub(super) fn complete(self, state: &Path, cluster: &str) -> Result<(), SiteError> {
        let applied = match self.0 {
            Effect::Whole(source) => {
                Applied { source, is_outdated: false, removed: BTreeSet::new(), joined: None }
            }
            Effect::Removed(node) => {
                let Some(mut applied) = Applied::read(state, cluster)? else { return Ok(()) };
                if let Some(joined) = &mut applied.joined {
                    joined.workers.remove(&node);
                }
                applied.removed.insert(node);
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

//! Reads and changes contexts.yaml.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use quorate_proto::stored;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Context, ContextError, check_name};
use crate::site::replace_private;
use crate::store::file_lock::{FileLock, Sharing};

const NAME: &str = "contexts.yaml";

/// The content of the file, without its version.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Document {
    pub(super) current: Option<String>,
    pub(super) contexts: Vec<Context>,
}

impl Document {
    pub(super) fn get(&self, name: &str) -> Result<&Context, ContextError> {
        let found = self.contexts.iter().find(|context| context.name == name);
        found.ok_or_else(|| ContextError::Unknown(name.to_owned()))
    }

    /// Returns the first mistake of an edit by hand.
    fn mistake(&self) -> Option<String> {
        for (index, Context { name, file, state, credentials, .. }) in
            self.contexts.iter().enumerate()
        {
            if check_name(name).is_err() {
                return Some(format!("{name:?} is not the name of a context"));
            }
            if self.contexts.iter().take(index).any(|other| other.name == *name) {
                return Some(format!("two contexts have the name {name}"));
            }
            let mut paths = [file, state].into_iter().chain(credentials);
            if let Some(path) = paths.find(|path| !path.is_absolute()) {
                return Some(format!("{} in context {name} is not absolute", path.display()));
            }
        }
        let current = self.current.as_ref().filter(|name| self.get(name).is_err())?;
        Some(format!("current is {current}, but no context has this name"))
    }
}

/// Reads the file in a folder. Without it there are no contexts.
pub(super) fn read(folder: &Path) -> Result<Document, ContextError> {
    let path = folder.join(NAME);
    // A service, or a user after `su`, may have a HOME that it cannot enter.
    if path.symlink_metadata().is_err() {
        return Ok(Document::default());
    }
    let text = fs::read_to_string(&path).map_err(failed("read", &path))?;
    let invalid = |why: String| ContextError::Invalid { path: path.clone(), why };
    let value: Value = serde_saphyr::from_str(&text).map_err(|it| invalid(it.to_string()))?;
    if value.is_null() {
        return Ok(Document::default());
    }
    let read = stored::read::<Document>(&path.display().to_string(), value.to_string().as_bytes());
    let document = read.map_err(|error| match error {
        stored::FormatError::Damaged { why, .. } => invalid(why.to_string()),
        newer @ stored::FormatError::Version { .. } => ContextError::Format(newer),
    })?;
    document.mistake().map_or(Ok(document), |why| Err(invalid(why)))
}

/// Reads, edits and replaces the file under a lock, so that no simultaneous change is lost.
pub(super) fn change<T>(
    folder: &Path,
    edit: impl FnOnce(&mut Document) -> Result<T, ContextError>,
) -> Result<(Document, T), ContextError> {
    let _lock = lock(folder)?;
    let mut document = read(folder)?;
    let result = edit(&mut document)?;
    let path = folder.join(NAME);
    // The file may be a link into a repository of dotfiles.
    let path = path.canonicalize().unwrap_or(path);
    write(&path, &document).map_err(failed("write", &path))?;
    Ok((document, result))
}

/// Locks the directory until the result is dropped.
pub(super) fn lock(folder: &Path) -> Result<FileLock, ContextError> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)
        .map_err(failed("create", folder))?;
    let directory = File::open(folder).map_err(failed("open", folder))?;
    FileLock::wait(directory, Sharing::Exclusive).map_err(failed("lock", folder))
}

fn write(path: &Path, document: &Document) -> io::Result<()> {
    // This fails for a path that is not UTF-8.
    let value = serde_json::to_value(document)?;
    let text = serde_saphyr::to_string(&stored::document(&value)).map_err(io::Error::other)?;
    replace_private(path, text)
}

pub(super) fn failed(attempt: &'static str, path: &Path) -> impl FnOnce(io::Error) -> ContextError {
    move |source| ContextError::Io { attempt, path: path.to_owned(), source }
}

//! Reads and writes the agent's own JSON files, with their versions.

use quorate_proto::stored::{self, FormatError};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::{Files, HostError, Result};

impl HostError {
    /// Returns the error for a document that cannot be used.
    pub(crate) fn of_format(error: &FormatError) -> Self {
        Self::Refused(error.to_string())
    }
}

/// Returns the document in a file; `None` only if the file does not exist.
pub(crate) async fn read<T: DeserializeOwned>(host: &dyn Files, path: &str) -> Result<Option<T>> {
    let json = host.read(path).await?;
    let document = json.map(|json| stored::read(path, &json));
    document.transpose().map_err(|error| HostError::of_format(&error))
}

/// Writes a document with its version to a file that only its owner reads.
pub(crate) async fn write(host: &dyn Files, path: &str, value: &impl Serialize) -> Result<()> {
    host.write(path, stored::document(value).to_string().as_bytes(), 0o600).await
}

/// Requires that this release reads the layout of a folder, and returns whether it states one.
pub(crate) async fn check_folder(host: &dyn Files, folder: &str) -> Result<bool> {
    Ok(read::<IgnoredAny>(host, &marker(folder)).await?.is_some())
}

/// Records the version of a folder's layout.
pub(crate) async fn mark_folder(host: &dyn Files, folder: &str) -> Result<()> {
    host.write(&marker(folder), stored::folder_marker().as_bytes(), 0o600).await
}

fn marker(folder: &str) -> String {
    format!("{}/{}", folder.trim_end_matches('/'), stored::FOLDER_MARKER)
}

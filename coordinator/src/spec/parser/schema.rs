//! The JSON schema of cluster.yaml, for editors and for `shape`.

use serde_json::Value;

use super::file;

/// Returns the schema of the file.
pub(in crate::spec) fn whole() -> Value {
    schemars::schema_for!(file::File).to_value()
}

/// Returns the schema of one image archive.
pub(in crate::spec) fn archive() -> Value {
    schemars::schema_for!(file::images::Archive).to_value()
}

//! The JSON schema of cluster.yaml, for editors and for `shape`.

use std::sync::LazyLock;

use serde_json::Value;

use super::file;

/// Returns the schema of the file.
pub(in crate::spec) fn whole() -> &'static Value {
    static SCHEMA: LazyLock<Value> = LazyLock::new(|| schemars::schema_for!(file::File).to_value());
    &SCHEMA
}

/// Returns the schema of one image archive.
pub(in crate::spec) fn archive() -> Value {
    schemars::schema_for!(file::images::Archive).to_value()
}

//! The structure of `spec.images` in cluster.yaml.

use schemars::JsonSchema;
use serde::Deserialize;

use crate::spec::Architecture;

/// The source of images; without archives nodes pull from the registries.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Images {
    /// Archives that nodes fetch and import.
    #[serde(default)]
    pub(in crate::spec) archives: Vec<Archive>,
    /// Path of a YAML or JSON file with such a list, relative to this file.
    pub(in crate::spec) archives_file: Option<String>,
}

/// An image archive, as `docker save` or `ctr images export` writes it.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Archive {
    /// http, https or file.
    #[schemars(required)]
    pub(in crate::spec) url: Option<String>,
    /// Of the archive, 64 hexadecimal digits.
    #[schemars(required)]
    pub(in crate::spec) sha256: Option<String>,
    /// The images in it. Without them it is imported wherever an image is missing.
    #[serde(default)]
    pub(in crate::spec) names: Vec<String>,
    /// Of the nodes that import it. Default: all whose architecture no archive names.
    pub(in crate::spec) architecture: Option<Architecture>,
}

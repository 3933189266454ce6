//! The package from which the agent of a node was installed.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::digest::Sha256;

/// The package manager that has installed an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PackageForm {
    Deb,
    Rpm,
}

impl PackageForm {
    /// Returns the extension of such files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Deb => "deb",
            Self::Rpm => "rpm",
        }
    }
}

/// The entry of the agent in the package database of its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstalledAgent {
    pub form: PackageForm,
    /// With its revision, such as `0.2.0-1`.
    pub version: String,
    /// The digests of the package files on the node whose contents are installed. Empty during an
    /// upgrade, which may be reverted.
    pub installed: BTreeSet<Sha256>,
    /// The digest of the file that was sent to the node, and may be incomplete.
    pub received: Option<Sha256>,
}

impl InstalledAgent {
    /// Most bytes of a package in one call. Front end and executor each hold a few copies of them.
    pub const PART: usize = 512 << 10;
}

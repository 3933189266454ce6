//! The inputs of an operation beside its goal.

use quorate_proto::JoinMaterial;

use crate::host::progress::Progress;

/// The inputs of `apply` beside the host.
#[derive(Debug)]
pub struct Work<'a> {
    pub progress: &'a Progress,
    /// The join material, for this operation only.
    pub material: Option<&'a JoinMaterial>,
}

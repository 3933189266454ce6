//! Writes specifications, and describes their fields.

pub(super) mod adopted;
pub(super) mod explain;
pub(super) mod import;
pub(super) mod template;

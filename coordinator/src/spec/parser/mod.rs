//! Turns the text of cluster.yaml into a `file::File`, and collects its problems with their positions.

pub(super) mod companion;
pub(super) mod file;
pub(super) mod foreign;
pub(super) mod normal;
pub(super) mod problem;
pub(super) mod ranges;
pub(super) mod report;
pub(super) mod schema;
pub(super) mod shape;
pub(super) mod tree;
pub(super) mod yaml;

//! The default versions of the lab, as in tests/lab/lib/settings.sh.

/// The version of a new cluster.
pub const FIRST: &str = "v1.33.4";
/// The next minor version.
pub const NEXT_MINOR: &str = "v1.34.0";
/// A patch version of that one, whose packages have the revision -2.1.
pub const NEXT_PATCH: &str = "v1.34.3";

//! The validated specification, and what is known about the versions of Kubernetes.

pub(super) mod architecture;
pub(crate) mod bundle_index;
pub mod class;
pub(super) mod cluster;
pub(crate) mod needs;
pub(super) mod reference;
pub(super) mod releases;

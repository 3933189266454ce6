//! Goals of add-ons. A record in the cluster has the inputs of each, so that every control plane
//! can check it without Helm.

mod chart;
mod helm;
pub(super) mod installed;
mod manifests;
pub(super) mod ready;
mod record;
pub(super) mod removed;

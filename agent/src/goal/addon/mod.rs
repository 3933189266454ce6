//! Goals of add-ons. A record in the cluster has the inputs of each, so that every control plane
//! can check it without Helm.

mod calico;
mod chart;
pub(super) mod evidence;
mod failed;
mod helm;
pub(super) mod installed;
mod manifests;
pub(super) mod plugin_edits;
mod present;
pub(super) mod preview;
pub(super) mod ready;
mod record;
pub(super) mod release;
pub(super) mod removed;

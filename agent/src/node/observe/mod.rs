//! Observes the node and its cluster, for diagnoses, drills and metrics. Changes no file and no object.

mod etcd;
mod etcd_evidence;
mod evidence;
mod host_name;
mod host_ports;
mod identity;
mod logs;
mod measure;
mod metrics;
mod needrestart;
mod objects;
mod outcomes;
mod package_keys;
pub(super) mod packets;
mod runtime;
mod servers;
mod stuck;
#[cfg(test)]
mod tests;
mod updaters;
pub(super) mod vitals;

pub(crate) use self::evidence::{examine, log_of_exit};
pub(crate) use self::logs::log_of;
pub(crate) use self::measure::measure;
pub(crate) use self::metrics::Collector;
pub(crate) use self::objects::objects;
pub(crate) use self::runtime::REBUILDING;

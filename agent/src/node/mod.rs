//! Reads the node: its facts, evidence for diagnoses, and the files of its programs.

pub(crate) mod cni;
pub mod facts;
pub mod hosts_file;
pub mod keepalived;
pub(crate) mod observe;

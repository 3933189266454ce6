//! kubeadm: its configuration, its phases and its files. The goals determine the order of phases.

pub(crate) mod additions;
pub(crate) mod addresses;
pub mod config;
pub(crate) mod container_log;
pub mod dialect;
pub(crate) mod etcd_folder;
pub mod etcd_log;
pub(crate) mod etcd_origin;
pub(crate) mod external_etcd;
pub(crate) mod issuance;
pub mod journal;
pub(crate) mod keyring;
pub mod kubeconfig;
pub mod manifest;
pub(crate) mod new_keys;
mod patches;
pub mod paths;
pub mod phase;
pub mod pki;
pub mod render;
pub(crate) mod repeat;
#[cfg(test)]
pub(crate) mod sample;
pub(crate) mod variables;

use std::collections::BTreeMap;

pub use self::paths::*;

/// Returns the arguments in a kubeadm-flags.env.
pub fn kubelet_flags(file: &[u8]) -> BTreeMap<String, String> {
    let text = String::from_utf8_lossy(file);
    let line = text.lines().find_map(|line| line.strip_prefix("KUBELET_KUBEADM_ARGS="));
    let words = line.unwrap_or_default().trim_matches('"').split_whitespace();
    manifest::args(words)
}
pub(crate) mod transfer;
